// Adds the newest snapshot to the refusal of a damaged directory. An accident may have hit all members at once, and
// that snapshot may then be the best copy, which the advice to `reset` would set aside.

import { DamageError } from '../damage.ts'
import type { ReadOnlyDisk } from '../disk/disk.ts'
import { snapshotsIn, verifyNamed } from '../snapshots/recover-snapshots.ts'
import { snapshotName } from '../snapshots/snapshot-file.ts'

/** Returns other errors unchanged, and also one whose remedy gives nothing up. */
export async function withNewestSnapshot(error: unknown, disk: ReadOnlyDisk, directory: string): Promise<unknown> {
  if (!(error instanceof DamageError) || !error.advisesReset) return error
  for (const id of (await snapshotsIn(disk, directory).catch(() => [])).reverse()) {
    const { metadata } = (await verifyNamed(disk, directory, null, id).catch(() => null)) ?? {}
    // The empty snapshot with which a cluster begins has no time.
    if (metadata === undefined || metadata.timestampMs === 0) continue
    const time = new Date(metadata.timestampMs).toISOString()
    const found = `Its newest intact snapshot is ${directory}/${snapshotName(id)}, with the writes through ${time}.`
    const restore =
      'If no member can start, compare their snapshots with your backups, and give a copy of the newest to `raft-sidecar restore`.'
    return new DamageError(error.path, error.offset, error.problem, `${found} ${restore} ${error.remedy}`)
  }
  return error
}
