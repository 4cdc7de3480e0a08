// Explains why a request with `wait=delivered` has timed out, and notices when such requests block the listener. On a
// node with a listener, a plain barrier is such a request.

import type { Listener } from '../ports.ts'

/** A timeout is blamed on the application only if it left a request unanswered this long: half the default timeout. */
export const minStarvedMs = 2500
/** How long the status reports that a request with `wait=delivered` has timed out. */
const starvingForMs = 30_000
const awaitedForMs = 60_000

export const fullListenerPool =
  "If barriers or requests with `wait=delivered` occupy all workers of the application, none is left for the listener's route. " +
  'Then give that route a pool of its own. Inside that route, call the node only with `wait=applied`.'

export const openGap =
  'The listener may lack earlier commands, so barriers fail until it acknowledges a new one. Propose a command'

/** Tracks requests with `wait=delivered`, to explain their timeouts and to report a listener that they block. */
export class ListenerDelays {
  #starvedMs = Number.NEGATIVE_INFINITY
  #hasWaitedInGap = false
  #awaitedMs = Number.NEGATIVE_INFINITY

  /** Records that a request with `wait=delivered` has begun, for `isAwaited`. */
  awaited(nowMs: number): void {
    this.#awaitedMs = nowMs
  }

  /** Whether a request with `wait=delivered` has begun within the last minute. */
  isAwaited(nowMs: number): boolean {
    return nowMs - this.#awaitedMs < awaitedForMs
  }

  /**
   * Returns why `wait=delivered` cannot succeed, or null. A listener that may lack earlier commands is reported only
   * after a `wait=delivered` request has timed out for that reason.
   */
  whyStuck({ acknowledgedIndex }: Listener): string | null {
    return this.#hasWaitedInGap && acknowledgedIndex === 0 ? openGap : null
  }

  /**
   * Whether a `wait=delivered` request has recently timed out while the listener left a request unanswered. Such
   * requests may occupy all of the application's workers.
   */
  isStarving(nowMs: number): boolean {
    return nowMs - this.#starvedMs < starvingForMs
  }

  /** Records that a `wait=delivered` request for this index has timed out. Returns the explanation for the client. */
  timedOut({ blocked, unanswered, progress }: Listener, index: number, nowMs: number): string {
    const silentMs = nowMs - (unanswered?.sinceMs ?? nowMs)
    const isStarved = silentMs >= minStarvedMs
    if (isStarved) this.#starvedMs = nowMs
    if (blocked !== null && !isStarved) return blocked
    if (unanswered !== null) return `The listener has not answered for ${Math.round(silentMs)} ms. ${fullListenerPool}`
    if (progress.deliveredIndex < index) return '`raft-sidecar status` says why'
    this.#hasWaitedInGap = true
    return openGap
  }
}
