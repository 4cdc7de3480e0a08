// Reads the data directory of one member of a cluster whose majority is lost. Changes nothing, and accepts only a
// directory with which the node could start, or whose log only lacks its end.

import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import type { Entry } from '../raft/entry.ts'
import type { Recovered } from '../raft/work.ts'
import { misplaced } from '../storage/damage.ts'
import { entriesOf } from '../storage/directory/inspect-directory.ts'
import { type JudgedDirectory, judgeDirectory, type Reading } from '../storage/directory/judge-directory.ts'
import { recoveredOf } from '../storage/directory/open-directory.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { readCursor } from '../storage/small-files/cursor.ts'
import { readListenerPosition } from '../storage/small-files/listener-file.ts'
import { type Identity, metafileName } from '../storage/small-files/metafile.ts'
import { hasApplicationState, snapshotName, type VerifiedSnapshot } from '../storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../storage/snapshots/stored-snapshot.ts'

export interface Survivor {
  readonly identity: Identity
  readonly recovered: Recovered
  readonly missing: JudgedDirectory['missing']
  /** The newest snapshot, or null when there is none. The caller must close it. */
  readonly snapshot: OpenSnapshot | null
  readonly hasApplicationState: boolean
  /** Position of an application that does not report its own, or 0. */
  readonly position: number
  /** Position of its listener, or 0. */
  readonly listenerPosition: number
  /** All entries in the log after this index, committed or not. */
  entriesAfter(index: number): AsyncGenerator<Entry>
}

/** Rejects with FatalError. */
export async function openSurvivor(disk: ReadOnlyDisk, directory: string): Promise<Survivor> {
  try {
    const reading: Reading = { metafile: null, log: null }
    const judged = await judgeDirectory(disk, directory, reading)
    const { metafile } = reading
    if (judged === null || metafile === null)
      throw misplaced(`${directory}/${metafileName}`, 'It is missing.', 'Give the data directory of a member.')
    const contents = judged.isLogSuperseded ? null : judged.scanned.contents
    const { newest } = judged.snapshots
    return {
      identity: metafile.identity,
      recovered: recoveredOf(metafile, judged),
      missing: judged.missing,
      snapshot: newest && (await open(disk, directory, newest)),
      hasApplicationState: newest !== null && hasApplicationState(newest),
      position: await readCursor(disk, directory),
      listenerPosition: await readListenerPosition(disk, directory),
      entriesAfter: (index) => entriesOf(disk, directory, contents, index + 1, Number.MAX_SAFE_INTEGER),
    }
  } catch (error) {
    if (error instanceof FatalError) throw error
    const problem = `Cannot read the data directory ${directory}: ${messageOf(error)}`
    throw new FatalError(exitCodes.ioError, problem, { cause: error })
  }
}

function open(disk: ReadOnlyDisk, directory: string, verified: VerifiedSnapshot): Promise<OpenSnapshot> {
  return OpenSnapshot.open(disk, `${directory}/${snapshotName(verified.file.lastIncluded)}`, verified)
}
