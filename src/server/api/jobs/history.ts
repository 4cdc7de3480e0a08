// GET /v1/job-history: what the jobs of some queues did in the last hour or day.

import { type Static, Type } from 'typebox'
import { queueNameOf, timeText } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'

const maxQueues = 50

const Values = (description: string) => Type.Array(Type.Union([Type.Integer(), Type.Null()]), { description })

const HistoryResponse = Type.Object({
  since: Type.String({ format: 'date-time', description: 'This node has counted from here. Earlier steps are null' }),
  from: Type.String({
    format: 'date-time',
    description: 'The beginning of the first step. The last one has not ended',
  }),
  stepMs: Type.Integer(),
  queues: Type.Array(
    Type.Object({
      queue: Type.String(),
      done: Values('Jobs, for each step'),
      failed: Values('Jobs that had no attempt left'),
      retried: Values('Failed attempts of jobs or of their steps, after which another one follows'),
      waitMs: Values('Mean time from being due to the start of an attempt. Null when none has started'),
      runMs: Values('Mean time of the attempts that have ended. Null when none has'),
    }),
  ),
})
export type HistoryResponse = Static<typeof HistoryResponse>

export function addHistory(route: AddRoute, { node, answers }: ApiContext): void {
  route(
    'GET /v1/job-history',
    {
      id: 'jobHistory',
      role: 'read',
      tag: 'jobs',
      summary: 'Show what the jobs of some queues did in the last hour or day',
      description: 'It counts the jobs of the whole cluster, but only in the memory of this node.',
      query: Type.Object(
        {
          queues: Type.String({ description: `Up to ${maxQueues} names, with commas between them` }),
          range: Type.Optional(Type.Enum(['hour', 'day'], { description: 'hour by default' })),
        },
        closed,
      ),
      answers: { 200: json('The history', HistoryResponse) },
      problems: ['too-many-streams'],
    },
    async ({ query }, reply) => {
      const names = query.queues.split(',').map((name) => queueNameOf(name))
      if (names.length > maxQueues)
        throw new Refusal('invalid-parameter', `\`queues\` has ${names.length} names: give at most ${maxQueues}.`)
      await answers.send(reply, (): HistoryResponse => {
        const { sinceMs, fromMs, stepMs, series } = node.jobHistory.read(names, query.range ?? 'hour')
        const queues = series.map((values, at) => ({ queue: names[at] as string, ...values }))
        return { since: timeText(sinceMs), from: timeText(fromMs), stepMs, queues }
      })
    },
  )
}
