// Serves the committed log to a backup directory, in pages. A page begins with the entry that was asked for, so that
// the caller can compare it with the last one that it has.

import type { Entry } from '../../raft/entry.ts'
import type { LogPage } from '../contract.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'raft' | 'store' | 'readLog', 'storage'>

const pageBytes = 4 * 1024 * 1024

export async function readLogPage(core: Uses, from: number): Promise<Omit<LogPage, 'isConfirmed'>> {
  const through = core.store.appliedIndex
  const history = core.raft.log.historyThrough(through)
  const termOf = (index: number) => history.findLast((each) => each.from <= index)
  async function read(first: number): Promise<readonly Entry[]> {
    if (first > through) return []
    const live = first > core.raft.log.base.index ? await core.readLog(first, through, pageBytes) : []
    const { index: base } = core.raft.log.base
    // The log may have been compacted during the read.
    if (live.length > 0 || first > base) return live
    const termAt = (index: number) => (index <= through ? termOf(index)?.term : undefined)
    return await core.options.storage.readPast({
      from: first,
      through: Math.min(base, through),
      maxBytes: pageBytes,
      termAt,
    })
  }
  let entries = from > 0 && from >= core.store.erasureIndex ? await read(from) : []
  if (entries.length === 1) entries = [...entries, ...(await read(from + 1))]
  // The log before an erasure may still be on the disk for a moment, but it holds the erased data.
  if (from < core.store.erasureIndex) entries = []
  return { records: Buffer.concat(entries.map(({ record }) => record)), termId: termOf(from)?.id ?? 0, through }
}
