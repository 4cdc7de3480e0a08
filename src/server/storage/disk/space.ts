// Decides whether the disk is full. A reserve, which is a file without meaning, keeps disk space for an emergency. The
// disk counts as full from the first write that finds no space until the reserve is complete again. Meanwhile the
// reserve is deleted, to make room for the next segment, a snapshot and the compaction after it. Writes that the node
// cannot do without are repeated until they succeed. This class also removes files that are not needed.
//
// An error of the reserve's own file never stops the node. A script may have deleted that file together with the log,
// and only a running node can put the log back.
//
// A snapshot that does not fit does not make the disk full: the log may still have room for many writes, and deletes
// make the next snapshot smaller.
//
// Past segments (compacted log files that stay for `restore --until`) never make the disk full. They are all deleted as
// soon as any write finds no space.

import { StorageFullError } from '../../base/errors.ts'
import { finishRemoval, type HeldFile } from '../../base/large-files.ts'
import { Sleeper } from '../../base/sleeper.ts'
import type { Disk } from './disk.ts'
import { createTemporary, fileSize, isDiskFull, temporaryEnding, unlessMissing } from './disk.ts'

export const reserveName = 'reserve'

// The reserve file is written in chunks with pauses between them, so that appends to the log get the disk meanwhile.
const chunkBytes = 256 * 1024
const pauseMs = 10
const cancellation = new Error('The space of the reserve is needed')

const retryMs = 500
/**
 * Number of attempts to recreate the reserve file (disk space kept for emergencies) after a snapshot has used its
 * space. Compaction must free enough space within these attempts, or the disk counts as full.
 */
const attemptsAfterLoan = 20
/**
 * Longest pause between attempts to create the file that reserves disk space. The pause grows, because a disk with a
 * quota may report free space and still refuse every attempt.
 */
const maxRetryMs = 30_000

/** Why past segments (compacted log files that stay for `restore --until`) are deleted. */
export type DropReason = 'no room' | 'unwanted'

export interface SpaceOptions {
  /** The disk handle for slow background work. */
  readonly disk: Disk
  readonly directory: string
  /** Size of the reserve, a file that is deleted to make room on a full disk. 0 when no reserve is kept. */
  readonly reserveBytes: number
  /**
   * Space that must stay free after the reserve file is created. With less, the file would be deleted again
   * immediately.
   */
  readonly besideBytes: number
  /** The compacted log files that stay for `restore --until`. A new directory has none. */
  readonly past?: { readonly isEmpty: boolean; drop(reason: DropReason): Promise<void> }
  readonly after: (delayMs: number, run: () => void) => () => void
  /** Called at each change of `isFull`, but not for its first value. */
  readonly onSpace: (isFull: boolean) => void
  /** Reports a disk failure in background work, where no caller could receive the error. */
  readonly onFailure: (error: unknown) => void
}

/** Tracks whether the disk is full, keeps a reserve file for that case, and retries writes that found no space. */
export class Space {
  readonly #options: SpaceOptions
  /** Bytes that the reserve file still needs: its full size while it does not exist, otherwise 0. */
  #missingBytes: number
  #isFull = false
  #besideBytes: number
  /** Whether the reserve file was deleted so that a snapshot can use its space. */
  #isLent = false
  /** How many more attempts to create the reserve file may fail before the disk counts as full. */
  #patience = 0
  /** Number of writes that are being retried for lack of space. The reserve file is created only after they end. */
  #needs = 0
  /** How often a write found no space. */
  #shortages = 0
  #wake: (() => void)[] = []
  #restoring: Promise<void> | null = null
  #restoreMs = retryMs
  #cancelTimer: (() => void) | null = null
  #closed = false
  /**
   * Whether compacted log files were just deleted to make room (`giveWay`). If so, the next write that reports a full
   * disk is retried before the disk counts as full.
   */
  #hasGivenWay = false
  #isDropping = false
  #removals: Promise<void> = Promise.resolve()
  /** Times the pause between two chunks while the reserve file is written. */
  readonly #sleeper: Sleeper
  readonly #removalPause: Sleeper

  private constructor(options: SpaceOptions, missingBytes: number) {
    this.#options = options
    this.#missingBytes = missingBytes
    this.#besideBytes = options.besideBytes
    this.#sleeper = new Sleeper(options)
    this.#removalPause = new Sleeper(options)
  }

