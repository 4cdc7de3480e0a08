// The plan of a plain `restore`: one backup, as it is.

import type { ReadOnlyDisk } from '../storage/disk/disk.ts'
import { tryDecodePart } from '../storage/snapshots/application-part.ts'
import { OpenSnapshot } from '../storage/snapshots/stored-snapshot.ts'
import { lastUnskipped } from '../store/listeners.ts'
import type { NextTurn } from '../store/snapshot.ts'
import { type CheckedBackup, checkBackup, checkContents } from './check-backup.ts'
import type { Kept } from './keeping.ts'
import type { ClusterPlan } from './plan.ts'

export interface RestorePlan extends ClusterPlan, Pick<Kept, 'positions'> {
  readonly backup: CheckedBackup
  /** Whether a member of the old cluster had a listener. */
  readonly hasListeners: boolean
}

/**
 * Verifies one backup and plans its restore. Rejects with FatalError or InvalidSnapshotError. The caller must close the
 * plan.
 */
export async function planRestore(disk: ReadOnlyDisk, path: string, nextTurn: NextTurn): Promise<RestorePlan> {
  const backup = await checkBackup(disk, path)
  const { listeners } = await checkContents(disk, backup, nextTurn)
  const opened = await OpenSnapshot.open(disk, path, backup.verified)
  try {
    const part = await tryDecodePart(opened.application())
    const { lastIncluded, timestampMs, clusterTimeMs } = opened.metadata
    const last = lastUnskipped(listeners, listeners.lastCommand)
    return {
      backup,
      last: { ...lastIncluded, timestampMs, clusterTimeMs },
      known: lastIncluded,
      hasState: part !== null && part?.origin !== 'none',
      hasListeners: listeners.members.length > 0,
      positions: last === 0 ? null : { first: part?.kept?.after ?? last, last },
      store: () => opened.store(),
      application: () => opened.application(),
      close: () => opened.close(),
    }
  } catch (error) {
    await opened.close()
    throw error
  }
}
