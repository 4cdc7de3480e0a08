// Explains why a request with `wait=delivered` has timed out, and notices when such requests block the listener.

import type { Listener } from '../ports.ts'

/** Half of the default timeout. A client that waits much less is itself the cause of its timeout. */
export const minStarvedMs = 2500
/** How long the status reports that a request with `wait=delivered` has timed out. */
const starvingForMs = 30_000
const awaitedForMs = 60_000

export const fullListenerPool =
  "If requests with `wait=delivered` occupy all workers of the application, none is left for the listener's route. " +
  'Then give that route a pool of its own. Never use `wait=delivered` inside that route.'

export const openGap =
  'The listener may lack earlier commands, so `wait=delivered` fails until it acknowledges a new one. Propose a command'

export class ListenerDelays {
  #starvedMs = Number.NEGATIVE_INFINITY
  #hasWaitedInGap = false
  #awaitedMs = Number.NEGATIVE_INFINITY

  /** A call with `wait=delivered` begins. */
  awaited(nowMs: number): void {
    this.#awaitedMs = nowMs
  }

  isAwaited(nowMs: number): boolean {
    return nowMs - this.#awaitedMs < awaitedForMs
  }

  /** An open gap in a quiet cluster is a problem only for the users of `wait=delivered`. */
  whyStuck({ acknowledgedIndex }: Listener): string | null {
    return this.#hasWaitedInGap && acknowledgedIndex === 0 ? openGap : null
  }

  isStarving(nowMs: number): boolean {
    return nowMs - this.#starvedMs < starvingForMs
  }

  /** A request has waited in vain for this index. Returns the reason as sentences. */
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
