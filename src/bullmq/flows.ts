// Parents and their children.

import type { JobJson } from 'bullmq'
import { unsupported } from './errors.ts'
import type { Plan } from './plan.ts'
import type { Ending } from './records.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

export const flows = {} satisfies Methods

/** Adds a job with `parent`. Resolves with the id. Other adds of the queue wait meanwhile. */
export async function addChild(_queue: SidecarQueue, _job: JobJson, _id: string | undefined): Promise<string> {
  throw unsupported('parents', 'upgrade raft-sidecar')
}

/** Runs for every job, so it reads nothing for one without a parent or children. */
export async function planEndInFlow(_queue: SidecarQueue, _ending: Ending, _plan: Plan): Promise<void> {}
