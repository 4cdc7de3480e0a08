// What a workflow needs of its attempt and its worker.

import type { SessionEvents } from '../../../../server/api/sessions/session-stream.ts'
import type { Caller } from '../../calls/caller.ts'
import type { OnError } from '../../calls/reports.ts'
import type { SidecarError } from '../../error.ts'
import type { Session } from '../../session/session.ts'
import type { Transactions } from '../../transactions.ts'
import type { Patience } from './patience.ts'
import type { SpoiledJobs } from './spoiled-jobs.ts'

/** What the attempts of one worker share. */
export interface WorkerParts {
  readonly caller: Caller
  readonly session: Session
  readonly transactions: Transactions
  readonly report: OnError
  /** The version of the worker. */
  readonly version: number
  readonly patience: Patience
  readonly spoiledJobs: SpoiledJobs
}

/** The attempt. */
export interface Owner {
  readonly job: SessionEvents['job']
  /** The version of the job. */
  readonly version: number
  readonly signal: AbortSignal
  abort(reason: SidecarError): void
}
