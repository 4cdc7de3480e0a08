// A hold pauses a job that this release of the handler cannot run safely. It is a snooze, so it spends no attempt.

import { maxHoldReasonLength } from '../../../../common/workflow.ts'
import type { Suspension } from '../outcomes.ts'

export const holdMs = 30_000

export interface HoldRequest {
  /** Completes the sentence "The job is held, because …". */
  readonly reason: string
  readonly step?: string | undefined
  readonly forNewerWorker?: true
}

export function suspensionOfHold(hold: HoldRequest): Suspension {
  const plain = { kind: 'suspended', what: 'the hold', fields: { snooze: `${holdMs / 1000}s` } } as const
  const reason = hold.reason.slice(0, maxHoldReasonLength).replace(/[\p{Cc}\p{Surrogate}]/gu, ' ')
  return { ...plain, fields: { ...plain.fields, held: { ...hold, reason } }, plain }
}

export function forNewerWorker(version: { readonly ofJob: number; readonly ofWorker: number }): Suspension {
  const reason = `it has version ${version.ofJob}, and the worker only version ${version.ofWorker}`
  return suspensionOfHold({ reason, forNewerWorker: true })
}
