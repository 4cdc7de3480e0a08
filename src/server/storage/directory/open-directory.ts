// Opens a data directory, or founds a new one. The first segment of the log is created before the metafile, and each
// file appears complete or not at all. So a directory without a metafile, whose log was never written, was not founded
// yet. The log is changed only after everything has been checked.
//
// A cluster's log may begin at a high index (raft/beginning.ts). Each directory then begins with the same empty
// snapshot. The metafile counts the node's starts. It counts this one only after the checks, and never counts a process
// that only reads or restores.

import { exitCodes, FatalError, messageOf } from '../../base/errors.ts'
import type { Beginning, Run, SnapshotFile, StoredSnapshot } from '../../node/ports.ts'
import { type Configuration, nodeName } from '../../raft/configuration.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import type { Recovered } from '../../raft/work.ts'
import type { Disk } from '../disk/disk.ts'
import { copyEnding, createDurably, isDiskFull, temporaryEnding, withFile } from '../disk/disk.ts'
import { isErasureMark } from '../erasure.ts'
import { foundingDigest } from '../founding-digest.ts'
import { settleLog } from '../log/recover-log.ts'
import type { LogIdentity } from '../log/segment.ts'
import { encodeSegmentHeader, logIdentity, segmentName, segmentNumber } from '../log/segment.ts'
import { isReplacedStateName } from '../replaced-states.ts'
import { cursorName } from '../small-files/cursor.ts'
import { listenerName } from '../small-files/listener-file.ts'
import type { Identity, MetafileContent } from '../small-files/metafile.ts'
import { Metafile, metafileName } from '../small-files/metafile.ts'
import { newcomerFiles } from '../small-files/newcomer-file.ts'
import { pastName } from '../small-files/past-file.ts'
import { resultsName } from '../small-files/results-file.ts'
import { smallCacheNames } from '../small-files/small-caches.ts'
import { SnapshotEncoder, snapshotId, snapshotName } from '../snapshots/snapshot-file.ts'
import { isIncomingName, writeSnapshot } from '../snapshots/snapshot-store.ts'
import {
  type JudgedDirectory,
  judgeContents,
  refuseHalfRestored,
  refuseShortLog,
  refuseWithoutMetafile,
  restoringName,
} from './judge-directory.ts'

/**
 * The identity that this node should have. An existing directory keeps its stored identity, and is refused if its
 * cluster name or node name differs.
 */
export interface WantedIdentity {
  readonly cluster: string
  /** The node id for a new directory. An existing directory keeps its id, which only has to have the same node name. */
  readonly nodeId: NodeId
  /** 64 random bits in hexadecimal, used in a new directory. */
  readonly newIncarnation: string
  /**
   * The members with which the cluster was founded, to be stored in a new directory. Null when the directory exists.
   */
  readonly foundingConfiguration: Configuration | null
  /**
   * How the cluster was founded, and when this node joined it. A new directory needs this unless this node founds a new
   * cluster alone.
   */
  readonly origin?: Pick<Identity, 'founders' | 'foundingDigest' | 'joinedIndex'> & Partial<Pick<Identity, 'after'>>
  /** The state before the first command, for a new directory whose log begins after `origin.after`. */
  readonly emptyState?: Pick<StoredSnapshot, 'store' | 'application'>
}

export interface DirectoryOptions {
  readonly disk: Disk
  readonly directory: string
  readonly identity: WantedIdentity
  /** 64 random bits in hexadecimal, drawn for this process. */
  readonly newRunId: string
  /** How long this node guarantees its leader to elect no other (raft/lease.ts). Default: 0, without LEASE_READS. */
  readonly leaseMs?: number
  /** An id that changes with each boot of the machine. Null or absent when the system has no such id. */
  readonly bootId?: string | null
  /** Size of a log segment. A start reads one segment at a time into memory. */
  readonly segmentBytes: number
}

/** An open data directory. If `isLogSuperseded` is set, `recovered` already begins after the newest snapshot. */
export interface OpenedDirectory extends JudgedDirectory {
  readonly metafile: Metafile
  readonly recovered: Recovered
  readonly run: Run
  readonly promisedMs: number | null
  readonly isNew: boolean
  /** The files that the directory held before it was opened. */
  readonly names: readonly string[]
}

