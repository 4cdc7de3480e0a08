// What an application imports as `raft-sidecar/bullmq`: one call that moves BullMQ 6 from Redis to the cluster.

import * as bullmq from 'bullmq'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { Backend } from './backend.ts'
import { SharedConnection } from './connection.ts'
import { moveAllCopies } from './copies.ts'
import { checkObjectOptions } from './option-uses.ts'
import type { SidecarOptions } from './options.ts'
import { passToSandboxes } from './sandboxes.ts'
import { SidecarQueue } from './sidecar-queue.ts'
import { passSignals } from './workers/signals.ts'

export type { SidecarOptions }

/**
 * Every `Queue`, `Worker`, `QueueEvents` and `FlowProducer` that is made after this call works on the cluster, and
 * ignores its `connection`. That includes other copies of BullMQ 6 in this process. Objects that exist already stay on
 * Redis, with a warning.
 */
export function useSidecar(options: SidecarOptions = {}): void {
  refuseUnknown('useSidecar', options, { url: true, token: true, label: true, pings: true })
  if (typeof bullmq.setDefaultBackendFactory !== 'function')
    throw new Error('Cannot use the sidecar with this version of BullMQ: install bullmq 6.')
  const shared = new SharedConnection(options)
  // BullMQ calls this as a method of the new object.
  moveAllCopies(bullmq, function (this: object, name, queueOptions, { withBlockingConnection: isWorker = false } = {}) {
    checkObjectOptions(queueOptions)
    if (isWorker) passToSandboxes(queueOptions, options)
    const { prefix = 'bull' } = queueOptions as { readonly prefix?: string }
    const queue = new SidecarQueue(shared.enter(), prefix, name, queueOptions, isWorker)
    if (isWorker) passSignals(this, queue)
    return new Backend(queue, shared)
  })
}
