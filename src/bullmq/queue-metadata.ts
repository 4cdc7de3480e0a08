// The metadata of a queue, with its global limits.

import type { Methods } from './sidecar-queue.ts'

export const queueMetadata = {} satisfies Methods
