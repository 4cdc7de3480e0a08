// Tracks whether the setting `onFailure` has added a follow-up job for a failed job. A retry is then risky: the
// follow-up job may have refunded the order that the retry would ship. The failed job records this fact, because the
// setting can change, and the follow-up job is eventually deleted.

import type { FailureTarget } from '../../../common/failure-target.ts'
import type { Details, Job } from './job.ts'

export interface SettingsOfQueue {
  readonly onFailure: FailureTarget | null
}

/** Returns the `onFailure` setting that applies to a job: its own, or otherwise its queue's. */
export function failureTargetOf({ settings }: Details, queue: SettingsOfQueue): FailureTarget | null {
  return settings?.onFailure === undefined ? queue.onFailure : settings.onFailure
}

/**
 * Sets `hasFailureJob` on a failing job if `onFailure` adds a follow-up job. Once set, the flag is never cleared,
 * because a retry does not undo the follow-up job.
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
