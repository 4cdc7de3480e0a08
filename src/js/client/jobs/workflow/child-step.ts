// One call of `children`. It saves the count and hash of the list, adds the children that do not exist yet, and waits.
// When all children have ended, the store freezes their outcomes, so every later run reads the same ones.

import { createHash } from 'node:crypto'
import { jsonOf } from '../../calls/request.ts'
import { partsOf } from '../../changes.ts'
import { failedWith } from '../../error.ts'
import { exactJson } from '../../exact-json.ts'
import { type ChildInfo, isOpenChild, listChildren, missingAdds, resultsOf } from '../children.ts'
import type { ChildJob } from '../context.ts'
import { errorTextOf } from '../error-text.ts'
import { currentTrace } from '../trace.ts'
import { numberOf } from './records.ts'
import type { CallSite, HandlerRun } from './run.ts'
import { isOpen, type Next } from './waits.ts'

export interface ChildrenCall extends CallSite {
  readonly name: string
  readonly jobs: readonly ChildJob[]
  /** The hash of the list of children, from `childrenHashOf`. */
  readonly list: string
  /** Whether every later run of the handler must make this call too. */
  readonly isSure: boolean
}

/** Thrown when a `children` call cannot continue the list that an earlier run has passed to it. */
export class OtherListError extends TypeError {}

/**
 * Marks a hash as made by this client. Each language writes JSON in its own way, so a client compares only hashes with
 * its own tag.
 */
const tag = 'ts2:'
/** The prefix of hashes that release 0.8 or earlier has saved. They depend on the order of keys. */
const unsortedTag = 'ts:'
const pageSize = 1000
/** Number of transactions that add children and are sent at once. Together they fill about one log entry. */
const partsAtOnce = 7
const adviceForList =
  "Make the list from the job's data or from a step. If a release has changed it, raise the worker's `version`"

/**
 * Hashes a list of children, so that later runs can compare theirs. Options such as a delay are left out, because they
 * do not decide which result belongs to which child. The data of a saved list is not checked again: its children exist,
 * even if an earlier release has emptied a Map in them.
 */
export function childrenHashOf({ records, parts }: HandlerRun, name: string, jobs: readonly ChildJob[]): string {
  const { json } = parts.caller
  const isSaved = records.get('childList', name) !== undefined
  const textOf = (data: unknown) => (isSaved ? json.stringify(data) : undefined) ?? jsonOf(json, data)
  return tag + hashOf(jobs, (data) => sortedJsonOf(exactJson.parse(textOf(data))))
}

/** Hashes the queue, name and data of each child, in order. `textOf` turns the data into text. */
function hashOf(jobs: readonly ChildJob[], textOf: (data: unknown) => string): string {
  const hash = createHash('sha256')
  for (const { queue, name, data } of jobs) hash.update(`${JSON.stringify([queue, name])}${textOf(data ?? null)}\n`)
  return hash.digest('base64url').slice(0, 22)
}

