// Reads the store of a backup as the restored node will read it, so that `restore` refuses a backup that would stop the
// node later.

import { setImmediate as nextTurn } from 'node:timers/promises'
import { newestVersion } from '../../common/cluster-version.ts'
import { InvalidSnapshotError } from '../base/errors.ts'
import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { chunkHeadBytes } from '../storage/snapshots/snapshot-file.ts'
import { OpenSnapshot } from '../storage/snapshots/stored-snapshot.ts'
import { decodeStore } from '../store/snapshot.ts'
import type { Tables } from '../store/tables.ts'
import type { CheckedBackup } from './new-directory.ts'

/**
 * Resolves with the store, or rejects with InvalidSnapshotError. Does not check the application's part, because only
 * the application knows its format.
 */
export async function checkContents(disk: ReadOnlyDisk, backup: CheckedBackup): Promise<Tables> {
  const store = await load(disk, backup)
  if (store.version <= newestVersion) return store
  const problem = `it has cluster version ${store.version}, and this release supports versions up to ${newestVersion}`
  throw new InvalidSnapshotError(`Cannot restore ${backup.path}: ${problem}. Install the release that has written it.`)
}

async function load(disk: ReadOnlyDisk, { path, verified }: CheckedBackup): Promise<Tables> {
  const source = await OpenSnapshot.open(disk, path, verified)
  /** End offset of each chunk's content within the store. */
  const ends: number[] = []
  async function* noted() {
    for await (const chunk of source.store()) {
      ends.push((ends.at(-1) ?? 0) + chunk.length)
      yield chunk
    }
  }
  try {
    return await decodeStore(noted(), verified.metadata, nextTurn)
  } catch (error) {
    if (!(error instanceof InvalidSnapshotError)) throw error
    const offset = error.offset ?? 0
    const chunkHeads = 1 + ends.filter((end) => end <= offset).length
    const place = `damaged at offset ${verified.storeOffset + chunkHeads * chunkHeadBytes + offset}`
    const message = `Cannot restore ${path}: ${place}. ${error.message} Nothing was changed; restore another backup.`
    throw new InvalidSnapshotError(message, { cause: error })
  } finally {
    await source.close()
  }
}
