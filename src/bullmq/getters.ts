// Reading jobs, their states and their counts.

import type { Methods } from './sidecar-queue.ts'

export const getters = {} satisfies Methods
