// Inspects a data directory without changing it, and says what the next start would do. It decides with the same code
// as the start. What it read is reported even if the start would refuse the directory.

import { basename } from 'node:path'
import type { Entry } from '../../raft/entry.ts'
import { DamageError } from '../damage.ts'
import { fileSize, type ReadOnlyDisk } from '../disk/disk.ts'
import type { LogContents } from '../log/log-contents.ts'
import { LogReader } from '../log/log-reader.ts'
import type { DurableMark, ScannedLog, SegmentContents, TornTail } from '../log/recover-log.ts'
import { tornTailOf } from '../log/recover-log.ts'
import { segmentNumber } from '../log/segment.ts'
import { readCursor } from '../small-files/cursor.ts'
import { checkKnownPeers } from '../small-files/known-peers.ts'
import { readListenerPlace } from '../small-files/listener-file.ts'
import type { MetafileContent } from '../small-files/metafile.ts'
import { metafileFormat, metafileName } from '../small-files/metafile.ts'
import type { SlotState } from '../small-files/slot-file.ts'
import { slotStates } from '../small-files/slot-file.ts'
import { snapshotsIn, verifyNamed } from '../snapshots/recover-snapshots.ts'
import { SnapshotFileError, snapshotName } from '../snapshots/snapshot-file.ts'
import { judgeDirectory, type Reading, refuseShortLog } from './judge-directory.ts'
import { withNewestSnapshot } from './refused-start.ts'

export interface Inspection {
  readonly metafile: InspectedMetafile | null
  /** The directory's snapshots, in ascending order. */
  readonly snapshots: readonly InspectedSnapshot[]
  readonly segments: readonly InspectedSegment[]
  /** The file position up to which the log is known to have been durable. Null when no batch of the log records one. */
  readonly mark: DurableMark | null
  /** Range of the entries that were read, up to the damage if there is any. Null when none were read. */
  readonly log: { readonly firstIndex: number; readonly lastIndex: number } | null
  /** The log does not hold the last entry of the newest snapshot, so the next start replaces the log. */
  readonly isLogSuperseded: boolean
  readonly verdict: Verdict
  /** Entries that were read, without those that were replaced. Ends where the readable log ends. */
  entries(from: number, through: number): AsyncGenerator<Entry>
}

export interface InspectedMetafile {
  readonly slots: readonly SlotState[]
  readonly content: MetafileContent | null
}

export interface InspectedSnapshot {
  readonly name: string
  readonly index: number
  readonly term: number
  readonly sizeBytes: number
  /** Where and how the snapshot's file is damaged. Null when the file is intact. */
  readonly damage: { readonly offset: number | null; readonly problem: string } | null
}

/** One file of the log, as the inspection found it. A segment that was not read reports no batches and no entries. */
export interface InspectedSegment extends SegmentContents {
  readonly name: string
  readonly number: number
  readonly sizeBytes: number
  /** `unread`: the scan ended before this segment. `unused`: created in advance. */
  readonly state: 'sound' | 'torn' | 'damaged' | 'unused' | 'unread'
}

export type Verdict =
  | { readonly kind: 'sound' }
  /** The directory has no node yet. The next start would create one. */
  | { readonly kind: 'new' }
  /** The next start cuts off the torn tail. It holds no entry that is known to be committed. */
  | { readonly kind: 'torn'; readonly tail: TornTail }
  /** The next start refuses the directory. */
  | { readonly kind: 'damaged'; readonly damage: DamageError }

export interface InspectOptions {
  readonly disk: ReadOnlyDisk
  readonly directory: string
  /** Another process writes to the directory, so what looks like damage may be a write in progress. */
  readonly isHeld: boolean
}

const maxInspectionsWhileHeld = 3
const readBytes = 1024 * 1024

/** Inspects a data directory without changing it. Rejects with the system's error when the disk cannot be read. */
export async function inspectDirectory({ disk, directory, isHeld }: InspectOptions): Promise<Inspection> {
  for (let look = 1; ; look++) {
    const inspection = await inspect(disk, directory)
    if (inspection.verdict.kind !== 'damaged' || !isHeld || look === maxInspectionsWhileHeld) return inspection
  }
}

async function judgeAsStart(disk: ReadOnlyDisk, directory: string, reading: Reading) {
  try {
    const judged = await judgeDirectory(disk, directory, reading)
    if (judged !== null) refuseShortLog(directory, judged)
    return judged
  } catch (error) {
    throw await withNewestSnapshot(error, disk, directory)
  }
}

