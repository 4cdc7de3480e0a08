// The children of one step: the changes that add them, and what their states mean for the parent.

import type { ChildResponse } from '../../../server/api/jobs/children.ts'
import type { Caller } from '../calls/caller.ts'
import { itemsOf, type PageOptions, paged } from '../calls/pages.ts'
import { refuseUnknown } from '../calls/refuse-unknown.ts'
import { jsonOf } from '../calls/request.ts'
import { changeOf, childOptions } from '../changes.ts'
import { ChildrenError, type FailedChild } from '../error.ts'
import type { Json } from '../exact-json.ts'
import type { ChildJob } from './context.ts'
import type { JobToken } from './outcomes.ts'
import type { Trace } from './trace.ts'

export type ChildInfo = ChildResponse

export interface ChildrenOptions extends PageOptions {
  /** Only the children of this step. */
  readonly step?: string
  /** Only the children in this state, such as `failed`. */
  readonly state?: ChildInfo['state']
}

const maxChildren = 100_000
const childFields = { queue: '', data: '', ...childOptions } as const

/** `path` is that of the parent. */
export function listChildren(caller: Caller, path: string, options?: ChildrenOptions): AsyncIterable<ChildInfo> {
  const places = { ...paged, step: '?step', state: '?state' }
  return itemsOf(caller, 'children', 'children', `GET ${path}/children`, options, places)
}

export function refuseWrongChildren(step: string, jobs: readonly ChildJob[]): void {
  const call = `Cannot add the children ${JSON.stringify(step)}`
  if (!Array.isArray(jobs as unknown)) throw new TypeError(`${call}: give an array of { queue, data }`)
  if (jobs.length > maxChildren)
    throw new TypeError(`${call}: they are ${jobs.length}, so divide them into steps of at most ${maxChildren}`)
  for (const [position, job] of jobs.entries()) {
    if (typeof job?.queue !== 'string')
      throw new TypeError(`${call}: the one at position ${position} has no \`queue\`, so give { queue, data }`)
    refuseUnknown('children', job, childFields)
  }
}

/** The adds of the children that the parent does not have yet. */
export function missingAdds(
  json: Json,
  { id, queue, token }: JobToken,
  step: string,
  jobs: readonly ChildJob[],
  found: readonly ChildInfo[],
  trace: Trace | undefined,
): readonly { readonly position: number; readonly text: string }[] {
  const known = new Set(found.map(({ position }) => position))
  const parent = JSON.stringify({ job: id, queue, token, step }).slice(0, -1)
  return jobs.flatMap(({ queue: addJob, data, ...options }, position) => {
    if (known.has(position)) return []
    const head = jsonOf(json, changeOf({ addJob, data: undefined, ...options }, trace)).trimEnd()
    const text = `${head.slice(0, -1)},"parent":${parent},"position":${position}},"data":${jsonOf(json, data ?? null)}}`
    return { position, text }
  })
}

export function isOpenChild({ state }: ChildInfo): boolean {
  return state !== 'done' && state !== 'failed' && state !== 'cancelled' && state !== 'deleted'
}

/** For children that have all ended. Throws ChildrenError unless all are done. */
export function resultsOf(step: string, children: readonly ChildInfo[]): unknown[] {
  const results = children.map(({ result }) => result)
  const failed = children
    .filter(({ state }) => state !== 'done')
    .map(({ position, queue, id, state, error = `The child was ${state}` }) => ({ position, queue, id, state, error }))
  if (failed.length === 0) return results
  throw new ChildrenError(step, failed as FailedChild[], results)
}
