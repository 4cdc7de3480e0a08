// The application and its instances, as delivery and the comparison describe them.

import type { MachineReport } from '../../../common/machine-report.ts'
import type { InstanceReport } from '../../status/application.ts'

export type * from '../../status/application.ts'

/** What delivery knows about the instance of the application beside this node. */
export interface DeliveredInstance
  extends Pick<
    InstanceReport,
    'machine' | 'machineProblem' | 'knownVersion' | 'refusesSnapshot' | 'digest' | 'repair'
  > {
  /** What `defineMachine` has reported last. Absent while `knownVersion` is null. */
  readonly report?: MachineReport
}

export interface ComparedStates {
  /** The entry at which the instances were asked. Null when none of them offers a digest. */
  readonly index: number | null
  /** `incomplete`: no digests differ, but some are missing or come from another version. */
  readonly outcome: 'equal' | 'different' | 'incomplete'
  readonly instances: readonly ComparedInstance[]
}

export interface ComparedInstance extends Pick<InstanceReport, 'digestDiffersAt'> {
  readonly member: string
  readonly version: number | null
  /** Null when the instance gave none: `problem` then says why. */
  readonly digest: number | null
  readonly problem: string | null
}

/** The JSON text of a result. A long text is cut. Null when the node does not have it. */
export interface Quote {
  readonly result: string | null
  /** The earlier result, if a replay has given another one. */
  readonly before: string | null
}

/** One request with commands. api/commands/deliveries.ts describes the fields. */
export interface DeliveryAttempt {
  readonly after: number
  readonly firstIndex: number
  readonly lastIndex: number
  readonly commands: number
  readonly missed: boolean
  readonly outcome: DeliveryOutcome
  readonly status: number | null
  readonly durationMs: number
  readonly answer: string | null
  readonly error: string | null
}

/** `elsewhere`: the application has another position. */
export type DeliveryOutcome = 'applied' | 'elsewhere' | 'rejected' | 'failed'

/** What became of the first request of a redelivery. */
export type Redelivered =
  | { readonly outcome: 'taken' | 'nothing-to-deliver' }
  | { readonly outcome: 'failing'; readonly reason: string }
  | { readonly outcome: 'overruled'; readonly position: number }
