// A transaction takes effect completely or not at all. So everything that could refuse it is checked before its first
// change.

import { since } from '../../common/cluster-version.ts'
import type { AddJob, FinishJob, UpdateJob } from './commands/job-changes.ts'
import type { RefusalCode } from './commands/refusals.ts'
import {
  type Condition,
  hasToken,
  isInAttempt,
  replacesJob,
  type Transaction,
  type TransactionChange,
  withKnownFields,
} from './commands/transaction.ts'
import type { Budget, Now } from './entry-context.ts'
import { addJob, type Growth, growthOfAdd } from './jobs/adding.ts'
import { growthOfMeta, growthOfUpdate, holds, update, withKeptData } from './jobs/editing.ts'
import { hasEnded, type Job, jobOverheadBytes } from './jobs/job.ts'
import { growthOfSend, type SendResult, send } from './jobs/messages.ts'
import { patched } from './jobs/meta.ts'
import type { Queue } from './jobs/queue.ts'
import type { TakeResult } from './jobs/takes.ts'
import { deleteAfter, deletesJobs } from './jobs/trimming.ts'
import { growthOfSuspension, suspends } from './jobs/waits.ts'
import { writeOf } from './reserve.ts'
import { memoryOf } from './size.ts'
import type { Tables } from './tables.ts'

export type ChangeResult =
  /** set, extend */
  | { readonly createdIndex: number; readonly modifiedIndex: number }
  /** delete */
  | { readonly existed: boolean }
  /** add */
  | { readonly id: string; readonly existed: boolean }
  /** finish, draw-number */
  | { readonly id: string }
  | TakeResult
  | SendResult
  /** publish */
  | { readonly event: string }

export interface TransactionRefusal {
  readonly code: RefusalCode | 'condition-failed'
  /** Position of the condition or the change, from 0. */
  readonly at: number
  /** The version of the key whose condition failed. */
  readonly modifiedIndex?: number
}

export type TransactionResult = readonly ChangeResult[] | TransactionRefusal

/** Before `since.reserve`, only results have a reserve, and it has this size. */
const earlierReserveBytes = 128 * 1024 * 1024

export function transact(tables: Tables, given: Transaction, budget: Budget): TransactionResult {
  const { version } = tables
  const known =
    version >= since.waitForAny
      ? given
      : { ...given, changes: given.changes.map((one) => withKnownFields(one, version)) }
  const transaction = known.changes.some(isRetry) ? withDataOfRetries(tables, known) : known
  const { conditions = [], changes } = transaction
  const refusal = failedCondition(tables, conditions) ?? refusedChange(tables, transaction)
  if (refusal === null) return carryOutAll(tables, changes, budget)
  for (const change of changes) if (change.op === 'finish') tables.queues.confirmStop(change)
  return refusal
}

function isRetry(change: TransactionChange): change is UpdateJob {
  return change.op === 'update-job' && change.retry === true
}

function withDataOfRetries({ queues }: Tables, { conditions, changes }: Transaction): Transaction {
  return { conditions, changes: changes.map((change) => (isRetry(change) ? withKeptData(queues, change) : change)) }
}

function failedCondition(tables: Tables, conditions: readonly Condition[]): TransactionRefusal | null {
  for (const [at, condition] of conditions.entries()) {
    if (condition.op === 'key') {
      const modifiedIndex = tables.get(condition.key)?.modifiedIndex ?? 0
      if (modifiedIndex !== condition.modifiedIndex) return { code: 'condition-failed', at, modifiedIndex }
    } else if (condition.op === 'job') {
      if (!holds(tables.queues, condition)) return { code: 'condition-failed', at }
    } else if (!tables.locks.isHeldWith(condition.lock, condition.token)) return { code: 'condition-failed', at }
  }
  return null
}

