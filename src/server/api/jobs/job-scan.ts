// The jobs of a queue in the order of a list, as they were at one moment. The queue may change meanwhile, or a snapshot
// may replace the store: no job is missed or met twice.

import type { JobState } from '../../store/commands/job-changes.ts'
import type { Job } from '../../store/jobs/job.ts'
import type { JobPlace, JobTable } from '../../store/jobs/job-table.ts'
import type { JobFilter } from './job-filter.ts'

/** `by-state`: one state after the other, each oldest first. The other two mix the states. */
export type JobOrder = 'by-state' | 'oldest' | 'newest'
export type ScanPlace = JobPlace & Pick<Job, 'state'>
type Compare = (a: ScanPlace, b: ScanPlace) => number

export function comparerOf(order: JobOrder, states: readonly JobState[]): Compare {
  const byState: Compare = (a, b) => (a.state === b.state ? 0 : states.indexOf(a.state) - states.indexOf(b.state))
  const byTime: Compare = (a, b) => a.atMs - b.atMs || a.sequence - b.sequence
  if (order === 'by-state') return (a, b) => byState(a, b) || byTime(a, b)
  return order === 'oldest' ? byTime : (a, b) => byTime(b, a)
}

/** The jobs in the states and times of the filter that come after the place `after`. */
export function scanOf(
  { byState }: JobTable,
  { states, fromMs, toMs }: JobFilter,
  order: JobOrder,
  after: ScanPlace | null,
): Iterable<Job> {
  const compare = comparerOf(order, states)
  const lines = states.flatMap((state) => {
    if (byState[state].size === 0) return []
    const jobs = byState[state].frozen()
    const edge = { state, atMs: order === 'newest' ? toMs : fromMs, sequence: 0 }
    if (after === null || compare(after, edge) < 0) return [order === 'newest' ? jobs.before(edge) : jobs.from(edge)]
    if (order === 'newest') return [jobs.before(after)]
    return order === 'by-state' && state !== after.state ? [] : [jobs.from({ ...after, sequence: after.sequence + 1 })]
  })
  return merged(lines, compare, ({ atMs }) => atMs >= fromMs && atMs < toMs)
}

/** The place in a list of all jobs of one state after which `offset` jobs are passed. */
export function placeAfter({ byState }: JobTable, state: JobState, order: JobOrder, offset: number): Job | undefined {
  const jobs = byState[state]
  return jobs.at(order === 'newest' ? jobs.size - offset : offset - 1)
}

/** Each line is sorted, and ends with its first job that is out of range. */
export function* merged(
  lines: readonly Iterator<Job, void>[],
  compare: (a: Job, b: Job) => number,
  isInRange: (job: Job) => boolean,
): Generator<Job, void, undefined> {
  const nextOf = (line: Iterator<Job, void>) => {
    const job = line.next().value
    return job && isInRange(job) ? job : null
  }
  const open = lines.flatMap((line) => {
    const head = nextOf(line)
    return head === null ? [] : [{ line, head }]
  })
  while (open.length > 0) {
    const first = open.reduce((a, b) => (compare(b.head, a.head) < 0 ? b : a))
    yield first.head
    const head = nextOf(first.line)
    if (head === null) open.splice(open.indexOf(first), 1)
    else first.head = head
  }
}
