// Decides whether a data directory can be trusted, without changing it. A start and the offline commands use the same
// code, so the commands say what a start will do. Every function here throws FatalError (dataError) to refuse the
// directory.

import type { EntryId } from '../../raft/entry.ts'
import { damaged, misplaced, shortLogRemedy } from '../damage.ts'
import type { ReadOnlyDisk } from '../disk/disk.ts'
import type { ScannedLog } from '../log/recover-log.ts'
import { findLog, isLogUnused, readLog } from '../log/recover-log.ts'
import type { LogIdentity } from '../log/segment.ts'
import { logIdentity, segmentName } from '../log/segment.ts'
import type { MetafileContent } from '../small-files/metafile.ts'
import { metafileName, readMetafile } from '../small-files/metafile.ts'
import { newcomerName } from '../small-files/newcomer-file.ts'
import type { RecoveredSnapshots } from '../snapshots/recover-snapshots.ts'
import { isLogCurrent, recoverSnapshots } from '../snapshots/recover-snapshots.ts'
import { snapshotId } from '../snapshots/snapshot-file.ts'

/** Name of the file that marks an incomplete directory of a restore. A restore creates it first and removes it last. */
export const restoringName = 'restoring'
/** Name of the marker file of replace-files.ts. */
export const replacingName = 'replacing'
/** Name of a marker file that release 0.12 leaves after an undo or a rollback. Nothing reads it. */
export const undoneName = 'undone'
/** Names of the subdirectories with replaced files. See recovery/old-directories.ts. */
export const oldDirectoryPattern = /^old-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/

export function isOldDirectoryName(name: string): boolean {
  return oldDirectoryPattern.test(name)
}

export interface JudgedDirectory {
  readonly scanned: ScannedLog
  readonly snapshots: RecoveredSnapshots
  /** The log does not hold the last entry of the newest snapshot, so it must begin again after the snapshot. */
  readonly isLogSuperseded: boolean
  readonly logIdentity: LogIdentity
  /** Entries that were on this disk, and are gone from the end of the log. Only `recover` accepts such a directory. */
  readonly missing: { readonly from: number; readonly through: number } | null
}

/** What `judgeDirectory` has read so far. The caller can still use these parts if that function then throws. */
export interface Reading {
  metafile: MetafileContent | null
  log: ScannedLog | null
}

/** Checks a data directory without changing it. Returns null when the directory has no node yet. */
export async function judgeDirectory(
  disk: ReadOnlyDisk,
  directory: string,
  reading: Reading,
): Promise<JudgedDirectory | null> {
  const names = await disk.list(directory)
  refuseHalfRestored(directory, names)
  if (!names.includes(metafileName)) {
    await refuseWithoutMetafile(disk, directory, names)
    return null
  }
  reading.metafile = await readMetafile(disk, directory)
  return judgeContents(disk, directory, reading.metafile, reading)
}

/** Reads and verifies the log and the snapshots. Throws if they are damaged or contradict the given metafile. */
export async function judgeContents(
  disk: ReadOnlyDisk,
  directory: string,
  { identity, hardState, commitIndex, commitTerm, lastAtStop }: MetafileContent,
  reading: Pick<Reading, 'log'> = { log: null },
): Promise<JudgedDirectory> {
  const { cluster, incarnation } = identity
  const logOf = logIdentity(cluster, incarnation)
  const scanned = await findLog(disk, directory)
  reading.log = scanned
  await readLog(disk, directory, logOf, scanned)
  const snapshots = await recoverSnapshots(disk, directory, cluster, scanned.contents)
  const newest = snapshots.newest?.file.lastIncluded ?? null
  const term = Math.max(scanned.contents.lastTerm, newest?.term ?? 0)
  if (term > hardState.currentTerm) {
    throw misplaced(
      `${directory}/${metafileName}`,
      `Its term is ${hardState.currentTerm}, but the log and the snapshots reach term ${term}: it is older than they are.`,
    )
  }
  const isLogSuperseded = !isLogCurrent(directory, scanned, newest)
  const wanted = lastAtStop ?? { index: commitIndex, term: commitTerm }
  const missing = findMissingEntries(wanted, isLogSuperseded ? null : scanned.contents, newest?.index ?? 0)
  return { scanned, snapshots, isLogSuperseded, logIdentity: logOf, missing }
}

/** Returns the range of entries through `index` that the disk once had and has lost. Null when none are missing. */
function findMissingEntries({ index, term }: EntryId, log: ScannedLog['contents'] | null, snapshotIndex: number) {
  if (index <= snapshotIndex || log?.termAt(index) === term) return null
  if (log === null || log.lastIndex < index) return { from: (log?.lastIndex ?? snapshotIndex) + 1, through: index }
  // The log has another term at this index, so a write that replaced entries was lost. Only the entry at `index` is
  // known to be missing.
  return { from: index, through: index }
}

/** Throws if entries that were once on this disk are missing from the end of the log. */
export function refuseShortLog(directory: string, { missing, scanned }: JudgedDirectory): void {
  if (missing === null) return
  const { segment, offset } = scanned.torn?.at ?? scanned.end
  throw damaged(
    `${directory}/${segmentName(segment)}`,
    offset,
    `The log ends too early: the entries ${missing.from} to ${missing.through} were on this disk, and are missing.`,
    shortLogRemedy,
  )
}

/** Throws if a `restore` or `recover` is in progress or was interrupted, because the files may then be incomplete. */
export function refuseHalfRestored(directory: string, names: readonly string[]): void {
  refuseHalfReplaced(directory, names)
  if (!names.includes(restoringName)) return
  throw misplaced(
    `${directory}/${restoringName}`,
    'It marks a `restore` or `recover` that is in progress or was interrupted.',
    'Run the same command again. To join a cluster instead, run `raft-sidecar reset`.',
  )
}

/** Throws if a command that replaces the node's files, such as `reset`, is in progress or was interrupted. */
export function refuseHalfReplaced(directory: string, names: readonly string[]): void {
  if (!names.includes(replacingName)) return
  throw misplaced(
    `${directory}/${replacingName}`,
    'It marks a `restore --replace`, `recover --replace` or `reset` that is in progress or was interrupted.',
    'No data is lost. Run that command again, or go back with `raft-sidecar reset --undo`.',
  )
}

/**
 * Throws if a directory without a metafile holds data that a node may have acknowledged. During a first start, the
 * directory may already have the cluster's empty first snapshot.
 */
export async function refuseWithoutMetafile(
  disk: ReadOnlyDisk,
  directory: string,
  names: readonly string[],
): Promise<void> {
  const isFirstStart = names.includes(newcomerName)
  if ((await isLogUnused(disk, directory)) && (isFirstStart || names.every((name) => snapshotId(name) === null))) return
  throw misplaced(
    `${directory}/${metafileName}`,
    'It is missing, but there is a log or a snapshot: this node would forget its votes.',
  )
}
