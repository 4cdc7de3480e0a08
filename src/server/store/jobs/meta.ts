// What a job carries that the store need not understand: progress, saved steps, trace context, log lines. It maps
// names to JSON texts. It is immutable, like its job.

import { since } from '../../../common/cluster-version.ts'
import { pinnedVersionOf, prefixes } from '../../../common/workflow.ts'
import { parseJson } from '../../json/json.ts'
import type { MetaPatch } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import { escapeBytesOf, memoryOf } from '../size.ts'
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
  /** Bytes by which the entries may grow later, such as by escapes in a snapshot. They count against the limit too. */
  readonly surplusBytes: number
}

/** Prefixes of the meta records of steps and waits. Giving a job new data deletes these records. */
const stepPrefixes = Object.values(prefixes).filter((prefix) => prefix !== prefixes.message && prefix !== prefixes.pin)
const stepPrefixesBeforeWaitForAny = stepPrefixes.filter(
  (prefix) => prefix !== prefixes.anyEnd && prefix !== prefixes.passed,
)
/**
 * Prefixes of the meta records that a handler writes only after it has replayed all saved steps and waits. Such a
 * record proves that the handler has seen the messages of those waits.
 */
const progressPrefixes = [prefixes.success, prefixes.failure, prefixes.tries, prefixes.childList]
/** An entry whose name begins like this blocks its job until it is deleted. See signals.ts. */
export const signalPrefix = 'awaits:'
export const metaOverheadBytes = 256
/** The most bytes in the record that remains of a message after an `onUnread` job got its value. See inbox.ts. */
const movedMessageBytes = `{"sentMs":${limits.unixMs},"movedToOnUnread":true}`.length
/** Deleted or replaced entries of a meta may stay in memory, up to this share of the meta's bytes. */
const staleShare = 1 / 8

/** Returns the meta with the patch applied. Null stands for a meta without entries. */
export function patched(meta: Meta | null, patch: MetaPatch | undefined): Meta | null {
  if (patch === undefined || patch.length === 0) return meta
  let bytes = meta?.bytes ?? metaOverheadBytes
  let surplusBytes = meta?.surplusBytes ?? 0
  let signals = meta?.signals ?? 0
  let messages = meta?.messages ?? 0
  let records = meta?.records ?? 0
  let pinnedVersion = meta?.pinnedVersion
  // A patch may name an entry twice, and the last one counts.
  for (const [name, json] of patch.length === 1 ? patch : new Map(patch)) {
    const before = meta?.entries.get(name) ?? null
    bytes += bytesOf(name, json) - bytesOf(name, before)
    surplusBytes += surplusOf(name, json) - surplusOf(name, before)
    const added = Number(json !== null) - Number(before !== null)
    if (name.startsWith(signalPrefix)) signals += added
    else if (name.startsWith(prefixes.message)) messages += added
    else if (name === prefixes.pin) pinnedVersion = json === null ? undefined : pinnedVersionOf(parseJson(json))
    else if (added !== 0 && stepPrefixes.some((prefix) => name.startsWith(prefix))) records += added
  }
  const entries = withPatch(meta?.entries, patch, staleShare * bytes)
  return entries.size === 0 ? null : { entries, signals, messages, records, pinnedVersion, bytes, surplusBytes }
}

export function savesStep(patch: MetaPatch = []): boolean {
  return patch.some(([name, json]) => json !== null && progressPrefixes.some((prefix) => name.startsWith(prefix)))
}

/** Returns the meta without the records of steps and waits and the pinned workflow version. Messages stay. */
export function withoutSteps(meta: Meta | null, version: number): Meta | null {
  if (version >= since.workflowVersions) return without(meta, [...namesWithPrefixes(meta, stepPrefixes), prefixes.pin])
  const earlier = version >= since.workflows ? stepPrefixesBeforeWaitForAny : [prefixes.success]
  return without(meta, namesWithPrefixes(meta, version >= since.waitForAny ? stepPrefixes : earlier))
}

/** Returns the meta for a retry: without any step's count of tries, and without the outcomes of the failed steps. */
export function withoutFailures(meta: Meta | null, failedSteps: readonly string[]): Meta | null {
  const outcomes = failedSteps.flatMap((step) => [prefixes.failure + step, prefixes.childrenEnd + step])
  return without(meta, [...namesWithPrefixes(meta, [prefixes.tries]), ...outcomes])
}

/**
 * For each large meta that `replacedWith` returned, the names of the entries that came with the replacing job. The next
 * replacement deletes those entries without scanning the whole meta.
 */
const givenNames = new WeakMap<Meta, readonly string[]>()

/**
 * Returns the meta after a new job replaces an existing one: the `given` entries, plus the existing signals and
 * messages. One log entry may hold 1,000 replacements, so a large meta is patched and not copied. Patching leaves the
 * meta's entries in another order than copying would.
 */
export function replacedWith(meta: Meta | null, given: Meta | null, version: number): Meta | null {
  if (meta === null) return given
  const isReceived = (name: string) => name.startsWith(signalPrefix) || name.startsWith(prefixes.message)
  if (version < since.resultLimits || meta.entries.size <= limits.patchEntries) {
    const received = [...meta.entries].filter(([name]) => isReceived(name))
    return patched(given, received)
  }
  const gone = (givenNames.get(meta) ?? [...namesOf(meta.entries)]).filter((name) => !isReceived(name))
  const added = [...(given?.entries ?? [])].filter(([name]) => !isReceived(name) || !meta.entries.has(name))
  const next = patched(meta, [...gone.map((name) => [name, null] as const), ...added])
  if (next !== null && next.entries.size > limits.patchEntries) givenNames.set(next, [...namesOf(given?.entries)])
  return next
}

function namesWithPrefixes(meta: Meta | null, starts: readonly string[]): readonly string[] {
  return [...namesOf(meta?.entries)].filter((name) => starts.some((start) => name.startsWith(start)))
}

/** Returns the meta without the entries of these names. */
function without(meta: Meta | null, names: readonly string[]): Meta | null {
  return patched(
    meta,
    names.map((name) => [name, null]),
  )
}

export function hasSignals(meta: Meta | null): boolean {
  return meta !== null && meta.signals > 0
}

/** Whether the meta exceeds its limits, by the rule before `since.resultLimits`. job-limits.ts has the later rule. */
export function isTooLarge(meta: Meta | null): boolean {
  return meta !== null && (meta.bytes > limits.metaBytes || meta.entries.size > limits.metaEntries)
}

/**
 * Whether the meta has reached a tenth of its limit of bytes or entries. That is about 1 MB, so a store holds few such
 * metas.
 */
export function isLarge({ bytes, entries }: Meta): boolean {
  return bytes >= limits.metaBytes / 10 || entries.size >= limits.metaEntries / 10
}

function bytesOf(name: string, json: string | null): number {
  return json === null ? 0 : entryOverheadBytes + memoryOf(name) + memoryOf(json)
}

/**
 * Returns the extra bytes that a meta entry may need later. A snapshot adds escapes to the entry's name. A short
 * message's record grows when it is replaced by the note that an `onUnread` job has its value.
 */
function surplusOf(name: string, json: string | null): number {
  if (json === null) return 0
  return escapeBytesOf(name) + (name.startsWith(prefixes.message) ? Math.max(movedMessageBytes - json.length, 0) : 0)
}
