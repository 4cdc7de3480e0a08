// What a job carries that the store need not understand: progress, saved steps, trace context, log lines. It maps
// names to JSON texts. It is immutable, like its job.

import { limits, type MetaPatch } from '../coordination-command.ts'
import { memoryOf } from '../size.ts'

export interface Meta {
  readonly entries: ReadonlyMap<string, string>
  /** Approximate memory. */
  readonly bytes: number
}

/** Entries whose names begin like this are saved steps. They belong to the job's data, so new data deletes them. */
export const stepPrefix = 'step:'
const overheadBytes = 256
const entryOverheadBytes = 96

/** Null is a job without entries. */
export function patched(meta: Meta | null, patch: MetaPatch | undefined): Meta | null {
  if (patch === undefined || patch.length === 0) return meta
  const entries = new Map(meta?.entries)
  let bytes = meta?.bytes ?? overheadBytes
  for (const [name, json] of patch) {
    bytes += bytesOf(name, json) - bytesOf(name, entries.get(name) ?? null)
    if (json === null) entries.delete(name)
    else entries.set(name, json)
  }
  return entries.size === 0 ? null : { entries, bytes }
}

export function withoutSteps(meta: Meta | null): Meta | null {
  const steps = [...(meta?.entries.keys() ?? [])].filter((name) => name.startsWith(stepPrefix))
  return patched(
    meta,
    steps.map((name) => [name, null]),
  )
}

export function isTooLarge(meta: Meta | null): boolean {
  return meta !== null && (meta.bytes > limits.metaBytes || meta.entries.size > limits.metaEntries)
}

function bytesOf(name: string, json: string | null): number {
  return json === null ? 0 : entryOverheadBytes + memoryOf(name) + memoryOf(json)
}
