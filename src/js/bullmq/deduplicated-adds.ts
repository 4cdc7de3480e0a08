// Adds jobs with `deduplication`. Each add needs a job number, a read and its own transaction. Consecutive adds to a
// queue run as one group, so that they share requests.

import type { JobJson } from 'bullmq'
import { maxChanges } from '../../common/transaction-limits.ts'
import { deferred } from '../client/calls/waiting.ts'
import { changesHolder, planDeduplication } from './deduplication.ts'
import { awaitFlowOf } from './flows/partial-flows.ts'
import type { ApiFields, Plan } from './plan.ts'
import { addChangeOf } from './records.ts'
import { type SidecarQueue, yieldToRivals } from './sidecar-queue.ts'

interface Add {
  readonly job: JobJson
  readonly addition: ApiFields
  /** The job's id: the one that the application gave, or otherwise the job's number once the queue has assigned it. */
  id: string | undefined
  hasFailed: boolean
  readonly resolve: (id: string) => void
  readonly reject: (error: unknown) => void
}

/**
 * Limit on the job data in one group of adds. The group's transactions then fit into one request, and keep their order.
 */
const maxLength = 128 * 1024

/** The groups of adds that have not started and can still grow, by the function that will send the group. */
const groups = new WeakMap<object, { readonly adds: Add[]; length: number }>()

/**
 * Adds the job unless it is a duplicate. Resolves with its id, or with the id of the existing job that it duplicates.
 */
export async function addDeduplicated(queue: SidecarQueue, job: JobJson, id: string | undefined): Promise<string> {
  const { promise, resolve, reject } = deferred<string>()
  const add = { job, addition: addChangeOf(queue.storeName, job, id), id, hasFailed: false, resolve, reject }
  const order = queue.connection.orderOf(queue.storeName)
  const group = order.lastWaiting && groups.get(order.lastWaiting)
  if (group !== undefined && group.adds.length < maxChanges && group.length + job.data.length <= maxLength) {
    group.adds.push(add)
    group.length += job.data.length
  } else {
    const adds = [add]
    const act = () => addAll(queue, adds)
    groups.set(act, { adds, length: job.data.length })
    order.alone(act).catch((error) => {
      for (const one of adds) one.reject(error)
    })
  }
  return await promise
}

/** Runs one group of deduplicated adds and settles each add's promise. Adds whose conditions fail are planned again. */
async function addAll(queue: SidecarQueue, adds: readonly Add[]): Promise<void> {
  // Raise the queue's limits, such as `attempts`, to their maximum first. In a new queue, each transaction would
  // otherwise wait for its own check of these limits, and the adds could lose their order.
  await queue.connection.limits.lift(queue.storeName, queue.callOptions)
  // Get the job numbers first, because the transaction that adds a job also writes its id into the deduplication key.
  const unnamed = adds.filter(({ id }) => id === undefined)
  const numbers =
    unnamed.length === 0
      ? []
      : (await queue.transact({ changes: unnamed.map(() => ({ drawNumber: queue.storeName })) })).results
  for (const [at, add] of unnamed.entries()) add.id = numbers[at]?.id
  let left = [...adds]
  for (let round = 0; left.length > 0;) {
    const independent = left.splice(0, countIndependent(left))
    const plans = await Promise.all(
      independent.map((add) => planAdd(queue, add).catch((error) => void add.reject(error))),
    )
    await Promise.all(independent.map((add, at) => send(queue, add, plans[at])))
    const failed = independent.filter(({ hasFailed }) => hasFailed)
    if (failed.length > 0) left = failed.concat(left)
    round = failed.length === 0 ? 0 : round + 1
    await yieldToRivals(round)
  }
}

/** Returns how many adds at the start of the list can be planned from the same state of the store. */
function countIndependent(adds: readonly Add[]): number {
  const earlier = new Map<string | undefined, boolean>()
  for (const [at, { job }] of adds.entries()) {
    const changes = changesHolder(job.opts)
    if (earlier.has(job.deduplicationId) && (changes || earlier.get(job.deduplicationId))) return at
    earlier.set(job.deduplicationId, changes)
  }
  return adds.length
}

/**
 * Plans the transaction of one deduplicated add. The returned `id` is the new job's, or that of the job it duplicates.
 */
async function planAdd(queue: SidecarQueue, { job, addition, id = '', hasFailed }: Add) {
  const plan: Plan = { if: [], changes: [] }
  if (addition.id !== undefined) {
    const record = hasFailed ? await queue.job(id) : null
    if (record !== null && !(await awaitFlowOf(queue, record)))
      return { id, plan: { if: [], changes: [queue.event('duplicated', { jobId: id })] } }
    plan.if.push({ job: id, queue: queue.storeName, missing: true })
  }
  const holder = await planDeduplication(queue, job, id, plan)
  if (holder === undefined) plan.changes.push({ ...addition, id, numbered: undefined })
  // The job that holds the deduplication key may be in a partly added flow. If waiting for that flow removes the job, a
  // condition of the plan fails, and the add is planned again.
  else await awaitFlowOf(queue, holder.record)
  return { id: holder?.id ?? id, plan }
}

/**
 * Sends the planned transaction and settles the add's promise. If a condition fails, it sets `hasFailed` instead. An
 * add without a plan has been rejected already.
 */
async function send(queue: SidecarQueue, add: Add, planned: { id: string; plan: Plan } | undefined): Promise<void> {
  add.hasFailed = false
  if (!planned) return
  try {
    add.hasFailed = !(await queue.transact(planned.plan)).succeeded
    if (!add.hasFailed) add.resolve(planned.id)
  } catch (error) {
    add.reject(error)
  }
}
