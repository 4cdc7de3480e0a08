// A transaction while it is put together. Flows, deduplication and metrics add their parts to that of a job's own
// change, so that all of it takes effect together.

import type { TransactionResponse } from '../client/transactions.ts'

/** A condition or a change as the API takes it: durations are texts, see `apiDuration`. */
export type ApiFields = Readonly<Record<string, unknown>>

export interface Plan {
  readonly if: ApiFields[]
  readonly changes: ApiFields[]
}

export interface PlanResult {
  readonly id?: string
  readonly existed?: boolean
  readonly modifiedIndex?: number
  /** These four are for `takeJobs`. */
  readonly token?: number
  readonly ids?: readonly string[]
  readonly nextInMs?: number
  readonly limited?: boolean
}

export type PlanAnswer = Omit<TransactionResponse, 'results'> & { readonly results: readonly PlanResult[] }

/** The largest number and the longest duration that the store takes. */
export const maxCount = 10_000_000
export const maxDurationMs = 3650 * 24 * 60 * 60 * 1000

export function apiDuration(durationMs: number): string {
  return `${Math.min(Math.max(Math.ceil(durationMs) || 0, 0), maxDurationMs)}ms`
}

/** For a filter of a list, which takes only the years from 1970 to 9999. */
export function timeTextOf(unixMs: number): string {
  return new Date(Math.min(Math.max(unixMs, 1), Date.UTC(9999, 0))).toISOString()
}

export function transactionJson({ if: conditions, changes }: Partial<Plan>): string {
  return JSON.stringify(conditions?.length ? { if: conditions, then: changes } : { then: changes })
}
