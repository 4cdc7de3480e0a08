// The answer to a change of one or many jobs.

import { type Static, Type } from 'typebox'

export const JobCount = Type.Object(
  {
    count: Type.Integer({ description: 'Number of jobs that were changed' }),
    skipped: Type.Optional(
      Type.Integer({
        description:
          'Jobs that matched and were left alone: they have stopped matching or kept changing, or another job has their unique key',
      }),
    ),
  },
  { $id: 'JobCount' },
)
export type JobCount = Static<typeof JobCount>
