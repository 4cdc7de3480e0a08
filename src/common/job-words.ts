// What the command line and the dashboard both say about a job.

interface Failure {
  readonly hasFailureJob?: true | undefined
  readonly isFailureUsed?: true | undefined
}

/**
 * Warns that the job's failure may have been compensated, such as by a refund, which a retry does not undo. Null if the
 * job shows no such risk.
 */
export function retryRiskOf({ hasFailureJob, isFailureUsed }: Failure): string | null {
  const causes = [
    isFailureUsed && 'The parent of this job has ended or has used its failure, for example to refund an order.',
    hasFailureJob && 'For this job, onFailure has added a job, such as a refund.',
  ].filter(Boolean)
  return causes.length === 0 ? null : `${causes.join(' ')} A retry does not undo that.`
}

interface Runs {
  readonly held?: object | undefined
  readonly history: readonly { readonly outcome: string }[]
}

/**
 * Returns the index in `history` of the attempt that has held (paused) the workflow, or -1. The store records that
 * attempt as a snooze.
 */
export function heldRunOf({ held, history }: Runs): number {
  return held && history.at(-1)?.outcome === 'snoozed' ? history.length - 1 : -1
}
