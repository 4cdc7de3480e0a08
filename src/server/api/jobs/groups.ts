// GET /v1/queues/:queue/groups: the busiest groups of a queue, and those that stand still.

import { type Static, Type } from 'typebox'
import { waitReasons } from '../../node/status/diagnosis.ts'
import { blockOfGroup } from '../../node/status/queue-diagnosis.ts'
import { endOf } from '../http/event-stream.ts'
import { queueNameOf } from '../http/fields.ts'
import { type AddRoute, json } from '../http/route.ts'
import type { ApiContext } from '../options.ts'
import { ReadQuery, readProblems, readStore } from '../store/store-calls.ts'
import { queueParams } from './job-response.ts'

const maxShown = 10

const Group = Type.Object({
  group: Type.String(),
  waiting: Type.Integer(),
  delayed: Type.Integer(),
  running: Type.Integer(),
})
type Group = Static<typeof Group>

const GroupsResponse = Type.Object({
  count: Type.Integer({ description: 'Groups that have jobs. A job that sleeps or is blocked is in no group' }),
  busiest: Type.Array(Group, { description: `The ${maxShown} with the most jobs` }),
  blockedCount: Type.Integer(),
  blocked: Type.Array(
    Type.Object({
      ...Group.properties,
      reason: Type.Enum(waitReasons),
      waitsFor: Type.String({ description: 'Id of the oldest job of the group' }),
    }),
    { description: `The ${maxShown} with the most jobs, of those that one of their own jobs holds back` },
  ),
})
export type GroupsResponse = Static<typeof GroupsResponse>

export function addGroups(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/queues/:queue/groups',
    {
      id: 'listGroups',
      role: 'read',
      tag: 'jobs',
      summary: 'Show the busiest groups of a queue, and the blocked ones',
      query: ReadQuery,
      params: queueParams,
      headers: ['raft-min-index'],
      answers: { 200: json('The groups', GroupsResponse) },
      problems: readProblems,
    },
    async (request, reply): Promise<GroupsResponse> => {
      const name = queueNameOf(request.params.queue)
      const store = await readStore(context, request)
      const queue = store.queues.get(name)
      const found: GroupsResponse = { count: 0, busiest: [], blockedCount: 0, blocked: [] }
      if (queue === undefined || queue.jobs.groups.size === 0) return found
      const complete = (group: Group) => {
        found.count++
        rank(found.busiest, group)
        if (group.waiting === 0 || group.delayed + group.running === 0) return
        const reason = blockOfGroup(store, queue, group.group, Date.now())
        const first = queue.jobs.groups.firstOf(group.group)
        if (reason === null || first === undefined) return
        found.blockedCount++
        rank(found.blocked, { ...group, reason, waitsFor: first.id })
      }
      let current: Group | undefined
      await context.jobSearches.visit(
        () => queue.jobs.groups.jobs(),
        endOf(context, reply.raw),
        (job) => {
          if (queue.jobs.isDeleted(job)) return
          if (current?.group !== job.group) {
            if (current !== undefined) complete(current)
            current = { group: job.group as string, waiting: 0, delayed: 0, running: 0 }
          }
          current[job.state === 'waiting' || job.state === 'running' ? job.state : 'delayed']++
        },
      )
      if (current !== undefined) complete(current)
      return found
    },
  )
}

/** Puts the group among the largest ones, if it is one of them. */
function rank<Ranked extends Group>(largest: Ranked[], group: Ranked): void {
  const sizeOf = ({ waiting, delayed, running }: Group) => waiting + delayed + running
  const at = largest.findLastIndex((other) => sizeOf(other) >= sizeOf(group)) + 1
  if (at === maxShown) return
  largest.splice(at, 0, group)
  largest.length = Math.min(largest.length, maxShown)
}