/** Does the work of `inspectDirectory`. Damage is reported in the result's `verdict`, and not thrown. */
async function inspect(disk: ReadOnlyDisk, directory: string): Promise<Inspection> {
  const reading: Reading = { metafile: null, log: null }
  let isLogSuperseded = false
  let verdict: Verdict
  try {
    const judged = await judgeAsStart(disk, directory, reading)
    // Check the other files that a start reads. The results file is left out, because the node can start without it.
    await checkKnownPeers(disk, directory)
    await readCursor(disk, directory)
    await readListenerPlace(disk, directory)
    isLogSuperseded = judged?.isLogSuperseded ?? false
    const tail = tornTailOf(directory, judged?.scanned.torn ?? null)
    if (judged === null) verdict = { kind: 'new' }
    else verdict = tail === null ? { kind: 'sound' } : { kind: 'torn', tail }
  } catch (error) {
    if (!(error instanceof DamageError)) throw error
    verdict = { kind: 'damaged', damage: error }
  }
  const { metafile, log } = reading
  const contents = log?.contents ?? null
  const base = contents?.base ?? null
  return {
    metafile: await inspectMetafile(disk, directory, metafile),
    snapshots: await inspectSnapshots(disk, directory, metafile?.identity.cluster ?? null),
    segments: await inspectSegments(disk, directory, log, verdict),
    mark: log?.mark ?? null,
    log: contents && base && { firstIndex: base.index + 1, lastIndex: contents.lastIndex },
    isLogSuperseded,
    verdict,
    entries: (from, through) => entriesOf(disk, directory, contents, from, through),
  }
}

/** Returns the metafile's content and the state of each of its two copies. Null when there is no metafile. */
async function inspectMetafile(
  disk: ReadOnlyDisk,
  directory: string,
  content: MetafileContent | null,
): Promise<InspectedMetafile | null> {
  if (!(await disk.list(directory)).includes(metafileName)) return null
  return { slots: await slotStates(disk, `${directory}/${metafileName}`, metafileFormat), content }
}

async function inspectSegments(
  disk: ReadOnlyDisk,
  directory: string,
  log: ScannedLog | null,
  verdict: Verdict,
): Promise<InspectedSegment[]> {
  const segments: InspectedSegment[] = []
  for (const name of await disk.list(directory)) {
    const number = segmentNumber(name)
    if (number === null) continue
    const path = `${directory}/${name}`
    const read = log?.read.get(number)
    const state = segmentState(path, read, verdict)
    const contents = read ?? { batches: 0, usedBytes: 0, entries: null }
    segments.push({ name, number, sizeBytes: await fileSize(disk, path), state, ...contents })
  }
  return segments
}

function segmentState(path: string, read: SegmentContents | undefined, verdict: Verdict): InspectedSegment['state'] {
  if (verdict.kind === 'damaged') {
    const { damage } = verdict
    if (damage.path === path) return 'damaged'
    // Segments after the damaged one were not read. Comparing paths works, because segment names sort by number.
    if (segmentNumber(basename(damage.path)) !== null && path > damage.path) return 'unread'
  }
  if (verdict.kind === 'torn' && verdict.tail.file === path) return 'torn'
  if (read === undefined) return 'unread'
  return read.batches === 0 ? 'unused' : 'sound'
}

/** Inspects all snapshots, including those that the next start does not read. */
async function inspectSnapshots(
  disk: ReadOnlyDisk,
  directory: string,
  cluster: string | null,
): Promise<InspectedSnapshot[]> {
  const snapshots: InspectedSnapshot[] = []
  for (const id of await snapshotsIn(disk, directory)) {
    const name = snapshotName(id)
    const sizeBytes = await fileSize(disk, `${directory}/${name}`)
    const damage = await verifyNamed(disk, directory, cluster, id).then(
      () => null,
      (error: unknown) => {
        if (error instanceof SnapshotFileError) return { offset: error.offset, problem: error.problem }
        throw error
      },
    )
    // A running node shrinks a snapshot after it has removed the name, which looks like damage.
    if (damage === null || (await disk.list(directory)).includes(name))
      snapshots.push({ name, ...id, sizeBytes, damage })
  }
  return snapshots
}

/** Reads entries that a scan has found. Ends where the readable log ends. */
export async function* entriesOf(
  disk: ReadOnlyDisk,
  directory: string,
  contents: LogContents | null,
  from: number,
  through: number,
): AsyncGenerator<Entry> {
  if (contents === null || contents.base === null) return
  const reader = new LogReader(disk, directory, contents.index)
  const last = Math.min(through, contents.lastIndex)
  for (let next = Math.max(from, contents.base.index + 1); next <= last;) {
    const entries = await reader.read(next, last, readBytes)
    if (entries.length === 0) return
    yield* entries
    next += entries.length
  }
}
