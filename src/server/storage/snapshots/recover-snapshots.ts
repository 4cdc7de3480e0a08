// Finds the snapshots of a directory at the start, and compares the log with the newest snapshot. The newest snapshot
// is verified completely before anything depends on it. A snapshot is durable before it gets its name, so damage is
// never the result of a crash.

import type { EntryId } from '../../raft/entry.ts'
import { damaged, misplaced } from '../damage.ts'
import type { ReadOnlyDisk } from '../disk/disk.ts'
import type { LogContents } from '../log/log-contents.ts'
import type { ScannedLog } from '../log/recover-log.ts'
import { segmentName } from '../log/segment.ts'
import type { VerifiedSnapshot } from './snapshot-file.ts'
import { SnapshotFileError, snapshotId, snapshotName } from './snapshot-file.ts'
import { verifySnapshot } from './stored-snapshot.ts'

export interface RecoveredSnapshots {
  /** In ascending order. */
  readonly stored: readonly EntryId[]
  readonly newest: VerifiedSnapshot | null
}

/** Rejects with FatalError (dataError) when the newest snapshot cannot be used. */
export async function recoverSnapshots(
  disk: ReadOnlyDisk,
  directory: string,
  cluster: string,
  log: LogContents,
): Promise<RecoveredSnapshots> {
  const stored = await snapshotsIn(disk, directory)
  const newest = stored.at(-1)
  if (newest === undefined) return { stored, newest: null }
  const path = `${directory}/${snapshotName(newest)}`
  try {
    return { stored, newest: await verifyNamed(disk, directory, cluster, newest) }
  } catch (error) {
    if (!(error instanceof SnapshotFileError)) throw error
    const remedy = await otherRemedy(disk, directory, cluster, log, newest, stored.at(-2) ?? null)
    throw error.offset === null
      ? misplaced(path, error.problem, remedy)
      : damaged(path, error.offset, error.problem, remedy)
  }
}

/** In ascending order. */
export async function snapshotsIn(disk: ReadOnlyDisk, directory: string): Promise<EntryId[]> {
  const ids = (await disk.list(directory)).map(snapshotId).filter((id) => id !== null)
  return ids.sort((a, b) => a.index - b.index || a.term - b.term)
}

/**
 * Whether the log holds the snapshot's last entry. If so, all of the log is valid. If not, the log must begin again
 * after the snapshot. Throws FatalError (dataError) when entries between the two are missing.
 */
export function isLogCurrent(directory: string, { contents, segments }: ScannedLog, snapshot: EntryId | null): boolean {
  const { base } = contents
  const first = segments[0] as number
  if (base === null) {
    throw misplaced(
      `${directory}/${segmentName(first - 1)}`,
      'It is missing, and nothing in the segments after it says where the log begins.',
    )
  }
  if (base.index > (snapshot?.index ?? 0)) {
    const held = snapshot === null ? 'there is no snapshot' : `the newest snapshot ends with entry ${snapshot.index}`
    throw misplaced(
      `${directory}/${segmentName(Math.max(first - 1, 1))}`,
      `The log begins after entry ${base.index}, but ${held}: the entries between them are missing.`,
    )
  }
  return snapshot === null || contents.termAt(snapshot.index) === snapshot.term
}

/**
 * Rejects with SnapshotFileError when the snapshot cannot be used. With `cluster` null, a snapshot of any cluster is
 * accepted.
 */
export async function verifyNamed(
  disk: ReadOnlyDisk,
  directory: string,
  cluster: string | null,
  id: EntryId,
): Promise<VerifiedSnapshot> {
  const verified = await verifySnapshot(disk, `${directory}/${snapshotName(id)}`, cluster)
  const { index, term } = verified.file.lastIncluded
  if (index !== id.index || term !== id.term) {
    throw new SnapshotFileError(null, `It is the snapshot through entry ${index} of term ${term}: it was renamed.`)
  }
  return verified
}

/**
 * Remedy for a damaged snapshot, if the log and the older snapshot hold everything that the node acknowledged.
 * Undefined when only the usual remedy is left.
 */
async function otherRemedy(
  disk: ReadOnlyDisk,
  directory: string,
  cluster: string,
  log: LogContents,
  newest: EntryId,
  older: EntryId | null,
): Promise<string | undefined> {
  const behind = older ?? { index: 0, term: 0 }
  if (log.termAt(newest.index) !== newest.term || log.termAt(behind.index) !== behind.term) return undefined
  if (older !== null && !(await verifyNamed(disk, directory, cluster, older).catch(() => null))) return undefined
  const others = older === null ? 'the log holds' : `${snapshotName(older)} and the log hold`
  return `This one file can be removed without loss: ${others} the same data. Then start the node again.`
}
