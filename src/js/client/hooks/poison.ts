// The error with which an application rejects a command permanently.

import { shareAcrossCopies } from '../across-copies.ts'

/**
 * Throw this from `apply`, or from `applyBatch` if it has changed nothing, to reject a command permanently. Delivery on
 * this node stops before the command until the application accepts it, or until `raft-sidecar skip` skips it on every
 * node. If every node can see from the command alone that it is invalid, return a result that says so instead.
 */
export class PoisonCommand extends Error {
  /** Index of the rejected command in a batch. Null means the command that `apply` was called for. */
  readonly index: number | null

  constructor(reason: string, index: number | null = null, options?: ErrorOptions) {
    super(reason, options)
    this.name = 'PoisonCommand'
    this.index = index
  }
}

shareAcrossCopies(PoisonCommand, 'PoisonCommand')
