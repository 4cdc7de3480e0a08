// What the cluster must know about listeners even when their members are down, or when a snapshot has replaced the log.

import { since } from '../../common/cluster-version.ts'
import { isIndex } from '../json/json.ts'
import { listOf, object, oneOf, optional, orNull, text, type ValueOf } from './shape.ts'

const fields = {
  /** The members that have a listener. Every node keeps the log for them. */
  members: listOf(text(1, 200), 200),
  /**
   * Index of the application's newest command, or 0. A listener's request names the preceding command in its field
   * `after`. This index supplies that value when a snapshot has replaced the log.
   */
  lastCommand: isIndex,
  /**
   * For each of `members`, the log index up to which its listener will never need an entry again. Absent in cluster
   * versions before `since.lulls`.
   */
  safeIndexes: optional(listOf(isIndex, 200)),
}

/** A part of the log without commands: from index `after` to `nextCommand`, which is null until a command comes. */
const Lull = object({ after: isIndex, nextCommand: orNull(isIndex) })

/**
 * The newest run of consecutive commands that an operator has skipped. `last` is its last command, and `after` is the
 * command before the run, or 0.
 */
const SkippedEnd = object({ after: isIndex, last: isIndex })

export const ListenerRecord = object({ ...fields, lull: optional(Lull), skippedEnd: optional(SkippedEnd) })
export type ListenerRecord = ValueOf<typeof ListenerRecord>
export type ListenerTable = { -readonly [Name in keyof ListenerRecord]: ListenerRecord[Name] }

/**
 * Sets the members that have a listener. The leader also supplies `lastCommand`, the newest command that a listener has
 * received. The store itself tracks that index only from `since.listeners` on.
 */
export const ListenersCommand = object({ op: oneOf('listeners'), ...fields })
export type ListenersCommand = ValueOf<typeof ListenersCommand>

/** Records the index of the application's newest command. That command ends the current stretch without commands. */
export function noteCommand(table: ListenerTable, index: number): void {
  table.lastCommand = index
  if (table.lull?.nextCommand === null) table.lull = { after: table.lull.after, nextCommand: index }
}

/** Updates the newest run of skipped commands with the skip of `index`. `after` is the last unskipped one before. */
export function noteSkip(
  table: ListenerTable,
  { index, after }: { readonly index: number; readonly after: number },
): void {
  const { skippedEnd } = table
  if (skippedEnd === undefined || index > skippedEnd.last) table.skippedEnd = { after, last: index }
  else if (index === skippedEnd.after) table.skippedEnd = { after, last: skippedEnd.last }
}

/**
 * Returns the index of the last command that a listener has received once delivery has passed `command`. That is
 * `command` itself, unless it ends the newest run of skipped commands.
 */
export function lastUnskipped({ skippedEnd }: ListenerRecord, command: number): number {
  return command === skippedEnd?.last ? skippedEnd.after : command
}

export function changeListeners(
  table: ListenerTable,
  { members, lastCommand, safeIndexes = [] }: ListenersCommand,
  { index, version }: { readonly index: number; readonly version: number },
): void {
  table.members = members
  table.lastCommand = Math.max(table.lastCommand, lastCommand)
  if (version < since.lulls) return
  table.safeIndexes = members.map((_, at) => safeIndexes[at] ?? 0)
  // A lull is a stretch of the log without commands. The first lull begins at this entry and not at `lastCommand`,
  // because the store may not have tracked all earlier commands.
  if (table.lull === undefined) table.lull = { after: index, nextCommand: null }
  // Begin a new lull (a stretch without commands) only once every listener has received the newest command.
  else if (table.lull.nextCommand !== null && table.safeIndexes.every((safe) => safe >= table.lastCommand))
    table.lull = { after: table.lastCommand, nextCommand: null }
}
