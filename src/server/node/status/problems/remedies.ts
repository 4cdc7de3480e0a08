// Lists the actions that fix a queue's problem, in a form that programs can read.

import type { JobState } from '../../../store/commands/job-changes.ts'
import type { QueueStatus } from '../../contract.ts'
import type { ProblemName, Remedy } from '../../shared/problem.ts'

/** Returns the suggested actions for a queue's problem, such as resuming the queue or showing its failed jobs. */
export function remediesOf(problem: ProblemName, status: QueueStatus): readonly Remedy[] {
  const { name: queue, waitReason, safeRetries, safeParentsIn } = status
  const show = (state: JobState): Remedy => ({ action: 'show-jobs', queue, state })
  const settings: Remedy = { action: 'change-settings', queue }
  if (problem === 'queue-paused') return [{ action: 'resume-queue', queue }]
  if (problem === 'queue-without-workers') return [{ action: 'show-workers', queue }]
  if (problem === 'queue-full') return [settings]
  if (problem === 'jobs-failed') {
    // A program may know only the filter `hasFailureJob`, which ignores the `onFailure` jobs of children.
    const isRisky = status.hasRestoredFailure || status.failureJobs === 'of-children'
    const retried = safeParentsIn ?? (safeRetries === undefined ? queue : undefined)
    if (retried === undefined || isRisky) return [show('failed')]
    return [show('failed'), { action: 'retry-failed', queue: retried }]
  }
  if (problem === 'jobs-held') return [{ ...show('delayed'), held: true }]
  if (problem === 'messages-unread') return [show('waiting')]
  if (problem === 'jobs-failing' || problem === 'group-blocked') return [show('delayed')]
  if (problem !== 'queue-behind') return []
  if (waitReason === 'concurrency' || waitReason === 'group-concurrency') return [show('running'), settings]
  if (waitReason === 'rate-limit' || waitReason === 'unhandled-failures') return [settings]
  return [show(waitReason === 'slots-busy' || waitReason === 'workers-busy' ? 'running' : 'waiting')]
}
