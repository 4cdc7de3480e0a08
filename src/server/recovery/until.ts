// What `restore --until` puts into the new cluster: a backup, continued with the committed log of a stopped member.
// Only reads. Invariant: every entry keeps its index, because values and the application's state may depend on it.
//
// The store is replayed here. Only the application can apply commands, so they follow its state in the snapshot.

import { newestVersion } from '../../common/cluster-version.ts'
import { exitCodes, FatalError, InvalidSnapshotError } from '../base/errors.ts'
import { continuedPart } from '../delivery/snapshots/application-part.ts'
import type { StoredSnapshot } from '../node/ports.ts'
import { type Entry, type EntryId, type EntryTimes, isCommand } from '../raft/entry.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { OpenSnapshot, readSnapshotHead } from '../storage/snapshots/stored-snapshot.ts'
import { versionAt } from '../store/application.ts'
import { encodeStore, type NextTurn } from '../store/snapshot.ts'
import { type Digest, Store } from '../store/store.ts'
import type { Tables } from '../store/tables.ts'
import { type CheckedBackup, checkBackup } from './new-directory.ts'
import { type OldLog, openOldLog } from './old-log.ts'

/** The last entry to keep. A time means the last entry that is not later. */
export type Point = { readonly index: number } | { readonly unixMs: number }

export interface UntilOptions {
  readonly disk: ReadOnlyDisk
  /** Paths of the files that may be backups. */
  readonly backups: readonly string[]
  /** The data directory of a stopped member. */
  readonly directory: string
  readonly point: Point
  readonly digest: Digest
  readonly nextTurn: NextTurn
  /** Rejects with InvalidSnapshotError. */
  readonly loadStore: (backup: CheckedBackup) => Promise<Tables>
  /** Called for each entry that a step reads, with the share of the step that is done. */
  readonly onProgress: (step: string, share: number) => void
}

export type Moment = EntryId & EntryTimes

export interface Continuation {
  readonly backup: CheckedBackup
  /** Newer backups that would have fitted, but cannot be loaded. */
  readonly unusable: readonly string[]
  /** The entry at the point, and the last one that is known to be committed. */
  readonly last: Moment
  readonly end: Moment
  /** The new cluster must begin after this index and term. */
  readonly known: EntryId
  /** Numbers of commands: `kept` and `skipped` lie between the backup and the point, and `lost` after it. */
  readonly commands: Readonly<Record<'kept' | 'skipped' | 'lost', number>>
  /** The state at the point, which the caller must close. It reads the log again, so the files must stay in place. */
  open(): Promise<Pick<StoredSnapshot, 'metadata' | 'store' | 'application' | 'close'>>
}

interface Candidate extends Moment {
  readonly path: string
}

/** Rejects with FatalError, which says what is possible instead. */
export async function continueUntil(options: UntilOptions): Promise<Continuation> {
  const { disk, directory, nextTurn } = options
  const log = await openOldLog(disk, directory)
  const { backup, tables, unusable, last, end } = await choose(options, log)
  const from = backup.verified.metadata.lastIncluded.index
  const version = versionAt(tables.application, from)
  const { copy, skipped, lost } = await replayStore(options, log, tables, last.index)
  async function* commandsOf(step: string) {
    for await (const entry of reading(options, log, { step, after: from, through: last.index }))
      if (isCommand(entry) && !skipped.has(entry.index)) yield entry
  }
  let [kept, through] = [0, 0]
  for await (const { index } of commandsOf('Counting the commands')) [kept, through] = [kept + 1, index]
  const { index, term, timestampMs, clusterTimeMs } = last
  const { configuration } = backup.verified.metadata
  return {
    ...{ backup, unusable, last, end, known: log.known, commands: { kept, skipped: skipped.size, lost } },
    async open() {
      const opened = await OpenSnapshot.open(disk, backup.path, backup.verified)
      const later = () => ({ through, version, commands: commandsOf('Writing the commands') })
      return {
        metadata: { lastIncluded: { index, term }, timestampMs, clusterTimeMs, configuration },
        store: () => encodeStore(copy, nextTurn),
        application: () => (kept === 0 ? opened.application() : continuedPart(opened, later())),
        close: () => opened.close(),
      }
    },
  }
}

export function describeMoment({ index, timestampMs }: Pick<Moment, 'index' | 'timestampMs'>): string {
  return `entry ${index} (${new Date(timestampMs).toISOString()})`
}

