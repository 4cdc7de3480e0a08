// The members of the cluster, and changes to them. Every node accepts a change and passes it to the leader.

import type { FastifyRequest } from 'fastify'
import { type Static, Type } from 'typebox'
import { largestOf, smallestOf } from '../../../common/lists.ts'
import { parseAddress } from '../../config/address.ts'
import type { MembershipChange } from '../../node/contract.ts'
import type { voterLimits } from '../../raft/configuration.ts'
import { readParameters, refuseBody } from '../bodies/body.ts'
import { beginCall } from '../http/min-index.ts'
import { type Code, Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { ConfiguredMembers, closed, MaxVoters, Timeout, urlFlag, WaitQuery } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { type RecordedAction, recordAction } from '../store/recording.ts'
import { MemberResponse, memberOf } from './member-response.ts'

export const MemberListResponse = Type.Object(
  { members: Type.Array(MemberResponse), maxVoters: MaxVoters },
  { $id: 'Members' },
)
export type MemberListResponse = Static<typeof MemberListResponse>

const dryRun = urlFlag('true: make all checks and change nothing')
const force = urlFlag('true: replace the member of the same name even if it still answers')
const ChangeQuery = Type.Object({ timeout: Timeout, dryRun }, closed)
const AddQuery = Type.Object({ timeout: Timeout, dryRun, force }, closed)

const AddRequest = Type.Object(
  {
    peerAddress: Type.String({
      description: 'Address at which the new node waits, as host:port',
      examples: ['10.0.0.4:4000'],
    }),
  },
  closed,
)

const limits: typeof voterLimits = [3, 5, 7, 9]

const VotersRequest = Type.Object({ maxVoters: Type.Integer({ description: '3, 5, 7 or 9', examples: [7] }) }, closed)

const failures = (description: string) => Type.Integer({ minimum: 0, description })

export const MembershipResponse = Type.Object(
  {
    index: Type.Integer({ description: 'Index of the entry that holds these members. A dry run writes none' }),
    members: ConfiguredMembers,
    maxVoters: MaxVoters,
    tolerance: Type.Object(
      {
        before: failures('Before the change'),
        during: failures(
          'The lowest number until an added node has caught up, and the leader has chosen the voters again',
        ),
        after: failures('After the change'),
      },
      { description: 'How many more voters can fail without an interruption' },
    ),
  },
  { $id: 'Membership' },
)
export type MembershipResponse = Static<typeof MembershipResponse>

/** The errors that any change of the members can answer with. */
const problems: readonly Code[] = ['change-in-progress', 'no-quorum', 'storage-full', 'no-leader', 'commit-timeout']

const ofMember = {
  tag: 'cluster',
  query: ChangeQuery,
  params: { id: 'Id of the member' },
  headers: ['raft-min-index'],
} as const

/** Adds the routes that list and change the members, and that set the limit on voters. */
export function addMembers(route: AddRoute, context: ApiContext): void {
  const { node } = context

  async function answer(request: FastifyRequest, leftMs: number, change: MembershipChange) {
    const isDryRun = (request.query as Static<typeof ChangeQuery>).dryRun === 'true'
    const work = () => node.changeMembers(change, leftMs, isDryRun)
    const changed = await (isDryRun ? work() : recordAction(context, request, actionOf(change), work))
    return { ...changed, maxVoters: change.kind === 'voters' ? change.maxVoters : node.status().maxVoters }
  }

  function changer(kind: 'remove' | 'promote' | 'demote') {
    return async (request: FastifyRequest<{ Params: { readonly id: string } }>) => {
      refuseBody(request.headers)
      return await answer(request, await beginCall(node, request), { kind, name: request.params.id })
    }
  }

  route(
    'GET /v1/members',
    {
      id: 'members',
      role: 'read',
      tag: 'cluster',
      summary: 'List the members as this node sees them, with the progress of their logs',
      query: WaitQuery,
      headers: ['raft-min-index'],
      answers: { 200: json('The members', MemberListResponse) },
      problems: ['too-many-streams'],
    },
    async (request, reply) => {
      await beginCall(node, request)
      const build = (): MemberListResponse => {
        const { members, maxVoters } = node.status()
        return { members: members.map(memberOf), maxVoters }
      }
      await context.answers.send(reply, build, 'monitoring')
    },
  )
  route(
    'POST /v1/members',
    {
      id: 'addMember',
      role: 'operator',
      tag: 'cluster',
      summary: 'Add a node that waits to join',
      description:
        'The node gets the log as `joining`, and becomes a voter or stands by when it has caught up. It replaces a member of the same name. A node that knows the address of a member joins without this request.',
      query: AddQuery,
      headers: ['raft-min-index'],
      body: { 'application/json': AddRequest },
      answers: { 200: json('The node is a member', MembershipResponse) },
      problems: [...problems, 'cannot-join', 'still-reachable', 'unsupported-media-type', 'too-many-proposals'],
    },
    async (request) => {
      const leftMs = await beginCall(node, request)
      const form = '{"peerAddress":"10.0.0.4:4000"}'
      const { peerAddress } = await readParameters(request, context, AddRequest, form)
      if (parseAddress(peerAddress, 1) === null)
        throw new Refusal('invalid-parameter', `The peerAddress does not have the form of ${form}.`)
      return await answer(request, leftMs, { kind: 'add', peerAddress, isForced: request.query.force === 'true' })
    },
  )
  route(
    'DELETE /v1/members/:id',
    {
      id: 'removeMember',
      role: 'operator',
      summary: 'Remove a member',
      description:
        'The node stops permanently. With an empty data directory, it can join again. The request also succeeds when the cluster has no such member. The leader may then choose the voters again.',
      ...ofMember,
      answers: { 200: json('The cluster has no such member', MembershipResponse) },
      problems: [...problems, 'last-voter'],
    },
    changer('remove'),
  )
  route(
    'POST /v1/members/:id/promote',
    {
      id: 'promoteMember',
      role: 'operator',
      summary: 'Make a member a voter',
      description:
        'The leader keeps the number of voters odd and within the limit. So another voter may stand by afterwards, or another member may get a vote.',
      ...ofMember,
      answers: { 200: json('The member is a voter', MembershipResponse) },
      problems: [...problems, 'unknown-member', 'not-caught-up'],
    },
    changer('promote'),
  )
  route(
    'POST /v1/members/:id/demote',
    {
      id: 'demoteMember',
      role: 'operator',
      summary: 'Make a member a learner',
      description:
        'A learner gets the log, but gets no vote until it is promoted. The leader may then choose the voters again.',
      ...ofMember,
      answers: { 200: json('The member is a learner', MembershipResponse) },
      problems: [...problems, 'unknown-member', 'last-voter'],
    },
    changer('demote'),
  )
  route(
    'PUT /v1/voters',
    {
      id: 'setMaxVoters',
      role: 'operator',
      tag: 'cluster',
      summary: 'Set how many members vote at most',
      description:
        'The limit is 5 until it is set. The leader then changes the voters one at a time, so the answer still lists the earlier ones.',
      query: ChangeQuery,
      headers: ['raft-min-index'],
      body: { 'application/json': VotersRequest },
      answers: { 200: json('The limit is in the log', MembershipResponse) },
      problems: [...problems, 'upgrade-pending', 'unsupported-media-type', 'too-many-proposals'],
    },
    async (request) => {
      const leftMs = await beginCall(node, request)
      const { maxVoters } = await readParameters(request, context, VotersRequest, '{"maxVoters":7}')
      if (!limits.some((limit) => limit === maxVoters))
        throw new Refusal(
          'invalid-parameter',
          `Cannot keep ${maxVoters} voters: ${whyNot(maxVoters)}. Give 3, 5, 7 or 9.`,
        )
      return await answer(request, leftMs, { kind: 'voters', maxVoters })
    },
  )
}

/** Describes a change of the members for the record of operators' actions. */
function actionOf(change: MembershipChange): RecordedAction {
  if (change.kind === 'add') return ['add-member', change.peerAddress, change.isForced ? 'forced' : null]
  return change.kind === 'voters' ? ['set-voters', String(change.maxVoters)] : [`${change.kind}-member`, change.name]
}

/** Explains why this number of voters is not allowed. */
function whyNot(voters: number): string {
  if (voters < smallestOf(limits)) return 'fewer than three survive no failure'
  if (voters > largestOf(limits)) return 'each write would wait for too many of them'
  return `they survive no more failures than ${voters - 1}`
}
