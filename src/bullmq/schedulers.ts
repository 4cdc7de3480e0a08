// Job schedulers: keys and delayed jobs.

import type { Methods } from './sidecar-queue.ts'

export const schedulers = {} satisfies Methods
