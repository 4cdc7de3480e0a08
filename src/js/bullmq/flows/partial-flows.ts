// A flow that needs several transactions runs wholly or not at all, also when its producer dies.
//
// Each of its jobs is held: an extra `awaits:` entry in its meta blocks it, and names the flow's key in the store. That
// key holds the state of the flow:
//
//   adding   Each transaction is sent on the condition that the key is unchanged, and renews a lease.
//   added    All jobs exist. The blocking entries are removed, and then the key is deleted.
//   lost     The held jobs are removed, and then the key is deleted.
//
// Any process may settle a flow, which means to finish one of the last two steps. When the lease has expired, the
// process first changes `adding` to `lost`. Workers look for such flows, and so does an add that meets a held job.

import { randomUUID } from 'node:crypto'
import { pushAll } from '../../../common/lists.ts'
import { maxChanges } from '../../../common/transaction-limits.ts'
import { pause } from '../../client/calls/waiting.ts'
import { inBackgroundAfter } from '../../client/clock.ts'
import { apiDuration, type Plan, type PlanResult } from '../plan.ts'
import { pagesOf } from '../reading/sections.ts'
import type { JobRecord } from '../records.ts'
import type { SidecarQueue } from '../sidecar-queue.ts'
import { conditionOn, inGroups, type JobName, jobUpdateOf, keyOf, parentNamed } from './dependencies.ts'
import { type Found, removeTreeWhere } from './flow-removal.ts'

interface Flow {
  /**
   * How far the flow has got. `adding` is the longest word, so a change of state needs no room, even on a full store.
   */
  readonly state: 'adding' | 'added' | 'lost'
  /** The qualified names of the queues that the flow's jobs belong to. */
  readonly queues: readonly string[]
}

export const restOfFlow = 'awaits:the rest of its flow'
/** Number of changes that each transaction of a flow needs for the flow's key and lease. */
export const changesOfFlow = 2

const folder = 'flow/'
const leaseSuffix = '/lease'
const leaseMs = 15_000
const checkEveryMs = 30_000
const pollMs = 200
/**
 * Release 0.5 has stored the held jobs of a flow without a flow key. The producer of such a flow counts as dead after
 * this time.
 */
const keylessForMs = 10 * 60_000

/** A flow that this process is adding in several transactions. */
export class PartialFlow {
  readonly key: string
  readonly #queue: SidecarQueue
  readonly #queues: readonly string[]
  /** The version of the flow's key. It is 0 before the first transaction. */
  #version = 0

  /** Chooses the flow's key in the store. The key belongs to the first job's queue, so that queue's workers find it. */
  constructor(jobs: readonly JobName[]) {
    this.#queue = (jobs[0] as JobName).queue
    this.#queues = [...new Set(jobs.map(({ queue }) => queue.qualifiedName))]
    this.key = this.#queue.key(folder + randomUUID())
  }

