// Queues: their numbers and their settings. A queue exists while it has jobs, workers or settings of its own.

import { type Static, Type } from 'typebox'
import { type JobState, limits, type SomeQueueSettings } from '../../store/coordination-command.ts'
import { defaultSettings, type QueueSettings } from '../../store/jobs/job.ts'
import type { Queue } from '../../store/jobs/queue.ts'
import { checked, parseExact, quoted } from '../bodies/exact-body.ts'
import { KeptIdCount, QueueBytes } from '../cluster/status-store.ts'
import { Duration, durationOf, durationText, queueNameOf, timeText } from '../http/fields.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, orNull, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { changeProblems, changeStore, ReadQuery, readJsonBody, readProblems, readStore } from '../store/store-calls.ts'
import { queueParams } from './job-response.ts'

function Count(description: string) {
  return Type.Integer({ minimum: 1, maximum: limits.count, description })
}

const Settings = Type.Object({
  attempts: Count('Attempts of each job; 10 by default'),
  minBackoff: Duration('The pause after the first failed attempt, which doubles after each further one; 1s by default'),
  maxBackoff: Duration('The longest pause; 1h by default'),
  maxRun: Duration('An attempt that takes longer has failed; 1h by default'),
  keepResults: Duration('How long jobs stay when they are done or cancelled; 1h by default'),
  maxResults: Count('Only this many of them stay for longer than a second; 100,000 by default'),
  maxFailed: Count('The newest failed jobs that stay; 10,000 by default'),
  concurrency: orNull(Count('Running jobs, over all workers; no limit by default')),
  rate: Type.Union([Type.String(), Type.Null()], {
    description: 'Starts within any such period; no limit by default',
    examples: ['100/1m'],
  }),
  paused: Type.Boolean({ description: 'No job starts. Running jobs continue' }),
})

export const QueueSettingsRequest = Type.Partial(Settings, { ...closed, $id: 'QueueSettings' })
export type QueueSettingsRequest = Static<typeof QueueSettingsRequest>

export const QueueResponse = Type.Object(
  {
    name: Type.String(),
    waiting: Type.Integer(),
    delayed: Type.Integer({ description: 'Not due yet, or pausing after a failed attempt' }),
    running: Type.Integer(),
    failed: Type.Integer({ description: 'Without any attempt left' }),
    done: Type.Integer({ description: 'Jobs whose result is still kept' }),
    cancelled: Type.Integer(),
    keptIds: Type.Optional(KeptIdCount),
    bytes: Type.Optional(QueueBytes),
    oldestWaitingSince: orNull(Type.String({ format: 'date-time' })),
    oldestWaitingMs: orNull(Type.Integer(), "The same as an age, by this node's clock"),
    workers: Type.Integer({ description: 'Sessions that take its jobs, or still run some' }),
    slots: Type.Integer(),
    settings: Settings,
  },
  { $id: 'Queue' },
)
export type QueueResponse = Static<typeof QueueResponse>

