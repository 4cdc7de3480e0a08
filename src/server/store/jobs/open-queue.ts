// The interfaces between a queue, its helper classes such as `Attempts`, and the rest of the store.

import type { Now } from '../entry-context.ts'
import type { Sessions } from '../sessions.ts'
import type { Size } from '../size.ts'
import type { Added } from './added.ts'
import type { Job } from './job.ts'
import type { JobTable } from './job-table.ts'
import type { KeptIds } from './kept-ids.ts'
import type { AllQueues, Life } from './life.ts'
import type { QueueSettings } from './settings.ts'
import type { WorkerPool } from './workers.ts'

/** The state of the store that a queue reads. tables.ts describes the members. */
export interface StoreState {
  readonly now: Now
  readonly version: number
  readonly sessions: Sessions
  readonly sizeBytes: number
  readonly maxBytes: number
  readonly isFull: boolean
  readonly isShort: boolean
  readonly isTight: boolean
  readonly isCrowded: boolean
  readonly isBeyondReserve: boolean
  readonly runsCountFromMs: number
  hasRoom(growthBytes: number): boolean
  addJob(added: Added, jsonBytes?: number): void
}

/** The state that all queues share. The class `Queues` in queues.ts implements and describes it. */
export interface Shared extends AllQueues {
  readonly memory: Size
  pendingCascadeOf(job: Job): 'cancel' | 'shelve' | undefined
}

/** The view of a queue that its helper classes, such as `Attempts`, may use. queue.ts describes the members. */
export interface OpenQueue {
  readonly name: string
  readonly settings: QueueSettings
  readonly totals: Record<'added' | 'done' | 'failed' | 'retried', number>
  readonly jobs: JobTable
  readonly keptIds: KeptIds
  readonly workers: WorkerPool
  readonly life: Life
  familyOf(job: Pick<Job, 'id' | 'details'>): number
}