function refusedChange(tables: Tables, transaction: Transaction): TransactionRefusal | null {
  const { queues, version } = tables
  // What an attempt does must not stop halfway, so the limits of queues do not hold for it, and it has a reserve.
  const isOfAttempt = version >= since.reserve && isInAttempt(transaction)
  let growthBytes = 0
  let added: Map<Queue, { jobs: number; bytes: number }> | undefined
  for (const [at, change] of transaction.changes.entries()) {
    const growth =
      change.op === 'add'
        ? growthOfAdd(queues, replacesJob(transaction.changes, at) ? { ...change, id: undefined } : change, version)
        : growthOf(tables, change, transaction)
    if (typeof growth === 'string') return { code: growth, at }
    if (change.op === 'update-job' && change.retry && losesKey(tables, transaction, at))
      return { code: 'unique-in-use', at }
    growthBytes += typeof growth === 'number' ? growth : growth.bytes
    const queue = typeof growth === 'number' || isOfAttempt ? undefined : queues.get((change as AddJob).queue)
    if (queue === undefined || (queue.settings.maxWaiting ?? queue.settings.maxBytes) === null) continue
    added ??= new Map()
    const { jobs, bytes } = added.get(queue) ?? { jobs: 0, bytes: 0 }
    const sum = { jobs: jobs + (growth as Growth).jobs, bytes: bytes + (growth as Growth).bytes }
    if (!queue.hasRoomFor(sum.jobs, sum.bytes)) return { code: 'queue-full', at }
    added.set(queue, sum)
  }
  // A message lets a begun job go on, so it has the reserve too.
  const isOfBegunJob = isOfAttempt || transaction.changes.every(({ op }) => op === 'send')
  const hasRoom = isOfBegunJob ? fitsReserve(tables, transaction, growthBytes) : tables.hasRoom(growthBytes)
  return hasRoom ? null : { code: 'store-full', at: 0 }
}

function fitsReserve(tables: Tables, transaction: Transaction, growthBytes: number): boolean {
  const { queues, version } = tables
  if (version < since.roomRules) return growthBytes <= 0 || !tables.isBeyondReserve
  // Each change may finish a child, which stays although its growth counts it as deleted.
  if (queues.room.hasPlentyFor(growthBytes + jobOverheadBytes * transaction.changes.length)) return true
  const growthOfFinish = (finish: FinishJob) => growthOf(tables, finish, transaction) as number
  return queues.room.admits(writeOf(queues, transaction, { growthBytes, growthOfFinish }))
}

/** Whether an earlier change gives another job the unique key of the job that the change at this position retries. */
function losesKey({ queues }: Tables, { changes }: Transaction, at: number): boolean {
  const keys = changes.slice(0, at + 1).map((change) => {
    if (change.op !== 'add' && !(change.op === 'update-job' && change.retry)) return null
    const unique = change.op === 'add' ? change.unique : queues.get(change.queue)?.jobs.get(change.id)?.details.unique
    return unique === undefined ? null : `${change.queue}/${unique}`
  })
  const own = keys.pop() ?? null
  return own !== null && keys.includes(own)
}

/** The bytes that the change adds to the store, or why it is impossible. */
function growthOf(
  tables: Tables,
  change: Exclude<TransactionChange, AddJob>,
  { conditions = [], changes }: Transaction,
): number | RefusalCode {
  const { values, sessions, queues, version } = tables
  switch (change.op) {
    case 'set':
      if (change.session !== undefined && !sessions.isOpen(change.session)) return 'session-ended'
      return values.growthOf(change.key, change.json, version)
    case 'delete':
      return values.growthOf(change.key, null, version)
    case 'extend':
      return tables.get(change.key) === null ? 'key-not-found' : 0
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found === 'string') return found
      if (tables.version >= since.reserve) return growthOfFinish(found.job, change, tables.now)
      const grows = (change.json?.length ?? 0) > found.job.json.length + jobOverheadBytes
      return grows && tables.sizeBytes > tables.maxBytes + earlierReserveBytes ? 'store-full' : 0
    }
    case 'update-job': {
      const queue = queues.get(change.queue)
      const job = queue?.jobs.get(change.id)
      if (queue === undefined || job === undefined) return 'job-not-found'
      const isOwn = conditions.some((one) => hasToken(one) && one.queue === change.queue && one.id === change.id)
      return growthOfUpdate(queue, job, change, isOwn)
    }
    case 'send': {
      const before = changes.slice(0, changes.indexOf(change))
      const isNew = before.some((one) => one.op === 'add' && one.queue === change.queue && one.id === change.id)
      return isNew ? jobOverheadBytes + memoryOf(change.json) : growthOfSend(queues, change, tables.now)
    }
    case 'take':
      if (!sessions.isOpen(change.session)) return 'session-ended'
      return (change.count === 0 && !change.waits) || queues.hasRoomFor(change.queue) ? 0 : 'too-many-queues'
    case 'draw-number':
      return queues.hasRoomFor(change.queue) ? 0 : 'too-many-queues'
    case 'cancel-job':
    case 'delete-job':
    case 'publish':
      return 0
    default:
      return change satisfies never
  }
}

