// Locks: one holder at a time, in the order of arrival. A request without a session opens one for this lock alone.

import type { FastifyReply, FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import { atMost } from '../../../common/timeout.ts'
import type { SessionEvent } from '../../node/contract.ts'
import type { Claim } from '../../store/locks.ts'
import type { Session } from '../../store/sessions.ts'
import type { StoreView } from '../../store/store.ts'
import { refuseBody } from '../bodies/body.ts'
import { quoted } from '../bodies/exact-body.ts'
import { answerJson } from '../http/answer.ts'
import { endOf } from '../http/event-stream.ts'
import { Duration, durationOf, nameOf, timeText } from '../http/fields.ts'
import { limitOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { proposalHeaders } from '../http/proposal-headers.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Existed, Page, Timeout } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { recordChange } from '../store/recording.ts'
import { answerFromStore, changeProblems, changeStore, PageQuery, pageOf, readProblems } from '../store/store-calls.ts'
import { SessionResponse, sessionResponse } from './session-response.ts'
import { SessionStream, streamAnswer, streamFields, streamProblems } from './session-stream.ts'

const maxInLine = 10

export const LockResponse = Type.Object(
  {
    name: Type.String(),
    ...SessionResponse.properties,
    fencingToken: Type.Integer(),
    since: Type.String({ format: 'date-time' }),
    revoked: Type.Boolean({ description: 'It was taken from its holder, which has up to 10 s to stop' }),
    waiting: Type.Integer({ description: 'Number of claims in line after the holder' }),
    line: Type.Optional(
      Type.Array(Type.Object({ ...SessionResponse.properties, since: Type.String({ format: 'date-time' }) }), {
        description: `With \`line=true\`: the first ${maxInLine} of them`,
      }),
    ),
  },
  { $id: 'Lock' },
)
export type LockResponse = Static<typeof LockResponse>

const claimFields = {
  session: Type.Optional(Type.String({ description: 'Id of an open session' })),
  claim: Type.Optional(
    Type.String({
      description:
        'With `session`: names this place in the line. Use a new name for each time that you want the lock, so that a late request releases nothing else',
    }),
  ),
}
const defaultClaim = '1'
const params = { '*': 'Name of the lock, at most 200 characters. It may hold slashes' }
/** The events of the wait stay in memory until the answer begins. */
const maxWaitMs = 60 * 60 * 1000

export function addLocks(route: AddRoute, context: ApiContext): void {
  route(
    'POST /v1/locks/*',
    {
      id: 'lock',
      role: 'application',
      tag: 'sessions',
      summary: 'Wait in line for a lock',
      description:
        'Without `session`, the answer is the stream of a new session, and closing it releases the lock. With `session`, `held` arrives on the stream of that session. The lock is valid from `held` until `lost`, but only while the last `alive` or `pong` lasts.',
      query: Type.Object(
        {
          ...streamFields,
          ...claimFields,
          wait: Type.Optional(
            Duration(
              'Answer 409 if the lock is not free within this time, at most 1h. With `session`, only 0s. By default, the wait has no end',
            ),
          ),
        },
        closed,
      ),
      params,
      headers: proposalHeaders,
      answers: {
        200: streamAnswer,
        202: json(
          'With `session`: the claim is in line, or holds the lock',
          Type.Object({ lock: Type.String(), claim: Type.String() }),
        ),
      },
      problems: [...streamProblems, 'lock-held', 'too-many-locks'],
    },
    async (request, reply) => {
      const { session, claim = defaultClaim, wait } = request.query
      const wanted = { lock: nameOf('lock', request.params['*']), claim: nameOf('claim', claim) }
      const waitMs = wait === undefined ? null : durationOf('wait', wait)
      if ((waitMs ?? 0) > (session === undefined ? maxWaitMs : 0)) {
        throw new Refusal(
          'invalid-parameter',
          '`wait` takes at most 1h, and with `session` only 0s: leave it out, and leave the line when you have waited enough.',
        )
      }
      if (session === undefined) return await lockWithStream(context, request, reply, wanted, waitMs)
      refuseBody(request.headers)
      await joinLine(context, request, { ...wanted, session: nameOf('session', session) }, waitMs)
      return answerJson(reply, 202, JSON.stringify(wanted))
    },
  )

  route(
    'DELETE /v1/locks/*',
    {
      id: 'unlock',
      role: 'application',
      tag: 'sessions',
      summary: 'Release a lock, or take it from its holder',
      description:
        'With `session`, that session releases the lock or leaves the line. Without it, the token of the holder stops counting at once, and the holder hears `lost`. The next one in line gets the lock when the holder has released it, or after 10 s.',
      query: Type.Object({ timeout: Timeout, ...claimFields }, closed),
      params,
      headers: proposalHeaders,
      answers: { 200: json('Whether there was such a claim, or a holder', Existed) },
      problems: changeProblems,
    },
    async (request) => {
      const { session, claim } = request.query
      const lock = nameOf('lock', request.params['*'])
      refuseBody(request.headers)
      if (session === undefined && claim !== undefined)
        throw new Refusal('invalid-parameter', '`claim` needs `session`: give both.')
      if (session === undefined) {
        recordChange(context, request, ['revoke-lock', lock])
        return await changeStore(context, request, { op: 'revoke', lock })
      }
      return await changeStore(context, request, {
        op: 'unlock',
        lock,
        session: nameOf('session', session),
        claim: nameOf('claim', claim ?? defaultClaim),
      })
    },
  )

  route(
    'GET /v1/locks',
    {
      id: 'listLocks',
      role: 'read',
      tag: 'sessions',
      summary: 'List the locks that are held, by name',
      query: Type.Object(
        {
          ...PageQuery.properties,
          prefix: Type.Optional(Type.String({ description: 'Only names that begin with it' })),
          line: Type.Optional(Type.Enum(['true', 'false'], { description: 'Whether each lock has `line`' })),
        },
        closed,
      ),
      headers: ['raft-min-index'],
      answers: { 200: json('A page', Type.Object({ locks: Type.Array(LockResponse), ...Page })) },
      problems: readProblems,
    },
    async (request, reply) => {
      const { prefix = '', after, limit } = request.query
      const from = after === undefined || after < prefix ? prefix : `${after}\0`
      await answerFromStore(context, reply, (store) => {
        const locks = heldLocks(store, prefix, from, request.query.line === 'true')
        return pageOf('locks', locks, limitOf(limit), JSON.stringify, ({ name }) => name)
      })
    },
  )
}

interface Wanted {
  readonly lock: string
  readonly claim: string
}

/** The stream of a session that exists for one lock. */
class LockStream extends SessionStream {
  isHeld = false
  changed = () => {}

  override event(event: SessionEvent): void {
    super.event(event)
    if (event.type === 'released') this.end()
    if (event.type !== 'held') return
    this.isHeld = true
    this.changed()
  }

  override end(): void {
    super.end()
    this.changed()
  }
}

async function lockWithStream(
  context: ApiContext,
  request: FastifyRequest,
  reply: FastifyReply,
  wanted: Wanted,
  waitMs: number | null,
): Promise<void> {
  const stream = new LockStream(context, request, reply)
  await stream.open()
  await joinLine(context, request, { ...wanted, session: stream.id }, waitMs)
  const isHolder = () => stream.isHeld || context.node.store.locks.holderOf(wanted.lock)?.session === stream.id
  if (waitMs !== null && !isHolder()) {
    const left = endOf(context, reply.raw)
    const changed = new Promise<void>((resolve) => {
      stream.changed = resolve
      left.addEventListener('abort', () => resolve())
    })
    await atMost(left.aborted ? 0 : waitMs, changed)
    if (context.closing.aborted) throw new Refusal('shutting-down', 'This node is shutting down.')
    if (!isHolder()) throw heldRefusal(context.node.store, wanted.lock)
  }
  stream.begin()
}

async function joinLine(
  context: ApiContext,
  request: FastifyRequest,
  claim: Wanted & { readonly session: string },
  waitMs: number | null,
): Promise<void> {
  try {
    await changeStore(context, request, { op: 'lock', ...claim, waits: waitMs !== 0 })
  } catch (error) {
    throw error instanceof Refusal && error.code === 'lock-held' ? heldRefusal(context.node.store, claim.lock) : error
  }
}

function heldRefusal(store: StoreView, lock: string): Refusal {
  const claim = store.locks.holderOf(lock)
  if (claim === undefined)
    return new Refusal('lock-held', `The lock ${quoted(lock)} was held until a moment ago: try again.`)
  const { session, member, label, since } = lockResponse(store, claim)
  const detail = `The lock ${quoted(lock)} is held by ${label === null ? `session ${session}` : quoted(label)} on ${member}, since ${since}: wait longer, or try again later.`
  return new Refusal('lock-held', detail, { holder: { session, member, label, since } })
}

function* heldLocks(
  store: StoreView,
  prefix: string,
  from: string,
  hasLine: boolean,
): Generator<LockResponse, void, undefined> {
  let current: LockResponse | undefined
  for (const claim of store.locks.from(from)) {
    if (!claim.lock.startsWith(prefix)) break
    if (current?.name === claim.lock) {
      if (current.waiting++ < maxInLine)
        current.line?.push({
          ...sessionResponse(store.sessions.get(claim.session) as Session),
          since: timeText(claim.sinceMs),
        })
    } else {
      if (current !== undefined) yield current
      current = { ...lockResponse(store, claim), ...(hasLine && { line: [] }) }
    }
  }
  if (current !== undefined) yield current
}

function lockResponse({ sessions }: StoreView, { lock, session, token, sinceMs, state }: Claim): LockResponse {
  const holder = sessionResponse(sessions.get(session) as Session)
  return {
    name: lock,
    ...holder,
    fencingToken: token,
    since: timeText(sinceMs),
    revoked: state === 'revoked',
    waiting: 0,
  }
}
