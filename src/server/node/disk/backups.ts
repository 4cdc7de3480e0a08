// Takes a backup, and says whether a majority has confirmed it. A confirmed backup holds every write that was
// acknowledged before the request. Without a majority, an older backup is better than none, but it must say so.

import { SnapshotError } from '../../base/errors.ts'
import type { Node, OpenBackup, TakenSnapshot } from '../contract.ts'

/** How long a backup waits for a majority to confirm it. This is longer than an election. */
const confirmMs = 10_000

interface Steps extends Pick<Node, 'readBarrier'> {
  /** The time of the last entry that the store has applied. */
  lastWriteMs(): number
  /** Whether another program has destroyed a file of this node. */
  hasLostFile(): boolean
  take(): Promise<TakenSnapshot>
  open(): Promise<OpenBackup>
}

/** Tries to catch up with a majority, takes a snapshot, and opens it. Rejects with SnapshotError. */
export async function takeBackup({ readBarrier, lastWriteMs, hasLostFile, take, open }: Steps): Promise<OpenBackup> {
  const advice = () => (hasLostFile() ? keepRunning : copyDirectory)
  const unconfirmedAfter = (await isConfirmedByMajority(readBarrier)) ? null : new Date(lastWriteMs()).toISOString()
  const { warning: lack = null } = await take().catch((error: unknown) => {
    if (unconfirmedAfter === null || !(error instanceof SnapshotError) || error.code !== 'storage-full') throw error
    // Do not report `storage-full`, because callers would then delete older backups to free space. Those backups may
    // hold more writes than this unconfirmed backup.
    const message = `Cannot take a backup: the disk is full, and no majority has confirmed this node. ${advice()}`
    throw new SnapshotError('snapshot-failed', message, { cause: error })
  })
  const backup = await open()
  const old = `No majority has confirmed this backup, so it may lack every write after ${unconfirmedAfter}. ${advice()}`
  const warning = unconfirmedAfter === null ? lack : lack === null ? old : `${old}. ${lack}`
  return { ...backup, snapshot: { ...backup.snapshot, warning }, unconfirmedAfter }
}

/** Tries to catch up with every write that is acknowledged by now. */
export function isConfirmedByMajority(readBarrier: Node['readBarrier']): Promise<boolean> {
  return readBarrier('store', confirmMs).then(
    () => true,
    () => false,
  )
}

const keepRunning =
  'Do not stop this node, because it has lost a file, and its memory may be the last copy. Take a backup on every member'
const copyDirectory = 'If the majority is lost, stop this node and copy its data directory, which may hold later writes'
