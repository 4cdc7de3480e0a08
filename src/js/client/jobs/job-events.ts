// The events of a queue or a job.

import type { JobEvents } from '../../../server/api/jobs/job-events.ts'
import type { Caller } from '../calls/caller.ts'
import { subscribe } from '../calls/event-stream.ts'
import { requestOf } from '../calls/request.ts'

/** A later release of the sidecar may send more types. */
export type JobEvent<Result = unknown> = {
  readonly [Type in keyof JobEvents]: {
    readonly type: Type
    readonly data: JobEvents[Type] extends { state: string }
      ? JobEvents[Type] & { readonly result?: Result }
      : JobEvents[Type]
  }
}[keyof JobEvents]

export interface JobEventsOptions {
  /** Only the events of the job with this id. They begin with `state`, or with `missing`. */
  readonly job?: string
  /** Ends the iteration, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal
}

export function jobEvents<Result>(caller: Caller, queuePath: string, options?: JobEventsOptions) {
  // A page that shows one job must not get those of other users because its id is missing.
  if (options !== undefined && 'job' in options && (options.job ?? '') === '')
    throw new TypeError('Cannot call events with an empty `job`: give an id, or leave the option out')
  const request = requestOf('events', `GET ${queuePath}/events`, options, { job: '?job', signal: '' })
  return subscribe(caller, request, options?.signal) as AsyncGenerator<JobEvent<Result>, void, undefined>
}
