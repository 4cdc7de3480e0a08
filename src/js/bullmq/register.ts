// `node --import raft-sidecar/bullmq/register app.js` moves an application to the cluster without a change of its code.

import { useSidecar } from './bullmq.ts'
import { inheritedOptions } from './sandboxes.ts'

useSidecar(inheritedOptions())
