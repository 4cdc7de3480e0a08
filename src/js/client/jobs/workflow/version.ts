// What a handler can ask about the past of its job: its version, and which calls earlier runs have saved.
// Both answers are those at the start of the attempt, so they never change during a run.

import { pinnedVersionOf, prefixes } from '../../../../common/workflow.ts'
import type { Owner } from './owner.ts'

const prefixesOfCalls = Object.values(prefixes).filter(
  (prefix) => prefix !== prefixes.message && prefix !== prefixes.pin,
)

/** A job that has begun without a pin has version 1. A new job gets the version of its worker. */
export function jobVersionOf(job: Owner['job'], ofWorker = 1): number {
  const pin = job.meta?.[prefixes.pin]
  if (pin !== undefined) return pinnedVersionOf(pin)
  return ofWorker === 1 || hasSavedAny(job) ? 1 : ofWorker
}

export function hasSaved({ meta, waits }: Owner['job'], name: string): boolean {
  if (waits?.some((wait) => wait.name === name)) return true
  return prefixesOfCalls.some((prefix) => meta?.[prefix + name] !== undefined)
}

export function hasSavedAny({ meta, waits }: Owner['job']): boolean {
  for (const entry in meta) if (prefixesOfCalls.some((prefix) => entry.startsWith(prefix))) return true
  return waits !== undefined && waits.length > 0
}