/** A job that is done is deleted soon on a full store. So all its room counts as free, apart from its result. */
function growthOfFinish(job: Job, finish: FinishJob, now: Now): number | RefusalCode {
  const { outcome, json = '', meta, deletes } = finish
  const growth = meta === undefined ? 0 : growthOfMeta(job, patched(job.details.meta, meta))
  if (typeof growth === 'number' && suspends(finish)) {
    const bytes = growthOfSuspension(job, finish, now.timestampMs)
    return typeof bytes === 'string' ? bytes : growth + bytes
  }
  if (typeof growth === 'string' || outcome !== 'done') return growth
  const addedBytes = deletes && !job.details.parent?.isPinned ? 0 : growth + memoryOf(json)
  return addedBytes - memoryOf(job.json) - jobOverheadBytes
}

function carryOutAll(tables: Tables, changes: readonly TransactionChange[], budget: Budget): readonly ChangeResult[] {
  if (tables.version < since.finishOptions || !changes.some(deletesJobs))
    return changes.map((one) => carryOut(tables, one))
  const deleting = changes.filter(deletesJobs).map((finish) => ({ finish, found: tables.queues.findRunning(finish) }))
  const results = changes.map((one) => carryOut(tables, one))
  for (const { finish, found } of deleting)
    if (typeof found !== 'string') deleteAfter(found.queue, finish, tables.now, budget)
  return results
}

function carryOut(tables: Tables, change: TransactionChange): ChangeResult {
  const { values, queues, now } = tables
  switch (change.op) {
    case 'set': {
      const { key, json, ttlMs } = change
      // All keys of a session share the string of its id.
      const session = change.session === undefined ? null : (tables.sessions.get(change.session)?.id ?? change.session)
      const expiresMs = ttlMs === undefined ? null : now.clusterTimeMs + ttlMs
      const lifetime = expiresMs === null && session === null ? undefined : { expiresMs, session, index: now.index }
      const { createdIndex, modifiedIndex } = tables.set(key, json, lifetime)
      return { createdIndex, modifiedIndex }
    }
    case 'delete':
      return { existed: tables.delete(change.key) }
    case 'extend': {
      const item = tables.get(change.key)
      if (item !== null) values.extend(item, now.clusterTimeMs + change.ttlMs, now.index)
      return { createdIndex: item?.createdIndex ?? 0, modifiedIndex: item?.modifiedIndex ?? 0 }
    }
    case 'add':
      return addJob(queues, change, tables.version, now)
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found !== 'string') queues.change(found.queue.name).attempts.finish(found.job, change)
      return { id: change.id }
    }
    case 'take':
      return queues.change(change.queue).takes.add(change, tables.sessions.isSilent(change.session))
    case 'update-job': {
      const job = queues.get(change.queue)?.jobs.get(change.id)
      if (job !== undefined) update(queues.change(change.queue), job, change)
      return { id: change.id }
    }
    case 'send':
      return send(queues, change, now)
    case 'draw-number':
      // No job gets the number 0.
      return { id: queues.change(change.queue).nextNumber() ?? '0' }
    case 'cancel-job': {
      const job = queues.get(change.queue)?.jobs.get(change.id)
      const existed = job !== undefined && !hasEnded(job)
      if (existed) queues.change(change.queue).life.cancel(job)
      return { id: change.id, existed }
    }
    case 'publish':
      queues.jobChanges?.push({ queue: change.queue, event: change.event, json: change.json })
      return { event: change.event }
    case 'delete-job': {
      if (queues.get(change.queue) === undefined) return { id: change.id, existed: false }
      const queue = queues.change(change.queue)
      const job = queue.jobs.get(change.id)
      if (job !== undefined) queue.life.delete(job)
      return { id: change.id, existed: job !== undefined || queue.keptIds.delete(change.id) }
    }
    default:
      return change satisfies never
  }
}
