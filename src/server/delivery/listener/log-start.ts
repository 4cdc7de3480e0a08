// Where delivery to a listener can continue, given what is left of the log.

import type { ListenerSource } from '../../node/ports.ts'
import { type Entry, isCommand } from '../../raft/entry.ts'
import type { SavedPlace } from './place.ts'

export type Start = Pick<SavedPlace, 'index' | 'position'>

const maxReadBytes = 1024 * 1024
const entriesPerStep = 1000

/**
 * Returns the earliest point from which delivery can continue, which needs the index of the previous command. That is
 * the start of the log, or otherwise its first command. Null when the log has changed meanwhile, or when that command
 * is after `commitIndex`.
 */
export async function oldestStart(source: ListenerSource, commitIndex: number): Promise<Start | null> {
  const { firstIndex, commandBeforeLog, kept } = source
  if (kept !== null && kept.after !== null) return { index: Math.max(kept.from, 1), position: kept.after }
  const [first] = (await kept?.read(0, 0)) ?? []
  if (first !== undefined) return { index: first.index, position: first.index }
  if (commandBeforeLog !== null) return { index: firstIndex - 1, position: commandBeforeLog }
  for (let from = firstIndex; from <= commitIndex;) {
    const entries = await source.read(from, commitIndex, maxReadBytes)
    const command = entries.find(isCommand)
    if (command !== undefined) return { index: command.index, position: command.index }
    if (entries.length === 0) break
    from += entries.length
  }
  return null
}

/** Returns the entry at this index, from the log or from the old cluster's commands after a restore. Null if none. */
export async function entryAt(source: ListenerSource, index: number): Promise<Entry | null> {
  const [entry] = (await (index < source.firstIndex ? source.kept?.read(index, 0) : source.read(index, index, 0))) ?? []
  return entry?.index === index ? entry : null
}

/**
 * Whether a listener that continues from this point may miss commands: entries precede it, but no earlier command is
 * known. Such commands may still exist, because the store has no record of those from before release 0.7.
 */
export function mayHideGap({ index, position }: Start, { beginning }: ListenerSource): boolean {
  return position === 0 && index > beginning.index
}

/** Returns where delivery continues after this entry. Null when the last command up to that entry is unknown. */
export async function startAt(source: ListenerSource, index: number): Promise<Start | null> {
  for (let through = index; through >= source.firstIndex; through -= entriesPerStep) {
    let position = 0
    for (let from = Math.max(through - entriesPerStep + 1, source.firstIndex); from <= through;) {
      const entries = await source.read(from, through, maxReadBytes)
      // The log was compacted meanwhile. A removed entry may have been a later command than the one found so far.
      if (entries.length === 0 && from < source.firstIndex) position = 0
      position = entries.findLast(isCommand)?.index ?? position
      from += Math.max(entries.length, 1)
    }
    if (position > 0) return { index, position }
  }
  const position = index >= source.firstIndex - 1 ? source.commandBeforeLog : null
  return position === null ? null : { index, position }
}

/** Returns where delivery continues after the position that a listener has named, or why it cannot continue. */
export async function startAfter(
  source: ListenerSource,
  position: number,
  commitIndex: number,
): Promise<Start | 'gone' | 'ahead' | 'foreign'> {
  if (position > commitIndex) return 'ahead'
  const entry = await entryAt(source, position)
  if (entry !== null) return isCommand(entry) ? { index: position, position } : 'foreign'
  const { kept, commandBeforeLog, unskippedBeforeLog } = source
  const index = source.firstIndex - 1
  /** Whether the listener's position is `last`, or only skipped commands lie between the two. */
  const isAtEnd = (unskipped: number | null, last: number) =>
    position === unskipped ||
    position === last ||
    (unskipped !== null && position > unskipped && position < last && source.isSkipped(position))
  if (kept !== null && isAtEnd(kept.after, kept.from)) return { index: Math.max(kept.from, 1), position }
  if (position === index || (commandBeforeLog !== null && isAtEnd(unskippedBeforeLog, commandBeforeLog)))
    return { index, position }
  return position > 0 && position <= source.beginning.index ? 'foreign' : 'gone'
}
