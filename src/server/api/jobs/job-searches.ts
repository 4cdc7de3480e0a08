// Finds the jobs that match a filter, without blocking the node. However many searches run, only one works in each turn
// of the event loop, and only for a short time. Each sees its queue as it was when the search began.

import type { Ordered } from '../../../common/ordered.ts'
import type { Node } from '../../node/contract.ts'
import { hasFailureJob } from '../../store/jobs/failure-mark.ts'
import { isHeld } from '../../store/jobs/holds.ts'
import { isShelved, type Job } from '../../store/jobs/job.ts'
import { jobErrorOf } from '../../store/jobs/job-error.ts'
import type { JobTable } from '../../store/jobs/job-table.ts'
import { hasRetryRisk } from '../../store/jobs/retry-risks.ts'
import { waitsForMessage } from '../../store/jobs/waits.ts'
import { Refusal } from '../http/problem.ts'
import type { StreamSlots } from '../http/stream-slots.ts'
import { errorKindOf } from './error-kinds.ts'
import { hasOnly, type JobFilter } from './job-filter.ts'
import { type JobOrder, placeAfter, type ScanPlace, scanOf } from './job-scan.ts'
import { isStartOrder, type StartOrder, scanOfLines } from './start-order.ts'
import type { TextSearch } from './text-search.ts'
import { backoffErrorsOf, hasFinishedSteps } from './timeline.ts'

const turnMs = 2
/**
 * Limit on long searches that run at once, because each keeps its view of the queue in memory. Further searches wait.
 */
const maxLongSearches = 8

export interface JobQuery {
  readonly queue: string
  readonly filter: JobFilter
  readonly order: JobOrder | StartOrder
  /** The sort position of the previous page's last job. Always null when jobs are listed in their order of start. */
  readonly after: ScanPlace | null
  /** Only these jobs are looked at, in this order. */
  readonly ids?: readonly string[] | undefined
  /** Number of matching jobs to leave out. */
  readonly offset?: number
  /** Whether the search may scan more than one page of jobs. A short search does not wait for other searches to end. */
  readonly isLong: boolean
  /** Aborted when the client leaves, or when the API closes. */
  readonly signal: AbortSignal
}

/** Runs searches for jobs in short time slices, so that they do not block the node. */
export class JobSearches {
  readonly #node: Pick<Node, 'store'>
  readonly #slots: StreamSlots
  readonly #closing: AbortSignal
  readonly #waitingForTurn: (() => void)[] = []
  readonly #waitingToBegin: (() => void)[] = []
  #longSearches = 0

  /** Each long search takes one of the `slots`, also while it waits to begin. */
  constructor(node: Pick<Node, 'store'>, slots: StreamSlots, closing: AbortSignal) {
    this.#closing = closing
    this.#slots = slots
    this.#node = node
  }

  /**
   * Yields the matching jobs. The caller's work on each job counts against the search's time slice. Rejects when the
   * signal aborts.
   */
  async *find(search: JobQuery): AsyncGenerator<Job, void, undefined> {
    const { queue, filter, isLong, signal } = search
    const freeSlot = isLong ? this.#slots.take() : undefined
    if (isLong) await this.#beginLong()
    try {
      let untilMs = await this.#turn(signal)
      const { queues } = this.#node.store
      const found = queues.get(queue)
      if (found === undefined) return
      const { jobs, settings } = found
      const { deletedThrough } = jobs
      const sorted = isStartOrder(search.order) && jobs.waitingLines === null ? await this.#sort(jobs, signal) : null
      let { scan, toSkip } = beginningOf(jobs, sorted, search)
      for (const job of scan) {
        if (performance.now() > untilMs) untilMs = await this.#turn(signal)
        if (job.sequence <= deletedThrough || !hasFields(job, filter)) continue
        if (filter.hasFailureJob !== null && hasFailureJob(job, settings) !== filter.hasFailureJob) continue
        if (filter.retryRisk !== null && hasRetryRisk(queues, found, job) !== filter.retryRisk) continue
        for (const isMatch of filter.search === null || isCalled(job, filter.text)
          ? [true]
          : piecesOf(jobs, job, filter.search)) {
          if (isMatch) {
            if (toSkip-- <= 0) yield job
            break
          }
          if (performance.now() > untilMs) untilMs = await this.#turn(signal)
        }
      }
    } finally {
      freeSlot?.()
      if (isLong) this.#endLong()
    }
  }

  /**
   * Calls `visitor` for each given job, in time slices like a long search. `jobs` must return a view that later changes
   * do not affect.
   */
  async visit(jobs: () => Iterable<Job>, signal: AbortSignal, visitor: (job: Job) => void): Promise<void> {
    const freeSlot = this.#slots.take()
    await this.#beginLong()
    try {
      let untilMs = await this.#turn(signal)
      let count = 0
      for (const job of jobs()) {
        // Reading the clock takes longer than most visits.
        if (++count % 64 === 0 && performance.now() > untilMs) untilMs = await this.#turn(signal)
        visitor(job)
      }
    } finally {
      freeSlot()
      this.#endLong()
    }
  }