/** Opens and checks the data directory, or creates the files of a new node. Records this start in the metafile. */
export async function openDirectory(options: DirectoryOptions): Promise<OpenedDirectory> {
  const { disk, directory } = options
  await disk.makeDirectory(directory)
  const names = await disk.list(directory)
  refuseHalfRestored(directory, names)
  for (const name of names)
    if (name.endsWith(temporaryEnding) && isRemains(name)) await disk.remove(`${directory}/${name}`)
  const isNew = !names.includes(metafileName)
  const metafile = isNew
    ? await found(options).catch((error) => refuseOnFullDisk(options, error))
    : await Metafile.open(disk, directory)
  for (const name of newcomerFiles) if (names.includes(name)) await disk.remove(`${directory}/${name}`)
  const { content } = metafile
  checkIdentity(options, content.identity)
  const judged = await judgeContents(disk, directory, content)
  refuseShortLog(directory, judged)
  const recovered = recoveredOf(content, judged)
  const { promisedMs } = content
  // Record a torn log in the metafile first. Once the torn tail is cut off, nothing else would show the tear.
  const start = { bootId: options.bootId ?? null, isTorn: judged.scanned.torn !== null }
  const run = await metafile.beginRun(options.newRunId, options.leaseMs ?? 0, start)
  await settleLog(disk, directory, judged.scanned)
  return { ...judged, metafile, recovered, run, promisedMs, isNew, names }
}

/** Whether the directory belongs to a node. Such a node knows the cluster's members. */
export async function isFounded(disk: Disk, directory: string): Promise<boolean> {
  const names = await disk.list(directory)
  // Refuse an unfinished restore. Otherwise this node would tell the other nodes that it is empty.
  refuseHalfRestored(directory, names)
  return names.includes(metafileName)
}

/** Creates the files of a new node: the first log segment, an empty snapshot if needed, and last the metafile. */
async function found(options: DirectoryOptions): Promise<Metafile> {
  const { disk, directory, segmentBytes } = options
  await refuseWithoutMetafile(disk, directory, await disk.list(directory))
  const { cluster, nodeId, newIncarnation: incarnation, origin, emptyState } = options.identity
  const foundingConfiguration = options.identity.foundingConfiguration ?? { members: [] }
  const alone = { founders: {}, foundingDigest: foundingDigest(foundingConfiguration), joinedIndex: 0 }
  const identity: Identity = {
    cluster,
    nodeId,
    incarnation,
    foundingConfiguration,
    restoredFrom: null,
    after: { index: 0, term: 0 },
    ...(origin ?? alone),
  }
  await createFirstSegment(disk, directory, logIdentity(cluster, incarnation), segmentBytes)
  // Remove leftovers. An interrupted first start may have left another cluster's first snapshot. An old
  // `erased-<index>` marker would make the node skip a later erasure of deleted data.
  for (const name of await disk.list(directory))
    if (snapshotId(name) !== null || isErasureMark(name)) await disk.remove(`${directory}/${name}`)
  const beginning = beginningOf(identity)
  if (beginning.index === 0 || !beginning.isEmpty || emptyState === undefined)
    return Metafile.create(disk, directory, identity)
  const { index, term } = identity.after
  const configuration = { index, configuration: foundingConfiguration }
  const metadata = { lastIncluded: identity.after, timestampMs: 0, clusterTimeMs: 0, configuration }
  await createSnapshot(disk, directory, cluster, metadata, emptyState)
  return Metafile.create(disk, directory, identity, term)
}

/** Returns the index after which the cluster's log begins, and whether the cluster began without any data. */
export function beginningOf({ founders, after: { index } }: Identity): Beginning {
  return { index, isEmpty: index === 0 || Object.keys(founders).length > 0 }
}

/** Whether this is the empty first snapshot of a cluster that began without data, and not from a restore. */
export function holdsNothing(identity: Identity, snapshot: SnapshotFile | null): boolean {
  const { index, isEmpty } = beginningOf(identity)
  return isEmpty && snapshot?.lastIncluded.index === index
}

/** Creates the snapshot with which a new log begins. */
export async function createSnapshot(
  disk: Disk,
  directory: string,
  cluster: string,
  metadata: SnapshotMetadata,
  { store, application }: Pick<StoredSnapshot, 'store' | 'application'>,
): Promise<SnapshotFile> {
  const encoder = new SnapshotEncoder(cluster, metadata)
  const parts = [store(), application()]
  await createDurably(disk, directory, snapshotName(metadata.lastIncluded), (file) =>
    writeSnapshot(file, encoder, parts),
  )
  return encoder.file
}

/** Creates the first log segment, the slowest part of a founding. A node does this while it waits for its cluster. */
export async function prepareLog(
  disk: Disk,
  directory: string,
  { cluster, incarnation }: Pick<Identity, 'cluster' | 'incarnation'>,
  segmentBytes: number,
): Promise<void> {
  await refuseWithoutMetafile(disk, directory, await disk.list(directory))
  await createFirstSegment(disk, directory, logIdentity(cluster, incarnation), segmentBytes).catch((error) =>
    refuseOnFullDisk({ directory, segmentBytes }, error),
  )
}

