// Reads the data directory of a member of the old cluster. Changes nothing, and accepts only a
// directory with which the node could start, or whose log only lacks its end.

import { exitCodes, FatalError, messageOf } from '../base/errors.ts'
import type { KeptResult } from '../node/ports.ts'
import type { Entry, EntryId, EntryTimes } from '../raft/entry.ts'
import type { Recovered } from '../raft/work.ts'
import { misplaced } from '../storage/damage.ts'
import { entriesOf } from '../storage/directory/inspect-directory.ts'
import { type JudgedDirectory, judgeDirectory, type Reading } from '../storage/directory/judge-directory.ts'
import { recoveredOf } from '../storage/directory/open-directory.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { hadApplication, readCursor } from '../storage/small-files/cursor.ts'
import { type ListenerPlace, readListenerPlace } from '../storage/small-files/listener-file.ts'
import { type Identity, metafileName } from '../storage/small-files/metafile.ts'
import { readResults } from '../storage/small-files/results-file.ts'
import { decodePart } from '../storage/snapshots/application-part.ts'
import { verifyNamed } from '../storage/snapshots/recover-snapshots.ts'
import { snapshotName, type VerifiedSnapshot } from '../storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../storage/snapshots/stored-snapshot.ts'
import { hasLaterCluster } from './old-directories.ts'

export interface Survivor {
  readonly identity: Identity
  readonly recovered: Recovered
  readonly missing: JudgedDirectory['missing']
  /** The last entry of the log, committed or not. */
  readonly last: EntryId & EntryTimes
  /** Index of the last entry that is known to be committed. */
  readonly commitIndex: number
  /** The newest snapshot, or null when there is none. */
  readonly snapshot: OpenSnapshot | null
  /** The snapshot after which the log begins. Null when that snapshot is missing or damaged. */
  readonly first: OpenSnapshot | null
  /** Whether APP_URL was set at the last run. */
  readonly hadHooks: boolean
  /**
   * Whether this machine has run in a later cluster than that of these files. Its application may then have commands
   * that this log lacks.
   */
  readonly isUndone: boolean
  readonly cursor: Awaited<ReturnType<typeof readCursor>>
  /** The saved delivery position of this node's listener. Null without a listener. */
  readonly place: ListenerPlace | null
  /** All entries in the log after this index, committed or not. */
  entriesAfter(index: number): AsyncGenerator<Entry>
  /** Reads the results of the application's commands from the newest snapshot and from the results file. */
  results(): Promise<readonly KeptResult[]>
  close(): Promise<void>
}

/** Opens a stopped member's data directory for reading. Rejects with FatalError. The caller must close the result. */
export async function openSurvivor(disk: ReadOnlyDisk, directory: string): Promise<Survivor> {
  const opened: OpenSnapshot[] = []
  const close = async () => {
    for (const each of opened) await each.close()
  }
  const open = async (verified: VerifiedSnapshot) => {
    opened.push(await OpenSnapshot.open(disk, `${directory}/${snapshotName(verified.file.lastIncluded)}`, verified))
    return opened.at(-1) as OpenSnapshot
  }
  try {
    const reading: Reading = { metafile: null, log: null }
    const judged = await judgeDirectory(disk, directory, reading)
    const { metafile } = reading
    if (judged === null || metafile === null)
      throw misplaced(`${directory}/${metafileName}`, 'It is missing.', 'Give the data directory of a member.')
    const { identity } = metafile
    const contents = judged.isLogSuperseded ? null : judged.scanned.contents
    const { newest, stored } = judged.snapshots
    const recovered = recoveredOf(metafile, judged)
    const { base, termRuns, lastIndex, lastTimes } = recovered
    const snapshot = newest && (await open(newest))
    const firstId = stored.slice(0, -1).find(({ index }) => index === base.index)
    // Ignore damage in this older snapshot. A node can start without it, so it must not block a recovery.
    const older = firstId && (await verifyNamed(disk, directory, identity.cluster, firstId).catch(() => null))
    const snapshotIndex = newest?.file.lastIncluded.index ?? 0
    return {
      identity,
      recovered,
      snapshot,
      close,
      missing: judged.missing,
      last: { index: lastIndex, term: (termRuns.at(-1) ?? base).term, ...lastTimes },
      commitIndex: Math.min(Math.max(metafile.commitIndex, snapshotIndex), lastIndex),
      first: older ? await open(older) : snapshotIndex === base.index ? snapshot : null,
      hadHooks: await hadApplication(disk, directory),
      isUndone: await hasLaterCluster(disk, directory, lastTimes.timestampMs),
      cursor: await readCursor(disk, directory),
      place: await readListenerPlace(disk, directory),
      entriesAfter: (index) => entriesOf(disk, directory, contents, index + 1, Number.MAX_SAFE_INTEGER),
      async results() {
        const part = snapshot && (await decodePart(snapshot.application()))
        return [...(part?.results ?? []), ...(await readResults(disk, directory, identity.incarnation))]
      },
    }
  } catch (error) {
    await close()
    if (error instanceof FatalError) throw error
    const problem = `Cannot read the data directory ${directory}: ${messageOf(error)}`
    throw new FatalError(exitCodes.ioError, problem, { cause: error })
  }
}
