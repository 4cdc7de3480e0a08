// The limits on one job's meta and waits, from `since.resultLimits` on. Each open wait counts in advance for the record
// that it will leave in the meta. So starting or ending a job never takes it over a limit.

import { maxWaits } from '../../../common/workflow.ts'
import { limits } from '../commands/limits.ts'
import { escapeBytesOf } from '../size.ts'
import { type Details, waitsBytes } from './job.ts'
import { metaOverheadBytes } from './meta.ts'

const most = { entries: limits.metaEntries, bytes: limits.metaBytes, waits: maxWaits }
const measures = Object.keys(most) as readonly (keyof typeof most)[]

/**
 * Whether the change grows the job beyond a limit. A job that an earlier cluster version left over a limit may change,
 * but not grow.
 */
export function outgrowsLimits(before: Details, after: Details): boolean {
  if (before.meta === after.meta && before.waits === after.waits) return false
  const load = loadOf(after)
  return measures.some((measure) => load[measure] > most[measure] && load[measure] > loadOf(before)[measure])
}

/** Returns what a job uses of each of its limits: meta entries, bytes and open waits. */
export function loadOf({ meta, waits }: Details): Readonly<Record<keyof typeof most, number>> {
  const open = waits?.open ?? []
  let bytes = meta === null ? metaOverheadBytes : meta.bytes + meta.surplusBytes
  if (waits !== undefined) bytes += waitsBytes(waits)
  for (const { name, anyOf = '' } of open) bytes += escapeBytesOf(name) + escapeBytesOf(anyOf)
  return { entries: (meta?.entries.size ?? 0) + open.length, bytes, waits: open.length }
}
