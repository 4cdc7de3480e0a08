// Lists of jobs: one page of those that match a filter, and their number.

import { Type } from 'typebox'
import { type JobState, jobStates } from '../../store/coordination-command.ts'
import type { Job } from '../../store/jobs/job.ts'
import { quoted } from '../bodies/exact-body.ts'
import { answerJson } from '../http/answer.ts'
import { endOf } from '../http/event-stream.ts'
import { queueNameOf } from '../http/fields.ts'
import { limitOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Page } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { maxPageLength, PageQuery, pageOf, readProblems, readStore } from '../store/store-calls.ts'
import { FilterQuery, filterOf, givenFilters } from './job-filter.ts'
import { JobResponse, jobJson, queueParams } from './job-response.ts'
import { comparerOf, type ScanPlace } from './job-scan.ts'
import type { Search } from './job-searches.ts'

const ListQuery = Type.Object(
  {
    ...PageQuery.properties,
    ...FilterQuery.properties,
    order: Type.Optional(
      Type.Enum(['oldest', 'newest'], {
        description: 'By `at`, over all states. Without it: one state after the other, each oldest first',
      }),
    ),
    count: Type.Optional(Type.Enum(['true', 'false'], { description: 'Whether the answer has `count`' })),
  },
  closed,
)

const JobPage = Type.Object({
  jobs: Type.Array(JobResponse),
  ...Page,
  count: Type.Optional(Type.Integer({ description: 'Number of jobs that match, on all pages' })),
})

export function addJobLists(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/jobs/:queue',
    {
      id: 'listJobs',
      role: 'read',
      tag: 'jobs',
      summary: 'List, search and count jobs',
      description:
        'A page and its count show one moment. A job that changes between two pages may be on both, or on neither. A search takes as long as it needs: `timeout` limits only the wait for a quorum.',
      query: ListQuery,
      params: queueParams,
      headers: ['raft-min-index'],
      answers: { 200: json('A page', JobPage) },
      problems: [...readProblems, 'too-many-streams'],
    },
    async (request, reply) => {
      const { query } = request
      const queue = queueNameOf(request.params.queue)
      const filter = filterOf(query)
      const limit = limitOf(query.limit)
      const after = query.after === undefined ? null : placeOf(query.after)
      const found = (await readStore(context, request)).queues.get(queue)
      const wantsCount = query.count === 'true'
      const isWhole = givenFilters(query).every((name) => name === 'state') && !found?.isBeingDeleted
      const counts = wantsCount && !isWhole
      const isLong = counts || (filter.name ?? filter.group ?? filter.unique ?? filter.error ?? filter.search) !== null
      const signal = endOf(context, reply.raw)
      const search = { queue, filter, order: query.order ?? 'by-state', after, isLong, signal } as const
      const { page, count } = await readPage(context, search, limit, counts)
      if (!wantsCount) return answerJson(reply, 200, page)
      const byState = context.node.store.queues.get(queue)?.jobs.byState
      const total = counts ? count : filter.states.reduce((sum, state) => sum + (byState?.[state].size ?? 0), 0)
      return answerJson(reply, 200, `${page.slice(0, -1)},"count":${total}}`)
    },
  )
}

/** With `counts`, it passes all jobs that match, also those of other pages. */
async function readPage({ node, jobSearches }: ApiContext, search: Search, limit: number, counts: boolean) {
  const { queue, filter, order, after } = search
  const compare = comparerOf(order, filter.states)
  const texts = new Map<Job, string>()
  let length = 0
  let count = 0
  // One job more than fits shows that another page follows.
  const isFull = () => texts.size > limit || (texts.size > 1 && length > maxPageLength)
  for await (const job of jobSearches.find(counts ? { ...search, after: null } : search)) {
    count++
    if (isFull() || (after !== null && compare(after, job) >= 0)) continue
    const text = jobJson(node.store, queue, job)
    texts.set(job, text)
    length += text.length
    if (isFull() && !counts) break
  }
  return { page: pageOf('jobs', texts.keys(), limit, (job) => texts.get(job) as string, placeText), count }
}

function placeText({ state, atMs, sequence }: ScanPlace): string {
  return `${state}.${atMs}.${sequence}`
}

function placeOf(text: string): ScanPlace {
  const [, state, atMs, sequence] = /^(\w+)\.(\d{1,16})\.(\d{1,16})$/.exec(text) ?? []
  if (jobStates.includes(state as JobState))
    return { state: state as JobState, atMs: Number(atMs), sequence: Number(sequence) }
  throw new Refusal('invalid-parameter', `\`after\` is ${quoted(text)}: give \`next\` of the previous page.`)
}
