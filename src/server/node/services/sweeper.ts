// The store learns the time only from entries. So the leader appends a `sweep` when something in the store is due, such
// as a delayed job or the end of a key.

import type { CoreWith } from '../shared/core.ts'
import type { Duty } from '../shared/duty.ts'
import { ownChange, type Routing } from '../writes/routing.ts'

type Uses = CoreWith<'clusterTimeMs' | 'raft' | 'store' | 'unixMs', 'storage'>

/** After a crash, a cluster continues at the time of its last entry. Without such entries, TTLs would restart. */
export const recordTimeEveryMs = 10_000

/** A look at the store visits every queue. With more queues, a tick costs less than a look after each entry. */
const maxQueuesInTurn = 16

interface Time {
  readonly clusterTimeMs: number
  readonly timestampMs: number
}

export class Sweeper implements Duty {
  readonly runsOn = 'ready leader'
  readonly #core: Uses
  readonly #routing: Routing
  #swept = { term: 0, index: 0 }
  /** The store at this index has nothing due before this time. Null after a tick. */
  #quiet: { readonly index: number; readonly until: Time } | null = null

  constructor(core: Uses, routing: Routing) {
    this.#core = core
    this.#routing = routing
  }

  dueMs(nowMs: number): number {
    const { appliedIndex: index, queues } = this.#core.store
    const now = this.#timeAt(nowMs)
    if (this.#quiet?.index !== index) {
      if (this.#quiet !== null && queues.all().length > maxQueuesInTurn) return nowMs
      this.#quiet = { index, until: this.#quietUntil(now) }
    }
    const { until } = this.#quiet
    return nowMs + Math.min(until.clusterTimeMs - now.clusterTimeMs, until.timestampMs - now.timestampMs)
  }

  tick(nowMs: number): void {
    const { raft, store, options } = this.#core
    this.#quiet = null
    if (this.#swept.term === raft.currentTerm && store.appliedIndex < this.#swept.index) return
    const now = this.#timeAt(nowMs)
    if (!store.isDue(now) && (options.storage.isFull || !this.#isTimeOld(now))) return
    this.#swept = { term: raft.currentTerm, index: this.#routing.appendOwn([ownChange({ op: 'sweep' })], nowMs) ?? 0 }
  }

  /** The store says only whether something is due at a time. So each tick comes at least halfway closer to it. */
  #quietUntil(now: Time): Time {
    const { store, options } = this.#core
    const { heartbeatIntervalMs } = options.raft
    for (let aheadMs = 1.2 * heartbeatIntervalMs; aheadMs > heartbeatIntervalMs / 10; aheadMs /= 2) {
      const then = { clusterTimeMs: now.clusterTimeMs + aheadMs, timestampMs: now.timestampMs + aheadMs }
      if (!store.isDue(then) && !this.#isTimeOld(then)) return then
    }
    return now
  }

  #isTimeOld({ clusterTimeMs }: Time): boolean {
    const { store } = this.#core
    return clusterTimeMs - store.now.clusterTimeMs >= recordTimeEveryMs && store.countsTime
  }

  #timeAt(nowMs: number): Time {
    const timestampMs = Math.max(this.#core.unixMs(), this.#core.store.now.timestampMs)
    return { clusterTimeMs: this.#core.clusterTimeMs(nowMs), timestampMs }
  }
}