/** Finds the entry at the point, and the newest intact backup that is not after it. */
async function choose(options: UntilOptions, log: OldLog) {
  const { disk, directory, point, loadStore } = options
  const candidates = await candidatesOf(options, log)
  const [oldest] = candidates
  if (oldest === undefined) {
    const why = `no backup ends at one of the entries ${log.baseIndex} to ${log.commitIndex} of the log in ${directory}`
    const causes = 'The backups are damaged, are from another cluster, or a gap separates them from this log'
    throw refusal(point, `${why}. ${causes}`, `Give other backups, ${otherWays}`)
  }
  const end = (await momentAt(log, log.commitIndex)) ?? oldest
  const range = (first: Moment) => `These files reach from ${describeMoment(first)} through ${describeMoment(end)}`
  if (compare(end, point) < 0) {
    const advice = `${range(oldest)}. Give a point in that range, or use the data directory of another member, which may know of later entries`
    throw refusal(point, `the log in ${directory} is not known to be committed that far`, advice)
  }
  if (compare(oldest, point) > 0) {
    const advice = `${range(oldest)}. Give a point in that range, ${otherWays}. A point before an earlier restore needs the old directory as --log`
    throw refusal(point, `the log in ${directory} continues no backup from before that point`, advice)
  }
  const unusable: string[] = []
  for (const candidate of candidates.filter((each) => compare(each, point) <= 0).reverse()) {
    try {
      const backup = await checkBackup(disk, candidate.path)
      const tables = await loadStore(backup)
      let last: Moment = candidate
      const rest = { step: 'Finding the point', after: candidate.index, through: end.index }
      for await (const entry of reading(options, log, rest)) {
        if (compare(entry, point) > 0) break
        last = entry
      }
      return { backup, tables, unusable, last, end }
    } catch (error) {
      if (!(error instanceof InvalidSnapshotError) || options.backups.length === 1) throw error
      unusable.push(candidate.path)
    }
  }
  const later = candidates[unusable.length]
  const advice = `${later ? `${range(later)}. Give a point in that range` : 'Give other backups'}, ${otherWays}`
  throw refusal(point, `no backup from before that point can be loaded (${unusable.join(', ')})`, advice)
}

/** The backups that the log continues, oldest first. Reads only their heads, because there may be many large ones. */
async function candidatesOf({ disk, backups }: UntilOptions, log: OldLog): Promise<readonly Candidate[]> {
  const candidates: Candidate[] = []
  for (const path of backups) {
    const head = await readSnapshotHead(disk, path)
    if (head === null || !log.continues(head)) continue
    const { lastIncluded } = head.metadata
    // The times of a snapshot may be those of a later entry.
    const { timestampMs, clusterTimeMs } = (await momentAt(log, lastIncluded.index)) ?? head.metadata
    candidates.push({ path, ...lastIncluded, timestampMs, clusterTimeMs })
  }
  return candidates.sort((a, b) => a.index - b.index)
}

/** The store goes on after the point, because a command before the point may have been skipped after it. */
async function replayStore(options: UntilOptions, log: OldLog, tables: Tables, lastIndex: number) {
  const store = new Store(options.digest, tables)
  const after = store.appliedIndex
  const skipped = new Set<number>()
  let copy = after === lastIndex ? store.copy() : null
  let lost = 0
  for await (const entry of reading(options, log, { step: 'Replaying the log', after, through: log.commitIndex })) {
    const result = store.apply(entry)
    if (store.version > newestVersion) {
      const why = `the log has cluster version ${store.version}, and this release supports versions up to ${newestVersion}`
      throw refusal(options.point, why, 'Install the release that has written it')
    }
    const skippedIndex = result !== null && 'skippedIndex' in result ? result.skippedIndex : 0
    if (skippedIndex > after && skippedIndex <= lastIndex) skipped.add(skippedIndex)
    if (entry.index === lastIndex) copy = store.copy()
    if (entry.index > lastIndex && isCommand(entry)) lost++
  }
  if (copy === null) throw new Error(`The log no longer holds entry ${lastIndex}`)
  return { copy, skipped, lost }
}

async function* reading(
  { onProgress }: UntilOptions,
  log: OldLog,
  { step, after, through }: { readonly step: string; readonly after: number; readonly through: number },
): AsyncGenerator<Entry> {
  for await (const entry of log.entries(after, through)) {
    onProgress(step, (entry.index - after) / (through - after))
    yield entry
  }
}

/** Null for the entry before the log. */
async function momentAt(log: OldLog, index: number): Promise<Moment | null> {
  for await (const entry of log.entries(index - 1, index)) return entry
  return null
}

/** Positive when the entry is after the point. */
function compare({ index, timestampMs }: Moment, point: Point): number {
  return 'index' in point ? index - point.index : timestampMs - point.unixMs
}

const otherWays =
  'use the data directory of another member, or restore one backup without --until. An erasure removes the earlier log, and an earlier backup brings the erased data back'

function refusal(point: Point, why: string, advice: string): FatalError {
  const wanted = 'index' in point ? `entry ${point.index}` : new Date(point.unixMs).toISOString()
  return new FatalError(exitCodes.dataError, `Cannot go back to ${wanted}: ${why}. Nothing was changed. ${advice}.`)
}
