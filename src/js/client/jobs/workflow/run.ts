// What the calls of one run of a handler share.

import type { Branch } from './branch.ts'
import type { Errors, Scope } from './errors.ts'
import type { Order } from './order.ts'
import type { Owner, WorkerParts } from './owner.ts'
import type { RecordWriter } from './records.ts'

export interface HandlerRun {
  readonly owner: Owner
  readonly parts: WorkerParts
  readonly records: RecordWriter
  readonly order: Order
  readonly errors: Errors
}

/** The code that makes one call. */
export interface CallSite {
  readonly scope: Scope
  readonly branch: Branch
  /** Resolves when the call may have a new effect. Undefined if it may do so immediately. */
  admit(): Promise<void> | undefined
}
