// What a job carries that the store need not understand: progress, saved steps, trace context, log lines. It maps
// names to JSON texts. It is immutable, like its job.

import type { MetaPatch } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import { memoryOf } from '../size.ts'
import { entryOverheadBytes, type MetaEntries, namesOf, withPatch } from './meta-entries.ts'

export interface Meta {
  readonly entries: MetaEntries
  /** The number of entries whose names begin with `signalPrefix`. */
  readonly signals: number
  /** Approximate memory. */
  readonly bytes: number
}

/** Entries whose names begin like this are saved steps. They belong to the job's data, so new data deletes them. */
export const stepPrefix = 'step:'
/** See signals.ts. */
export const signalPrefix = 'awaits:'
const overheadBytes = 256
/** Entries that are gone may stay in memory, up to this share of the counted bytes. */
const staleShare = 1 / 8

/** Null is a job without entries. */
export function patched(meta: Meta | null, patch: MetaPatch | undefined): Meta | null {
  if (patch === undefined || patch.length === 0) return meta
  let bytes = meta?.bytes ?? overheadBytes
  let signals = meta?.signals ?? 0
  // A patch may name an entry twice, and the last one counts.
  for (const [name, json] of patch.length === 1 ? patch : new Map(patch)) {
    const before = meta?.entries.get(name) ?? null
    bytes += bytesOf(name, json) - bytesOf(name, before)
    if (name.startsWith(signalPrefix)) signals += Number(json !== null) - Number(before !== null)
  }
  const entries = withPatch(meta?.entries, patch, staleShare * bytes)
  return entries.size === 0 ? null : { entries, signals, bytes }
}

export function withoutSteps(meta: Meta | null): Meta | null {
  const steps = [...namesOf(meta?.entries)].filter((name) => name.startsWith(stepPrefix))
  return patched(
    meta,
    steps.map((name) => [name, null]),
  )
}

/** What other calls have told the job, which an add with `replace` must not undo. */
export function signalsOf(meta: Meta | null): MetaPatch {
  return [...(meta?.entries ?? [])].filter(([name]) => name.startsWith(signalPrefix))
}

export function hasSignals(meta: Meta | null): boolean {
  return meta !== null && meta.signals > 0
}

export function isTooLarge(meta: Meta | null): boolean {
  return meta !== null && (meta.bytes > limits.metaBytes || meta.entries.size > limits.metaEntries)
}

function bytesOf(name: string, json: string | null): number {
  return json === null ? 0 : entryOverheadBytes + memoryOf(name) + memoryOf(json)
}
