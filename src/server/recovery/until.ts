// The plan of `restore --until`: a backup, continued with a member's committed log up to a given index or time.

import { exitCodes, FatalError, InvalidSnapshotError } from '../base/errors.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { noRoomName } from '../storage/log/past-segments.ts'
import { OpenSnapshot, readSnapshotHead } from '../storage/snapshots/stored-snapshot.ts'
import { encodeStore } from '../store/snapshot.ts'
import { checkBackup, checkContents } from './check-backup.ts'
import { keepCommands } from './keeping.ts'
import { refuseUnfitDump } from './listener-dump.ts'
import { type OldLog, openOldLog } from './old-log.ts'
import { describeMoment, type Moment } from './plan.ts'
import { type ReplayOptions, readOldLog, replayLog } from './replay.ts'
import type { RestorePlan } from './restore.ts'

/** The point to restore to: the index of the last entry to keep, or a time, which keeps all entries up to that time. */
export type Point = { readonly index: number } | { readonly unixMs: number }

export interface UntilOptions extends ReplayOptions {
  readonly disk: ReadOnlyDisk
  /** Paths of the files that may be backups. */
  readonly backups: readonly string[]
  /** The data directory of the old cluster's member whose log continues the backup. */
  readonly directory: string
  readonly point: Point
  /** The position of the listener's dump. The commands after it are kept. */
  readonly listenerAt?: number | undefined
}

export interface UntilPlan extends RestorePlan {
  /** Paths of the backups that are newer than the chosen backup and would fit `--until`, but cannot be loaded. */
  readonly unusable: readonly string[]
  /** The last entry that is known to be committed. */
  readonly end: Moment
  /**
   * Numbers of commands: `kept` and `skipped` count those through the last restored entry, and `lost` those after it.
   */
  readonly commands: Readonly<Record<'kept' | 'skipped' | 'lost', number>>
}

interface Candidate extends Moment {
  readonly path: string
}

/**
 * Plans `restore --until`. Rejects with a FatalError that says what is possible instead. The plan reads the log again,
 * so the files must stay in place until the caller closes the plan.
 */
export async function planUntil(options: UntilOptions): Promise<UntilPlan> {
  return await planWithLog(options, await openOldLog(options.disk, options.directory))
}

/** Like `planUntil`, with a log that is open already. Closing the plan closes the log, and so does a failure. */
export async function planWithLog(options: UntilOptions, log: OldLog): Promise<UntilPlan> {
  const { disk, nextTurn } = options
  let opened: OpenSnapshot | null = null
  const close = async () => {
    await opened?.close()
    await log.close()
  }
  try {
    const { backup, tables, unusable, last, end } = await choose(options, log)
    const source = await OpenSnapshot.open(disk, backup.path, backup.verified)
    opened = source
    const given = { log, lastIndex: last.index, without: [] }
    const replayed = await replayLog(options, { ...given, loadStore: async () => tables })
    const start = { index: source.metadata.lastIncluded.index, application: () => source.application() }
    const { kept, skipped, ...part } = await keepCommands(options, { ...given, start, from: start.index }, replayed)
    const { index, term, timestampMs, clusterTimeMs } = last
    const plan: UntilPlan = {
      ...part,
      backup,
      unusable,
      end,
      close,
      known: log.known,
      last: { index, term, timestampMs, clusterTimeMs },
      hasListeners: replayed.store.listeners.members.length > 0,
      commands: { kept, skipped, lost: replayed.lost },
      store: () => encodeStore(replayed.copy, nextTurn),
    }
    await refuseUnfitDump(options.listenerAt, plan)
    return plan
  } catch (error) {
    await close()
    throw error
  }
}

