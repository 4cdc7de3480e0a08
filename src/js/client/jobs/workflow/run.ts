// What the calls of one run of a handler share.

import type { Errors } from './errors.ts'
import type { Order } from './order.ts'
import type { Owner, WorkerParts } from './owner.ts'
import type { RecordWriter } from './records.ts'

export interface HandlerRun {
  readonly owner: Owner
  readonly parts: WorkerParts
  readonly records: RecordWriter
  readonly order: Order
  readonly errors: Errors
  /** Resolves when this call of the handler may have an effect. Undefined if it may do so immediately. */
  readonly admit: (name: string) => Promise<void> | undefined
}
