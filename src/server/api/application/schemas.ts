// What the routes of this folder share.

import type { Static } from 'typebox'
import { RepairStatus } from '../../status/application.ts'
import type { Code } from '../http/problem.ts'

/** Errors of every request that an operator makes about the instances. */
export const operatorProblems: readonly Code[] = [
  'cannot-repair',
  'upgrade-pending',
  'too-many-proposals',
  'no-leader',
  'not-a-member',
  'leadership-lost',
  'commit-timeout',
  'read-timeout',
]

export const RepairResponse = RepairStatus
export type RepairResponse = Static<typeof RepairResponse>
