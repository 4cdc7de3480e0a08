// What a job carries that the store need not understand: progress, saved steps, trace context, log lines. It maps
// names to JSON texts. It is immutable, like its job.

import { since } from '../../../common/cluster-version.ts'
import { pinnedVersionOf, prefixes } from '../../../common/workflow.ts'
import { parseJson } from '../../json/json.ts'
import type { MetaPatch } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import { memoryOf } from '../size.ts'
import { entryOverheadBytes, type MetaEntries, namesOf, withPatch } from './meta-entries.ts'

export interface Meta {
  readonly entries: MetaEntries
  /** The number of entries whose names begin with `signalPrefix`. */
  readonly signals: number
  /** The number of messages. Without any, the end of a job need not look at its entries. */
  readonly messages: number
  /** The number of records of steps and waits. */
  readonly records: number
  readonly pinnedVersion: number | undefined
  /** Approximate memory. */
  readonly bytes: number
}

/** These records belong to the data of the job, so new data deletes them. */
const stepPrefixes = Object.values(prefixes).filter((prefix) => prefix !== prefixes.message && prefix !== prefixes.pin)
const stepPrefixesBeforeWaitForAny = stepPrefixes.filter(
  (prefix) => prefix !== prefixes.anyEnd && prefix !== prefixes.passed,
)
/** An entry whose name begins like this blocks its job until it is deleted. See signals.ts. */
export const signalPrefix = 'awaits:'
const overheadBytes = 256
/** Entries that are gone may stay in memory, up to this share of the counted bytes. */
const staleShare = 1 / 8

/** Null is a job without entries. */
export function patched(meta: Meta | null, patch: MetaPatch | undefined): Meta | null {
  if (patch === undefined || patch.length === 0) return meta
  let bytes = meta?.bytes ?? overheadBytes
  let signals = meta?.signals ?? 0
  let messages = meta?.messages ?? 0
  let records = meta?.records ?? 0
  let pinnedVersion = meta?.pinnedVersion
  // A patch may name an entry twice, and the last one counts.
  for (const [name, json] of patch.length === 1 ? patch : new Map(patch)) {
    const before = meta?.entries.get(name) ?? null
    bytes += bytesOf(name, json) - bytesOf(name, before)
    const added = Number(json !== null) - Number(before !== null)
    if (name.startsWith(signalPrefix)) signals += added
    else if (name.startsWith(prefixes.message)) messages += added
    else if (name === prefixes.pin) pinnedVersion = json === null ? undefined : pinnedVersionOf(parseJson(json))
    else if (added !== 0 && stepPrefixes.some((prefix) => name.startsWith(prefix))) records += added
  }
  const entries = withPatch(meta?.entries, patch, staleShare * bytes)
  return entries.size === 0 ? null : { entries, signals, messages, records, pinnedVersion, bytes }
}

export function withoutSteps(meta: Meta | null, version: number): Meta | null {
  if (version >= since.workflowVersions) return without(meta, [...namesWith(meta, stepPrefixes), prefixes.pin])
  const earlier = version >= since.workflows ? stepPrefixesBeforeWaitForAny : [prefixes.success]
  return without(meta, namesWith(meta, version >= since.waitForAny ? stepPrefixes : earlier))
}

/** What a retry keeps: each step gets all its tries again, and the step that has failed the job has no outcome. */
export function withoutFailures(meta: Meta | null, failedStep: string | undefined): Meta | null {
  const outcomes = failedStep === undefined ? [] : [prefixes.failure + failedStep, prefixes.childrenEnd + failedStep]
  return without(meta, [...namesWith(meta, [prefixes.tries]), ...outcomes])
}

/** The signals and messages, which other calls have given to the job. An add with `replace` must not undo them. */
export function receivedOf(meta: Meta | null): MetaPatch {
  return namesWith(meta, [signalPrefix, prefixes.message]).map((name) => [name, meta?.entries.get(name) ?? null])
}

function namesWith(meta: Meta | null, starts: readonly string[]): readonly string[] {
  return [...namesOf(meta?.entries)].filter((name) => starts.some((start) => name.startsWith(start)))
}

function without(meta: Meta | null, names: readonly string[]): Meta | null {
  return patched(
    meta,
    names.map((name) => [name, null]),
  )
}

export function hasSignals(meta: Meta | null): boolean {
  return meta !== null && meta.signals > 0
}

export function isTooLarge(meta: Meta | null): boolean {
  return meta !== null && (meta.bytes > limits.metaBytes || meta.entries.size > limits.metaEntries)
}

/** From a tenth of a limit on. Such a meta takes about 1 MB or more, so a store holds few of them. */
export function isLarge({ bytes, entries }: Meta): boolean {
  return bytes >= limits.metaBytes / 10 || entries.size >= limits.metaEntries / 10
}

function bytesOf(name: string, json: string | null): number {
  return json === null ? 0 : entryOverheadBytes + memoryOf(name) + memoryOf(json)
}
