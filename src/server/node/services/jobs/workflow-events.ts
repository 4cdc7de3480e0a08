// What happens in workflows, for the metrics and the history. It is derived from the changes of jobs, and not stored.

import type { Job } from '../../../store/jobs/job.ts'
import type { JobObserver } from '../../../store/jobs/queues.ts'
import { lacksMessage } from '../../../store/jobs/waits.ts'
import type { WorkflowEvent } from '../../ports.ts'

type Tell = (queue: string, event: WorkflowEvent, timestampMs: number) => void

/** Passes every attempt on to `history`. */
export function workflowObserver(history: Pick<JobObserver, 'attempted'>, tell: Tell): JobObserver {
  return {
    attempted(queue, old, next, timestampMs) {
      history.attempted(queue, old, next, timestampMs)
      if (old.details.waits === next.details.waits) return
      const isStart = next.state === 'running'
      for (let left = isStart ? timeouts(old, timestampMs) : begunBackoffs(old, next); left > 0; left--)
        tell(queue, isStart ? 'wait-timed-out' : 'step-retried', timestampMs)
    },
    sent: (queue, status, timestampMs) => tell(queue, `message-${status}`, timestampMs),
  }
}

/** The steps that have failed in the attempt that has just ended, and will be tried again. */
export function begunBackoffs(old: Job, { details: { waits } }: Job): number {
  if (waits === undefined) return 0
  const known = new Set(old.details.waits?.open)
  return waits.open.filter((wait) => wait.kind === 'backoff' && !known.has(wait)).length
}

/** The waits for a message that end without one, when the job starts now. */
function timeouts({ details: { waits, meta } }: Job, nowMs: number): number {
  return waits?.open.filter((wait) => lacksMessage(wait, meta) && (wait.untilMs as number) <= nowMs).length ?? 0
}
