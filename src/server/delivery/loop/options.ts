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
  /** Saved position of an application that does not report its own. */
  readonly cursor: CursorSaver
  readonly suspicion: SuspicionStore
  /** Remembers whether the application has GET /position, because this node may start amid a deployment. */
  readonly positionHook: { load(): boolean; save(hasHook: boolean): Promise<void> }
  /** From this position on, the application is known to follow this cluster's history. 0: not known. */
  readonly trust: { load(): number; save(trustedFrom: number): Promise<void> }
  readonly clock: Pick<Clock, 'after' | 'defer' | 'monotonicMs'>
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly maxBatchCommands: number
  readonly maxBatchBytes: number
  readonly logger: Logger
  /** While the application is not known to be healthy, it gets no requests. Null when it has no health check. */
  readonly gate: HealthGate | null
  /** Called after the application may have been restarted, when it has every command that was committed by then. */
  readonly onRefilled: () => void
  /** Called when a repair has replaced the state, so that the kept results of the old state are wrong. */
  readonly onRepaired: () => void
  /** The log or a snapshot is damaged: nothing more is delivered, and the process must end. */
  readonly onFatal: (error: FatalError) => void
}
