// Calls that change many jobs: drain, clean, obliterate, retry and promote.

import type { Methods } from './sidecar-queue.ts'

export const cleaning = {} satisfies Methods