  /** Returns the jobs that are waiting now, sorted into one ordered list. */
  async #sort(jobs: JobTable, signal: AbortSignal): Promise<Ordered<Job>> {
    const line = jobs.newLine()
    let untilMs = 0
    for (const job of jobs.byState.waiting.copy()) {
      if (line.size % 64 === 0 && performance.now() > untilMs) untilMs = await this.#turn(signal)
      line.add(job)
    }
    return line
  }

  /** Waits for this search's next time slice. Resolves with the time at which the slice ends. */
  async #turn(signal: AbortSignal): Promise<number> {
    await new Promise<void>((resolve) => {
      if (this.#waitingForTurn.push(resolve) === 1) setImmediate(() => this.#grantNextTimeSlice())
    })
    if (this.#closing.aborted) throw new Refusal('shutting-down', 'This node is shutting down.')
    if (signal.aborted) throw new Refusal('invalid-request', 'The client has closed its connection.')
    return performance.now() + turnMs
  }

  #grantNextTimeSlice(): void {
    this.#waitingForTurn.shift()?.()
    if (this.#waitingForTurn.length > 0) setImmediate(() => this.#grantNextTimeSlice())
  }

  /** Waits until fewer than `maxLongSearches` long searches run, and counts this one as running. */
  async #beginLong(): Promise<void> {
    if (this.#longSearches < maxLongSearches) this.#longSearches++
    else await new Promise<void>((resolve) => this.#waitingToBegin.push(resolve))
  }

  /** Ends a long search, and lets the next waiting one begin. */
  #endLong(): void {
    const next = this.#waitingToBegin.shift()
    if (next === undefined) this.#longSearches--
    else next()
  }
}

/**
 * Returns the jobs to scan, and the number of matches that the search must still skip for `offset`. If every job of the
 * scan matches, the scan begins directly after the offset.
 */
function beginningOf(jobs: JobTable, sorted: Ordered<Job> | null, { filter, order, after, ids, offset = 0 }: JobQuery) {
  if (ids !== undefined) {
    const named = ids.flatMap((id) => jobs.get(id) ?? [])
    return { scan: named.filter(({ state }) => filter.states.includes(state)), toSkip: offset }
  }
  const mayJump = offset > 0 && after === null && jobs.deletedThrough === 0
  if (isStartOrder(order)) {
    const lines = sorted === null ? (jobs.waitingLines ?? []) : [sorted]
    const jumped = mayJump && lines.length === 1 && hasOnly(filter, 'priorities') ? offset : 0
    return { scan: scanOfLines(lines, filter, order, jumped), toSkip: offset - jumped }
  }
  const [state, ...others] = filter.states
  if (!mayJump || state === undefined || others.length > 0 || !hasOnly(filter, 'states'))
    return { scan: scanOf(jobs, filter, order, after), toSkip: offset }
  const place = placeAfter(jobs, state, order, offset)
  return { scan: place === undefined ? [] : scanOf(jobs, filter, order, place), toSkip: 0 }
}

/** Whether the job matches the filter's conditions on its own fields. */
function hasFields(job: Job, filter: JobFilter): boolean {
  const { name, group, unique, error } = filter
  return (
    job.priority >= filter.minPriority &&
    job.priority <= filter.maxPriority &&
    job.atMs >= filter.fromMs &&
    job.atMs < filter.toMs &&
    (name === null || job.details.name === name) &&
    (group === null || job.group === group) &&
    (unique === null || job.details.unique === unique) &&
    (filter.waitsForMessage === null || waitsForMessage(job) === filter.waitsForMessage) &&
    (filter.hasFinishedSteps === null || hasFinishedSteps(job) === filter.hasFinishedSteps) &&
    (filter.held === null || isHeld(job) === filter.held) &&
    (error === null || errorKindOf(job) === error)
  )
}

/** Whether the job's id, group, name or unique key is exactly this text. */
function isCalled({ id, group, details }: Job, text: string | null): boolean {
  return id === text || group === text || details.name === text || details.unique === text
}

/**
 * Searches a job's texts piece by piece, and yields for each piece whether it matches. The texts are the data, result
 * and error that `jobJson` shows, and the errors of steps in a backoff.
 */
function* piecesOf({ keptData }: JobTable, job: Job, search: TextSearch): Generator<boolean, void, undefined> {
  const data = job.state === 'done' ? keptData.of(job) : undefined
  const error = job.runs.history.length === 0 ? null : jobErrorOf(job)
  if (error !== null) yield* search.within(error, false)
  if (job.details.waits !== undefined) for (const text of backoffErrorsOf(job)) yield* search.within(text, false)
  if (job.state !== 'cancelled' || isShelved(job)) yield* search.within(job.json, true)
  if (data !== undefined) yield* search.within(data, true)
}
