// Decides which past segments stay. These are compacted log files that `restore --until` may need (past-segments.ts).
// The oldest are deleted first, and each change is durable before the next one begins. So a crash leaves no gap.

import type { PastRule } from '../../node/ports.ts'
import { type Disk, isDiskFull, type ReadOnlyDisk, unlessMissing, withFile } from '../disk/disk.ts'
import type { DropReason } from '../disk/space.ts'
import { ShortenedError } from '../guard/guarded-file.ts'
import { findPast, isPastName, noRoomName, pastSegmentName } from './past-segments.ts'
import { recordTimesAt } from './record.ts'
import { batchHeaderAt, batchHeaderBytes, type LogIdentity, segmentHeaderBytes, segmentName } from './segment.ts'

/**
 * Fraction of the disk that must be free for a compacted segment to stay. It is lower for segments after the newest
 * backup. Backups leave at least a tenth free, so they never cause those segments to be deleted.
 */
const minFreeShare = { beforeBackup: 0.2, afterBackup: 0.05 }
/** Number of bytes at the start of a segment that are searched for its first entry. Only empty batches precede it. */
const headBytes = 4096

export interface PastOptions {
  /** The disk handle for slow background work. */
  readonly disk: Disk
  readonly directory: string
  readonly identity: LogIdentity
  readonly maxBytes: number
}

/** Where the log began again after it was replaced by a snapshot. A gap separates earlier entries from later ones. */
export interface LogRestart {
  readonly segment: number
  readonly index: number
}

/** A segment's size, and the index and time at which it begins. A field is null when the segment does not show it. */
interface Head {
  readonly sizeBytes: number
  /** A log that begins with this segment holds all entries after this index. */
  readonly baseIndex: number | null
  readonly timestampMs: number | null
}

/** Keeps compacted log segments for `restore --until`, within limits of age, size and free disk space. */
export class PastKeeper {
  readonly #options: PastOptions
  readonly #heads = new Map<number, Head>()
  #isEmpty: boolean
  #isWanted: boolean
  #oldestMs = 0
  /**
   * Log index of the newest backup. It is 0 until the node knows about its backups, so that every segment counts as
   * newer than the backup.
   */
  #backupIndex = 0
  #neededBytes = 0
  #lackedRoom: boolean
  #isCheckWaiting = false
  #restart: LogRestart
  #baseIndex: number | null = null
  #work: Promise<void> = Promise.resolve()

  /** `names` are the files of the directory. */
  constructor(options: PastOptions, names: readonly string[], restart: LogRestart | null) {
    this.#options = options
    this.#isEmpty = !names.some(isPastName)
    this.#lackedRoom = names.includes(noRoomName)
    // Keep the existing compacted segments until the first retention rule arrives (see `follow`).
    this.#isWanted = !this.#isEmpty
    this.#restart = restart ?? { segment: 0, index: 0 }
  }

  get isEmpty(): boolean {
    return this.#isEmpty
  }

  /** The index after which the past and current segments hold every entry. Null when that is unknown. */
  get baseIndex(): number | null {
    return this.#baseIndex === null ? null : Math.max(this.#baseIndex, this.#restart.index)
  }

  /** Size of the compacted segments with entries after the newest backup, which `restore --until` needs most. */
  get neededBytes(): number {
    return this.#neededBytes
  }

  /** Whether the last segment that was deleted was deleted to free disk space. */
  get lackedRoom(): boolean {
    return this.#lackedRoom
  }

  /** Records where the log began again after a snapshot. The segments before that gap are no longer worth keeping. */
  restarted(restart: LogRestart): void {
    this.#restart = restart
  }

