// One call of `children`. It announces the list, adds the children that are missing, and waits. When all have ended,
// the store fixes their outcomes, so every later run reads the same ones.

import { createHash } from 'node:crypto'
import { jsonOf } from '../../calls/request.ts'
import { partsOf } from '../../changes.ts'
import type { Json } from '../../exact-json.ts'
import { type ChildInfo, isOpenChild, listChildren, missingAdds, resultsOf } from '../children.ts'
import type { ChildJob } from '../context.ts'
import { errorTextOf } from '../error-text.ts'
import { currentTrace } from '../trace.ts'
import type { Scope } from './errors.ts'
import { numberOf } from './records.ts'
import type { HandlerRun } from './run.ts'
import { isOpen, type Next } from './waits.ts'

export interface ChildrenCall {
  readonly name: string
  readonly jobs: readonly ChildJob[]
  /** From `childrenHashOf`. */
  readonly list: string
  /** Every later run must make this call too. */
  readonly isSure: boolean
  readonly scope: Scope
}

/** An earlier run has given other children. */
export class OtherListError extends TypeError {}

/** Each language writes JSON in its own way, so a client compares only hashes with its own tag. */
const tag = 'ts:'
const pageSize = 1000
/** About as many children as one entry of the log takes. */
const partsAtOnce = 7

/** Options such as a delay may differ between runs, because they do not decide which result belongs to which child. */
export function childrenHashOf(json: Json, jobs: readonly ChildJob[]): string {
  const hash = createHash('sha256')
  for (const { queue, name, data } of jobs)
    hash.update(`${JSON.stringify([queue, name])}${jsonOf(json, data ?? null)}\n`)
  return tag + hash.digest('base64url').slice(0, 22)
}

export function refuseOtherList(run: HandlerRun, { name, jobs, list }: ChildrenCall): void {
  const announced = run.records.get('childList', name)
  if (announced === undefined) return
  if (Number(announced.count) !== jobs.length) throw otherList(run, name, otherCount(announced.count, jobs))
  if (announced.list !== list && String(announced.list).startsWith(tag))
    throw otherList(run, name, 'an earlier attempt has added other children, or the same in another order')
}

export async function children(run: HandlerRun, call: ChildrenCall): Promise<Next<unknown[]>> {
  const { records, order, owner } = run
  const { name, jobs } = call
  const wait = { kind: 'children', name } as const
  const announced = records.get('childList', name)
  if (jobs.length === 0) return { value: [] }
  const end = records.get('childrenEnd', name)
  if (end !== undefined) return outcomeOf(run, call, await order.add(numberOf(end), read(run, name)))
  if (announced !== undefined && isOpen(owner.job, 'children', name)) return { wait }

  const trace = currentTrace()
  // Before cluster version 10, a replay gets here too.
  if (announced === undefined || owner.job.waits !== undefined) await run.admit(name)
  const found = await read(run, name)
  if (announced === undefined) await announce(run, call, found)
  if (found.length < jobs.length)
    await add(run, call, missingAdds(run.parts.caller.json, owner.job, name, jobs, found, trace))
  // A cluster before version 10 sends no `waits`, and never writes the end.
  else if (owner.job.waits === undefined && !found.some(isOpenChild))
    return outcomeOf(run, call, await order.addNew(async () => found))
  return { wait }
}

async function read({ owner: { job, signal }, parts }: HandlerRun, step: string): Promise<readonly ChildInfo[]> {
  const found: ChildInfo[] = []
  const path = `/v1/jobs/${encodeURIComponent(job.queue)}/${encodeURIComponent(job.id)}`
  const options = { step, pageSize, signal, timeoutMs: Number.POSITIVE_INFINITY }
  for await (const child of listChildren(parts.caller, path, options)) found.push(child)
  return found
}

/** Release 0.5 adds children without announcing them, so some may exist already. */
async function announce(run: HandlerRun, call: ChildrenCall, found: readonly ChildInfo[]): Promise<void> {
  const { name, jobs, list, isSure } = call
  const count = (found.at(-1)?.position ?? -1) + 1
  if (count > jobs.length) throw otherList(run, name, otherCount(count, jobs))
  const text = JSON.stringify({ ms: [Date.now()], count: jobs.length, list, sure: isSure || undefined })
  await run.records.write({ what: titleOf(name), kind: 'childList', name, text })
}

async function add({ records }: HandlerRun, { name, jobs }: ChildrenCall, adds: ReturnType<typeof missingAdds>) {
  const parts = [...partsOf(adds)]
  // Parts that travel together may overtake each other, but the children of a group must keep their order.
  const atOnce = jobs.some(({ group }) => group !== undefined) ? 1 : partsAtOnce
  while (parts.length > 0) {
    const writes = parts.splice(0, atOnce).map((part) => {
      const positions = `positions ${part[0]?.position} to ${part.at(-1)?.position}`
      return records.change(`${titleOf(name)} (${positions})`, part.map(({ text }) => text).join(','))
    })
    for (const write of await Promise.allSettled(writes)) if (write.status === 'rejected') throw write.reason
  }
}

function outcomeOf(
  { errors, parts }: HandlerRun,
  { name: step, scope }: ChildrenCall,
  ended: readonly ChildInfo[],
): Next<unknown[]> {
  try {
    return { value: resultsOf(step, ended) }
  } catch (error) {
    if (parts.version === undefined) throw errors.note(error, { kind: 'children', step })
    // As for a step, no retry undoes a failure that a later call relies on. So the later calls are sure.
    scope.undoable.add(step)
    throw errors.note(error, { kind: 'final', step, scope, stack: errorTextOf(error).stack })
  }
}

/** It does not fail the job, because a worker of another deployment may still make the right list. */
function otherList({ errors }: HandlerRun, step: string, difference: string): TypeError {
  const message = `Cannot wait for ${titleOf(step)}: ${difference}. Make the list from the job's data or from a step`
  return errors.note(new OtherListError(message), { kind: 'unsaved', step })
}

function otherCount(count: number, jobs: readonly ChildJob[]): string {
  return `an earlier attempt has added ${count}, and this one has ${jobs.length}`
}

function titleOf(step: string): string {
  return `the children ${JSON.stringify(step)}`
}
