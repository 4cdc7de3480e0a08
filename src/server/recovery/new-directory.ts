// Creates the data directory of a node that begins a new cluster with earlier data: a backup, or what one member has
// left. A marker file exists until the directory is complete, and no node starts while it exists. The directory must be
// empty, or have the marker of an interrupted attempt. Memory use does not grow with the state.

import { some } from '../../common/words.ts'
import { exitCodes, FatalError, hasCode, InvalidSnapshotError, StorageFullError } from '../base/errors.ts'
import type { SnapshotFile, StoredSnapshot } from '../node/ports.ts'
import { type Configuration, memberId } from '../raft/configuration.ts'
import type { Entry, EntryId } from '../raft/entry.ts'
import type { SnapshotMetadata } from '../raft/snapshot.ts'
import { diskFailure } from '../storage/damage.ts'
import {
  isOldDirectoryName,
  refuseHalfReplaced,
  restoringName,
  undoneName,
} from '../storage/directory/judge-directory.ts'
import { isLockName } from '../storage/directory/lock-owner.ts'
import { createFirstSegment, createSnapshot, isRemains } from '../storage/directory/open-directory.ts'
import type { Disk, ReadOnlyDisk } from '../storage/disk/disk.ts'
import { createDurably, isDiskFull, temporaryEnding } from '../storage/disk/disk.ts'
import { Space } from '../storage/disk/space.ts'
import { foundingDigest } from '../storage/founding-digest.ts'
import { isCount } from '../storage/little-endian.ts'
import { Log } from '../storage/log/log.ts'
import { findLog } from '../storage/log/recover-log.ts'
import { logIdentity } from '../storage/log/segment.ts'
import { Cursor } from '../storage/small-files/cursor.ts'
import { openListenerFile } from '../storage/small-files/listener-file.ts'
import { Metafile } from '../storage/small-files/metafile.ts'
import { newcomerFiles } from '../storage/small-files/newcomer-file.ts'
import type { Survivor } from './survivor.ts'

export interface RestoreOptions {
  readonly disk: Disk
  readonly directory: string
  /** Identity of this node, which is the only member of the new cluster. */
  readonly identity: {
    readonly cluster: string
    /** This node's NODE_ID. */
    readonly name: string
    readonly peerAddress: string
    /** 64 random bits in hexadecimal. */
    readonly incarnation: string
  }
  readonly state: Pick<StoredSnapshot, 'store' | 'application'> & {
    readonly metadata: Omit<SnapshotMetadata, 'configuration'>
  }
  /** The new log begins after this index, and the first leader has a later term. */
  readonly after: EntryId
  /** The first entries of the new log, which follow `after.index`. */
  readonly entries: readonly Entry[]
  /** How far commands were already delivered to this machine's application or listener. Default: unknown. */
  readonly delivered?: (Survivor['cursor'] & Pick<Survivor, 'place'>) | undefined
  readonly segmentBytes: number
  /** Throws when the directory may no longer be written. */
  readonly mayGoOn: () => void
}

/** Rejects with FatalError (dataError) unless the directory is empty or holds an interrupted restore. Only reads. */
export async function refuseUsed(disk: ReadOnlyDisk, directory: string): Promise<void> {
  const names = await namesIn(disk, directory)
  refuseHalfReplaced(directory, names)
  const isInterrupted = names.includes(restoringName)
  const used = names.filter((name) => !isHarmless(name) && !(isInterrupted && isRemains(name)))
  if (used.length === 0) return
  throw new FatalError(
    exitCodes.dataError,
    `Cannot create a node in ${directory}: it holds ${some(used, 3)}. Nothing was changed; add --replace, which keeps the old files, or choose an empty directory.`,
  )
}

/**
 * Resolves with the snapshot that the node begins with, when the whole directory is durable. No other process may write
 * to it meanwhile. Rejects with StorageFullError when the disk is full. After any failure, the restore may be repeated.
 */
