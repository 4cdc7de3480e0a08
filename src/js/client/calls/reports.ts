// Errors that no call can reject with. They are visible by default, and never end the process.

import { format } from 'node:util'
import type { Job } from '../answers.ts'
import { ChildrenError, JobError, SidecarError } from '../error.ts'

/** `job` is missing when the error is not about one job. */
export type OnError<Data = unknown> = (error: unknown, job?: Job<Data>) => void

export function reporterOf(onError: OnError = print): OnError {
  return async (error, job) => {
    try {
      await onError(error, job)
    } catch (thrown) {
      print(thrown, job)
    }
  }
}

function print(error: unknown, job?: Job): void {
  const about = job === undefined ? '' : ` attempt ${job.attempt} of job ${JSON.stringify(job.id)} in ${job.queue}:`
  const isExpected = error instanceof SidecarError || error instanceof JobError || error instanceof ChildrenError
  const text = format('raft-sidecar:%s', about, isExpected ? error.message : error)
  // The text may quote the data of a job, which must not control a terminal.
  console.error(text.replace(/[^\P{Cc}\n\t]/gu, '\uFFFD'))
}
