// A transaction takes effect completely or not at all. So everything that could refuse it is checked before its first
// change.

import { since } from '../cluster-version.ts'
import type { Condition, FinishJob, RefusalCode, Transaction, TransactionChange } from './coordination-command.ts'
import { type Job, jobOverheadBytes } from './jobs/job.ts'
import { memoryOf } from './size.ts'
import type { Tables } from './tables.ts'

export type ChangeResult =
  /** set, extend */
  | { readonly createdIndex: number; readonly modifiedIndex: number }
  /** delete */
  | { readonly existed: boolean }
  /** add */
  | { readonly id: string; readonly existed: boolean }
  /** finish */
  | { readonly id: string }

export interface TransactionRefusal {
  readonly code: RefusalCode | 'condition-failed'
  /** Position of the condition or the change, from 0. */
  readonly at: number
  /** The version of the key whose condition failed. */
  readonly modifiedIndex?: number
}

export type TransactionResult = readonly ChangeResult[] | TransactionRefusal

/** Before `since.fairBlame`, only results have a reserve, and it has this size. */
const earlierReserveBytes = 128 * 1024 * 1024

export function transact(tables: Tables, { conditions, changes }: Transaction): TransactionResult {
  const refusal = failedCondition(tables, conditions ?? []) ?? refusedChange(tables, changes)
  if (refusal === null) return changes.map((change) => carryOut(tables, change))
  for (const change of changes) if (change.op === 'finish') tables.queues.confirmStop(change)
  return refusal
}

function failedCondition(tables: Tables, conditions: readonly Condition[]): TransactionRefusal | null {
  for (const [at, condition] of conditions.entries()) {
    if (condition.op === 'key') {
      const modifiedIndex = tables.get(condition.key)?.modifiedIndex ?? 0
      if (modifiedIndex !== condition.modifiedIndex) return { code: 'condition-failed', at, modifiedIndex }
    } else if (!tables.locks.isHeldWith(condition.lock, condition.token)) return { code: 'condition-failed', at }
  }
  return null
}

function refusedChange(tables: Tables, changes: readonly TransactionChange[]): TransactionRefusal | null {
  let growthBytes = 0
  let finishes = false
  for (const [at, change] of changes.entries()) {
    const growth = growthOf(tables, change)
    if (typeof growth === 'string') return { code: growth, at }
    growthBytes += growth
    finishes ||= change.op === 'finish'
  }
  const mayUseReserve = finishes && tables.version >= since.fairBlame && !tables.isBeyondReserve
  return mayUseReserve || tables.hasRoom(growthBytes) ? null : { code: 'store-full', at: 0 }
}

/** The bytes that the change adds to the store, or why it is impossible. */
function growthOf(tables: Tables, change: TransactionChange): number | RefusalCode {
  const { values, sessions, queues, countsWide } = tables
  switch (change.op) {
    case 'set':
      if (change.session !== undefined && !sessions.isOpen(change.session)) return 'session-ended'
      return values.growthOf(change.key, change.json, countsWide)
    case 'delete':
      return values.growthOf(change.key, null, countsWide)
    case 'extend':
      return tables.get(change.key) === null ? 'key-not-found' : 0
    case 'add':
      if (!queues.hasRoomFor(change.queue)) return 'too-many-queues'
      if (change.id !== undefined && queues.get(change.queue)?.usesId(change.id)) return 0
      return jobOverheadBytes + (countsWide ? memoryOf(change.json) : Buffer.byteLength(change.json))
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found === 'string') return found
      if (tables.version >= since.fairBlame) return growthOfFinish(found.job, change)
      const grows = (change.json?.length ?? 0) > found.job.json.length + jobOverheadBytes
      return grows && tables.sizeBytes > tables.maxBytes + earlierReserveBytes ? 'store-full' : 0
    }
    default:
      return change satisfies never
  }
}

/** A job that is done is deleted soon on a full store. So all its room counts as free, apart from its result. */
function growthOfFinish(job: Job, { outcome, json = '' }: FinishJob): number {
  return outcome === 'done' ? memoryOf(json) - memoryOf(job.json) - jobOverheadBytes : 0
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
      return queues.add(change, now)
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found !== 'string') queues.change(found.queue.name).finish(found.job, change, now)
      return { id: change.id }
    }
    default:
      return change satisfies never
  }
}
