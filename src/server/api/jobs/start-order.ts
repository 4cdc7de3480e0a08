// Waiting jobs in the order of their start: by priority, and then by their place in the line. The limits and turns of
// groups do not count. The store keeps this order for jobs without a group, so counting them needs no scan.

import type { Ordered } from '../../../common/ordered.ts'
import { type Job, jobWith, noDetails, noRuns } from '../../store/jobs/job.ts'
import type { JobFilter } from './job-filter.ts'
import { merged } from './job-scan.ts'

export type StartOrder = 'first-to-start' | 'last-to-start'
type Priorities = Pick<JobFilter, 'minPriority' | 'maxPriority'>
type Lines = readonly Ordered<Job>[]

export function isStartOrder(order: string): order is StartOrder {
  return order === 'first-to-start' || order === 'last-to-start'
}

export function countInLines(lines: Lines, { minPriority, maxPriority }: Priorities): number {
  const [first, end] = [headOf(maxPriority), headOf(minPriority - 1)]
  return lines.reduce((sum, line) => sum + line.countBefore(end) - line.countBefore(first), 0)
}

/** The jobs with these priorities as they are now, without the first `offset`, which needs a single line. */
export function scanOfLines(lines: Lines, priorities: Priorities, order: StartOrder, offset: number): Iterable<Job> {
  const { minPriority, maxPriority } = priorities
  const compare = lines[0]?.compare
  if (compare === undefined) return []
  const isInRange = ({ priority }: Job) => priority >= minPriority && priority <= maxPriority
  if (order === 'first-to-start') {
    const rests = lines.flatMap((line) => {
      const first = line.at(line.countBefore(headOf(maxPriority)) + offset)
      return first === undefined ? [] : [line.frozen().from(first)]
    })
    return merged(rests, compare, isInRange)
  }
  const rests = lines.flatMap((line) => {
    const left = line.countBefore(headOf(minPriority - 1)) - offset
    return left <= 0 ? [] : [line.frozen().before(line.at(left) ?? headOf(minPriority - 1))]
  })
  return merged(rests, (a, b) => compare(b, a), isInRange)
}

/** A place before all jobs of this priority, and after those of higher ones. No job has half a priority. */
function headOf(priority: number): Job {
  const identity = { id: '', isNamed: false, sequence: 0, group: null, priority: priority + 0.5 }
  return jobWith({ ...identity, state: 'waiting', atMs: 0, runs: noRuns, json: 'null', details: noDetails })
}
