// What an instance of `defineMachine` tells its node, as `machine.report` in the answer to GET /position. Each field is
// absent while there is nothing to say, and so is the whole report.

import type { MachineUsage } from './machine-limits.ts'

export const reportLimits = {
  messageLength: 500,
  /** The message of an outbox ends with a command, which must not be cut. */
  adviceLength: 1000,
  nameLength: 100,
  failedCommands: 20,
  stuckOutboxes: 5,
} as const

export interface MachineReport {
  /**
   * The upgrade to this release has not passed its rehearsal, so the instance is not ready, and its version must not
   * come into force. `error` is null until the rehearsal has failed.
   */
  readonly rehearsal?: { readonly error: string | null }
  /** The version of the state, while it is below that of the release. */
  readonly stateVersion?: number
  /**
   * A snapshot from this index on holds the last upgrade. It is the index of that upgrade, or the position of the
   * restored snapshot that holds it. Its absence proves nothing.
   */
  readonly upgradedAt?: number
  /** The newest calls that have thrown within a day, oldest first. */
  readonly failedCommands?: readonly FailedCommand[]
  /** Timers that have thrown. */
  readonly failedTimers?: Failures
  readonly stuckOutboxes?: readonly StuckOutbox[]
  /** It also shows that the library can free outboxes. */
  readonly usage?: MachineUsage
}

export interface FailedCommand {
  readonly index: number
  readonly command: string
  readonly message: string
}

/** It ends a day after the last failure. */
export interface Failures {
  readonly count: number
  readonly last: FailedCommand
}

/** No job has left this outbox for a while. */
export interface StuckOutbox {
  readonly queue: string
  readonly jobs: number
  readonly message: string
}
