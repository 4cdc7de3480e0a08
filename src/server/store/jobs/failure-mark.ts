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

/**
 * Records in a failing job's details whether `onFailure` adds a job. A mark from an earlier failure stays, because a
 * retry does not undo that job.
 */
export function withFailureMark(details: Details, queue: SettingsOfQueue): Details {
  return { ...details, hasFailureJob: details.hasFailureJob || failureTargetOf(details, queue) !== null }
}

/**
 * Whether `onFailure` has added a job for this failed job. For failures before cluster version 12, the current setting
 * decides.
 */
export function hasFailureJob({ state, details }: Job, queue: SettingsOfQueue): boolean {
  return state === 'failed' && (details.hasFailureJob ?? failureTargetOf(details, queue) !== null)
}
