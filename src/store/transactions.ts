// A transaction takes effect completely or not at all. So everything that could refuse it is checked before its first
// change.

import type { Condition, RefusalCode, Transaction, TransactionChange } from './coordination-command.ts'
import { jobOverheadBytes } from './job.ts'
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

/** A full store must still let jobs end. Only long results that exceed its limit by this much are refused. */
const resultReserveBytes = 128 * 1024 * 1024

export function transact(tables: Tables, { conditions, changes }: Transaction): TransactionResult {
  const refusal = failedCondition(tables, conditions ?? []) ?? refusedChange(tables, changes)
  return refusal ?? changes.map((change) => carryOut(tables, change))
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
  for (const [at, change] of changes.entries()) {
    const growth = growthOf(tables, change)
    if (typeof growth === 'string') return { code: growth, at }
    growthBytes += growth
  }
  return tables.hasRoom(growthBytes) ? null : { code: 'store-full', at: 0 }
}

/** The bytes that the change adds to the store, or why it is impossible. */
function growthOf(tables: Tables, change: TransactionChange): number | RefusalCode {
  const { values, sessions, queues } = tables
  switch (change.op) {
    case 'set':
      if (change.session !== undefined && !sessions.isOpen(change.session)) return 'session-ended'
      return values.growthOf(change.key, change.json)
    case 'delete':
      return values.growthOf(change.key, null)
    case 'extend':
      return tables.get(change.key) === null ? 'key-not-found' : 0
    case 'add':
      if (!queues.hasRoomFor(change.queue)) return 'too-many-queues'
      if (change.id !== undefined && queues.get(change.queue)?.jobs.get(change.id) !== undefined) return 0
      return jobOverheadBytes + Buffer.byteLength(change.json)
    case 'finish': {
      const found = queues.findRunning(change)
      if (typeof found === 'string') return found
      const grows = (change.json?.length ?? 0) > found.job.json.length + jobOverheadBytes
      return grows && tables.sizeBytes > tables.maxBytes + resultReserveBytes ? 'store-full' : 0
    }
    default:
      return change satisfies never
  }
}

function carryOut(tables: Tables, change: TransactionChange): ChangeResult {
  const { values, queues, now } = tables
  switch (change.op) {
    case 'set': {
      const { key, json, ttlMs, session = null } = change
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
