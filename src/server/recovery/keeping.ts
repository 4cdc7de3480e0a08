// Decides what a restored cluster's first snapshot holds for the application: the newest application state, and the old
// cluster's commands after that state. The commands are kept because only the application can apply them.

import { emptyState } from '../founding/empty-state.ts'
import type { KeptResult, StoredSnapshot } from '../node/ports.ts'
import { type Entry, isCommand } from '../raft/entry.ts'
import {
  type ApplicationPart,
  decodePart,
  encodeFirstPart,
  type KeptHead,
} from '../storage/snapshots/application-part.ts'
import { versionAt } from '../store/application.ts'
import { type ListenerRecord, lastUnskipped } from '../store/listeners.ts'
import type { Earlier, OldLog } from './old-log.ts'
import { type OldWrites, type Replayed, type ReplayOptions, readOldLog } from './replay.ts'
import { passSkipped } from './replayed-skips.ts'

export interface Keeping extends Pick<OldWrites, 'log' | 'lastIndex' | 'without'> {
  /** The snapshot from which the restore has replayed the old cluster's log. */
  readonly start: Earlier
  /** The new cluster keeps the old cluster's commands after this index, which is at most the index of `start`. */
  readonly from: number
  /** The store's record of the newest command and of recent skips at the index `from`, if a snapshot has it. */
  readonly atFrom?: ListenerRecord | undefined
}

export interface Kept {
  readonly application: StoredSnapshot['application']
  /** Whether the snapshot holds enough to rebuild the whole state of an empty application that uses webhooks. */
  readonly hasState: boolean
  /** How many of the old cluster's commands the new cluster keeps for delivery. Skipped commands are not counted. */
  readonly kept: number
  readonly skipped: number
  /** The range of applied indexes from which a listener can resume in the new cluster. Null when there is none. */
  readonly positions: { readonly first: number; readonly last: number } | null
  /** Skipped commands that are not kept, but from which a listener that has taken one can resume too. */
  readonly skippedPositions: readonly number[]
}

/** Builds the application's part of a restored cluster's first snapshot: its state, and the commands after it. */
export async function keepCommands(options: ReplayOptions, keeping: Keeping, replayed: Replayed): Promise<Kept> {
  const { log, lastIndex, without } = keeping
  const { store, copy, skips } = replayed
  const state = await stateOf(options, keeping)
  const from = Math.min(keeping.from, state?.index ?? keeping.from)
  // The old cluster may itself have been restored. Its first snapshot then holds still older commands, which come
  // before the commands of its log.
  const source = [keeping.start, log.first].find((each) => each?.index === from)
  const earlier = async () => (source ? (await decodePart(source.application()))?.kept : undefined)
  const isSkipped = (index: number) => skips.has(index) || store.skips.skipOf(index) !== null
  async function* commands(step: string): AsyncGenerator<Entry> {
    for (const list of [
      (await earlier())?.commands ?? [],
      readOldLog(options, log, { step, after: from, through: lastIndex }),
    ])
      for await (const entry of list) if (isCommand(entry) && !without.includes(entry.index)) yield entry
  }
  const before = await earlier()
  const skippedBefore = new Set(before?.skipped)
  const isLeftOut = ({ index }: Entry) => isSkipped(index) || skippedBefore.has(index)
  // Keep skipped commands for a listener, which may have received one and may report its index as the last applied.
  // Leave them out for an application with webhooks, which must never get them.
  const isWritten = (command: Entry) => state === null || !isLeftOut(command)
  const found = { kept: 0, first: 0, through: 0, skipped: [] as number[] }
  const held = new Set(store.skips.held.map(({ index }) => index))
  // List the commands whose skip is undecided. Such a command from before the log counts only if the loop below finds
  // it. An earlier restore may have dropped the command, but kept the record of its undecided skip.
  const undecided = [...held].filter((index) => index > log.baseIndex)
  for await (const command of commands('Counting the commands')) {
    if (command.index <= log.baseIndex && held.has(command.index)) undecided.push(command.index)
    if (isLeftOut(command)) found.skipped.push(command.index)
    else found.kept++
    if (!isWritten(command)) continue
    found.first ||= command.index
    found.through = command.index
  }
  const known = new Set(copy.skipped.map(({ index }) => index))
  const lastBefore = before ? before.after : commandBefore(from, keeping, replayed)
  const head: KeptHead = {
    from: before?.from ?? from,
    after: lastBefore && passSkipped(lastBefore, replayed.listenersBefore, skips),
    through: found.through,
    sure: rangesEqualOnAllMachines(
      before?.sure ?? [],
      { from, log, lastIndex, hasHooks: state !== null },
      { ...replayed, held: undecided },
    ),
    skipped: state === null ? found.skipped.filter((index) => !known.has(index)) : [],
  }
  const results = (await log.results()).filter(
    ({ index }) => index > store.erasureIndex && index <= lastIndex && !isSkipped(index),
  )
  async function* application(): AsyncGenerator<Uint8Array> {
    // A cluster that has never had a command needs no application part in its snapshot.
    if (state === null && head.after === 0 && head.through === 0) return
    async function* written() {
      for await (const command of commands('Writing the commands')) if (isWritten(command)) yield command
    }
    const version = state?.part.later?.version ?? versionAt(store.application, state?.index ?? from)
    yield* encodeFirstPart({
      state: state && { bytes: state.application, version },
      results: merged(state?.part.results ?? [], results),
      kept: { ...head, commands: written() },
    })
  }
  const first = head.after ?? found.first
  const last = Math.max(first, head.through)
  const positions = last === 0 ? null : { first, last }
  const skippedPositions = store.skips.skipped
    .map(({ index }) => index)
    .filter((index) => head.after !== null && index > head.after && index <= head.from)
  const counts = { kept: found.kept, skipped: found.skipped.length }
  return { application, hasState: state !== null, ...counts, positions, skippedPositions }
}