  /**
   * Adds the condition on the flow's key, and the renewal of its lease, to the plan of one transaction. The plan must
   * still be empty.
   */
  async planPart(plan: Plan, round: number): Promise<void> {
    if (round > 0 && ((await read(this.#queue, this.key))?.modifiedIndex ?? 0) !== this.#version) throw givenUp()
    plan.if.push({ key: this.key, modifiedIndex: this.#version })
    if (this.#version === 0) plan.changes.push({ set: this.key, value: { state: 'adding', queues: this.#queues } })
    plan.changes.push({ set: this.key + leaseSuffix, value: true, ttl: apiDuration(leaseMs) })
  }

  /** Remembers the version of the flow's key, from the results of the flow's first transaction. */
  notePart(results: readonly PlanResult[]): void {
    this.#version ||= results[0]?.modifiedIndex as number
  }

  /**
   * Marks the flow as fully added, and unblocks its jobs. Throws if another process has given the flow up meanwhile.
   */
  async complete(held: readonly JobName[]): Promise<void> {
    const { succeeded } = await this.#queue.transact({
      if: [{ key: this.key, modifiedIndex: this.#version }],
      changes: [{ set: this.key, value: { state: 'added', queues: this.#queues } }],
    })
    if (!succeeded) throw givenUp()
    await release(held)
    await forget(this.#queue, this.key)
  }

  /** Removes the jobs added so far. If the flow is already marked as fully added, it unblocks them instead. */
  async abandon(): Promise<void> {
    await settle(this.#queue, this.key, 'now')
  }
}

/** Returns the error for a flow that was removed while this process was still adding it. */
function givenUp(): Error {
  return new Error(
    `Cannot add the flow: it was removed, because its queue was obliterated or because adding it paused for more than ${leaseMs / 1000} s. Add it again.`,
  )
}

/**
 * Unblocks the jobs of a fully added flow, by deleting the meta entry that each waits for. The transactions go out
 * together, to share requests.
 */
export async function release(jobs: readonly JobName[]): Promise<void> {
  async function send(some: readonly JobName[]): Promise<void> {
    const changes = some.map((job) => jobUpdateOf(job, { deleteMeta: [restOfFlow] }))
    const { failed } = await (some[0] as JobName).queue.transact({ if: some.map((job) => conditionOn(job)), changes })
    // The job whose condition failed was removed meanwhile, so repeat without it.
    if (failed !== undefined && some.length > 1) await send(some.toSpliced(failed.condition, 1))
  }
  const unique = [...new Map(jobs.map((job) => [keyOf(job), job])).values()]
  const starts = Array.from({ length: Math.ceil(unique.length / maxChanges) }, (_, at) => at * maxChanges)
  await Promise.all(starts.map((start) => send(unique.slice(start, start + maxChanges))))
}

/**
 * Waits until the partly added flow of this job is completed or removed, unless the flow is `own`. Until then the job
 * may still be removed, so a new job must not count as its duplicate. Resolves with true if `record` is outdated.
 */
export async function awaitFlowOf(queue: SidecarQueue, record?: JobRecord | null, own?: PartialFlow): Promise<boolean> {
  const key = flowOf(record)
  if (!record || key === undefined || key === own?.key) return false
  if (key === true) return await removeKeyless({ queue, id: record.id, record })
  while (!(await settle(queue, key, 'after its lease'))) await pause(pollMs)
  return true
}

/** Unblocks or removes the jobs of each partly added flow whose key belongs to this queue. */
export async function settleFlows(queue: SidecarQueue, when: When): Promise<void> {
  for await (const { key } of queue.connection.kv.list({ ...queue.callOptions, prefix: queue.key(folder) }))
    if (!key.endsWith(leaseSuffix)) await settle(queue, key, when)
}

/** Regularly finishes or removes the queue's partly added flows, until the worker closes. */
export function watchFlows(queue: SidecarQueue): void {
  // The check ignores errors, because the next check or another worker handles the remaining flows.
  const check = () => {
    cancel = inBackgroundAfter(checkEveryMs, check)
    settleFlows(queue, 'after its lease').catch(() => {})
  }
  let cancel = () => {}
  queue.atClose.push(() => cancel())
  check()
  // The jobs of an abandoned flow stay blocked, so they become the oldest blocked jobs. Checking only the first page
  // keeps a worker's start cheap.
  removeKeylessFlows(queue, 1).catch(() => {})
}

/** Removes the flows that producers of release 0.5 have left. */
export async function removeKeylessFlows(queue: SidecarQueue, maxPages = Number.POSITIVE_INFINITY): Promise<void> {
  const section = { state: 'blocked', to: new Date(Date.now() - keylessForMs).toISOString() }
  let pages = 0
  for await (const records of pagesOf(queue, [section])) {
    for (const found of topsOf(heldBy(true, queue, records))) await removeKeyless(found)
    if (++pages === maxPages) break
  }
}

type When = 'now' | 'after its lease'

/**
 * Unblocks the jobs of a flow that is fully added, or removes those of an abandoned flow. Resolves with false if the
 * flow's producer is still adding jobs.
 */
async function settle(queue: SidecarQueue, key: string, when: When): Promise<boolean> {
  const { value: flow } = await queue.optimistically(async (plan): Promise<Flow> => {
    const item = await read(queue, key)
    if (item === null) return { state: 'lost', queues: [queue.qualifiedName] }
    if (item.value.state !== 'adding') return item.value
    if (when !== 'now' && (await read(queue, key + leaseSuffix)) !== null) return item.value
    const lost: Flow = { ...item.value, state: 'lost' }
    plan.if.push({ key, modifiedIndex: item.modifiedIndex })
    plan.changes.push({ set: key, value: lost })
    return lost
  })
  if (flow.state === 'adding') return false
  const held: Found[] = []
  for (const each of flow.queues.map((name) => queue.sibling(name)))
    for await (const records of pagesOf(each, [{ state: 'blocked' }])) pushAll(held, heldBy(key, each, records))
  if (flow.state === 'added') await release(held)
  else await inGroups(topsOf(held), (top) => removeTreeWhere(top, ({ record }) => flowOf(record) === key))
  await forget(queue, key)
  return true
}

/**
 * Removes a job tree of a flow that release 0.5 has partly added, and resolves with whether it did. A tree stays if its
 * parent is blocked and has never started. Release 0.5 unblocks parents first, so the rest of that flow may be running.
 * Such a tree stays until the flow is added again.
 */
async function removeKeyless(top: Found): Promise<boolean> {
  const name = top.record.meta?.parent && parentNamed(top.queue, top.record.meta.parent)
  const parent = name ? await name.queue.job(name.id) : null
  if (parent?.state === 'blocked' && parent.history.length === 0) return false
  await removeTreeWhere(top, ({ record }) => flowOf(record) === true)
  return true
}

/**
 * Returns the key of the partly added flow that blocks the job, if any. Returns true for a flow of release 0.5, which
 * has no key.
 */
function flowOf(record: JobRecord | null | undefined): string | true | undefined {
  return record?.state === 'blocked' ? (record.meta?.[restOfFlow] as string | true | undefined) : undefined
}

/**
 * Returns the jobs among `records` that are blocked until the flow with this key is fully added. The key `true` stands
 * for the flows of release 0.5, which have no key.
 */
function heldBy(key: string | true, queue: SidecarQueue, records: readonly JobRecord[]): Found[] {
  return records.filter((record) => flowOf(record) === key).map((record) => ({ queue, id: record.id, record }))
}

/** Returns the jobs whose parent is not in the list. */
function topsOf(jobs: readonly Found[]): Found[] {
  const keys = new Set(jobs.map(keyOf))
  return jobs.filter(
    ({ queue, record: { meta } }) => !meta?.parent || !keys.has(keyOf(parentNamed(queue, meta.parent))),
  )
}

/** Reads a flow's key, or its lease key, from the store. Resolves with null if the key does not exist. */
function read(queue: SidecarQueue, key: string) {
  return queue.connection.kv.get<Flow>(key, queue.callOptions)
}

/** Deletes the flow's key and its lease from the store. */
async function forget(queue: SidecarQueue, key: string): Promise<void> {
  await queue.change({ delete: key }, { delete: key + leaseSuffix })
}
