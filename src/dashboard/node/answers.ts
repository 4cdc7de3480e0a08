// The types of the API's answers.

import type { StatusResponse } from '../../server/api/cluster/status.ts'
import type { JobResponse } from '../../server/api/jobs/job-response.ts'

export type { CommandResults } from '../../server/api/application/differences.ts'
export type { RepairResponse } from '../../server/api/application/schemas.ts'
export type { ActionResponse } from '../../server/api/cluster/audit.ts'
export type { CallerResponse as Caller } from '../../server/api/cluster/caller.ts'
export type { QueueProblem } from '../../server/api/cluster/problem-response.ts'
export type { ActivityResponse } from '../../server/api/cluster/status.ts'
export type { ReadResponse as CommandPage } from '../../server/api/commands/command-log.ts'
export type { DeliveriesResponse, RedeliveryResponse } from '../../server/api/commands/deliveries.ts'
export type { SkipResponse } from '../../server/api/commands/skip.ts'
export type { ChildResponse } from '../../server/api/jobs/children.ts'
export type { JobDiagnosis, QueueDiagnosis } from '../../server/api/jobs/diagnoses.ts'
export type { ErrorsResponse } from '../../server/api/jobs/failures.ts'
export type { GroupsResponse } from '../../server/api/jobs/groups.ts'
export type { HistoryResponse } from '../../server/api/jobs/history.ts'
export type { JobCount } from '../../server/api/jobs/job-count.ts'
export type { SentMessageResponse } from '../../server/api/jobs/messages.ts'
export type { QueueResponse } from '../../server/api/jobs/queues.ts'
export type { ScheduleRun } from '../../server/api/jobs/schedule-runs.ts'
export type { ScheduleResponse } from '../../server/api/jobs/schedules.ts'
export type { TimelineItem } from '../../server/api/jobs/timeline.ts'
export type { KvListResponse } from '../../server/api/keys/kv.ts'
export type { LockResponse } from '../../server/api/sessions/locks.ts'
export type { TransactionResponse } from '../../server/api/store/transactions.ts'

export type ShownStatus = StatusResponse
export type ShownMember = ShownStatus['members'][number]
export type ShownStore = ShownStatus['store']
export type ShownQueue = ShownStore['queues'][number]
export type ShownJob = JobResponse
export type ShownJobState = ShownJob['state']
export type ShownWait = NonNullable<ShownJob['waits']>[number]

export interface ListPage {
  readonly more: boolean
  readonly next: string | null
}

export interface JobPage extends ListPage {
  readonly jobs: readonly ShownJob[]
  readonly count?: number
}