export async function restoreDirectory(options: RestoreOptions): Promise<SnapshotFile> {
  const { disk, directory, identity, after, mayGoOn } = options
  await refuseUsed(disk, directory)
  if (!isCount(after.index, 1) || !isCount(after.term, 1)) {
    const message = `Cannot create a node in ${directory}: no index is left after ${after.index}, or no term after ${after.term}.`
    throw new InvalidSnapshotError(message)
  }
  try {
    await createDurably(disk, directory, restoringName, (file) => file.write(notice, 0))
    await removeRemains(disk, directory)
    const snapshot = await copyState(options)
    mayGoOn()
    await createLog(options, snapshot.lastIncluded)
    mayGoOn()
    await saveDelivered(options)
    const { cluster, name, incarnation } = identity
    const foundingConfiguration = singleVoterConfiguration(identity)
    const digest = foundingDigest(foundingConfiguration, snapshot)
    const origin = { founders: {}, foundingDigest: digest, after, joinedIndex: 0 }
    const own = { cluster, nodeId: memberId(name, incarnation), incarnation }
    const created = { ...own, foundingConfiguration, ...origin, restoredFrom: snapshot }
    const metafile = await Metafile.create(disk, directory, created, after.term)
    await metafile.close()
    await disk.remove(`${directory}/${restoringName}`)
    await disk.syncDirectory(directory)
    return snapshot
  } catch (error) {
    if (isDiskFull(error) || error instanceof StorageFullError) {
      await removeRemains(disk, directory).catch(() => {})
      const message = `Cannot create a node in ${directory}: the disk is full. Free some disk space, and try again.`
      throw new StorageFullError(message, { cause: error })
    }
    throw diskFailure(`create a node in ${directory}`, error)
  }
}

const notice = Buffer.from(
  'A node is being created here from earlier data, or this was interrupted. If it was interrupted, run the same command again.\n',
)

function singleVoterConfiguration({ name, incarnation, peerAddress }: RestoreOptions['identity']): Configuration {
  return { members: [{ id: memberId(name, incarnation), peerAddress, role: 'voter' }] }
}

/** Writes the restored state as the new cluster's first snapshot, with a new index and this node as the only member. */
function copyState({ disk, directory, state, after, identity, mayGoOn }: RestoreOptions): Promise<SnapshotFile> {
  const { index } = after
  const { timestampMs, clusterTimeMs } = state.metadata
  const lastIncluded = { index, term: state.metadata.lastIncluded.term }
  const configuration = { index, configuration: singleVoterConfiguration(identity) }
  async function* whileAllowed(part: AsyncIterable<Uint8Array>) {
    for await (const piece of part) {
      mayGoOn()
      yield piece
    }
  }
  return createSnapshot(
    disk,
    directory,
    identity.cluster,
    { lastIncluded, timestampMs, clusterTimeMs, configuration },
    { store: () => whileAllowed(state.store()), application: () => whileAllowed(state.application()) },
  )
}

/** Creates the new log, which begins after `base`, with the same Log class that a running node uses. */
async function createLog(options: RestoreOptions, base: EntryId): Promise<void> {
  const { disk, directory, identity, segmentBytes, entries } = options
  const logOf = logIdentity(identity.cluster, identity.incarnation)
  await createFirstSegment(disk, directory, logOf, segmentBytes)
  const ignore = () => {}
  const noReserve = { reserveBytes: 0, besideBytes: 0, after: () => ignore, onSpace: ignore }
  const space = await Space.open({ disk, directory, ...noReserve, onFailure: ignore })
  // Close the disk-space watcher first. Otherwise the log would wait for space on a full disk instead of failing.
  await space.close()
  const log = await Log.open(
    { disk, reading: disk, space, directory, identity: logOf, segmentBytes, onFailure: ignore },
    await findLog(disk, directory),
  )
  try {
    log.forgetAll(base.index)
    await log.beginAfter(base)
    await log.append(entries, () => Number.POSITIVE_INFINITY)
    await log.mark()
  } finally {
    await log.close()
  }
}

/** Saves in the new directory how far commands were already delivered to this machine's application or listener. */
async function saveDelivered({ disk, directory, delivered }: RestoreOptions): Promise<void> {
  if (delivered?.place) {
    const file = await openListenerFile(disk, directory)
    await file.save(delivered.place)
    await file.close()
  }
  // Create the cursor file only if there is something to save. Its existence means that this node has had webhooks.
  if (!delivered?.trustedFrom) return
  const cursor = await Cursor.open(disk, directory)
  await cursor.trust.save(delivered.trustedFrom)
  await cursor.close()
}

/** Removes everything that a restore creates, except the marker file. */
async function removeRemains(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) {
    if (isRemains(name) && name !== restoringName) await disk.remove(`${directory}/${name}`)
  }
  await disk.syncDirectory(directory)
}

/**
 * Whether an unused data directory may hold this file: the lock, old directories, `lost+found`, or leftovers of a
 * barely started node or restore.
 */
function isHarmless(name: string): boolean {
  const names = [...newcomerFiles, 'lost+found', undoneName, restoringName + temporaryEnding]
  return names.includes(name) || isLockName(name) || isOldDirectoryName(name)
}

/** Lists the names of the files in a directory. Empty when the directory does not exist. */
async function namesIn(disk: ReadOnlyDisk, directory: string): Promise<string[]> {
  try {
    return await disk.list(directory)
  } catch (error) {
    if (hasCode(error, 'ENOENT')) return []
    throw diskFailure(`look into ${directory}`, error)
  }
}
