// The calls around backups and restores, and the record of who did what.

import type { ActionResponse } from '../api/cluster/audit.ts'
import type { BackupReportRequest } from '../api/cluster/backups.ts'
import type { Caller, CallOptions, OnceOptions } from './calls/caller.ts'
import { read } from './calls/pages.ts'
import { call } from './calls/request.ts'
import type { ReadOptions } from './key-value.ts'

export type Action = ActionResponse
export type BackupReport = BackupReportRequest

export interface Operations {
  /** The last thousand actions of operators, changes of many jobs or keys, and changes of settings, oldest first. */
  audit(options?: ReadOptions): Promise<readonly Action[]>
  /** Tells the cluster that the file of `openBackup` is completely written and verified, or why it is not. */
  reportBackup(report: BackupReport, options?: OnceOptions): Promise<void>
  /** Resumes the queues and schedules that `restore --paused` has paused. */
  resumeAll(options?: CallOptions): Promise<{ readonly count: number }>
  /** `count` is 0 if no such schedule was paused. */
  resumeSchedule(name: string, options?: CallOptions): Promise<{ readonly count: number }>
}

export function createOperations(caller: Caller): Operations {
  return {
    async audit(options) {
      const answer: { readonly actions: readonly Action[] } = await caller.call('audit', 'GET /v1/audit', options, read)
      return answer.actions
    },
    async reportBackup(report, options) {
      await caller.callOnce('reportBackup', 'POST /v1/backups', options, undefined, JSON.stringify(report))
    },
    resumeAll: (options) => caller.write('resumeAll', 'POST /v1/resume', options, call),
    resumeSchedule: (name, options) =>
      caller.write('resumeSchedule', `POST /v1/schedules/${encodeURIComponent(name)}/resume`, options, call),
  }
}
