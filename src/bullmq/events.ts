// The events of a queue, for `QueueEvents`.

import type { Methods } from './sidecar-queue.ts'

export const events = {} satisfies Methods
