// The jobs of one queue, in every order that the queue needs. `replace` is the only change, so the orders always agree.

import type { JobState } from './coordination-command.ts'
import { hasEnded, type Job, jobBytes } from './job.ts'
import { JobIndex } from './job-index.ts'
import { compareTexts, Ordered } from './ordered.ts'

/** The position of a job among those of its state. */
export interface JobPlace extends Pick<Job, 'atMs' | 'sequence'> {}

type GroupPlace = Pick<Job, 'group' | 'sequence'>

export class JobTable {
  /** Oldest first, and delayed jobs by their due time. */
  readonly byState: Readonly<Record<JobState, Ordered<Job, JobPlace>>> = {
    waiting: new Ordered(byTime),
    delayed: new Ordered(byTime),
    running: new Ordered(byTime),
    failed: new Ordered(byTime),
    done: new Ordered(byTime),
    cancelled: new Ordered(byTime),
  }
  /** The jobs that may start. It holds at most one job of each group, so a long group costs nothing here. */
  readonly ready = new Ordered<Job>((a, b) => b.priority - a.priority || a.sequence - b.sequence)
  /** Running jobs, in the order in which their time is over. */
  readonly timed = new Ordered<Job>(byClusterTime)
  /** Jobs that are done or cancelled, in the order in which they are deleted. */
  readonly results = new Ordered<Job>(byClusterTime)
  readonly namedResults = new Ordered<Job>(byClusterTime)
  /** Jobs with a group that have not ended. Only the first one of each group may run. */
  readonly #grouped = new Ordered<Job, GroupPlace>(
    (a, b) => compareTexts(a.group ?? '', b.group ?? '') || a.sequence - b.sequence,
  )
  readonly #byId = new JobIndex()
  #sizeBytes = 0

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  get(id: string): Job | undefined {
    return this.#byId.get(id)
  }

  /** The job for which the other jobs of this group wait. */
  firstOf(group: string): Job | undefined {
    const first = this.#grouped.firstFrom({ group, sequence: 0 })
    return first?.group === group ? first : undefined
  }

  /**
   * `old` is the job in the table, or null for a new job. `next` is null for a deleted one. Both have the same id and
   * group.
   */
  replace(old: Job | null, next: Job | null): void {
    const { group } = (old ?? next) as Job
    const readyBefore = group === null ? old : this.firstOf(group)
    if (old !== null) {
      this.byState[old.state].remove(old)
      this.#clockOf(old)?.remove(old)
      if (group !== null && !hasEnded(old)) this.#grouped.remove(old)
      this.#sizeBytes -= jobBytes(old)
    }
    this.#byId.replace(old, next)
    if (next !== null) {
      this.byState[next.state].add(next)
      this.#clockOf(next)?.add(next)
      if (group !== null && !hasEnded(next)) this.#grouped.add(next)
      this.#sizeBytes += jobBytes(next)
    }
    const readyNow = group === null ? next : this.firstOf(group)
    if (readyBefore === readyNow) return
    if (readyBefore?.state === 'waiting') this.ready.remove(readyBefore)
    if (readyNow?.state === 'waiting') this.ready.add(readyNow)
  }

  #clockOf({ state, isNamed }: Job): Ordered<Job> | null {
    if (state === 'running') return this.timed
    if (state !== 'done' && state !== 'cancelled') return null
    return isNamed ? this.namedResults : this.results
  }
}

function byTime(a: JobPlace, b: JobPlace): number {
  return a.atMs - b.atMs || a.sequence - b.sequence
}

function byClusterTime(a: Job, b: Job): number {
  return a.runs.clusterTimeMs - b.runs.clusterTimeMs || a.sequence - b.sequence
}
