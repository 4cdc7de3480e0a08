// The one replay behind `recover` and `restore --until`: a snapshot, continued with the log of a stopped member.
// Only reads. Invariant: every entry keeps its index and its time, because values and the application's state may
// depend on them.

import { newestVersion } from '../../common/cluster-version.ts'
import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import { type Entry, isCommand } from '../raft/entry.ts'
import { parseStoreCommand } from '../store/command.ts'
import type { CommandSkip } from '../store/skips.ts'
import type { NextTurn, StoreCopy } from '../store/snapshot.ts'
import { type Digest, Store } from '../store/store.ts'
import type { Tables } from '../store/tables.ts'
import type { OldLog } from './old-log.ts'

export interface ReplayOptions {
  readonly digest: Digest
  readonly nextTurn: NextTurn
  /** Reports progress for each entry that is read: the name of the step, and the fraction that is done. */
  readonly onProgress: (step: string, share: number) => void
}

export interface OldWrites {
  readonly log: OldLog
  /**
   * Loads the store's tables with which the replay begins, or null for an empty store. Each call returns new tables.
   */
  readonly loadStore: () => Promise<Tables | null>
  /** The last entry that the new cluster keeps. */
  readonly lastIndex: number
  /** Indexes of the entries to leave out, because the store throws when it applies them (`recover --without`). */
  readonly without: readonly number[]
}

interface ReplayedSkip extends CommandSkip {
  /** Index of the entry that has ordered the skip. */
  readonly skippedAt: number
  /** The last unskipped command before the skipped one, if that entry names it. */
  readonly after?: number | undefined
}

export interface Replayed {
  /** The store at the last kept entry. */
  readonly copy: StoreCopy
  /** The store after the whole replay, which may continue beyond the last kept entry. */
  readonly store: Store
  /** The store's record of listeners and of the application's newest command, as it was before the replay. */
  readonly listenersBefore: Store['listeners']
  /** The skips that the replayed entries have ordered, in that order, by the index of the skipped command. */
  readonly skips: ReadonlyMap<number, ReplayedSkip>
  /** Number of committed commands after the last kept entry. */
  readonly lost: number
}

/** The store throws at an entry that the new cluster would keep. */
export class FailingEntryError extends FatalError {
  readonly index: number

  constructor(index: number, cause: unknown, advice: string) {
    const what = `The store cannot apply entry ${index}, because of a bug: ${messageOf(cause)}`
    super(exitCodes.dataError, `${what}. Nothing was changed. ${advice}.`, { cause })
    this.index = index
  }
}

/** Replays the old log into a store, leaving out the failing entries named in `without`. Rejects with FatalError. */
export async function replayLog(options: ReplayOptions, given: OldWrites): Promise<Replayed> {
  const leftOut = new Set<number>()
  for (;;) {
    const outcome = await replayOnce(options, given, leftOut)
    if ('copy' in outcome) {
      const sound = given.without.find((index) => !leftOut.has(index))
      if (sound === undefined) return outcome
      const why = 'the store does not fail at it in this replay, so acknowledged writes may depend on it'
      throw refusal(`Cannot leave out entry ${sound}: ${why}`, 'Give only an entry that a node or `recover` has named')
    }
    const { index, cause } = outcome
    const back = `go back with \`raft-sidecar restore --until ${index - 1}\``
    if (leftOut.has(index)) throw new FailingEntryError(index, cause, `Leaving it out does not help, so ${back}`)
    const list = [...leftOut, index].join(',')
    const advice = `Leave it out with \`raft-sidecar recover --without ${list}\`, or ${back}`
    if (!given.without.includes(index)) throw new FailingEntryError(index, cause, advice)
    // The failed entry may have changed the store partly, so replay from the start without it.
    leftOut.add(index)
  }
}

/**
 * Replays the log once, and returns the result or the entry at which the store threw. The replay continues past
 * `lastIndex`, because a later entry may order that an earlier command is skipped.
 */
async function replayOnce(
  options: ReplayOptions,
  { log, loadStore, lastIndex }: OldWrites,
  leftOut: ReadonlySet<number>,
): Promise<Replayed | { readonly index: number; readonly cause: unknown }> {
  const store = new Store(options.digest, await loadStore())
  const listenersBefore = { ...store.listeners }
  const skips = new Map<number, ReplayedSkip>()
  let copy = store.appliedIndex === lastIndex ? store.copy() : null
  let lost = 0
  const range = { step: 'Replaying the log', after: store.appliedIndex, through: Math.max(log.commitIndex, lastIndex) }
  let hasFailed = false
  assertSupportedVersion(store)
  for await (const entry of readOldLog(options, log, range)) {
    const { index } = entry
    if (index > lastIndex && isCommand(entry)) lost++
    if (hasFailed) continue
    try {
      const result = store.apply(leftOut.has(index) ? withoutEffect(entry) : entry)
      const order = result !== null && 'skippedIndex' in result ? parseStoreCommand(entry.payload) : null
      if (order?.op === 'skip') skips.set(order.index, { ...order, skippedAt: index })
    } catch (cause) {
      if (copy === null) return { index, cause }
      hasFailed = true
    }
    assertSupportedVersion(store)
    if (index === lastIndex) copy = store.copy()
  }
  if (copy === null) throw new Error(`The log no longer holds entry ${lastIndex}`)
  return { copy, store, listenersBefore, skips, lost }
}

/**
 * Returns a copy of an entry that crashes the store, with a command that has no effect. The copy keeps the idempotency
 * key, or the client's retry would crash the new cluster too.
 */
function withoutEffect(entry: Entry): Entry {
  const { index, term, timestampMs, clusterTimeMs, origin, sequence, key, record } = entry
  const payload = Buffer.from('{"op":"left-out"}')
  const traceparent = null
  return { index, term, timestampMs, clusterTimeMs, origin, sequence, key, record, traceparent, kind: 'store', payload }
}

function assertSupportedVersion({ version }: Store): void {
  if (version <= newestVersion) return
  const why = `The data has cluster version ${version}, and this release supports versions up to ${newestVersion}`
  throw refusal(why, 'Install the release that has written it')
}

/** Creates the error that refuses a replay, with the reason and what to do. */
function refusal(why: string, advice: string): FatalError {
  return new FatalError(exitCodes.dataError, `${why}. Nothing was changed. ${advice}.`)
}

/** Reading the old log yields to the event loop after this many bytes. */
const bytesInTurn = 256 * 1024

/** Yields the old cluster's entries in the given range. Reports progress, and regularly yields to the event loop. */
export async function* readOldLog(
  { onProgress, nextTurn }: ReplayOptions,
  log: OldLog,
  { step, after, through }: { readonly step: string; readonly after: number; readonly through: number },
): AsyncGenerator<Entry> {
  let bytes = 0
  for await (const entry of log.entries(after, through)) {
    onProgress(step, (entry.index - after) / (through - after))
    yield entry
    bytes += entry.record.length
    if (bytes < bytesInTurn) continue
    bytes = 0
    await nextTurn()
  }
}

export function hasQueuesOrSchedules({ copy: { rows } }: Replayed): boolean {
  return rows.queues.length + rows.schedules.length > 0
}
