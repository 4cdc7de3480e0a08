// Whether `onFailure` has added a job for a failed one. That job may have refunded the order that a retry would ship.
// The failed job records this, because the setting can change, and the added job is deleted some time after its end.

import type { FailureTarget } from '../../../common/failure-target.ts'
import type { Details, Job } from './job.ts'

export interface SettingsOfQueue {
  readonly onFailure: FailureTarget | null
}

export function failureTargetOf({ settings }: Details, queue: SettingsOfQueue): FailureTarget | null {
  return settings?.onFailure === undefined ? queue.onFailure : settings.onFailure
}

/** For a job that fails now. A retry does not undo the job of an earlier failure, so a mark stays. */
export function withFailureMark(details: Details, queue: SettingsOfQueue): Details {
  return { ...details, hasFailureJob: details.hasFailureJob || failureTargetOf(details, queue) !== null }
}

/** A failure before cluster version 12 has left no mark, so the present setting decides for it. */
export function hasFailureJob({ state, details }: Job, queue: SettingsOfQueue): boolean {
  return state === 'failed' && (details.hasFailureJob ?? failureTargetOf(details, queue) !== null)
}
