// A transaction takes effect completely or not at all. So everything that could refuse it is checked before its first
// change. A change must suit the state before the transaction, and the limits must hold for its result (draft.ts).

import { since } from '../../common/cluster-version.ts'
import type { AddJob, SendMessage, UpdateJob } from './commands/job-changes.ts'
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
import { draftFor, type TransactionDraft } from './draft.ts'
import type { Budget, Now } from './entry-context.ts'
import { addJob, type Growth, growthOfAdd } from './jobs/adding.ts'
import { growthOfMeta, growthOfUpdate, holds, refusalOfUpdate, update, withKeptData } from './jobs/editing.ts'
import { isOpenOrShelved, jobOverheadBytes } from './jobs/job.ts'
import { growthOfSend, type SendResult, send } from './jobs/messages.ts'
import { patched } from './jobs/meta.ts'
import type { Queue } from './jobs/queue.ts'
import type { TakeResult } from './jobs/takes.ts'
import { deleteAfter, deletesJobs } from './jobs/trimming.ts'
import { growthOfSuspension, suspends } from './jobs/waits.ts'
import { type Finishing, growthOfSuccess, lastingBytesOfSuccess, writeOf } from './reserve.ts'
import { memoryOf } from './size.ts'
import type { Tables } from './tables.ts'

export type ChangeResult =
  /** The result of `set` and `extend`. */
  | { readonly createdIndex: number; readonly modifiedIndex: number }
  /** The result of `delete`. */
  | { readonly existed: boolean }
  /** The result of `add`, `cancel-job` and `delete-job`. */
  | { readonly id: string; readonly existed: boolean }
  /** The result of `finish`, `update-job` and `draw-number`. */
  | { readonly id: string }
  | TakeResult
  | SendResult
  /** The result of `publish`. */
  | { readonly event: string }

export interface TransactionRefusal {
  readonly code: RefusalCode | 'condition-failed'
  /** Position of the condition or the change, from 0. */
  readonly at: number
  /** The version of the key whose condition failed. */
  readonly modifiedIndex?: number
}

export type TransactionResult = readonly ChangeResult[] | TransactionRefusal

/** Before `since.reserve`, job results may exceed the store's limit by this many bytes. No other write may. */
const earlierReserveBytes = 128 * 1024 * 1024

/** Carries out all changes of a transaction and returns their results, or returns why the transaction is refused. */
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

/** Returns the transaction with the original data added to each retry of a done job, if the queue has kept it. */
function withDataOfRetries({ queues }: Tables, { conditions, changes }: Transaction): Transaction {
  return { conditions, changes: changes.map((change) => (isRetry(change) ? withKeptData(queues, change) : change)) }
}

/** Returns the refusal for the first condition that is false, or null if all are true. */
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

