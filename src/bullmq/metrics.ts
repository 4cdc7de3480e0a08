// The numbers of completed and failed jobs for each minute.

import type { Ending } from './finishing.ts'
import type { Plan } from './plan.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

export const metrics = {} satisfies Methods

/** Runs only for a worker with `metrics`. */
export async function planMetrics(_queue: SidecarQueue, _ending: Ending, _plan: Plan): Promise<void> {}
