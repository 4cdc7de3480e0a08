// Tells the clusters in one backup directory apart. No file says why a cluster was founded, or which one the clients
// have used. The files only show when each cluster wrote, and when it began: its first index follows from the clock.

import { timeOfBeginning } from '../../raft/beginning.ts'
import type { ReadOnlyDisk } from '../../storage/disk/disk.ts'
import { describeMoment, type Stamp } from '../plan.ts'
import type { ListedBackup } from './listing.ts'
import { type LogFile, LogFileError, readLogFile, readLogHeader } from './log-file.ts'

/** The files of one cluster. No two clusters use the same index, so each has a range of its own. */
export interface SavedHistory {
  /** The cluster's indexes are at least `base`, and below `limit`. */
  readonly base: number
  readonly limit: number
  /** Never empty. */
  readonly backups: readonly Continued[]
  readonly files: readonly LogFile[]
  /** The last entry that a backup and its log files lead to. */
  readonly end: Stamp
}

/** A backup, and how far the names and the headers of the log files say that it can be continued. */
export interface Continued extends ListedBackup {
  /** The log files around the backup, which follow each other without a gap. Backups of one span share this array. */
  readonly span: readonly LogFile[]
  /** Its time is infinite if the header of the last file is damaged. */
  readonly end: Stamp
}

/** What a person needs to recognise a history, and to restore it. */
export interface HistoryName {
  readonly addresses: readonly string[]
  /** Null if no backup shows the beginning any more. */
  readonly beganMs: number | null
  readonly end: Stamp
}

/** A cluster that has saved nothing for this long has stopped. The backup units give the same time as --max-age. */
const stoppedMs = 3 * 3_600_000

/** The indexes after which the clusters of these backups began, in rising order. 0 stands for all older clusters. */
export function basesOf(backups: readonly ListedBackup[]): readonly number[] {
  // A history begins with the base for its first hundred terms. --paused puts two entries before the first leader's.
  const shown = backups.flatMap(({ history: [base, first] }) =>
    base?.id === 0 && first?.id && first.from <= base.from + 3 ? [base.from] : [],
  )
  return [...new Set([0, ...shown])].sort((a, b) => a - b)
}

/** Oldest first. */
export function historiesOf(all: readonly Continued[], logFiles: readonly LogFile[]): readonly SavedHistory[] {
  return basesOf(all).flatMap((base, at, bases) => {
    const limit = bases[at + 1] ?? Number.POSITIVE_INFINITY
    const backups = all.filter(({ index }) => base <= index && index < limit)
    const files = logFiles.filter(({ last }) => base <= last && last < limit)
    const [end] = backups.map(({ end }) => end).sort((a, b) => b.index - a.index)
    return end === undefined ? [] : [{ base, limit, backups, files, end }]
  })
}

/**
 * Whether both histories took writes at the same time, before `untilMs`. After a restore, a recovery or an undo, they
 * take turns. A younger cluster that stopped long before the chosen one was a drill. The reverse does not hold, because
 * a drill can outlast the loss of the real cluster.
 */
export async function areRivals(
  disk: ReadOnlyDisk,
  { chosen, other, untilMs }: { readonly chosen: SavedHistory; readonly other: SavedHistory; readonly untilMs: number },
): Promise<boolean> {
  const [older, younger] = chosen.base < other.base ? [chosen, other] : [other, chosen]
  const beganMs = beginningOf(younger) ?? 0
  if (beganMs > untilMs) return false
  const [ofOlder, ofYounger] = [await stampsOf(disk, older, beganMs), await stampsOf(disk, younger, null)]
  const [olderEndMs = 0, endMs = 0] = [ofOlder, ofYounger].map((stamps) => stamps.at(-1)?.timestampMs)
  if (younger === other && endMs + stoppedMs < Math.min(untilMs, olderEndMs)) return false
  return ofOlder.some(({ timestampMs }) => beganMs < timestampMs && timestampMs < endMs)
}

/** With `untilMs`, the name ends at the last entry by then that can be restored, or else at the first one. */
export async function nameHistory(
  disk: ReadOnlyDisk,
  history: SavedHistory,
  untilMs = Number.POSITIVE_INFINITY,
): Promise<HistoryName> {
  const { backups } = history
  const name = { addresses: backups.at(-1)?.addresses ?? [], beganMs: beginningOf(history) }
  const isReached = ({ index }: Stamp) => backups.some((each) => each.index <= index && index <= each.end.index)
  const stamps = history.end.timestampMs < untilMs ? [history.end] : await stampsOf(disk, history, untilMs)
  const last = stamps.findLast((each) => each.timestampMs <= untilMs && isReached(each)) ?? stamps.find(isReached)
  const { index, timestampMs } = last ?? history.end
  return { ...name, end: { index, timestampMs } }
}

export function describeHistory({ addresses, beganMs, end }: HistoryName): string {
  const began = beganMs === null ? '' : ` from ${new Date(beganMs).toISOString()}`
  return `the cluster on ${addresses.join(', ')}${began} through ${describeMoment(end)}: --until ${end.index}`
}

function beginningOf({ base, backups }: SavedHistory): number | null {
  if (base === 0) return null
  // After a wrong clock, the index gives a time that is too late.
  return backups.reduce((ms, { timestampMs }) => Math.min(ms, timestampMs), timeOfBeginning({ index: base, term: 0 }))
}

/** The last entries of the history's files, and every entry of the log file that passes `unixMs`, in their order. */
async function stampsOf(disk: ReadOnlyDisk, { backups, files }: SavedHistory, unixMs: number | null) {
  const stamps: Stamp[] = [...backups]
  let lacksEntries = unixMs !== null
  for (const file of files) {
    const timestampMs = (await readLogHeader(disk, file))?.lastTimestampMs
    if (timestampMs === undefined) continue
    stamps.push({ index: file.last, timestampMs })
    if (!lacksEntries || timestampMs <= Number(unixMs)) continue
    try {
      for (const { index, timestampMs } of (await readLogFile(disk, file)).entries) stamps.push({ index, timestampMs })
      lacksEntries = false
    } catch (error) {
      if (!(error instanceof LogFileError)) throw error
    }
  }
  return stamps.sort((a, b) => a.index - b.index)
}
