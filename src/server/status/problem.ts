// A problem as the status and the diagnosis of a queue show it.

import { Type } from 'typebox'
import { problemNames } from '../../common/problem-names.ts'
import { arrayOf, nullable } from './fields.ts'
import { Remedy } from './remedy.ts'

export const problemFields = {
  name: Type.Enum(problemNames),
  what: Type.String(),
  next: nullable(Type.String(), 'What to do'),
  remedies: Type.Optional(arrayOf(Remedy, 'The steps of `next` that a program can offer. None destroys data')),
}

export const ShownProblem = Type.Object({
  ...problemFields,
  severity: Type.Enum(['critical', 'warning'], {
    description:
      '`critical`: writes through this node fail or get no answer, its listener is stuck, the store refuses the outcomes of jobs, or stores or deterministic instances differ. `warning`: they succeed, within the limits of the store, or will in a moment',
  }),
  member: nullable(Type.String(), 'The other member that the problem is about, if it is about one'),
  others: Type.Optional(
    Type.Array(Type.String(), { description: 'More members without a vote that have the same problem' }),
  ),
  parts: Type.Optional(
    arrayOf(Type.String(), 'With `part-broken` on this node: the parts, such as `status.queues` or `metrics`'),
  ),
  since: Type.String({ format: 'date-time', description: 'When the problem began, or when this node first saw it' }),
})
