// Finds the highest index and term in a data directory and its old directories. A new cluster begins above them, so
// that fencing tokens keep rising even if the clock has gone back.

import { FatalError, hasCode } from '../base/errors.ts'
import { latestOf } from '../raft/beginning.ts'
import type { EntryId } from '../raft/entry.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { findLog, readLog } from '../storage/log/recover-log.ts'
import { logIdentity } from '../storage/log/segment.ts'
import { metafileName, readMetafile } from '../storage/small-files/metafile.ts'
import { snapshotsIn } from '../storage/snapshots/recover-snapshots.ts'
import { oldDirectoriesIn } from './old-directories.ts'

/** The highest index and term among `known`, the data directory and its old directories. */
export async function lastEntryIn(disk: ReadOnlyDisk, directory: string, known: EntryId): Promise<EntryId> {
  let last = known
  for (const name of ['', ...(await oldDirectoriesIn(disk, directory))]) {
    const path = name === '' ? directory : `${directory}/${name}`
    try {
      if (!(await disk.list(path)).includes(metafileName)) continue
      for (const id of await snapshotsIn(disk, path)) last = latestOf(last, id)
      const { identity, hardState, commitIndex, lastAtStop } = await readMetafile(disk, path)
      const index = Math.max(identity.after.index, commitIndex, lastAtStop?.index ?? 0)
      last = latestOf(last, { index, term: hardState.currentTerm })
      // Reading a log is slow, so skip it if an orderly stop has saved its last index. Also skip the log of a cluster
      // that began earlier, whose indexes are all lower.
      if (lastAtStop !== null || last.index > index) continue
      const log = await findLog(disk, path)
      await readLog(disk, path, logIdentity(identity.cluster, identity.incarnation), log)
      last = latestOf(last, { index: log.contents.lastIndex, term: 0 })
    } catch (error) {
      // Ignore damaged files, because they may be the reason why the operator runs this command.
      if (!(error instanceof FatalError) && !hasCode(error, 'EIO')) throw error
    }
  }
  return last
}