/** Returns the refusal for the first change that is impossible or exceeds a limit, or null if all can be made. */
function refusedChange(tables: Tables, transaction: Transaction): TransactionRefusal | null {
  const { queues, version } = tables
  // A running attempt must not stop halfway, so its writes ignore the queues' limits and may use the store's reserve.
  const isOfAttempt = version >= since.reserve && isInAttempt(transaction)
  const draft = draftFor(tables, transaction.changes)
  let growthBytes = 0
  let added: Map<Queue, { jobs: number; bytes: number }> | undefined
  for (const [at, change] of transaction.changes.entries()) {
    if (draft !== null) draft.at = at
    const growth =
      change.op === 'add'
        ? (draft?.add(change) ??
          growthOfAdd(queues, replacesJob(transaction.changes, at) ? { ...change, id: undefined } : change, version))
        : growthOf(tables, change, transaction, draft)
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
  const outgrownAt = draft?.outgrownAt
  if (outgrownAt !== undefined) return { code: 'meta-too-large', at: outgrownAt }
  // A message lets a job that has begun continue, so messages may use the store's reserve too.
  const isOfBegunJob = isOfAttempt || transaction.changes.every(({ op }) => op === 'send')
  const hasRoom = isOfBegunJob ? fitsReserve(tables, transaction, growthBytes, draft) : tables.hasRoom(growthBytes)
  return hasRoom ? null : { code: 'store-full', at: 0 }
}

/** Whether a write of a begun job fits into the store, including the reserve above the store's limit. */
function fitsReserve(
  tables: Tables,
  transaction: Transaction,
  growthBytes: number,
  draft: TransactionDraft | null,
): boolean {
  const { queues, version } = tables
  if (version < since.roomRules) return growthBytes <= 0 || !tables.isBeyondReserve
  // Accept at once if there is plenty of room. Add one job's overhead per change, because `growthBytes` counts a
  // finished child as deleted although it stays.
  if (queues.room.hasPlentyFor(growthBytes + jobOverheadBytes * transaction.changes.length)) return true
  const lastingBytesOf = (success: Finishing) =>
    draft?.lastingBytesOf(success.finish) ??
    lastingBytesOfSuccess(success, growthOfFinish(success, tables.now) as number)
  return queues.room.admits(writeOf(queues, transaction, { growthBytes, lastingBytesOf }))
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

/**
 * Returns the bytes that the change adds to the store, or a refusal. With `draft`, the measure takes the transaction's
 * earlier changes into account.
 */
function growthOf(
  tables: Tables,
  change: Exclude<TransactionChange, AddJob>,
  { conditions = [], changes }: Transaction,
  draft: TransactionDraft | null,
): number | RefusalCode {
  const { values, sessions, queues, version } = tables
  switch (change.op) {
    case 'set':
    case 'delete': {
      if (change.op === 'set' && change.session !== undefined && !sessions.isOpen(change.session))
        return 'session-ended'
      const bytes = values.growthOf(change.key, change.op === 'set' ? change.json : null, version)
      return draft?.changeKey(change.key, bytes) ?? bytes
    }
    case 'extend':
      return tables.get(change.key) === null ? 'key-not-found' : 0
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found === 'string') return found
      if (draft !== null) return draft.finish(found.queue.name, change)
      if (tables.version >= since.reserve)
        return growthOfFinish({ queue: found.queue, job: found.job, finish: change }, tables.now)
      const grows = (change.json?.length ?? 0) > found.job.json.length + jobOverheadBytes
      return grows && tables.sizeBytes > tables.maxBytes + earlierReserveBytes ? 'store-full' : 0
    }
    case 'update-job': {
      const job = queues.get(change.queue)?.jobs.get(change.id)
      if (job === undefined) return 'job-not-found'
      const isOwn = conditions.some((one) => hasToken(one) && one.queue === change.queue && one.id === change.id)
      return (
        refusalOfUpdate(queues, job, change, isOwn) ?? draft?.update(change) ?? growthOfUpdate(job, change, version)
      )
    }
    case 'send': {
      if (followsItsAdd(changes, change)) return draft?.send(change) ?? jobOverheadBytes + memoryOf(change.json)
      const queue = queues.get(change.queue)
      const job = queue?.jobs.get(change.id)
      // A deleted job is not found, even if its id is still kept. Answering `late` would be unsafe: the message may
      // repeat one that the job has used, and its sender might refund a shipped order.
      if (queue === undefined || job === undefined) return 'job-not-found'
      return draft?.send(change) ?? growthOfSend(queue, job, change)
    }
    case 'take':
      if (!sessions.isOpen(change.session)) return 'session-ended'
      if (change.count === 0 && !change.waits) return 0
      return (draft?.nameQueue(change.queue) ?? queues.hasRoomFor(change.queue)) ? 0 : 'too-many-queues'
    case 'draw-number':
      draft?.drawNumber(change.queue)
      return (draft?.nameQueue(change.queue) ?? queues.hasRoomFor(change.queue)) ? 0 : 'too-many-queues'
    case 'cancel-job':
      draft?.cancel(change.queue, change.id)
      return 0
    case 'delete-job':
      draft?.delete(change.queue, change.id)
      return 0
    case 'publish':
      return 0
    default:
      return change satisfies never
  }
}

/** Whether an earlier change of the same transaction adds the job that the message is sent to. */
function followsItsAdd(changes: readonly TransactionChange[], message: SendMessage): boolean {
  const before = changes.slice(0, changes.indexOf(message))
  return before.some((one) => one.op === 'add' && one.queue === message.queue && one.id === message.id)
}

function growthOfFinish(finishing: Finishing, now: Now): number | RefusalCode {
  const { job, finish } = finishing
  const { outcome, meta } = finish
  const growth = meta === undefined ? 0 : growthOfMeta(job, patched(job.details.meta, meta))
  if (typeof growth === 'number' && suspends(finish)) {
    const bytes = growthOfSuspension(job, finish, now.timestampMs)
    return typeof bytes === 'string' ? bytes : growth + bytes
  }
  return typeof growth === 'string' || outcome !== 'done' ? growth : growthOfSuccess(finishing, growth)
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
      // Reuse the session's own id string, so that all its keys share one string in memory.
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
      // The id '0' means that no free number was found. No job ever gets that number.
      return { id: queues.change(change.queue).nextNumber() ?? '0' }
    case 'cancel-job': {
      const job = queues.get(change.queue)?.jobs.get(change.id)
      const existed = job !== undefined && isOpenOrShelved(job)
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