  /**
   * Checks the free space, but does not create the reserve file yet. Keeps an existing reserve file that is complete
   * and has the configured size.
   */
  static async open(options: SpaceOptions): Promise<Space> {
    const { disk, directory, reserveBytes, besideBytes } = options
    const names = await disk.list(directory)
    const unfinished = reserveName + temporaryEnding
    if (names.includes(unfinished)) await disk.remove(`${directory}/${unfinished}`).catch(() => {})
    const exists = names.includes(reserveName)
    const sizeBytes = exists ? await fileSize(disk, `${directory}/${reserveName}`).catch(() => null) : null
    const isWhole = reserveBytes > 0 && sizeBytes === reserveBytes
    if (exists && !isWhole) await removeReserve(options)
    const missingBytes = isWhole ? 0 : reserveBytes
    const space = new Space(options, missingBytes)
    space.#isFull = missingBytes > 0 && (await space.#freeFor(missingBytes + besideBytes)) < missingBytes + besideBytes
    return space
  }

  get isFull(): boolean {
    return this.#isFull
  }

  /** Starts to create the reserve file, which keeps space for a full disk, if that file is missing. */
  start(): void {
    if (!this.#isSettled) this.#look()
  }

  /**
   * Reports that a write of `bytes` or more found no space. Deletes the past segments (compacted log files) if there
   * are any. Otherwise the disk counts as full, and the reserve file is deleted. Never rejects. The reserve file is
   * created again when there is space for it and the write, or when `freed` reports that the write has succeeded.
   */
  async noRoomFor(bytes: number): Promise<void> {
    const hasMadeRoom = this.#hasPast ? await this.#dropPast() : this.#hasGivenWay
    this.#hasGivenWay = false
    if (hasMadeRoom) return
    this.#shortages++
    this.#besideBytes = Math.max(this.#besideBytes, bytes)
    this.#set(true)
    this.#schedule()
    this.#sleeper.wake()
    await this.#restoring
    const { reserveBytes } = this.#options
    if (this.#missingBytes === reserveBytes) return
    this.#missingBytes = reserveBytes
    try {
      await removeReserve(this.#options)
    } catch (error) {
      // A copy-on-write file system may need space even for a removal.
      if (!isDiskFull(error)) this.#options.onFailure(error)
    }
  }

  /**
   * Deletes the past segments (compacted log files), because a write found no space. The disk does not count as full
   * yet, because the node may be able to do without that write.
   */
  giveWay(): void {
    if (!this.#hasPast || this.#isDropping) return
    this.#hasGivenWay = true
    void this.#dropPast()
  }

  /**
   * Deletes the reserve file, if only that makes enough room for a snapshot of this size. Call `returned` after the
   * snapshot.
   */
  async lend(bytes: number): Promise<void> {
    const { reserveBytes } = this.#options
    if (this.#isFull || this.#missingBytes > 0) return
    const spareBytes = (await this.#freeFor(bytes + this.#besideBytes)) - this.#besideBytes
    if (spareBytes >= bytes || spareBytes + reserveBytes < bytes || this.#isFull) return
    this.#isLent = true
    this.#missingBytes = reserveBytes
    await removeReserve(this.#options)
  }

  /** Reports that the snapshot for which `lend` deleted the reserve file has ended, so the file can be recreated. */
  returned(): void {
    if (!this.#isLent) return
    this.#isLent = false
    this.#patience = attemptsAfterLoan
    this.freed()
  }

  /**
   * Whether a snapshot may write more. Unless the disk is full, a snapshot must leave room for the next log segment.
   */
  async hasRoomForSnapshot(): Promise<boolean> {
    return this.#isFull || (await this.#freeFor(this.#besideBytes)) >= this.#besideBytes
  }

  /** Reports that the disk may have space again, because a file was removed or a retried write has succeeded. */
  freed(): void {
    this.#besideBytes = this.#options.besideBytes
    this.#restoreMs = retryMs
    if (!this.#isSettled) this.#look()
  }

  /**
   * Repeats a write that must succeed. `error` ended the first `attempt`, which needs `bytes`. Resolves with the result
   * of the attempt when there is space. Rejects with any error other than a full disk, and with StorageFullError when
   * the storage closes first.
   */
  async retry<T>(error: unknown, bytes: number, attempt: () => T | Promise<T>): Promise<T> {
    if (!isDiskFull(error)) throw error
    this.#needs++
    this.#unschedule()
    try {
      while (true) {
        await this.noRoomFor(bytes)
        try {
          return await attempt()
        } catch (again) {
          if (!isDiskFull(again)) throw again
        }
        if (this.#closed)
          throw new StorageFullError('Cannot write: the disk is full, and the storage was closed', { cause: error })
        // The disk does not count as full while only compacted log files were deleted, so retry at once. The next
        // failure deletes the reserve file.
        if (this.#isFull) await this.#waitForNextCheck()
      }
    } finally {
      this.#needs--
      this.#schedule()
    }
  }

  /**
   * Removes a file in the background. Files are removed durably in the order of the calls, so a crash can leave only
   * the files of the latest calls. After a failure, no other file is removed.
   */
  remove(name: string): void {
    const { disk, directory } = this.#options
    this.removeBy(async () => {
      const file = await disk.removeName(`${directory}/${name}`).catch(unlessMissing)
      await this.#finishRemoval(file ?? null)
    })
  }

  /** Removes the name of a temporary file now. A large file is then freed in the background. */
  async discard(path: string): Promise<void> {
    const file = await this.#options.disk.removeName(path)
    if (file === null) return
    // On a full disk, `finishRemoval` has closed the file, so there is nothing to repeat.
    this.removeBy(() =>
      this.#finishRemoval(file).catch((error) => (isDiskFull(error) ? undefined : Promise.reject(error))),
    )
  }

  #finishRemoval(file: HeldFile | null): Promise<void> {
    const { disk, directory } = this.#options
    // The next snapshot is about as large as this file, and must not fail for space that is about to be free.
    const wantedBytes = (file?.sizeBytes ?? 0) + this.#missingBytes + this.#besideBytes
    return finishRemoval(file, {
      syncDirectory: () => disk.syncDirectory(directory),
      sleep: async (ms) => (this.#closed ? undefined : await this.#removalPause.sleep(ms)),
      isUrgent: async () => this.#closed || this.#isFull || (await disk.room(directory)).freeBytes < wantedBytes,
    })
  }

  /**
   * Removes all past segments (compacted log files) in the background, after the removals requested earlier. `removed`
   * waits for the end.
   */
  dropPast(): void {
    this.removeBy(async () => await this.#options.past?.drop('unwanted'))
  }

  /** Queues a function that removes files in the background, after all removals that were requested earlier. */
  removeBy(remove: () => Promise<void>): void {
    const { onFailure } = this.#options
    // Some file systems need free space even for a removal.
    this.#removals = this.#removals.then(() => remove().catch((error: unknown) => this.retry(error, 0, remove)))
    this.#removals.then(
      () => this.freed(),
      (error: unknown) => {
        if (!(error instanceof StorageFullError)) onFailure(error)
      },
    )
  }

  /** Resolves when the background removals requested so far have ended, or one of them has failed. */
  async removed(): Promise<void> {
    await this.#removals.catch(() => {})
  }

  /**
   * Gives each write that waits for space a last attempt. Resolves when the reserve file is no longer being written.
   */
  async close(): Promise<void> {
    this.#closed = true
    this.#unschedule()
    this.#wakeAll()
    this.#removalPause.wake()
    this.#sleeper.wake()
    await this.#restoring
  }

  /**
   * Whether checks of the free space can stop: the storage is closed, or the reserve file is complete and the disk is
   * not full.
   */
  get #isSettled(): boolean {
    return this.#closed || (this.#missingBytes === 0 && !this.#isFull)
  }

  /** Whether there are past segments (compacted log files) that can be deleted to make room. */
  get #hasPast(): boolean {
    return this.#options.past?.isEmpty === false && !this.#closed
  }

  /**
   * Deletes the past segments (compacted log files), and never rejects. Returns false on failure: a copy-on-write file
   * system may need space even for a removal.
   */
  async #dropPast(): Promise<boolean> {
    this.#isDropping = true
    try {
      await this.#options.past?.drop('no room')
      return true
    } catch (error) {
      if (!isDiskFull(error)) this.#options.onFailure(error)
      return false
    } finally {
      this.#isDropping = false
    }
  }

  /** Returns the disk's free bytes. If fewer than `bytes` are free, first deletes the compacted log files. */
  async #freeFor(bytes: number): Promise<number> {
    const { disk, directory } = this.#options
    while (true) {
      const { freeBytes } = await disk.room(directory)
      if (freeBytes >= bytes || !this.#hasPast || !(await this.#dropPast())) return freeBytes
    }
  }

  /** Sets whether the disk counts as full, and reports a change to `onSpace`. */
  #set(isFull: boolean): void {
    if (this.#isFull === isFull) return
    this.#isFull = isFull
    this.#options.onSpace(isFull)
  }

  #waitForNextCheck(): Promise<void> {
    this.#schedule()
    return new Promise((resolve) => {
      this.#wake.push(resolve)
    })
  }

  /** Lets every write that waits for space try again. */
  #wakeAll(): void {
    const woken = this.#wake
    this.#wake = []
    for (const wake of woken) wake()
  }

  /** Schedules the next check of the disk. */
  #schedule(): void {
    if (this.#cancelTimer || this.#isSettled) return
    this.#cancelTimer = this.#options.after(this.#needs > 0 ? retryMs : this.#restoreMs, () => {
      this.#cancelTimer = null
      this.#look()
    })
  }

  /** Cancels the timer for the next check of the free space. */
  #unschedule(): void {
    this.#cancelTimer?.()
    this.#cancelTimer = null
  }

  /** Checks the disk: lets waiting writes try again, or otherwise tries to create the reserve file. */
  #look(): void {
    this.#wakeAll()
    if (this.#needs > 0 || this.#restoring || this.#isLent) return
    this.#restoring = this.#restore()
      .catch((error: unknown) => {
        if (!this.#closed) this.#options.onFailure(error)
      })
      .finally(() => {
        this.#restoring = null
        this.#schedule()
      })
  }

  /**
   * Creates the file that reserves disk space when there is room for it, after which the disk no longer counts as full.
   * Ends early when a write finds no space meanwhile, because that write has priority.
   */
  async #restore(): Promise<void> {
    const { besideBytes } = this.#options
    const shortages = this.#shortages
    const isCancelled = () => this.#closed || this.#shortages !== shortages
    const freeBytes = await this.#freeFor(this.#missingBytes + this.#besideBytes)
    if (isCancelled()) return
    if (freeBytes < this.#missingBytes + this.#besideBytes) {
      if (this.#patience > 0) this.#patience--
      else this.#set(true)
      return
    }
    const hadPast = this.#hasPast
    try {
      if (this.#missingBytes > 0) await this.#createReserve(isCancelled)
    } catch (error) {
      if (error === cancellation) return
      if (!isDiskFull(error)) throw error
      if (this.#hasPast ? await this.#dropPast() : hadPast) return
      this.#restoreMs = Math.min(2 * this.#restoreMs, maxRetryMs)
      this.#set(true)
      return
    }
    if (isCancelled()) return
    this.#besideBytes = besideBytes
    this.#restoreMs = this.#missingBytes === 0 ? retryMs : Math.min(2 * this.#restoreMs, maxRetryMs)
    this.#patience = 0
    this.#set(false)
  }

  /** Leaves the reserve missing after an error of its file, unless the disk is full or the room is needed. */
  async #createReserve(isCancelled: () => boolean): Promise<void> {
    const { disk, directory, reserveBytes } = this.#options
    const noise = incompressible(chunkBytes)
    const path = `${directory}/${reserveName}`
    try {
      await createTemporary(disk, path + temporaryEnding, async (file) => {
        for (let from = 0; from < reserveBytes; from += chunkBytes) {
          if (from > 0 && !isCancelled()) await this.#sleeper.sleep(pauseMs)
          if (isCancelled()) throw cancellation
          file.write(noise.subarray(0, Math.min(chunkBytes, reserveBytes - from)), from)
          await file.sync()
        }
      })
      await disk.rename(path + temporaryEnding, path)
    } catch (error) {
      if (error === cancellation || isDiskFull(error)) throw error
      return
    }
    // This error does stop the node, because the directory also holds the names of the log's files.
    await disk.syncDirectory(directory)
    this.#missingBytes = 0
  }
}

/** Returns pseudo-random bytes for the reserve file. On a file system that compresses, zeros would take no space. */
function incompressible(sizeBytes: number): Buffer {
  const words = new Uint32Array(sizeBytes / Uint32Array.BYTES_PER_ELEMENT)
  // The xorshift32 generator of pseudo-random numbers.
  let word = 1
  for (let at = 0; at < words.length; at++) {
    word ^= word << 13
    word ^= word >>> 17
    word ^= word << 5
    words[at] = word
  }
  return Buffer.from(words.buffer)
}

async function removeReserve({ disk, directory }: SpaceOptions): Promise<void> {
  // The file holds no data, so no error of it ends the node. Another program may have deleted it, for example.
  await disk.remove(`${directory}/${reserveName}`).catch(() => {})
  // The file system may use the space again only when the removal is durable.
  await disk.syncDirectory(directory)
}
