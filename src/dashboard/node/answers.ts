// The types of the API's answers.

import type { StatusResponse } from '../../api/cluster/status.ts'
import type { JobResponse } from '../../api/jobs/job-response.ts'

export type { ResultsResponse as CommandResults } from '../../api/application/differences.ts'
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
export type { SentMessage } from '../../api/jobs/messages.ts'
export type { QueueResponse } from '../../api/jobs/queues.ts'
export type { ScheduleRun } from '../../api/jobs/schedule-runs.ts'
export type { ScheduleResponse } from '../../api/jobs/schedules.ts'
export type { TimelineItem } from '../../api/jobs/timeline.ts'
export type { KvListResponse } from '../../api/keys/kv.ts'
export type { LockResponse } from '../../api/sessions/locks.ts'
export type { TransactionResponse } from '../../api/store/transactions.ts'

export type Status = StatusResponse
export type Member = Status['members'][number]
export type Store = NonNullable<Status['store']>
export type QueueStatus = Store['queues'][number]
export type Job = JobResponse
export type JobState = Job['state']
export type Wait = NonNullable<Job['waits']>[number]

export interface Page {
  readonly more: boolean
  readonly next: string | null
}

export interface JobPage extends Page {
  readonly jobs: readonly Job[]
  readonly count?: number
}
