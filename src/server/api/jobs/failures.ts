// GET /v1/queues/:queue/errors: the failed jobs of a queue, grouped by their error.

import { type Static, Type } from 'typebox'
import type { Job } from '../../store/jobs/job.ts'
import { jobErrorOf } from '../../store/jobs/job-error.ts'
import { endOf } from '../http/event-stream.ts'
import { queueNameOf, timeText } from '../http/fields.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { ReadQuery, readProblems, readStore } from '../store/store-calls.ts'
import { errorKindOf } from './error-kinds.ts'
import { FilterQuery, filterOf } from './job-filter.ts'
import { queueParams } from './job-response.ts'

const maxCounted = 1000
const maxShown = 50

const ErrorsResponse = Type.Object({
  errors: Type.Array(
    Type.Object({
      error: Type.String({ description: 'The kind of error. As the filter `error`, it selects these jobs' }),
      count: Type.Integer(),
      newest: Type.Object({ id: Type.String(), at: Type.String({ format: 'date-time' }), error: Type.String() }),
    }),
    { description: `The ${maxShown} most frequent among the ${maxCounted} newest kinds, the most frequent first` },
  ),
  others: Type.Integer({ description: 'Failed jobs of the other kinds' }),
})
export type ErrorsResponse = Static<typeof ErrorsResponse>

export function addFailures(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/queues/:queue/errors',
    {
      id: 'listErrors',
      role: 'read',
      tag: 'jobs',
      summary: 'Count the failed jobs that match a filter, by their error',
      description: 'Errors are of one kind when their first lines differ only in words with a digit or an `@`.',
      query: Type.Object({ ...ReadQuery.properties, ...FilterQuery.properties }, closed),
      params: queueParams,
      headers: ['raft-min-index'],
      answers: { 200: json('The kinds of errors', ErrorsResponse) },
      problems: readProblems,
    },
    async (request, reply): Promise<ErrorsResponse> => {
      const queue = queueNameOf(request.params.queue)
      const filter = filterOf(request.query, ['failed'])
      await readStore(context, request)
      const signal = endOf(context, reply.raw)
      const kinds = new Map<string, { count: number; readonly newest: Job }>()
      let total = 0
      for await (const job of context.jobSearches.find({
        queue,
        filter,
        order: 'newest',
        after: null,
        isLong: true,
        signal,
      })) {
        total++
        const kind = errorKindOf(job)
        if (kind === null) continue
        const known = kinds.get(kind)
        if (known !== undefined) known.count++
        else if (kinds.size < maxCounted) kinds.set(kind, { count: 1, newest: job })
      }
      const errors = [...kinds]
        .sort(([, a], [, b]) => b.count - a.count)
        .slice(0, maxShown)
        .map(([error, { count, newest }]) => {
          return { error, count, newest: { id: newest.id, at: timeText(newest.atMs), error: jobErrorOf(newest) ?? '' } }
        })
      return { errors, others: errors.reduce((left, { count }) => left - count, total) }
    },
  )
}
