// Deduplication: a key that names the job.

import type { JobJson } from 'bullmq'
import { unsupported } from './errors.ts'
import type { Ending } from './finishing.ts'
import type { Plan } from './plan.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

export const deduplication = {} satisfies Methods

/** Adds a job with `deduplication`. Resolves with the id. Other adds of the queue wait meanwhile. */
export async function addDeduplicated(_queue: SidecarQueue, _job: JobJson, _id: string | undefined): Promise<string> {
  throw unsupported('deduplication', 'upgrade raft-sidecar')
}

/** Runs only for a job with `deduplication`. */
export async function planEndOfDeduplicated(_queue: SidecarQueue, _ending: Ending, _plan: Plan): Promise<void> {}
