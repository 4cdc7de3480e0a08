// What the skips in a replayed log mean for listeners. A listener that never took a skipped command stays at the
// command before it, so a dump at that earlier position lacks nothing.

import { since } from '../../common/cluster-version.ts'
import { type ListenerRecord, lastUnskipped, noteSkip } from '../store/listeners.ts'
import { Skips } from '../store/skips.ts'
import type { StoreCopy } from '../store/snapshot.ts'
import type { Replayed } from './replay.ts'

/**
 * Returns the store at the last kept entry, with the later skips of its commands. The kept commands record those skips
 * too, but no later snapshot or backup has the kept commands. Without listeners, nothing needs the skips that long.
 */
export function withLaterSkips({ copy, skips: replayed }: Replayed, lastIndex: number): StoreCopy {
  const later = [...replayed.values()].filter(({ index, skippedAt }) => index <= lastIndex && skippedAt > lastIndex)
  if (later.length === 0 || copy.rows.listeners.members.length === 0) return copy
  const listeners = { ...copy.rows.listeners }
  const skips = new Skips()
  for (const hold of copy.held) skips.hold(hold)
  for (const skip of copy.skipped) skips.skip(skip)
  for (const { index, reason, after } of later) {
    skips.skip({ index, reason })
    if (after !== undefined && copy.head.version >= since.skippedEnds) noteSkip(listeners, { index, after })
  }
  return { ...copy, skipped: skips.skipped, held: skips.held, rows: { ...copy.rows, listeners } }
}

/**
 * Returns the last unskipped command at or before `command`, as far as the replay shows it. A snapshot that was taken
 * while a command blocked delivery does not know of that command's skip.
 */
export function passSkipped(command: number, record: ListenerRecord, skips: Replayed['skips']): number {
  for (let position = command; ;) {
    const before = skips.get(position)?.after ?? lastUnskipped(record, position)
    if (before >= position) return position
    position = before
  }
}