/** Finds the last entry that `--until` keeps, and the newest intact backup that does not go beyond that entry. */
async function choose(options: UntilOptions, log: OldLog) {
  const { disk, directory, point, nextTurn } = options
  const candidates = await candidatesOf(options, log)
  const [oldest] = candidates
  const lackedRoom = (await disk.list(directory)).includes(noRoomName)
  const removed = `A lack of room on the disk has removed the log through entry ${log.baseIndex}`
  if (oldest === undefined) {
    const why = `no backup ends at one of the entries ${log.baseIndex} to ${log.commitIndex} of the log in ${directory}`
    const causes = 'The backups are damaged, are from another cluster, or a gap separates them from this log'
    throw refusal(point, `${why}. ${lackedRoom ? removed : causes}`, `Give other backups, ${otherWays}`)
  }
  const end = (await momentAt(log, log.commitIndex)) ?? oldest
  const range = (first: Moment) => `These files reach from ${describeMoment(first)} through ${describeMoment(end)}`
  if (comparePoint(end, point) < 0) {
    const advice = `${range(oldest)}. Give a point in that range, or use the data directory of another member, which may know of later entries`
    throw refusal(point, `the log in ${directory} is not known to be committed that far`, advice)
  }
  if (comparePoint(oldest, point) > 0) {
    const advice = `${range(oldest)}. Give a point in that range, ${otherWays}. A point before an earlier restore needs the old directory as --log`
    const why = `the log in ${directory} continues no backup from before that point`
    throw refusal(point, lackedRoom ? `${why}. ${removed}` : why, advice)
  }
  const unusable: string[] = []
  // A dump from before the oldest backup still fits if no command lies between the two.
  const latest = Math.max(options.listenerAt ?? Number.POSITIVE_INFINITY, oldest.index)
  for (const candidate of candidates
    .filter((each) => comparePoint(each, point) <= 0 && each.index <= latest)
    .reverse()) {
    try {
      const backup = await checkBackup(disk, candidate.path)
      const tables = await checkContents(disk, backup, nextTurn)
      let last: Moment = candidate
      const rest = { step: 'Finding the point', after: candidate.index, through: end.index }
      for await (const entry of readOldLog(options, log, rest)) {
        if (comparePoint(entry, point) > 0) break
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

/**
 * Returns the backups from which the log continues without a gap, oldest first. Reads only the header of each file,
 * because there may be many large backups.
 */
async function candidatesOf({ disk, backups }: UntilOptions, log: OldLog): Promise<readonly Candidate[]> {
  const candidates: Candidate[] = []
  for (const path of backups) {
    const head = await readSnapshotHead(disk, path)
    if (head === null || !log.continues(head)) continue
    const { lastIncluded } = head.metadata
    // Take the time of the backup's last entry from the log, because an old backup may record that of a later entry.
    const { timestampMs, clusterTimeMs } = (await momentAt(log, lastIncluded.index)) ?? head.metadata
    candidates.push({ path, ...lastIncluded, timestampMs, clusterTimeMs })
  }
  return candidates.sort((a, b) => a.index - b.index)
}

/** Reads the index, term and times of the entry at `index`. Null for the entry just before the log's first entry. */
async function momentAt(log: OldLog, index: number): Promise<Moment | null> {
  for await (const entry of log.entries(index - 1, index)) return entry
  return null
}

/** Compares an entry with the index or time of `--until`. Positive when the entry is later, negative when earlier. */
export function comparePoint({ index, timestampMs }: Pick<Moment, 'index' | 'timestampMs'>, point: Point): number {
  return 'index' in point ? index - point.index : timestampMs - point.unixMs
}

const otherWays =
  'use the data directory of another member, or restore one backup without --until. An erasure removes the earlier log, and an earlier backup brings the erased data back'

/** Creates the error that refuses `restore --until`, with the reason and what to do. */
function refusal(point: Point, why: string, advice: string): FatalError {
  const wanted = 'index' in point ? `entry ${point.index}` : new Date(point.unixMs).toISOString()
  return new FatalError(exitCodes.dataError, `Cannot go back to ${wanted}: ${why}. Nothing was changed. ${advice}.`)
}