/**
 * Returns the newest saved state of an application with webhooks. Without a snapshot hook, that is the empty state
 * before the log. Null when there is no such application, or when its state is not in the old cluster's files.
 */
async function stateOf({ nextTurn }: ReplayOptions, { log, start }: Keeping) {
  const empty = log.isWhole ? { index: log.baseIndex, application: emptyState(nextTurn).application } : null
  for (const each of [start, log.first, empty]) {
    const part = each && (await decodePart(each.application()))
    if (each && part && hasHooks(part, log)) return { ...each, part }
  }
  return null
}

/**
 * Whether the application's part of a snapshot shows that the old cluster's application used webhooks. An empty state
 * alone does not show that, because every cluster is founded with an empty state.
 */
function hasHooks({ origin, later }: ApplicationPart, log: OldLog): boolean {
  return origin === 'instance' || (origin === 'empty' && (log.hadHooks || later !== undefined))
}

/**
 * Returns the index of the last unskipped command at or before `from`: 0 when there is none, null when it is unknown.
 */
function commandBefore(from: number, { log, start, atFrom }: Keeping, { listenersBefore }: Replayed): number | null {
  if (log.isWhole && from === log.baseIndex) return 0
  if (atFrom !== undefined) return lastUnskipped(atFrom, atFrom.lastCommand)
  const { lastCommand, lull } = listenersBefore
  if (lastCommand <= from && from <= start.index) return lastUnskipped(listenersBefore, lastCommand)
  const { place } = log
  if (place !== null && place.missed === 0 && place.position <= from && from <= place.index) return place.position
  return lull !== undefined && lull.after <= from && from < (lull.nextCommand ?? 0) ? lull.after : null
}

/**
 * Returns the index ranges that hold the same commands on every machine of the old cluster. They leave out the end of
 * the log, which may never have been committed.
 */
function rangesEqualOnAllMachines(
  before: KeptHead['sure'],
  { from, log, lastIndex, hasHooks }: Pick<Keeping, 'from' | 'log' | 'lastIndex'> & { readonly hasHooks: boolean },
  { held, skips }: Pick<Replayed, 'skips'> & { readonly held: readonly number[] },
): KeptHead['sure'] {
  // If a command's skip is not known to be committed, some application instances may have applied it and others not.
  const uncommitted = [...skips.values()].filter(({ skippedAt }) => skippedAt > log.commitIndex)
  const undecided = [...held, ...uncommitted.map(({ index }) => index)]
  const limits = hasHooks ? undecided.map((index) => index - 1) : []
  const last = limits.reduce((a, b) => Math.min(a, b), Math.min(log.commitIndex, lastIndex))
  const ranges = [...before, [before.length === 0 ? 0 : from, last] as const]
  return ranges.flatMap(([first, end]) => (first > last ? [] : [[first, Math.min(end, last)] as const]))
}

/** Merges two lists of command results, sorted by index. For an index in both, `own` wins. */
function merged(own: readonly KeptResult[], later: readonly KeptResult[]): readonly KeptResult[] {
  const byIndex = new Map([...later, ...own].map((result) => [result.index, result]))
  return [...byIndex.values()].sort((a, b) => a.index - b.index)
}
