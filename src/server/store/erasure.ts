// What the store forgets at an `erase` entry: everything that may repeat or quote a deleted value.
// node/disk/eraser.ts does the same for the files.

import { since } from '../../common/cluster-version.ts'
import { quotesText } from './audit/audit.ts'
import { limits } from './commands/limits.ts'
import type { Tables } from './tables.ts'

const erasedReason = 'The reason was erased'

/**
 * Makes the store forget everything that may quote deleted data. Returns false, and erases nothing, while expired keys,
 * ended sessions or deleted queues are still being removed.
 */
export function erase(tables: Tables): boolean {
  const { now, values, sessions, queues, skips, application, audit } = tables
  tables.expireKeys({ left: limits.itemsPerEntry })
  if (values.firstExpired(now.clusterTimeMs) !== undefined || sessions.firstEnded !== undefined) return false
  if (queues.all().some(({ isBeingDeleted }) => isBeingDeleted)) return false
  if (tables.version >= since.erasedFilters) {
    // Wait for running actions that quote a filter, because their next entry would write that filter again.
    if (audit.lines.some((line) => line.state === 'running' && quotesText(line))) return false
    audit.eraseFilters()
  }
  tables.erasureIndex = now.index
  tables.changes.clear()
  for (const { index } of skips.skipped) skips.skip({ index, reason: erasedReason })
  if (application.instances.some(({ repair }) => repair?.state === 'failed')) {
    const instances = application.instances.map((each) =>
      each.repair?.state === 'failed' ? { ...each, repair: { ...each.repair, detail: erasedReason } } : each,
    )
    tables.application = { ...application, revision: application.revision + 1, instances }
  }
  return true
}