  /**
   * Deletes the compacted segments that the given retention rule, the size limit or the free space no longer allows.
   */
  async follow({ isWanted, oldestMs, backupIndex = Number.POSITIVE_INFINITY }: PastRule): Promise<void> {
    this.#isWanted = isWanted ?? this.#isWanted
    this.#oldestMs = oldestMs
    this.#backupIndex = isWanted === null ? 0 : backupIndex
    // While the disk hangs, checks must not pile up.
    if (this.#isCheckWaiting || (!this.#isWanted && this.#isEmpty)) return
    this.#isCheckWaiting = true
    await this.#inTurn(() => {
      this.#isCheckWaiting = false
      return this.#isWanted ? this.#trim() : this.#drop('unwanted')
    })
  }

  /**
   * Renames the log's oldest segment so that it stays for `restore --until`, or removes it if it is unwanted or the
   * disk lacks room. The call may be repeated after a failure.
   */
  retire(number: number, hasRoom: () => boolean): Promise<void> {
    const { disk, directory, maxBytes } = this.#options
    const name = segmentName(number)
    return this.#inTurn(async () => {
      const isWanted = this.#isWanted && maxBytes > 0 && (await this.#leadsToLog(number))
      if (isWanted && hasRoom()) {
        this.#isEmpty = false
        await disk.rename(`${directory}/${name}`, `${directory}/${pastSegmentName(number)}`).catch(unlessMissing)
        await disk.syncDirectory(directory)
        await this.#trim()
      } else {
        const reason = isWanted ? 'no room' : 'unwanted'
        await this.#drop(reason)
        await this.#remove(name)
        await this.#note(reason)
      }
    })
  }

  /** Removes all past segments. */
  drop(reason: DropReason): Promise<void> {
    return this.#inTurn(() => this.#drop(reason))
  }

  /** Resolves when no work is in progress. */
  settled(): Promise<void> {
    return this.#work
  }

  /** Runs `work` after all earlier work has ended, so that changes of the files never overlap. */
  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#work.then(work)
    this.#work = done.catch(() => {})
    return done
  }

  /**
   * Whether no gap lies between this segment and the current log. False if a snapshot replaced the log in the middle of
   * this segment. After a restart, only the head of each segment is read, so that gap would be missed.
   */
  async #leadsToLog(number: number): Promise<boolean> {
    const { segment, index } = this.#restart
    if (number !== segment) return number > segment
    return ((await this.#head(number, segmentName(number))).baseIndex ?? 0) >= index
  }

  /** Deletes all compacted segments, and records whether lack of space was the reason. */
  async #drop(reason: DropReason): Promise<void> {
    const { disk, directory } = this.#options
    this.#baseIndex = null
    this.#neededBytes = 0
    this.#heads.clear()
    if (this.#isEmpty) return
    for (const name of (await disk.list(directory)).filter(isPastName)) await this.#remove(name)
    this.#isEmpty = true
    await this.#note(reason)
  }

  /**
   * Records in a marker file whether past segments were deleted for lack of space. `restore --until` and the next run
   * report that reason.
   */
  async #note(reason: DropReason): Promise<void> {
    const { disk, directory } = this.#options
    if (this.#lackedRoom === (reason === 'no room')) return
    this.#lackedRoom = reason === 'no room'
    const path = `${directory}/${noRoomName}`
    try {
      await (this.#lackedRoom ? (await disk.open(path, 'create')).close() : disk.remove(path))
    } catch (error) {
      if (!isDiskFull(error)) unlessMissing(error)
    }
  }

  /**
   * Deletes the oldest compacted segments that exceed the limits of age, size or free space. Lists the directory each
   * time, because an operator may delete such segments.
   */
  async #trim(): Promise<void> {
    const { disk, directory, maxBytes } = this.#options
    const names = await disk.list(directory)
    const { past: found, firstOfLog } = findPast(names)
    const past = found.filter((number) => number >= this.#restart.segment)
    const heads: Head[] = []
    for (const number of past) heads.push(await this.#head(number, pastSegmentName(number)))
    let bytes = heads.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    heads.push(await this.#head(firstOfLog, segmentName(firstOfLog)))
    this.#baseIndex = heads[0]?.baseIndex ?? null
    const useful = new Set(past.map(pastSegmentName))
    for (const name of names) if (isPastName(name) && !useful.has(name)) await this.#remove(name)
    // A segment holds entries after the backup if the next segment begins after the backup's index.
    const isNeeded = (at: number) => (heads[at + 1]?.baseIndex ?? Number.POSITIVE_INFINITY) > this.#backupIndex
    this.#neededBytes = heads.slice(0, -1).reduce((sum, { sizeBytes }, at) => sum + (isNeeded(at) ? sizeBytes : 0), 0)
    for (const [at, number] of past.entries()) {
      const [head, next] = heads.slice(at, at + 2) as [Head, Head]
      // A segment's age is taken from the first entry of the next segment, which was written when this one ended.
      const isRecent = (next.timestampMs ?? head.timestampMs ?? 0) >= this.#oldestMs
      const isWanted = isRecent && head.baseIndex !== null && bytes <= maxBytes
      if (isWanted && (await this.#hasFreeShare(minFreeShare[isNeeded(at) ? 'afterBackup' : 'beforeBackup']))) return
      this.#baseIndex = next.baseIndex
      this.#heads.delete(number)
      await this.#remove(pastSegmentName(number))
      await this.#note(isWanted ? 'no room' : 'unwanted')
      bytes -= head.sizeBytes
      this.#neededBytes = Math.min(this.#neededBytes, bytes)
    }
    this.#isEmpty = true
  }

  /** Whether at least this fraction of the disk is free. */
  async #hasFreeShare(share: number): Promise<boolean> {
    const { freeBytes, totalBytes } = await this.#options.disk.room(this.#options.directory)
    return freeBytes >= totalBytes * share
  }

  /** Returns a segment's size, and the index and time at which it begins. */
  async #head(number: number, name: string): Promise<Head> {
    const head = this.#heads.get(number) ?? (await readSegmentHead(this.#options, number, name))
    // Cache the result only for a compacted segment, because a segment of the current log may still grow.
    if (isPastName(name)) this.#heads.set(number, head)
    return head
  }

  /** Durably removes a file of the data directory. It ignores a missing file. */
  async #remove(name: string): Promise<void> {
    const { disk, directory } = this.#options
    await disk.remove(`${directory}/${name}`).catch(unlessMissing)
    await disk.syncDirectory(directory)
  }
}

/** Reads a segment's size, and the index and time at which it begins. A missing or shortened file has size 0. */
export function readSegmentHead(
  { disk, directory, identity }: Pick<PastOptions, 'directory' | 'identity'> & { readonly disk: ReadOnlyDisk },
  segment: number,
  name: string,
): Promise<Head> {
  return withFile(disk.open(`${directory}/${name}`, 'read'), async (file) => {
    // Read twice `headBytes`, because a batch may begin at the end of the first half and have its record in the second.
    const bytes = Buffer.alloc(2 * headBytes)
    await file.read(bytes, 0)
    const sizeBytes = await file.size()
    let baseIndex: number | null = null
    for (let offset = segmentHeaderBytes; offset < headBytes;) {
      const batch = batchHeaderAt(bytes, identity, { segment, offset })
      if (batch === null) break
      offset += batchHeaderBytes
      if (batch.records > 0) {
        const { timestampMs } = recordTimesAt(bytes, offset)
        return { sizeBytes, baseIndex: baseIndex ?? batch.firstIndex, timestampMs }
      }
      if (batch.firstIndex > 0) baseIndex = batch.firstIndex - 1
      offset += batch.contentBytes
    }
    return { sizeBytes, baseIndex, timestampMs: null }
  }).catch((error: unknown) => {
    if (!(error instanceof ShortenedError)) unlessMissing(error)
    return { sizeBytes: 0, baseIndex: null, timestampMs: null }
  })
}