export function addQueues(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/queues',
    {
      id: 'listQueues',
      tag: 'jobs',
      summary: 'List the queues, by name',
      query: ReadQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('All queues', Type.Object({ queues: Type.Array(QueueResponse) })) },
      problems: readProblems,
    },
    async (request) => ({
      queues: (await readStore(context, request)).queues.all().map((queue) => queueResponse(queue.name, queue)),
    }),
  )

  route(
    'GET /v1/queues/:queue',
    {
      id: 'getQueue',
      tag: 'jobs',
      summary: 'Read the numbers and settings of a queue',
      query: ReadQuery,
      params: queueParams,
      headers: ['raft-min-index'],
      answers: { 200: json('The queue. One that was never used is empty', QueueResponse) },
      problems: readProblems,
    },
    async (request) => {
      const name = queueNameOf(request.params.queue)
      return queueResponse(name, (await readStore(context, request)).queues.get(name))
    },
  )

  route(
    'PUT /v1/queues/:queue',
    {
      id: 'configureQueue',
      tag: 'jobs',
      summary: 'Change settings of a queue, or pause it',
      description: 'Settings that the body does not name stay as they are. They also apply to the jobs that exist.',
      query: WaitQuery,
      params: queueParams,
      headers: proposalHeaders,
      body: { 'application/json': QueueSettingsRequest },
      answers: { 200: json('The queue', QueueResponse) },
      problems: [...changeProblems, 'too-many-queues'],
    },
    async (request) => {
      const queue = queueNameOf(request.params.queue)
      const { parsed } = parseExact(await readJsonBody(context, request), 'The body', [])
      await changeStore(context, request, {
        op: 'configure',
        queue,
        settings: settingsOf(checked(QueueSettingsRequest, parsed, 'The body')),
      })
      return queueResponse(queue, context.node.store.queues.get(queue))
    },
  )
}

function settingsOf({
  minBackoff,
  maxBackoff,
  maxRun,
  keepResults,
  rate,
  ...others
}: QueueSettingsRequest): SomeQueueSettings {
  const msOf = (name: string, text: string | undefined, minimumMs = 0) =>
    text === undefined ? undefined : durationOf(name, text, minimumMs)
  return {
    ...others,
    minBackoffMs: msOf('minBackoff', minBackoff),
    maxBackoffMs: msOf('maxBackoff', maxBackoff),
    maxRunMs: msOf('maxRun', maxRun, 1),
    // A client that waits for a result needs a moment to read it.
    keepResultsMs: msOf('keepResults', keepResults, 1000),
    rate: typeof rate === 'string' ? rateOf(rate) : rate,
  }
}

/** Takes `100/1m` and `100/m`. */
function rateOf(text: string): QueueSettings['rate'] {
  const [, digits, period = ''] = /^(\d{1,9}) ?\/ ?(.+)$/.exec(text.trim()) ?? []
  const jobs = Number(digits)
  if (jobs >= 1 && jobs <= limits.rate) return { jobs, perMs: durationOf('rate', period.replace(/^(?=\D)/, '1'), 1) }
  throw new Refusal(
    'invalid-parameter',
    `\`rate\` is ${quoted(text)}: give 1 to ${limits.rate} jobs and a period, such as 100/1m.`,
  )
}

const noBytes = { waiting: 0, delayed: 0, running: 0, failed: 0, done: 0, cancelled: 0 }

function queueResponse(name: string, queue: Queue | undefined): QueueResponse {
  const count = (state: JobState) => queue?.jobs.byState[state].size ?? 0
  const oldestMs = queue?.jobs.byState.waiting.first?.atMs
  const { minBackoffMs, maxBackoffMs, maxRunMs, keepResultsMs, rate, ...others } = queue?.settings ?? defaultSettings
  return {
    name,
    waiting: count('waiting'),
    delayed: count('delayed'),
    running: count('running'),
    failed: count('failed'),
    done: count('done'),
    cancelled: count('cancelled'),
    keptIds: queue?.keptIds.size ?? 0,
    bytes: { ...(queue?.jobs.bytesByState ?? noBytes), keptIds: queue?.keptIds.sizeBytes ?? 0 },
    oldestWaitingSince: oldestMs === undefined ? null : timeText(oldestMs),
    oldestWaitingMs: oldestMs === undefined ? null : Math.max(Date.now() - oldestMs, 0),
    workers: queue?.workers.size ?? 0,
    slots: queue?.workers.slots ?? 0,
    settings: {
      ...others,
      minBackoff: durationText(minBackoffMs),
      maxBackoff: durationText(maxBackoffMs),
      maxRun: durationText(maxRunMs),
      keepResults: durationText(keepResultsMs),
      rate: rate && `${rate.jobs}/${durationText(rate.perMs)}`,
    },
  }
}
