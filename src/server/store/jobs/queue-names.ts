// The queue names that count against the limit on the number of queues, from `since.resultLimits` on. The store never
// refuses a job that a schedule, `onFailure` or `onUnread` adds. So the queue of such a job counts as soon as a setting
// names it. A snapshot does not hold the counts, because they are rebuilt from the queues, jobs and schedules.

import { since } from '../../../common/cluster-version.ts'
import { unreadQueue } from '../../../common/workflow.ts'
import { limits } from '../commands/limits.ts'
import type { Job } from './job.ts'

export class QueueNames {
  readonly #uses = new Map<string, number>()
  readonly #store: { readonly version: number }

  constructor(store: { readonly version: number }) {
    this.#store = store
  }

  get size(): number {
    return this.#uses.size - Number(this.#uses.has(unreadQueue) && this.isFree(unreadQueue))
  }

  /** Whether the name does not count. The default queue of unread messages may be needed at any time. */
  isFree(name: string): boolean {
    return name === unreadQueue && this.#store.version >= since.unreadQueue
  }

  /** Counts the uses of a queue name. `sign` is 1 for a new use, and -1 when that use ends. */
  count(name: string | undefined, sign: number): void {
    if (name === undefined) return
    const uses = (this.#uses.get(name) ?? 0) + sign
    if (uses === 0) this.#uses.delete(name)
    else this.#uses.set(name, uses)
  }

  /** Updates the counts of queue names. Call it for each change of a job. See JobTable.replace. */
  follow(old: Job | null, next: Job | null): void {
    const before = old?.details.settings
    const after = next?.details.settings
    if (before === after) return
    this.count(after?.onFailure?.queue, 1)
    this.count(before?.onFailure?.queue, -1)
  }

  hasRoomFor(name: string): boolean {
    return this.#uses.has(name) || this.size < limits.queues || this.isFree(name)
  }

  hasRoomForAll(names: readonly (string | undefined)[]): boolean {
    if (this.#uses.size + names.length <= limits.queues) return true
    const { size } = new Set(names.filter((name) => name !== undefined && !this.#uses.has(name) && !this.isFree(name)))
    return size === 0 || this.size + size <= limits.queues
  }
}
