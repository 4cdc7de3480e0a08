// Tracks messages that have ended a wait, but on which no handler has acted. The store ends a wait when it starts the
// job, but the worker may give the job back before the handler reaches that wait. Such a message is still unread.
//
// An attempt has seen the message once it saves a step, or its handler returns, throws, snoozes or waits. An attempt
// that is held (holds.ts), lost, released, timed out or cancelled proves nothing. Reporting a message as unread by
// mistake is better than losing it. `seenByCancel` has the one exception.

import type { FinishJob, MetaPatch } from '../commands/job-changes.ts'
import type { Details, Job } from './job.ts'
import { savesStep } from './meta.ts'
import { suspends } from './waits.ts'

/** Returns the details with all messages that have ended a wait marked as seen by the handler. */
function asSeen(details: Details): Details {
  return details.unseen === undefined ? details : { ...details, unseen: undefined }
}

/** Marks the messages that have ended a wait as seen by the handler, if the patch saves a step. */
export function seenByPatch(details: Details, patch: MetaPatch | undefined): Details {
  return details.unseen !== undefined && savesStep(patch) ? asSeen(details) : details
}

/** Marks the messages that have ended a wait as seen, if the finish proves that the handler has got them. */
export function seenByFinish(given: Details, finish: FinishJob): Details {
  const details = seenByPatch(given, finish.meta)
  const { outcome, held } = finish
  if (details.unseen === undefined || outcome === 'lost' || outcome === 'released') return details
  const holds = outcome === 'snoozed' && held !== undefined && !suspends(finish)
  return holds ? details : asSeen(details)
}

/**
 * Returns the details of a job that is being cancelled. Its received messages count as seen if it runs its first
 * attempt after a wait, and has no pinned workflow version. A worker without versions always runs the handler, so the
 * handler has got the messages.
 */
export function seenByCancel({ state, runs, details }: Job): Details {
  if (state !== 'running' || details.meta?.pinnedVersion !== undefined || runs.held !== undefined) return details
  const before = runs.history.at(-1)?.outcome
  return before === 'snoozed' || before === 'blocked' ? asSeen(details) : details
}
