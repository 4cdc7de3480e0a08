// The order of jobs by their group, and within a group.

import { compareTexts, type Ordered } from '../../../common/ordered.ts'
import type { Job } from './job.ts'

export type GroupPlace = Pick<Job, 'group' | 'sequence'>

export function byGroup(a: GroupPlace, b: GroupPlace): number {
  return compareTexts(a.group as string, b.group as string) || a.sequence - b.sequence
}

export function firstIn(jobs: Ordered<Job, GroupPlace>, group: string): Job | undefined {
  const first = jobs.firstFrom({ group, sequence: 0 })
  return first?.group === group ? first : undefined
}
