// Where delivery to a listener can continue, given what is left of the log.

import type { ListenerSource } from '../../node/ports.ts'
import { isCommand } from '../../raft/entry.ts'
import type { SavedPlace } from './place.ts'

export type Start = Pick<SavedPlace, 'index' | 'position'>

const maxReadBytes = 1024 * 1024
const entriesPerStep = 1000

/**
 * The earliest place in the log whose previous command is known. That is the start of the log, or otherwise its first
 * command. Null when the log has changed meanwhile, or when that command is after `commitIndex`.
 */
export async function oldestStart(source: ListenerSource, commitIndex: number): Promise<Start | null> {
  const { firstIndex, commandBeforeLog } = source
  if (commandBeforeLog !== null) return { index: firstIndex - 1, position: commandBeforeLog }
  for (let from = firstIndex; from <= commitIndex; ) {
    const entries = await source.read(from, commitIndex, maxReadBytes)
    const command = entries.find(isCommand)
    if (command !== undefined) return { index: command.index, position: command.index }
    if (entries.length === 0) break
    from += entries.length
  }
  return null
}

/** Position 0 on a shortened log proves nothing, because the store does not know the commands from before 0.7. */
export function mayHideGap({ index, position }: Start, { beginning }: ListenerSource): boolean {
  return position === 0 && index > beginning.index
}

/** The place after this entry. Null when its previous command is unknown. */
export async function startAt(source: ListenerSource, index: number): Promise<Start | null> {
  for (let through = index; through >= source.firstIndex; through -= entriesPerStep) {
    let position = 0
    for (let from = Math.max(through - entriesPerStep + 1, source.firstIndex); from <= through; ) {
      const entries = await source.read(from, through, maxReadBytes)
      // An entry that has just left the log may have been a later command.
      if (entries.length === 0 && from < source.firstIndex) position = 0
      position = entries.findLast(isCommand)?.index ?? position
      from += Math.max(entries.length, 1)
    }
    if (position > 0) return { index, position }
  }
  const position = index >= source.firstIndex - 1 ? source.commandBeforeLog : null
  return position === null ? null : { index, position }
}

/** The place after the position that a listener has named, or the reason why there is none. */
export async function startAfter(
  source: ListenerSource,
  position: number,
  commitIndex: number,
): Promise<Start | 'gone' | 'ahead' | 'foreign'> {
  if (position > commitIndex) return 'ahead'
  const [entry] = position < source.firstIndex ? [] : await source.read(position, position, 0)
  if (entry !== undefined) return isCommand(entry) ? { index: position, position } : 'foreign'
  const index = source.firstIndex - 1
  if (position === index || position === source.commandBeforeLog) return { index, position }
  return position > 0 && position <= source.beginning.index ? 'foreign' : 'gone'
}
