// The answer to a change of one or many jobs.

import { type Static, Type } from 'typebox'

export const JobCount = Type.Object(
  {
    count: Type.Integer({ description: 'Number of jobs that were changed' }),
    skipped: Type.Optional(
      Type.Integer({
        description:
          'Jobs that matched and were left alone: they have stopped matching or kept changing, another job has their unique key, their parent no longer waits for them, or a retry of their parent would continue them',
      }),
    ),
    withFailureJob: Type.Optional(
      Type.Integer({
        description:
          'Of the jobs that were retried: those for which `onFailure` had added a job. The retry does not undo its work',
      }),
    ),
    messageWaits: Type.Optional(
      Type.Integer({
        description:
          'Of the jobs that were made due: those that waited for a message. If that was their earliest wait, it has timed out',
      }),
    ),
  },
  { $id: 'JobCount' },
)
export type JobCount = Static<typeof JobCount>
