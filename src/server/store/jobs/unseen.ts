// Messages whose waits have ended, but on which no handler has acted. The store ends a wait when it starts the job, and
// the worker may then hold the job without running its handler that far. Such a message is still unread.
//
// A run has seen the message once it saves a step, or ends in its own way. A run that is held, lost, released,
// timed out or cancelled proves nothing. To report a message that such a run had got is better than to lose one.
// `seenByCancel` has the one exception.

import type { FinishJob, MetaPatch } from '../commands/job-changes.ts'
import type { Details, Job } from './job.ts'
import { savesStep } from './meta.ts'
import { suspends } from './waits.ts'

function asSeen(details: Details): Details {
  return details.unseen === undefined ? details : { ...details, unseen: undefined }
}

export function seenByPatch(details: Details, patch: MetaPatch | undefined): Details {
  return details.unseen !== undefined && savesStep(patch) ? asSeen(details) : details
}

export function seenByFinish(given: Details, finish: FinishJob): Details {
  const details = seenByPatch(given, finish.meta)
  const { outcome, held } = finish
  if (details.unseen === undefined || outcome === 'lost' || outcome === 'released') return details
  const holds = outcome === 'snoozed' && held !== undefined && !suspends(finish)
  return holds ? details : asSeen(details)
}

/**
 * Marks messages as seen when the first run after their wait is cancelled, if the job has no pinned version. A worker
 * without a version never holds a job, so its handler has got the messages.
 */
export function seenByCancel({ state, runs, details }: Job): Details {
  if (state !== 'running' || details.meta?.pinnedVersion !== undefined || runs.held !== undefined) return details
  const before = runs.history.at(-1)?.outcome
  return before === 'snoozed' || before === 'blocked' ? asSeen(details) : details
}
