// GET /v1/jobs: searches all queues, for when the queue of a job is unknown.

import { Type } from 'typebox'
import { endOf } from '../http/event-stream.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { answerFromStore, maxPageLength, ReadQuery, readProblems } from '../store/store-calls.ts'
import { FilterQuery, filterOf } from './job-filter.ts'
import { JobResponse, jobJson } from './job-response.ts'
import type { JobQuery } from './job-searches.ts'

const jobsPerQueue = 10
const maxQueues = 20

export function addAllQueues(route: AddRoute, context: ApiContext): void {
  const Found = Type.Object({
    queue: Type.String(),
    jobs: Type.Array(JobResponse, {
      description: `At most ${jobsPerQueue}: the failed ones, and then the others, each newest first`,
    }),
    more: Type.Boolean({ description: 'More jobs of this queue match' }),
  })
  route(
    'GET /v1/jobs',
    {
      id: 'findJobs',
      role: 'read',
      tag: 'jobs',
      summary: 'Find the newest jobs that match a filter, in all queues',
      query: Type.Object({ ...ReadQuery.properties, ...FilterQuery.properties }, closed),
      headers: ['raft-min-index'],
      answers: {
        200: json(
          `At most ${maxQueues} queues that have such jobs, by name`,
          Type.Object({
            queues: Type.Array(Found),
            more: Type.Boolean({ description: 'Some queues were not searched' }),
          }),
        ),
      },
      problems: readProblems,
    },
    async (request, reply) => {
      const filter = filterOf(request.query)
      const search = { filter, order: 'newest', after: null, isLong: true, signal: endOf(context, reply.raw) } as const
      await answerFromStore(context, reply, () => findInAll(context, search), 'search')
    },
  )
}

/** Returns the JSON of the jobs that match in each queue. */
async function findInAll(context: ApiContext, search: Omit<JobQuery, 'queue'>): Promise<string> {
  const all = context.node.store.queues.all().filter(({ jobs }) => jobs.size > 0)
  const found: string[] = []
  let length = 0
  let searched = 0
  for (const { name: queue } of all) {
    if (found.length === maxQueues || length > maxPageLength) break
    searched++
    const texts = new Map<string, string>()
    let more = false
    for await (const job of failedFirst(context, { ...search, queue })) {
      more = texts.size === jobsPerQueue || length > maxPageLength
      if (more) break
      const text = jobJson(context.node.store, queue, job)
      // A job that was retried between the two searches is in both.
      texts.set(job.id, text)
      length += text.length
    }
    if (texts.size > 0)
      found.push(`{"queue":${JSON.stringify(queue)},"jobs":[${[...texts.values()].join()}],"more":${more}}`)
  }
  return `{"queues":[${found.join()}],"more":${searched < all.length}}`
}

/** A person mostly looks for the job that has failed, and many newer ones would hide it. */
async function* failedFirst({ jobSearches }: ApiContext, search: JobQuery) {
  for (const isFailed of [true, false]) {
    const states = search.filter.states.filter((state) => (state === 'failed') === isFailed)
    if (states.length > 0) yield* jobSearches.find({ ...search, filter: { ...search.filter, states } })
  }
}
