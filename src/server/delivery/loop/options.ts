// What the delivery loop gets from outside.

import type { FatalError } from '../../base/errors.ts'
import type { Clock } from '../../node/ports.ts'
import type { SuspicionStore } from '../batches/suspects.ts'
import type { ApplicationHooks } from '../hooks.ts'
import type { HealthGate } from '../http/health.ts'
import type { KeptResults } from '../results.ts'
import type { CursorSaver } from '../shared/cursor.ts'
import type { Logger } from '../shared/logger.ts'
import type { ReplacedStates } from '../snapshots/repair.ts'
import type { SnapshotMarker } from '../snapshots/snapshot-marker.ts'
import type { Confirmations } from './confirmations.ts'

export interface LoopOptions {
  readonly hooks: ApplicationHooks
  readonly results: KeptResults
  readonly marker: SnapshotMarker
  readonly confirmations: Confirmations
  readonly replacedStates: ReplacedStates
  /**
   * The highest position that the application has ever had. A proposer may have got the result of any command up to
   * there, so only a forced skip drops such a command.
   */
  readonly highest: CursorSaver
  readonly suspicion: SuspicionStore
  /** Remembers across restarts whether the application has ever reported a position, which shows that it has hooks. */
  readonly positionHook: { load(): boolean; save(hasHook: boolean): Promise<void> }
  /** Stores the position from which the application is known to follow this cluster's history. 0: not known. */
  readonly trust: { load(): number; save(trustedFrom: number): Promise<void> }
  readonly clock: Pick<Clock, 'after' | 'defer' | 'monotonicMs'>
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly maxBatchCommands: number
  readonly maxBatchBytes: number
  readonly logger: Logger
  /** Health check that holds back requests until the application is known to be healthy. Null without APP_HEALTH. */
  readonly gate: HealthGate | null
  /** Called when an application that may have restarted has caught up with the commands that were committed by then. */
  readonly onRefilled: () => void
  /** Called when a repair has replaced the application's state. Results saved from the old state are then wrong. */
  readonly onRepaired: () => void
  /** Called when the log or a snapshot is damaged. Nothing more is delivered, and the process must end. */
  readonly onFatal: (error: FatalError) => void
}
