// Work that an instance does in the background, one step at a time. A step that fails is repeated after a growing
// pause, and its error is reported once.

import { backoffMs, isTransient } from '../client/calls/retries.ts'
import { type Cancel, inBackgroundAfter, nowMs } from '../client/clock.ts'
import { SidecarError } from '../client/error.ts'
import { thrownText } from './log-commands.ts'

/** Resolves with the time until the next step, or with `idle`. */
type Step = () => Promise<number>

export const idle = Number.POSITIVE_INFINITY
/** The wall clock may be set meanwhile, so a step that waits for a time looks again after this. */
const longestWaitMs = 5000
/** A restart of the sidecar or an election takes less time, and is not worth a message. */
const quietMs = 10_000

export class Chore {
  readonly #step: Step
  readonly #report: (error: unknown) => void
  #state: 'waiting' | 'running' | 'stopped' = 'waiting'
  #nextMs = idle
  #cancel: Cancel = () => {}
  #failing: { count: number; readonly sinceMs: number; untilMs: number; reported: string | null } | null = null

  constructor(step: Step, report: (error: unknown) => void) {
    this.#step = step
    this.#report = report
  }

  /** The next step runs after this time, unless it is planned for an earlier one. */
  runIn(delayMs: number): void {
    if (delayMs === idle) return
    const atMs = Math.max(nowMs() + Math.min(delayMs, longestWaitMs), this.#failing?.untilMs ?? 0)
    if (atMs >= this.#nextMs) return
    this.#nextMs = atMs
    if (this.#state === 'waiting') this.#plan()
  }

  stop(): void {
    this.#state = 'stopped'
    this.#cancel()
  }

  #plan(): void {
    this.#cancel()
    const atMs = Math.max(this.#nextMs, this.#failing?.untilMs ?? 0)
    if (atMs !== idle) this.#cancel = inBackgroundAfter(atMs - nowMs(), () => void this.#run())
  }

  async #run(): Promise<void> {
    this.#state = 'running'
    this.#nextMs = idle
    const startMs = nowMs()
    const outcome = await this.#step().catch((error: unknown) => ({ error }))
    if (this.#state !== 'running') return
    if (typeof outcome === 'number') this.#failing = null
    else this.#fail(outcome.error, startMs)
    this.runIn(typeof outcome === 'number' ? outcome : 0)
    this.#state = 'waiting'
    this.#plan()
  }

  #fail(error: unknown, startMs: number): void {
    this.#failing ??= { count: 0, sinceMs: startMs, untilMs: 0, reported: null }
    const failing = this.#failing
    failing.untilMs = nowMs() + backoffMs(failing.count++, 100, 1)
    if (error instanceof SidecarError && isTransient(error) && nowMs() - failing.sinceMs < quietMs) return
    const kind = error instanceof SidecarError ? error.code : thrownText(error)
    if (kind !== failing.reported) this.#report(error)
    failing.reported = kind
  }
}
