// Asks the application for its position, and continues from there. Invariant: delivery accepts only a position that
// this cluster has committed.

import { RefusedError } from '../http/answers.ts'
import { unanswered } from '../http/no-answer.ts'
import { failed, pollMs } from '../shared/obstacle.ts'
import type { DeliveryParts } from './parts.ts'
import type { Stage } from './state.ts'

/** A hook that has been missing for this long was removed on purpose. */
const maxMissingMs = 60_000
/** A hook that has never answered is still asked, because the first 404 may have come from a web server alone. */
const absentPollMs = 10_000

/**
 * What the last request for the position has shown. `missing`: the hook has answered before, and now gives 404, as
 * during a deployment. `absent`: the application works without the hook.
 */
type Hook = { readonly type: 'works' | 'absent' } | { readonly type: 'missing'; readonly sinceMs: number }

export class Locator {
  #hook: Hook
  #hasFailed = false
  #answeredMs = 0
  readonly #parts: DeliveryParts
  /** A majority is being asked whether this position is committed. */
  #checked: number | null = null
  /**
   * This position is from another cluster. It still is when this cluster has passed it: the application lacks the
   * commands before it.
   */
  #foreignPosition: number | null = null

  constructor(parts: DeliveryParts) {
    this.#parts = parts
    this.#hook = { type: parts.at.hasReported ? 'works' : 'absent' }
  }

  /** Monotonic time at which the application last reported its position or acknowledged a batch. */
  get answeredMs(): number {
    return this.#answeredMs
  }

  get askEveryMs(): number {
    return this.#parts.at.hasReported ? pollMs : absentPollMs
  }

  /** The instance may have lost its state. It is still offered commands, but no barrier passes. */
  get isHookMissing(): boolean {
    return this.#hook.type === 'missing'
  }

  /** Whether the last request for the position has failed. */
  get isDown(): boolean {
    return this.#hasFailed || this.isHookMissing
  }

  acknowledged(nowMs: number): void {
    this.#answeredMs = nowMs
    if (!this.isHookMissing) return
    this.#hook = { type: 'absent' }
    // If the deployment has ended, the hook is back.
    this.#parts.release.doubt()
  }

  get isChecking(): boolean {
    return this.#checked !== null
  }

  /** Resolves with the position. Null when there is no usable answer, or when this node stops. */
  async ask(): Promise<number | null> {
    const { hooks, requests, state, release, at, source, batches, positionHook, clock } = this.#parts
    let told: number | null
    try {
      told = await requests.answerTo(null, hooks.position())
    } catch (error) {
      this.#hasFailed = true
      batches.retryRejected()
      if (error instanceof RefusedError) batches.suspects.acquit()
      state.pause(unanswered(error, 'Cannot learn the position of the application: '))
      return null
    }
    if (state.phase !== 'running') return null
    this.#hasFailed = false
    this.#hook = told === null ? afterNotFound(this.#hook, clock.monotonicMs()) : { type: 'works' }
    const hasHook = this.#hook.type !== 'absent'
    // Without the file, the next run only takes a 404 for an absent hook.
    if (hasHook !== positionHook.load()) positionHook.save(hasHook).catch(() => {})
    release.described(clock.monotonicMs())
    if (told !== null) source.rules.located(told)
    return at.locate(told)
  }

  /**
   * Continues after the `position` that the application reported. `before` is the stage when it was asked. False when
   * the position is not known to be committed.
   */
  continueAfter(position: number, before: Stage): boolean {
    const { state, at, batches, source, clock } = this.#parts
    this.#answeredMs = clock.monotonicMs()
    if (position === this.#foreignPosition) {
      state.pause(failed('foreign', foreign(position), pollMs))
      return false
    }
    if (position > state.commitIndex || position === this.#checked) {
      if (this.#checked === null) void this.#check(position)
      state.pause(failed('ahead', unconfirmed(position), pollMs), position)
      return false
    }
    // This application may reach the foreign position later, with the commands of this cluster.
    if (!at.usesCursor) this.#foreignPosition = null
    const isRewound = position < at.position
    if (at.adopt(position, batches.unacknowledged(position, source.isSkipped))) {
      if (isRewound) batches.clear()
      else batches.advance(position)
    }
    state.located(before, { isRewound, isEmpty: at.appliedIndex === 0 })
    return true
  }

  /**
   * The application reported a position that this node does not know to be committed. A majority knows. Until it has
   * answered, delivery waits, because the log could pass the position of another cluster in the meantime.
   */
  async #check(position: number): Promise<void> {
    const { source, state } = this.#parts
    this.#checked = position
    try {
      if ((await source.confirmCommitted()) < position) this.#foreignPosition = position
    } catch {
      // The next report of the application begins another check.
    } finally {
      this.#checked = null
      if (position === this.#foreignPosition || position <= state.commitIndex) state.resume()
    }
  }
}

function afterNotFound(hook: Hook, nowMs: number): Hook {
  if (hook.type === 'works') return { type: 'missing', sinceMs: nowMs }
  return hook.type === 'missing' && nowMs - hook.sinceMs < maxMissingMs ? hook : { type: 'absent' }
}

function unconfirmed(position: number): string {
  return (
    `The application is at ${position}, and this node does not know yet whether the cluster has committed that: ` +
    'delivery waits until a majority of the members answers'
  )
}

function foreign(position: number): string {
  return (
    `The application was at ${position} before this cluster had committed that much, so it has the state of another cluster. ` +
    'Keep a copy of its state, and start it with an empty one: it then gets every command of this cluster'
  )
}
