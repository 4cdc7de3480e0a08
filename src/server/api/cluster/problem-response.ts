// A problem as the diagnosis of a queue shows it.

import { type Static, Type } from 'typebox'
import { problemFields } from '../../status/problem.ts'

export const QueueProblem = Type.Object(problemFields)
export type QueueProblem = Static<typeof QueueProblem>