/** Creates the first segment of a log that was never written. Does nothing when the right segment already exists. */
export async function createFirstSegment(
  disk: Disk,
  directory: string,
  log: LogIdentity,
  segmentBytes: number,
): Promise<void> {
  const header = encodeSegmentHeader(log, 1)
  const segments = (await disk.list(directory)).filter((name) => segmentNumber(name) !== null)
  if (segments.length === 1 && (await beginsWith(disk, `${directory}/${segments[0]}`, header, segmentBytes))) return
  for (const name of segments) await disk.remove(`${directory}/${name}`)
  await createDurably(disk, directory, segmentName(1), async (file) => {
    file.write(header, 0)
    await file.zeroFill(header.length, segmentBytes)
  })
}

/** Whether the file begins with `header` and has exactly the size `sizeBytes`. */
function beginsWith(disk: Disk, path: string, header: Buffer, sizeBytes: number): Promise<boolean> {
  return withFile(disk.open(path, 'read'), async (file) => {
    const begin = Buffer.alloc(header.length)
    await file.read(begin, 0)
    return begin.equals(header) && (await file.size()) === sizeBytes
  })
}

/** Throws a FatalError if `cause` is a full disk, and otherwise `cause`. A later start begins the founding again. */
function refuseOnFullDisk(
  { directory, segmentBytes }: Pick<DirectoryOptions, 'directory' | 'segmentBytes'>,
  cause: unknown,
): never {
  if (!isDiskFull(cause)) throw cause
  const need = `It needs about ${Math.ceil(segmentBytes / 2 ** 20)} MiB: free some disk space and start again.`
  throw new FatalError(exitCodes.ioError, `Cannot create a node in ${directory}: ${messageOf(cause)}. ${need}`, {
    cause,
  })
}

/** Whether an interrupted start, stop or restore may have left a file with this name, or its temporary version. */
export function isRemains(name: string): boolean {
  const finished = name.endsWith(temporaryEnding) ? name.slice(0, -temporaryEnding.length) : name
  return (
    [metafileName, cursorName, listenerName, resultsName, pastName, restoringName].includes(finished) ||
    smallCacheNames.includes(finished) ||
    (finished !== name && isReplacedStateName(name)) ||
    segmentNumber(finished) !== null ||
    snapshotId(finished) !== null ||
    isErasureMark(name) ||
    name.endsWith(copyEnding) ||
    isIncomingName(name)
  )
}

/** Throws if the data directory belongs to another cluster name or node name than the configured ones. */
function checkIdentity({ directory, identity: wanted }: DirectoryOptions, stored: Identity): void {
  for (const [what, mine, theirs] of [
    ['cluster', wanted.cluster, stored.cluster],
    ['node', nodeName(wanted.nodeId), nodeName(stored.nodeId)],
  ]) {
    if (mine === theirs) continue
    throw new FatalError(
      exitCodes.dataError,
      `Cannot use the data directory ${directory} for ${what} ${mine}: it belongs to ${what} ${theirs}. Set the ${what} back to ${theirs}, or choose an empty directory.`,
    )
  }
}

/** Returns the state with which Raft starts: term, vote, newest snapshot, range of the log and configurations. */
export function recoveredOf(
  { hardState, identity }: MetafileContent,
  { snapshots, isLogSuperseded, scanned }: JudgedDirectory,
): Recovered {
  const snapshot = snapshots.newest?.metadata ?? null
  const contents = isLogSuperseded ? null : scanned.contents
  const founding = { index: 0, configuration: identity.foundingConfiguration }
  const { lastIncluded, timestampMs, clusterTimeMs, configuration } = snapshot ?? {
    lastIncluded: { index: 0, term: 0 },
    timestampMs: 0,
    clusterTimeMs: 0,
    configuration: founding,
  }
  const base = contents?.base ?? lastIncluded
  return {
    hardState,
    snapshot,
    base,
    termRuns: contents?.termRuns ?? [],
    lastIndex: contents?.lastIndex ?? base.index,
    lastTimes: {
      timestampMs: Math.max(contents?.lastTimes.timestampMs ?? 0, timestampMs),
      clusterTimeMs: Math.max(contents?.lastTimes.clusterTimeMs ?? 0, clusterTimeMs),
    },
    configurations: [
      configuration,
      ...(contents?.configurations.filter((one) => one.index > lastIncluded.index) ?? []),
    ],
  }
}
