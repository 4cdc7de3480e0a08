// The open jobs of one queue that have a `unique` key. A key has at most one holder, which has started, and one job
// that has not. While there is a holder, or its handler still runs, the other job is its successor and is away.

import { compareTexts, Ordered } from '../../../common/ordered.ts'
import { shardOf } from '../key-values.ts'
import { hasEnded, hasStarted, type Job } from './job.ts'
import type { Stopping } from './stopping.ts'

/** One Map would block the event loop when it grows. An empty shard stays, because it is soon used again. */
type Shards = (Map<string, Job> | undefined)[]
const shardCount = 32

function shardFor(key: string): number {
  return shardOf(key) % shardCount
}

export class UniqueKeys {
  readonly #holders: Shards = []
  readonly #unstarted: Shards = []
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
    return this.#holders[shardFor(key)]?.get(key)
  }

  unstartedOf(key: string): Job | undefined {
    return this.#unstarted[shardFor(key)]?.get(key)
  }

  /** Whether a new job with this key would be a successor. */
  isHeld(key: string): boolean {
    return this.holderOf(key) !== undefined || this.#stopping.withKey(key) !== undefined
  }

  /** See JobTable.replace. */
  replace(key: string, old: Job | null, next: Job | null): void {
    const shard = shardFor(key)
    const before = this.#shardsOf(old)
    const after = this.#shardsOf(next)
    if (before !== null && before !== after) before[shard]?.delete(key)
    if (after !== null) after[shard] = (after[shard] ?? new Map()).set(key, next as Job)
    this.refresh(key, shard)
  }

  refresh(key: string, shard = shardFor(key)): void {
    if (this.#freed.size > 0) this.#freed.remove(key)
    const job = this.#unstarted[shard]?.get(key)
    if (job?.details.isAway && job.state !== 'blocked' && !this.isHeld(key)) this.#freed.add(key)
  }

  #shardsOf(job: Job | null): Shards | null {
    if (job === null || hasEnded(job)) return null
    return hasStarted(job) ? this.#holders : this.#unstarted
  }
}
