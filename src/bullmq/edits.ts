// Changes of one job.

import type { Methods } from './sidecar-queue.ts'

export const edits = {} satisfies Methods
