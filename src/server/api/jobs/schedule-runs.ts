// POST /v1/schedules/:name/run: one more run of a schedule, now.

import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import { ProposalError } from '../../base/errors.ts'
import type { RefusalCode } from '../../store/commands/refusals.ts'
import type { Schedule } from '../../store/schedules.ts'
import { refuseBody } from '../bodies/body.ts'
import { quoted } from '../bodies/exact-body.ts'
import { waitForMinIndex } from '../http/min-index.ts'
import { refuseConditions, timeoutMsOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders, proposalHeadersOf } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordEvent } from '../store/recording.ts'
import { changeProblems, keyReused, refusalOf, transactOne } from '../store/store-calls.ts'

const ScheduleRun = Type.Object({
  index: Type.Integer({ description: 'The entry with the command or the job' }),
  job: Type.Optional(
    Type.Object({
      queue: Type.String(),
      id: Type.String(),
      existed: Type.Boolean({ description: 'A job with its unique key was waiting, so none was added' }),
    }),
  ),
})
export type ScheduleRun = Static<typeof ScheduleRun>

/** Adds the route that runs a schedule once, immediately. */
export function addScheduleRuns(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/schedules/:name/run',
    {
      id: 'runSchedule',
      role: 'application',
      tag: 'schedules',
      summary: 'Add the job of a schedule now, or propose its command',
      description:
        'It is an ordinary job or command, without the name of the schedule or a due time. `last` and `next` stay as they are.',
      query: WaitQuery,
      params: { name: 'Name of the schedule' },
      headers: proposalHeaders,
      answers: { 200: json('The job or the command is committed', ScheduleRun) },
      problems: [...changeProblems, 'not-found', 'store-full', 'queue-full', 'too-many-queues'],
    },
    async (request): Promise<ScheduleRun> => {
      refuseBody(request.headers)
      const { name } = request.params
      refuseConditions(request.headers)
      // Wait for the store directly, because `readStore` would refuse the request's idempotency key.
      await context.node.readBarrier('store', await waitForMinIndex(context.node, request))
      const schedule = context.node.store.schedules.get(name)
      if (schedule === undefined) throw new Refusal('not-found', `The schedule ${quoted(name)} does not exist.`)
      const run = await runOnce(context, request, schedule).catch(rethrowReuseAsUnknown)
      await recordEvent(context, request, ['run-schedule', name])
      return run
    },
  )
}

/**
 * Reports a reused idempotency key as an unknown outcome. If the schedule has changed since the first attempt, a real
 * retry looks like a different request.
 */
function rethrowReuseAsUnknown(error: unknown): never {
  if (!(error instanceof ProposalError) || error.code !== 'idempotency-key-reused') throw error
  const detail =
    'The Idempotency-Key belongs to another request, or to a run before the schedule was changed: check for that run before you use a new key.'
  throw new Refusal(error.code, detail, { outcome: 'unknown' })
}

/** Proposes the schedule's command, or adds its job, outside its due times. */
async function runOnce(
  context: ApiContext,
  request: FastifyRequest<{ Querystring: Static<typeof WaitQuery> }>,
  { job, json }: Schedule,
): Promise<ScheduleRun> {
  if (job === null) {
    const command = { kind: 'json', payload: Buffer.from(json), ...proposalHeadersOf(request.headers) } as const
    return { index: (await context.node.proposeCommitted(command, timeoutMsOf(request.query.timeout))).index }
  }
  const { applied, result } = await transactOne(context, request, { changes: [{ op: 'add', ...job, json }] })
  if ('code' in result) throw refusalOf(result.code as RefusalCode, applied)
  const [added] = result
  if (added === undefined || !('id' in added)) throw keyReused()
  return {
    index: applied.index,
    job: { queue: job.queue, id: added.id, existed: 'existed' in added && added.existed },
  }
}
