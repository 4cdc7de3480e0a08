// The limits of one job, from `since.resultLimits` on. They also count what the store will write without asking: each
// open wait leaves a record in the meta. So the start and the end of a job never take it over a limit.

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

export function loadOf({ meta, waits }: Details): Readonly<Record<keyof typeof most, number>> {
  const open = waits?.open ?? []
  let bytes = meta === null ? metaOverheadBytes : meta.bytes + meta.surplusBytes
  if (waits !== undefined) bytes += waitsBytes(waits)
  for (const { name, anyOf = '' } of open) bytes += escapeBytesOf(name) + escapeBytesOf(anyOf)
  return { entries: (meta?.entries.size ?? 0) + open.length, bytes, waits: open.length }
}
