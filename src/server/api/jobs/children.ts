// The children of a job, with their results. A parent reads them in pages, because it may have 100,000.

import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Static, Type } from 'typebox'
import { jobStates } from '../../store/commands/job-changes.ts'
import type { FamilyLink } from '../../store/jobs/families.ts'
import { isFixed, outcomeOfChild } from '../../store/jobs/fixed-outcomes.ts'
import type { Job } from '../../store/jobs/job.ts'
import type { StoreView } from '../../store/store.ts'
import { quoted } from '../bodies/exact-body.ts'
import { nameOf } from '../http/fields.ts'
import { limitOf } from '../http/parameters.ts'
import { Refusal } from '../http/problem.ts'
import { type AddRoute, json } from '../http/route.ts'
import { closed, Page } from '../http/schemas.ts'
import type { ApiContext } from '../options.ts'
import { jobNameOf } from '../store/job-changes.ts'
import { answerFromStore, PageQuery, pageOf, readProblems } from '../store/store-calls.ts'
import { jobNotFound, queueParams } from './job-response.ts'

const childStates = [...jobStates, 'deleted'] as const
/** Children read per turn of the event loop. It exceeds the largest page, so an unfiltered page is read in one turn. */
const linksPerTurn = 1024

export const ChildResponse = Type.Object(
  {
    step: Type.String(),
    position: Type.Integer(),
    queue: Type.String(),
    id: Type.String(),
    state: Type.Enum([...childStates]),
    result: Type.Optional(Type.Unknown({ description: 'When the child is done' })),
    error: Type.Optional(Type.String({ description: 'When the child has failed or expired' })),
  },
  { $id: 'Child' },
)
export type ChildResponse = Static<typeof ChildResponse>

/** Adds the route that lists the children of a job. */
export function addChildren(route: AddRoute, context: ApiContext): void {
  route(
    'GET /v1/jobs/:queue/:id/children',
    {
      id: 'listChildren',
      role: 'read',
      tag: 'jobs',
      summary: 'List the children of a job, by step and position',
      description:
        'A job has its children until it is done, cancelled or deleted, or gets new data. Once it has started after all children of a step have ended, their states and results here no longer change.',
      query: Type.Object(
        {
          ...PageQuery.properties,
          step: Type.Optional(Type.String({ description: 'Only those of this step' })),
          state: Type.Optional(Type.Enum([...childStates], { description: 'Only those in this state' })),
        },
        closed,
      ),
      params: { ...queueParams, id: 'Id of the parent' },
      headers: ['raft-min-index'],
      answers: { 200: json('A page', Type.Object({ children: Type.Array(ChildResponse), ...Page })) },
      problems: [...readProblems, 'job-not-found'],
    },
    async (request, reply) => {
      const { queue, id } = jobNameOf(request.params.queue, request.params.id)
      const { step, state, after, limit } = request.query
      const only = step === undefined ? undefined : nameOf('step', step)
      const from = after === undefined ? { step: only ?? '', position: 0 } : placeAfter(after)
      await answerFromStore(context, reply, async (store) => {
        const parent = store.queues.get(queue)?.jobs.get(id)
        if (parent === undefined) throw jobNotFound(store, queue, id)
        const count = limitOf(limit)
        const children: ReturnType<typeof childOf>[] = []
        const place = { family: parent.details.family ?? 0, ...from }
        for await (const links of partsOf(store, place, only)) {
          for (const link of links) {
            const child = childOf(store, parent, link)
            if (child.state === (state ?? child.state)) children.push(child)
          }
          // Read one child more than the page holds, to learn whether another page follows.
          if (children.length > count) break
        }
        const placeOf = ({ link }: { readonly link: FamilyLink }) => `${link.position}.${link.step}`
        return pageOf('children', children, count, childJson, placeOf)
      })
    },
  )
}

/** Parses the cursor `after` into the step and position at which the next page begins. */
function placeAfter(after: string): Pick<FamilyLink, 'step' | 'position'> {
  const [, position, step] = /^(\d{1,9})\.(.+)$/s.exec(after) ?? []
  if (step !== undefined) return { step, position: Number(position) + 1 }
  throw new Refusal('invalid-parameter', `\`after\` is ${quoted(after)}: give \`next\` of the previous page.`)
}

/**
 * Yields the links to a job's children, one batch per turn of the event loop. A search for a rare state visits all
 * children, and must not block the node.
 */
async function* partsOf(store: StoreView, from: Pick<FamilyLink, 'family' | 'step' | 'position'>, only?: string) {
  for (let place = from; ; await nextTurn()) {
    const links: FamilyLink[] = []
    for (const link of store.queues.families.linksFrom(place))
      if (link.step !== (only ?? link.step) || links.push(link) === linksPerTurn) break
    yield links
    const last = links[linksPerTurn - 1]
    if (last === undefined) return
    place = { ...last, position: last.position + 1 }
  }
}

/** Returns a child's link, with the state, result and error that its parent sees. */
function childOf({ queues }: StoreView, parent: Job, link: FamilyLink) {
  // If the parent has read this step's outcomes, also find a child whose queue is being deleted. Its outcome may not
  // have been copied into its link yet.
  return { link, ...outcomeOfChild(link, queues.childOf(link, isFixed(parent, link.step))) }
}

/** Returns one child of the listing as JSON. Its result is copied as text, without parsing. */
function childJson({ link: { step, position, queue, id }, state, error, result }: ReturnType<typeof childOf>): string {
  const head = JSON.stringify({ step, position, queue, id, state, error })
  return result === undefined ? head : `${head.slice(0, -1)},"result":${result}}`
}
