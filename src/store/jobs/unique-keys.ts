// The open jobs of one queue that have a `unique` key. A key has at most one holder, which has started, and one job
// that has not. While there is a holder, or its handler still runs, the other job is its successor and is away.

import { shardOf } from '../key-values.ts'
import { compareTexts, Ordered } from '../ordered.ts'
import { hasEnded, hasStarted, type Job } from './job.ts'
import { putIn } from './job-index.ts'
import type { Stopping } from './stopping.ts'

export class UniqueKeys {
  /** Both are in shards, for the same reason as the keys of the store. */
  readonly #holders = new Map<number, Map<string, Job>>()
  readonly #unstarted = new Map<number, Map<string, Job>>()
  /** Keys whose successor may return now. */
  readonly #freed = new Ordered<string>(compareTexts)
  readonly #stopping: Stopping

  constructor(stopping: Stopping) {
    this.#stopping = stopping
  }

  /** A successor that waits for nothing any more. */
  get nextFreed(): Job | undefined {
    const key = this.#freed.first
    return key === undefined ? undefined : this.unstartedOf(key)
  }

  holderOf(key: string): Job | undefined {
    return this.#holders.get(shardOf(key))?.get(key)
  }

  unstartedOf(key: string): Job | undefined {
    return this.#unstarted.get(shardOf(key))?.get(key)
  }

  /** Whether a new job with this key would be a successor. */
  isHeld(key: string): boolean {
    return this.holderOf(key) !== undefined || this.#stopping.withKey(key) !== undefined
  }

  /** See JobTable.replace. */
  replace(key: string, old: Job | null, next: Job | null): void {
    const shard = shardOf(key)
    const before = this.#shardsOf(old)
    const after = this.#shardsOf(next)
    if (before !== null && before !== after) putIn(before, shard, key, null)
    if (after !== null) putIn(after, shard, key, next)
    this.refresh(key, shard)
  }

  refresh(key: string, shard = shardOf(key)): void {
    if (this.#freed.size > 0) this.#freed.remove(key)
    if (this.#unstarted.get(shard)?.get(key)?.details.isAway && !this.isHeld(key)) this.#freed.add(key)
  }

  #shardsOf(job: Job | null): Map<number, Map<string, Job>> | null {
    if (job === null || hasEnded(job)) return null
    return hasStarted(job) ? this.#holders : this.#unstarted
  }
}
