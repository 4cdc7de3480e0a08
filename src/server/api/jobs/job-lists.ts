// Lists of jobs: one page of those that match a filter and their number, or those with given ids.

import { Type } from 'typebox'
import { type JobState, jobStates } from '../../store/commands/job-changes.ts'
import type { Job } from '../../store/jobs/job.ts'
import type { JobTable } from '../../store/jobs/job-table.ts'
import { readParameters } from '../bodies/body.ts'
import { quoted } from '../bodies/exact-body.ts'
import { endOf } from '../http/event-stream.ts'
import { integerOf, queueNameOf } from '../http/fields.ts'
import { limitOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, nullable, Page } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import {
  answerFromStore,
  maxPageLength,
  PageQuery,
  pageOf,
  ReadQuery,
  readProblems,
  readStore,
} from '../store/store-calls.ts'
import { FilterQuery, filterOf, hasOnly, type JobFilter } from './job-filter.ts'
import { JobResponse, jobJson, queueParams } from './job-response.ts'
import { comparerOf, type ScanPlace } from './job-scan.ts'
import type { JobQuery } from './job-searches.ts'
import { countInLines, isStartOrder } from './start-order.ts'

const maxIds = 1000
const maxIdsBytes = 2 * 1024 * 1024

const ListQuery = Type.Object(
  {
    ...PageQuery.properties,
    ...FilterQuery.properties,
    order: Type.Optional(
      Type.Enum(['oldest', 'newest', 'first-to-start', 'last-to-start'], {
        description:
          'The first two sort jobs by the time in their field `at`, whatever their state. The others list waiting jobs by priority and their place in the line, and are paged with `offset`. Without it: one state after the other, each oldest first',
      }),
    ),
    offset: Type.Optional(Type.String({ description: 'Number of jobs to leave out, instead of `after`' })),
    count: Type.Optional(Type.Enum(['true', 'false'], { description: 'Whether the answer has `count`' })),
  },
  closed,
)

const JobPage = Type.Object({
  jobs: Type.Array(JobResponse),
  ...Page,
  count: Type.Optional(Type.Integer({ description: 'Number of jobs that match, on all pages' })),
})

const JobIds = Type.Object({ ids: Type.Array(Type.String({ maxLength: 1000 }), { maxItems: maxIds }) }, closed)

const JobsOfIds = Type.Object({
  jobs: Type.Array(nullable(JobResponse), {
    description: 'In the order of the ids, with null for an unknown one. Beyond 4 MiB it ends early: ask for the rest',
  }),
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
      problems: readProblems,
    },
    async (request, reply) => {
      const { query } = request
      const queue = queueNameOf(request.params.queue)
      const order = query.order ?? 'by-state'
      const filter = filterOf(query, isStartOrder(order) ? ['waiting'] : jobStates)
      const limit = limitOf(query.limit)
      const offset = query.offset === undefined ? 0 : integerOf('offset', query.offset, 0, Number.MAX_SAFE_INTEGER)
      if (query.after !== undefined && (query.offset !== undefined || isStartOrder(order)))
        throw new Refusal('invalid-parameter', '`after` does not go with `offset` or an order of start: leave it out.')
      const after = query.after === undefined ? null : placeOf(query.after)
      const jobs = (await readStore(context, request)).queues.get(queue)?.jobs
      const known = knownCount(jobs, filter)
      const counts = query.count === 'true' && known === null
      const isLong = counts || passesMany(jobs, { filter, order, offset })
      const search = { queue, filter, order, after, offset, isLong, signal: endOf(context, reply.raw) } as const
      const build = async () => {
        const { page, count } = await readPage(context, search, limit, counts)
        if (query.count !== 'true') return page
        const total = counts ? count : (knownCount(context.node.store.queues.get(queue)?.jobs, filter) ?? known)
        return `${page.slice(0, -1)},"count":${total}}`
      }
      await context.answers.send(reply, build, isLong ? 'search' : 'read')
    },
  )

  route(
    'POST /v1/jobs/:queue/read',
    {
      id: 'readJobs',
      role: 'read',
      tag: 'jobs',
      summary: 'Read many jobs by their ids',
      query: ReadQuery,
      params: queueParams,
      headers: ['raft-min-index'],
      body: { 'application/json': JobIds },
      answers: { 200: json('The jobs, as they were at one moment', JobsOfIds) },
      problems: readProblems,
    },
    async (request, reply) => {
      const queue = queueNameOf(request.params.queue)
      const form = `{"ids":["a","b"]}, with at most ${maxIds} ids`
      const { ids } = await readParameters(request, context, JobIds, form, maxIdsBytes)
      await answerFromStore(context, reply, (store) => {
        const texts: string[] = []
        let length = 0
        for (const id of ids) {
          const job = store.queues.get(queue)?.jobs.get(id)
          const text = job === undefined ? 'null' : jobJson(store, queue, job)
          length += text.length
          if (length > maxPageLength && texts.length > 0) break
          texts.push(text)
        }
        return `{"jobs":[${texts.join(',')}]}`
      })
    },
  )
}

/** The number of jobs that match. Null when only a scan can tell. */
function knownCount(jobs: JobTable | undefined, filter: JobFilter): number | null {
  if (jobs === undefined) return 0
  if (jobs.deletedThrough > 0) return null
  if (hasOnly(filter, 'states')) return filter.states.reduce((sum, state) => sum + jobs.byState[state].size, 0)
  const lines = filter.states.join() === 'waiting' && hasOnly(filter, 'priorities') ? jobs.waitingLines : null
  return lines === null ? null : countInLines(lines, filter)
}

/** Whether the search may pass more jobs than those of its page. */
function passesMany(
  jobs: JobTable | undefined,
  search: Required<Pick<JobQuery, 'filter' | 'order' | 'offset'>>,
): boolean {
  const { filter, order, offset } = search
  if (isStartOrder(order)) return !hasOnly(filter, 'priorities') || (jobs?.waitingLines?.length ?? 2) > 1
  if (offset > 0) return filter.states.length > 1 || !hasOnly(filter, 'states')
  return !hasOnly({ ...filter, fromMs: 0, toMs: Number.MAX_SAFE_INTEGER }, 'states')
}

/** With `counts`, it passes all jobs that match, also those of other pages. */
async function readPage({ node, jobSearches }: ApiContext, search: JobQuery, limit: number, counts: boolean) {
  const { queue, filter, order, after, offset = 0 } = search
  const compare = isStartOrder(order) ? null : comparerOf(order, filter.states)
  const texts = new Map<Job, string>()
  let length = 0
  let count = 0
  const isEarlier = (job: Job) => (after === null || compare === null ? count <= offset : compare(after, job) >= 0)
  // One job more than fits shows that another page follows.
  const isFull = () => texts.size > limit || (texts.size > 1 && length > maxPageLength)
  for await (const job of jobSearches.find(counts ? { ...search, after: null, offset: 0 } : search)) {
    count++
    if (isFull() || (counts && isEarlier(job))) continue
    const text = jobJson(node.store, queue, job)
    texts.set(job, text)
    length += text.length
    if (isFull() && !counts) break
  }
  const nextOf = compare === null ? () => null : placeText
  return { page: pageOf('jobs', texts.keys(), limit, (job) => texts.get(job) as string, nextOf), count }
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
