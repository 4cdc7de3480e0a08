// The types of the API's answers.

import type { StatusResponse } from '../../api/cluster/status.ts'
import type { JobResponse } from '../../api/jobs/job-response.ts'

export type { CommandResults } from '../../api/application/differences.ts'
export type { RepairResponse } from '../../api/application/schemas.ts'
export type { ActionResponse } from '../../api/cluster/audit.ts'
export type { CallerResponse as Caller } from '../../api/cluster/caller.ts'
export type { QueueProblem } from '../../api/cluster/problem-response.ts'
export type { ActivityResponse } from '../../api/cluster/status.ts'
export type { ReadResponse as CommandPage } from '../../api/commands/command-log.ts'
export type { DeliveriesResponse, RedeliveryResponse } from '../../api/commands/deliveries.ts'
export type { SkipResponse } from '../../api/commands/skip.ts'
export type { ChildResponse } from '../../api/jobs/children.ts'
export type { JobDiagnosis, QueueDiagnosis } from '../../api/jobs/diagnoses.ts'
export type { ErrorsResponse } from '../../api/jobs/failures.ts'
export type { GroupsResponse } from '../../api/jobs/groups.ts'
export type { HistoryResponse } from '../../api/jobs/history.ts'
export type { JobCount } from '../../api/jobs/job-count.ts'
export type { SentMessageResponse } from '../../api/jobs/messages.ts'
export type { QueueResponse } from '../../api/jobs/queues.ts'
export type { ScheduleRun } from '../../api/jobs/schedule-runs.ts'
export type { ScheduleResponse } from '../../api/jobs/schedules.ts'
export type { TimelineItem } from '../../api/jobs/timeline.ts'
export type { KvListResponse } from '../../api/keys/kv.ts'
export type { LockResponse } from '../../api/sessions/locks.ts'
export type { TransactionResponse } from '../../api/store/transactions.ts'

export type ShownStatus = StatusResponse
export type ShownMember = ShownStatus['members'][number]
export type ShownStore = NonNullable<ShownStatus['store']>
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
