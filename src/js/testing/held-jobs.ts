// Offers each held job to every worker of its queue, without its pause, and finds the job that none of them can run.
// The store gives a held job to another worker only if that has a free slot. So the jobs are offered one at a time.

import type { QueueInfo } from '../client/answers.ts'
import type { Client, JobInfo } from '../client/client.ts'

export class HeldJobWatch {
  readonly #client: Client
  /** The runs of each job in this drain, by `keyOf`. */
  readonly #runs = new Map<string, number>()
  #hasLooked = false

  constructor(client: Client) {
    this.#client = client
  }

  /**
   * Ends the pause of one held job in each idle queue. `isStalled`: also in busy ones, whose handlers may wait for it.
   * `refused` is a job that every worker has had.
   */
  async offer(open: readonly QueueInfo[], isStalled: boolean): Promise<{ isPausing: boolean; refused?: JobInfo }> {
    // A hold from before the drain says nothing about the present workers.
    const firstRuns = this.#hasLooked ? 1 : 0
    this.#hasLooked = true
    let isPausing = false
    for (const queue of open) {
      let next: { job: JobInfo; runs: number } | undefined
      for (const job of await this.find([queue], 'delayed')) {
        const runs = this.#runs.getOrInsert(keyOf(job), firstRuns)
        if (next === undefined || runs > next.runs) next = { job, runs }
      }
      if (next === undefined) continue
      isPausing = true
      const { job, runs } = next
      if (runs >= Math.max(queue.workers, 1)) return { isPausing, refused: job }
      if ((queue.running === 0 || isStalled) && (await this.#wake(job))) this.#runs.set(keyOf(job), runs + 1)
    }
    return { isPausing }
  }

  async find(open: readonly QueueInfo[], state: 'delayed' | 'waiting'): Promise<readonly JobInfo[]> {
    const jobs: JobInfo[] = []
    for (const { name } of open.filter((queue) => queue.held && queue[state]))
      for await (const job of this.#client.queue(name).list({ state })) if (job.held) jobs.push(job)
    return jobs
  }

  /** Without the condition, the update could end a wait that the job has reached meanwhile. */
  async #wake({ queue, id, version }: JobInfo): Promise<boolean> {
    const then = [{ updateJob: id, queue, delay: 0 }]
    return (await this.#client.transaction({ if: [{ job: id, queue, version }], then })).succeeded
  }
}

/** A job that has got further since its last hold counts as a new one. */
function keyOf({ queue, id, attempts, meta }: JobInfo): string {
  return `${queue} ${attempts} ${Object.keys(meta ?? {}).length} ${id}`
}
