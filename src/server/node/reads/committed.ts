// Reads the application's commands in order, as far as the store has applied the log. Invariant: a reader never
// continues from a position in the log of another cluster, such as the cluster before a restore.

import { CompactedError } from '../../base/errors.ts'
import { type CommandKind, type Entry, isCommand } from '../../raft/entry.ts'
import { dueOf } from '../../store/schedules.ts'
import type { CommittedRead, LoggedCommand } from '../contract.ts'
import type { KeptCommands } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'beginning' | 'firstIndex' | 'kept' | 'readLog' | 'store'>

interface Page {
  readonly after: number
  readonly limit: number
  readonly maxBytes: number
}

/** Limit for one read, so that a long range without commands does not block the event loop. */
const maxEntries = 10_000
/** Upper limit on how many entries at the end of a recovered log are treated as possibly never committed. */
const maxUnsureEntries = 1_000_000

/**
 * Returns committed commands after `after`: at least one, if this node has one. Rejects with CompactedError when the
 * log no longer holds them.
 */
export async function readCommitted(
  core: Uses,
  after: number,
  limit: number,
  maxBytes: number,
): Promise<CommittedRead> {
  const { beginning, kept } = core
  let through = after === 0 && beginning.isEmpty ? beginning.index : after
  if (kept !== null && after < beginning.index) {
    const page = await readKept(core, kept, { after, limit, maxBytes })
    if (page !== null && page.commands.length > 0) return page
    through = page?.through ?? after
  }
  if (through > 0 && through < beginning.index) throw positionOfOtherCluster(after, core.firstIndex)
  const commands: LoggedCommand[] = []
  while (commands.length === 0 && through < core.store.appliedIndex) {
    const from = through + 1
    const last = Math.min(core.store.appliedIndex, through + Math.min(maxEntries, Math.max(limit, 1)))
    const entries = from < core.firstIndex ? [] : await core.readLog(from, last, maxBytes)
    if (entries.length === 0 && from < core.firstIndex) throw compacted(from, core.firstIndex)
    const end = entries.at(-1)
    if (end === undefined || entries[0]?.index !== from) break
    for (const entry of entries) addCommand(commands, entry, core)
    through = end.index
  }
  return { commands, through }
}

/**
 * Reads the next commands from before a restore or a recovery. Null when `page.after` is not known to be a position
 * among those commands.
 *
 * The end of a recovered log may never have been committed, so another machine may have other commands at its indexes.
 * A page that ends there therefore returns a shifted position, which no real entry uses and so cannot be confused. The
 * shift maps the old cluster's last command to the beginning of the new log. For an earlier recovery, the shift is half
 * of the unused gap before the next part of the log.
 */
async function readKept(core: Uses, kept: KeptCommands, page: Page): Promise<CommittedRead | null> {
  const { after, limit, maxBytes } = page
  const shift = core.beginning.index - kept.through
  const lastSure = Math.max(kept.sure.at(-1)?.[1] ?? 0, kept.through - maxUnsureEntries)
  const isShifted = after - shift > lastSure
  const isSure = kept.sure.some(([first, last]) => first <= after && after <= last)
  const gaps = kept.sure.slice(1).map(([next], at) => {
    const end = kept.sure[at]?.[1] ?? next
    return { end, next, half: Math.floor((next - end) / 2) }
  })
  const movedBy = isShifted ? shift : gaps.find(({ end, next, half }) => after > end + half && after < next)?.half
  // Only skipped commands lie between `kept.after` and `kept.from`.
  const isAtSkipped = kept.after !== null && after > kept.after && core.store.skips.skipOf(after) !== null
  if (movedBy === undefined && !(isSure && (after >= kept.from || after === kept.after || isAtSkipped))) return null
  // Accept a shifted position only if it maps back to a command from before the restore. Otherwise it may be a real
  // index of another restored cluster, which an operator has since undone.
  if (movedBy !== undefined && (await kept.read(after - movedBy, 0))[0]?.index !== after - movedBy) return null
  const entries = (await kept.read(after - (movedBy ?? 0) + 1, maxBytes)).slice(0, Math.max(limit, 1))
  if (entries.length === 0 && !kept.isStored()) return null
  const commands: LoggedCommand[] = []
  for (const entry of entries) addCommand(commands, entry, core)
  const last = entries.at(-1)?.index ?? kept.through
  if (last > lastSure || last === kept.through) return { commands, through: last + shift }
  return { commands, through: last + (gaps.find(({ end, half }) => last > end && last < end + half)?.half ?? 0) }
}

/** Appends the entry to `commands` if it is a command for the application. */
function addCommand(commands: LoggedCommand[], entry: Entry, core: Uses): void {
  if (isCommand(entry)) commands.push(loggedCommandOf(entry, core))
}

export function loggedCommandOf(entry: Entry & { readonly kind: CommandKind }, { store, kept }: Uses): LoggedCommand {
  const { index, term, timestampMs, kind, payload, key, traceparent } = entry
  const skipped = store.skips.skipOf(index) !== null || kept?.skipped.has(index) === true
  const schedule = dueOf(entry)
  return { index, term, timestampMs, kind, payload, key, traceparent, skipped, ...(schedule && { schedule }) }
}

/** Returns the error for a read from a position of another cluster, or of this cluster before a restore. */
function positionOfOtherCluster(index: number, firstIndex: number): CompactedError {
  const sentence =
    `Cannot read the log after ${index}: this position is from another cluster, or from this one before it was restored. ` +
    'Discard what you have from there, and read from 0 or from a snapshot'
  return new CompactedError(firstIndex, sentence)
}

/** Returns the error for a read of entries that a snapshot has replaced. */
function compacted(index: number, firstIndex: number): CompactedError {
  const sentence = `Cannot read the log from ${index}: it begins at ${firstIndex}, because a snapshot has replaced the earlier entries`
  return new CompactedError(firstIndex, sentence)
}
