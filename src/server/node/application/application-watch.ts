// Judges whether the leader's application works well enough, because a load balancer sends all requests there.

import type { ApplicationStatus, MemberReport } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Lags } from '../shared/lag.ts'
import type { Symptoms } from '../shared/symptoms.ts'
import type { Listeners } from './listeners.ts'

type Uses = CoreWith<'gate' | 'raft', 'delivery' | 'listener'>

/** How long the leader's application may fail before leadership moves. A quick restart takes less. */
const maxFailingMs = 3000
const maxBehindMs = 10_000
/** Another member's application counts as working only if no request has waited longer than this for its answer. */
const maxAnswerMs = 1000
/**
 * An application is current up to `currentLagMs`, and behind from `behindLagMs`. The gap keeps leadership from moving
 * between applications that are about equally slow.
 */
const currentLagMs = 2000
const behindLagMs = 3000

export interface Trouble {
  readonly failsTo: 'work' | 'keep up'
  /** The next leader's application must have applied this index. Otherwise it may fail at the same command. */
  readonly neededIndex: number
}

interface Onset {
  readonly sinceMs: number
  /** The commit index when the trouble began. It covers every command that the application cannot apply. */
  readonly commitIndex: number
}

interface Neighbours {
  readonly lags: Lags
  readonly symptoms: Symptoms
  readonly listeners: Pick<Listeners, 'isStuck'>
}

/** Watches the application of this node while the node leads. */
export class ApplicationWatch {
  readonly #core: Uses
  readonly #lags: Lags
  readonly #symptoms: Symptoms
  readonly #listeners: Neighbours['listeners']
  #failing: Onset | null = null
  /** When the application fell behind. Failing counts as behind, so that a crash and the replay after it add up. */
  #behind: Onset | null = null

  constructor(core: Uses, { lags, symptoms, listeners }: Neighbours) {
    this.#core = core
    this.#lags = lags
    this.#symptoms = symptoms
    this.#listeners = listeners
  }

  /** Whether this node's application is blocked now, or was failing or had an unanswered request at the last `look`. */
  get isFailing(): boolean {
    return this.#failing !== null || typeof this.#core.options.delivery?.blocked === 'string'
  }

  /**
   * Forgets earlier trouble. Call it in each new term, because the application may have recovered while another node
   * led.
   */
  reset(): void {
    this.#failing = null
    this.#behind = null
  }

  /** Returns the trouble if the application has failed or lagged for too long. Otherwise null. */
  look(nowMs: number): Trouble | null {
    const { delivery } = this.#core.options
    const { commitIndex } = this.#core.raft
    const isBlocked = this.#isBlocked(nowMs) || this.#core.gate.isClosed
    const sinceMs = isBlocked ? (this.#failing?.sinceMs ?? nowMs) : (delivery?.unanswered?.sinceMs ?? null)
    if (sinceMs !== this.#failing?.sinceMs) this.#failing = sinceMs === null ? null : { sinceMs, commitIndex }
    const behindMs = this.#behindMs(nowMs)
    this.#behind = isBlocked || behindMs !== null ? (this.#behind ?? { sinceMs: nowMs, commitIndex }) : null

    if (this.#failing !== null && nowMs - this.#failing.sinceMs >= maxFailingMs)
      return this.#trouble('work', this.#failing)
    if (this.#behind === null) return null
    // After a long election, every application lags briefly. So the lag must also last while this node watches.
    const watchedMs = nowMs - this.#behind.sinceMs
    const isLong = watchedMs >= maxFailingMs && Math.max(watchedMs, behindMs ?? 0) >= maxBehindMs
    return isLong ? this.#trouble('keep up', this.#behind) : null
  }

  /** Returns what the application fails to do, and the index that the next leader's application must have applied. */
  #trouble(failsTo: Trouble['failsTo'], { commitIndex }: Onset): Trouble {
    // If no caller waits for the listeners, a successor needs only to be healthy.
    if (this.#core.options.delivery === null && !this.#listeners.isStuck) return { failsTo, neededIndex: 0 }
    // Include a rejected command's index: that command may have been committed after the trouble began.
    return { failsTo, neededIndex: Math.max(commitIndex, this.#core.options.delivery?.rejected?.index ?? 0) }
  }

  /** Whether the application cannot take commands, or the listener is unhealthy or stuck. */
  #isBlocked(nowMs: number): boolean {
    const { delivery, listener } = this.#core.options
    if (delivery === null) return listener?.progress.isHealthy === false || this.#listeners.isStuck
    return delivery.blocked !== null || delivery.rejected !== null || this.#symptoms.isFailing('deliveries', nowMs)
  }

  /** For how long the application has lacked a committed entry. Null when it keeps up. */
  #behindMs(nowMs: number): number | null {
    const { delivery } = this.#core.options
    if (delivery === null || delivery.appliedIndex >= this.#core.raft.commitIndex) return null
    const lagMs = this.#lags.ofApplication(delivery.appliedIndex, nowMs)
    if (lagMs === null) return this.#lags.sinceRewind(nowMs)
    return lagMs >= behindLagMs ? lagMs : null
  }
}

/** Whether the application of another member works. A listener works if it is healthy and not stuck. */
export function isWorking({ application, listener, failing }: MemberReport): boolean {
  if (application === null) return listener?.isHealthy !== false && !listener?.isStuck
  const { blocked, rejected, unanswered } = application
  if (blocked !== null || rejected !== null || failing?.deliveries !== undefined) return false
  return unanswered === null || unanswered.forMs <= maxAnswerMs
}

/** The index through which another member's application has every command. 0 for a listener that cannot serve. */
export function reachedIndex({ application, listener }: MemberReport): number {
  if (application !== null) return application.appliedIndex
  return listener?.blocked === null && listener.ownPosition !== null ? listener.deliveredIndex : 0
}

/** Whether an application keeps up: it has applied `commitIndex`, or lags by at most `currentLagMs`. */
export function isCurrent({ appliedIndex, lagMs }: ApplicationStatus, commitIndex: number): boolean {
  return appliedIndex >= commitIndex || (lagMs !== null && lagMs <= currentLagMs)
}
