// Finds the job that `onFailure` has added for a job's last failure. The store keeps no link to it. But its data names
// the failed job, and its generated id begins with the time of the failure.

interface ShownJob {
  readonly queue: string
  readonly id: string
  readonly at: string
  readonly data?: unknown
}

export const failureJobMissing = 'not found: the job or its data is no longer kept, or onFailure has changed'

/** Returns the filter that lists the candidates in the queue that `onFailure` names. */
export function failureJobFilter({ id, at }: ShownJob) {
  // A search takes at most 200 characters, and an id may have as many.
  return { search: id.length > 190 ? id : `"id":"${id}"`, from: at, order: 'oldest' } as const
}

export function isFailureJobOf(failed: ShownJob, candidate: ShownJob): boolean {
  const { queue, id } = Object(candidate.data)
  return queue === failed.queue && id === failed.id && candidate.id.startsWith(`${Date.parse(failed.at)}-`)
}
