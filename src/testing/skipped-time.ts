// Makes delayed jobs due in the order in which real time would. The node's clock stays as it is, so a job that is
// delayed after a skip of an hour counts as due an hour later than the node says.

import { performance } from 'node:perf_hooks'
import type { Client, JobInfo } from '../client/client.ts'
import { nowMs } from '../client/clock.ts'

/** Jobs that were added in one loop with the same delay run together. */
const togetherMs = 50
/** Each skip reads all delayed jobs, so with thousands of them it takes at least this share. */
const leastShare = 1 / 20
/** After this many snoozes, a job no longer decides how far time moves, because it may be polling for a later job. */
const pollingAfter = 10
/** After this many further snoozes, while no other job is delayed, it is taken to snooze indefinitely. */
const endlessAfter = 100

interface Delayed {
  job: JobInfo
  /** Includes the time that was skipped before the job was delayed. */
  dueMs: number
  /** Snoozes since its last attempt or saved step. */
  snoozes: number
}

export class SkippedTime {
  readonly #client: Client
  readonly #known = new Map<string, Delayed>()
  #skippedMs = 0

  constructor(client: Client) {
    this.#client = client
  }

  /**
   * Makes the next delayed jobs of these queues due, among those that were added at `addedFrom` or later. If all of
   * them snooze endlessly, it resolves with one instead.
   */
  async skip(queues: readonly string[], addedFrom: string): Promise<JobInfo | null> {
    const found: Delayed[] = []
    for (const name of queues)
      for await (const job of this.#client.queue(name).list({ state: 'delayed' })) found.push(this.#note(job))
    const all = found.filter(({ job }) => (job.addedAt ?? '') >= addedFrom).sort((a, b) => a.dueMs - b.dueMs)
    const others = all.filter(({ snoozes }) => snoozes < pollingAfter)
    if (others.length > 0) for (const one of all) one.snoozes = Math.min(one.snoozes, pollingAfter)
    const last = others[Math.floor(others.length * leastShare)] ?? all.at(-1)
    if (last === undefined) return null
    if (all.every(({ snoozes }) => snoozes >= pollingAfter + endlessAfter)) return last.job

    // `Date` may be faked.
    this.#skippedMs = Math.max(this.#skippedMs, last.dueMs - (performance.timeOrigin + nowMs()))
    await Promise.all(all.filter(({ dueMs }) => dueMs <= last.dueMs + togetherMs).map(({ job }) => this.#wake(job)))
    return null
  }

  #note(job: JobInfo): Delayed {
    const key = `${job.queue}/${job.id}`
    const known = this.#known.get(key)
    if (known?.job.version === job.version) return known
    const isRepeat = known !== undefined && achievementOf(known.job) === achievementOf(job)
    const delayed = { job, dueMs: Date.parse(job.at) + this.#skippedMs, snoozes: isRepeat ? known.snoozes + 1 : 0 }
    this.#known.set(key, delayed)
    return delayed
  }

  /** A job that has changed meanwhile stays as it is. */
  async #wake({ queue, id, version }: JobInfo): Promise<void> {
    await this.#client.transaction({ if: [{ job: id, queue, version }], then: [{ updateJob: id, queue, delay: 0 }] })
  }
}

/** Changes with each spent attempt, and each saved step or sleep. */
function achievementOf({ attempts, meta }: JobInfo): string {
  return `${attempts} ${Object.keys(meta ?? {}).length}`
}
