// GET /v1/status: the status of this node and its members. GET /v1/activity: its last minutes. GET /metrics: metrics
// for Prometheus.

import { type Static, Type } from 'typebox'
import type { NodeStatus } from '../../node/contract.ts'
import { type KnownProblem, summarize } from '../../node/status/diagnosis.ts'
import { StatusSchema } from '../../status/node.ts'
import { allowWrites } from '../../status/outage.ts'
import { beginCall } from '../http/min-index.ts'
import { type AddRoute, json, plainText } from '../http/route.ts'
import { closed, NoQuery, nullable, WaitQuery } from '../http/schemas.ts'
import { offHeap } from '../http/unsent.ts'
import type { ApiContext } from '../options.ts'
import { memberOf } from './member-response.ts'
import { SelectionQuery, selectQueues, sharing } from './queue-selection.ts'

export const ActivityResponse = Type.Object(
  {
    sampleEveryMs: Type.Integer(),
    samples: Type.Array(
      Type.Object({
        commitsPerSecond: Type.Number(),
        commitLatencyMs: nullable(
          Type.Number(),
          'Mean time from a proposal on this node to its commit; null when nothing was proposed here',
        ),
        applicationLagMs: nullable(Type.Number()),
      }),
      { description: 'The last five minutes, oldest first' },
    ),
    events: Type.Array(Type.Object({ at: Type.String({ format: 'date-time' }), what: Type.String() }), {
      description: 'The last events in words, oldest first',
    }),
  },
  { $id: 'Activity' },
)
export type ActivityResponse = Static<typeof ActivityResponse>

export const StatusResponse = StatusSchema
export type StatusResponse = Static<typeof StatusResponse>

/** Converts a node's internal status and problems to the answer of GET /v1/status. */
export function describeStatus(
  status: NodeStatus,
  problems: readonly KnownProblem[],
): Omit<StatusResponse, 'cluster' | 'version'> {
  const {
    members,
    configuration,
    store,
    upgradeWaitsFor,
    mayReturn: _,
    beingRemoved: _beingRemoved,
    unmetVoters: _unmet,
    departures: _departures,
    departed: _departed,
    ...rest
  } = status
  return {
    ...rest,
    upgradeWaitsFor: [...upgradeWaitsFor],
    store: { ...store, queues: [...store.queues] },
    members: members.map(memberOf),
    configuration: { members: [...configuration.members] },
    acceptsWrites: !problems.some(
      ({ name, severity, fails }) =>
        (severity === 'critical' && !allowWrites.includes(name)) || fails.includes('leader'),
    ),
    diagnosis: summarize(status, problems),
    problems: problems.map(({ name, severity, member, others, sinceMs, what, next, remedies, parts }) => {
      return {
        name,
        severity,
        member,
        ...(others && { others: [...others] }),
        since: new Date(sinceMs).toISOString(),
        what,
        next,
        ...(remedies && { remedies }),
        ...(parts && { parts: [...parts] }),
      }
    }),
  }
}

/** Adds the route GET /v1/status. `shown` may remove details from the status, such as the texts of errors. */
export function addStatus(route: AddRoute, context: ApiContext, shown = (status: NodeStatus) => status): void {
  const { node, cluster, version, problems } = context
  const current = () => {
    const status = shown(node.status())
    const answer = { cluster, version, ...describeStatus(status, problems(status)) } satisfies StatusResponse
    return { answer, queues: status.store.queues }
  }
  const shared = sharing(current)
  route(
    'GET /v1/status',
    {
      id: 'status',
      role: 'read',
      tag: 'cluster',
      summary: 'Show the status of this node and its members, and everything that is wrong',
      query: Type.Object({ ...WaitQuery.properties, ...SelectionQuery.properties }, closed),
      headers: ['raft-min-index'],
      answers: { 200: json('The status', StatusResponse) },
      problems: ['too-many-streams'],
    },
    async (request, reply) => {
      await beginCall(node, request)
      const mayShare = request.query.queueLimit !== undefined && request.headers['raft-min-index'] === undefined
      const build = () => {
        const { answer, queues } = mayShare ? shared() : current()
        const selection = selectQueues(queues, request.query)
        return selection === null ? answer : { ...answer, store: { ...answer.store, ...selection } }
      }
      await context.answers.send(reply, build, 'monitoring')
    },
  )
}

/** Adds the route GET /v1/activity, which shows this node's last minutes. */
export function addActivity(route: AddRoute, { activity }: ApiContext): void {
  route(
    'GET /v1/activity',
    {
      id: 'activity',
      role: 'read',
      tag: 'cluster',
      summary: 'Show what happened on this node in the last minutes',
      query: NoQuery,
      answers: { 200: json('Samples and events', ActivityResponse) },
    },
    async () => activity(),
  )
}

/** Adds the route GET /metrics, for Prometheus. */
export function addMetrics(route: AddRoute, { metrics, answers }: ApiContext): void {
  route(
    'GET /metrics',
    {
      id: 'metrics',
      role: 'read',
      tag: 'cluster',
      summary: 'Read the metrics for Prometheus',
      // Accept any query, because Prometheus can add parameters, such as `name[]`.
      query: null,
      answers: { 200: plainText('The text format of Prometheus') },
      problems: ['too-many-streams'],
    },
    (_request, reply) =>
      answers.make(reply, 'monitoring', metrics, ({ contentType, body }) => {
        reply.header('content-type', contentType).send(offHeap(body))
      }),
  )
}
