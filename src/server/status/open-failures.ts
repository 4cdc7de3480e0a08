// Counts the failed jobs that are a problem. The node, the command line and the dashboard share this rule.

import type { QueueStatus } from './store.ts'

/** The number of failed jobs, without the children whose parent is done or cancelled. */
export function openFailuresOf({
  failed,
  ignoredFailures = 0,
}: Pick<QueueStatus, 'failed' | 'ignoredFailures'>): number {
  return failed - ignoredFailures
}