/** Serializes the value with sorted keys, so that its hash does not depend on the order of keys. */
function sortedJsonOf(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(sortedJsonOf)}]`
  if (typeof value !== 'object' || value === null) return typeof value === 'string' ? JSON.stringify(value) : `${value}`
  const keys = Object.keys(value).sort()
  return `{${keys.map((key) => `${JSON.stringify(key)}:${sortedJsonOf(Reflect.get(value, key))}`)}}`
}

/** Throws OtherListError if an earlier run has passed a different list of children to this call. */
export function refuseOtherList(run: HandlerRun, call: ChildrenCall): void {
  // A worker with a higher version may pass a different list. The older job keeps the children that it has.
  if (run.owner.version < run.parts.version) return
  const difference = differenceOf(run, call)
  if (difference !== undefined) throw otherList(run, call.name, difference)
}

/** Describes how the list of children differs from the list that an earlier run has saved. Undefined if it does not. */
function differenceOf(run: HandlerRun, { name, jobs, list }: ChildrenCall): string | undefined {
  const announced = run.records.get('childList', name)
  if (announced === undefined) return undefined
  if (Number(announced.count) !== jobs.length) return countDifferenceText(announced.count, jobs)
  const saved = String(announced.list)
  const isOther = saved.startsWith(unsortedTag)
    ? saved !== unsortedTag + hashOf(jobs, (data) => String(run.parts.caller.json.stringify(data)))
    : saved.startsWith(tag) && saved !== list
  return isOther ? 'an earlier attempt has added other children, or the same in another order' : undefined
}

/** Runs one `children` call. Resolves with the children's results, or with a wait if some have not ended yet. */
export async function children(run: HandlerRun, call: ChildrenCall): Promise<Next<unknown[]>> {
  const { records, order, owner } = run
  const { name, jobs } = call
  const wait = { kind: 'children', name } as const
  const announced = records.get('childList', name)
  const count = announced === undefined ? jobs.length : Number(announced.count)
  if (count === 0) return { value: [] }
  const end = records.get('childrenEnd', name)
  if (end !== undefined) return outcomeOf(run, call, await order.add(numberOf(end), readEnded(run, name, count)))
  if (announced !== undefined && isOpen(owner.job, 'children', name)) return { wait }

  const trace = currentTrace()
  // New children must wait (`admit`) until this run has repeated the calls of earlier runs.
  await call.admit()
  const found = await read(run, name)
  if (announced === undefined) await announce(run, call, found)
  // Refuse to add the missing children from a changed list, because they would not match those that the job began with.
  const difference = found.length < count ? differenceOf(run, call) : undefined
  if (difference !== undefined)
    throw otherList(run, name, `${difference}, but some are missing`, "Keep the old list for the job's version")
  if (found.length >= count) return { wait }
  let adds: ReturnType<typeof missingAdds>
  try {
    adds = missingAdds(run.parts.caller.json, owner.job, name, jobs, found, trace)
  } catch (error) {
    throw otherList(run, name, 'some cannot be added', errorTextOf(error).error)
  }
  await add(run, call, adds)
  return { wait }
}

/** Reads all children that the job has added under this step's name. */
async function read(run: HandlerRun, step: string): Promise<readonly ChildInfo[]> {
  const { job, signal } = run.owner
  const found: ChildInfo[] = []
  const path = `/v1/jobs/${encodeURIComponent(job.queue)}/${encodeURIComponent(job.id)}`
  const options = { step, pageSize, signal, timeoutMs: Number.POSITIVE_INFINITY }
  try {
    for await (const child of listChildren(run.parts.caller, path, options)) found.push(child)
  } catch (error) {
    if (failedWith(error, 'job-not-found')) await requireRunning(run, step)
    throw error
  }
  return found
}

/** Reads the `count` children of a step whose end the store has recorded. */
async function readEnded(run: HandlerRun, step: string, count: number): Promise<readonly ChildInfo[]> {
  const found = await read(run, step)
  if (found.length !== count || found.some(isOpenChild)) await requireRunning(run, step)
  return found
}

/**
 * Aborts the attempt and throws if it has lost its job, which the worker may not have heard yet. A job that has ended
 * lists no children, and a retried job lists them as open. The handler must not take such a list for their outcome.
 */
function requireRunning({ records }: HandlerRun, step: string): Promise<void> {
  return records.change(titleOf(step), '')
}

/**
 * Saves the count and hash of the list of children, so later runs can compare their list. `found` has the children that
 * exist already, in a job that release 0.5 has stored without a list.
 */
async function announce(run: HandlerRun, call: ChildrenCall, found: readonly ChildInfo[]): Promise<void> {
  const { name, jobs, list, isSure } = call
  const count = (found.at(-1)?.position ?? -1) + 1
  if (count > jobs.length) throw otherList(run, name, countDifferenceText(count, jobs))
  const text = JSON.stringify({ ms: [Date.now()], count: jobs.length, list, sure: isSure || undefined })
  await run.records.write({ what: titleOf(name), kind: 'childList', name, text })
}

/** Sends the changes that add the missing children, in as many transactions as they need. */
async function add({ records }: HandlerRun, { name, jobs }: ChildrenCall, adds: ReturnType<typeof missingAdds>) {
  const parts = [...partsOf(adds)]
  // Transactions that are sent together may overtake each other, but the children of a group must keep their order.
  const atOnce = jobs.some(({ group }) => group !== undefined) ? 1 : partsAtOnce
  while (parts.length > 0) {
    const writes = parts.splice(0, atOnce).map((part) => {
      const positions = `positions ${part[0]?.position} to ${part.at(-1)?.position}`
      return records.change(`${titleOf(name)} (${positions})`, part.map(({ text }) => text).join(','))
    })
    for (const write of await Promise.allSettled(writes)) if (write.status === 'rejected') throw write.reason
  }
}

/**
 * Returns the results of the ended children. Throws ChildrenError if any has failed, and records where it came from.
 */
function outcomeOf(
  { errors }: HandlerRun,
  { name: step, scope }: ChildrenCall,
  ended: readonly ChildInfo[],
): Next<unknown[]> {
  try {
    return { value: resultsOf(step, ended) }
  } catch (error) {
    scope.undoable.add(step)
    // As for a step, a retry keeps this failure once a later step or wait relies on it. So every run of the handler
    // makes the same later calls.
    throw errors.note(error, { kind: 'final', step, scope, stack: errorTextOf(error).stack })
  }
}

/**
 * Returns the error for a changed list of children. It does not fail the job finally, because a worker of another
 * deployment may still make the right list.
 */
function otherList({ errors }: HandlerRun, step: string, difference: string, advice = adviceForList): TypeError {
  const message = `Cannot wait for ${titleOf(step)}: ${difference}. ${advice}`
  return errors.note(new OtherListError(message), { kind: 'unsaved', step })
}

/** Returns the part of an error message that says that the number of children has changed between runs. */
function countDifferenceText(count: number, jobs: readonly ChildJob[]): string {
  return `an earlier attempt has added ${count}, and this one has ${jobs.length}`
}

/** Returns how messages name this `children` call. */
function titleOf(step: string): string {
  return `the children ${JSON.stringify(step)}`
}
