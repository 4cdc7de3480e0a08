// Creates the segments of the log in advance, so that an append hardly ever waits for disk space. The work is spread
// over the appends: for each byte used in the current segment, two bytes of the next one are written. Otherwise the
// work would occupy the disk in one burst. When the disk is too slow for that, the log continues in an incomplete
// segment, which grows during the writes. On a full disk, the log waits until there is space for a complete segment. A
// segment gets its name only when its header and zeros are durable.

import { StorageFullError } from '../../base/errors.ts'
import type { Disk, DiskFile } from '../disk/disk.ts'
import { createDurably } from '../disk/disk.ts'
import type { Space } from '../disk/space.ts'
import { encodeSegmentHeader, type LogIdentity, segmentHeaderBytes, segmentName } from './segment.ts'

// Between two chunks, the appends to the current segment can use the disk.
const chunkBytes = 256 * 1024

export interface Segment {
  readonly number: number
  readonly file: DiskFile
}

export interface AllocatorOptions {
  readonly disk: Disk
  readonly space: Space
  readonly directory: string
  readonly identity: LogIdentity
  readonly segmentBytes: number
  /** The disk failed, and no call waits for it. */
  readonly onFailure: (error: unknown) => void
}

export class SegmentAllocator {
  readonly #options: AllocatorOptions
  readonly #ready: number[]
  #next: number
  #making: Promise<void> | null = null
  #closing = false
  /** Whether an append waits for the next segment. */
  #isWanted = false
  /**
   * Number of bytes that the next segment should have by now, and the callback that waits until it should have more.
   */
  #dueBytes = chunkBytes
  #becomesDue: (() => void) | null = null

  /** `current` is the segment in use. `ready` are the unused segments after it. */
  constructor(options: AllocatorOptions, current: number, ready: readonly number[]) {
    this.#options = options
    this.#ready = [...ready]
    this.#next = (ready.at(-1) ?? current) + 1
  }

  /** Starts to create the next segment, unless there is one. */
  prepare(): void {
    if (this.#making || this.#ready.length > 0 || this.#closing) return
    this.#making = this.#makeDespiteFullDisk().finally(() => {
      this.#making = null
    })
    // Perhaps no append waits for it yet. A disk that is still full when the storage closes is not a failure.
    this.#making.catch((error: unknown) => {
      if (!this.#closing && !(error instanceof StorageFullError)) this.#options.onFailure(error)
    })
  }

  /** Reports how much of the current segment is used. */
  used(bytes: number): void {
    this.#due(2 * bytes)
  }

  /** Whether the next segment exists. Taking it then needs neither disk space nor time. */
  get isReady(): boolean {
    return this.#ready.length > 0
  }

  /**
   * Opens the next segment. On a full disk this waits for space. Rejects when the disk fails, or when the log is closed
   * before that.
   */
  async take(): Promise<Segment> {
    this.#isWanted = true
    this.#due(Number.POSITIVE_INFINITY)
    this.prepare()
    if (this.#making) await this.#making
    this.#isWanted = false
    const number = this.#ready.shift() as number
    const file = await this.#options.disk.open(`${this.#options.directory}/${segmentName(number)}`, 'update')
    this.#dueBytes = chunkBytes
    this.prepare()
    return { number, file }
  }

  async close(): Promise<void> {
    this.#closing = true
    this.#due(Number.POSITIVE_INFINITY)
    await this.#making?.catch(() => {})
  }

  #moreIsDue(): Promise<void> {
    return new Promise((resolve) => {
      this.#becomesDue = resolve
    })
  }

  #due(bytes: number): void {
    if (bytes <= this.#dueBytes) return
    this.#dueBytes = bytes
    this.#becomesDue?.()
    this.#becomesDue = null
  }

  async #makeDespiteFullDisk(): Promise<void> {
    const { space, segmentBytes } = this.#options
    await this.#make(() => this.#isWanted).catch((error: unknown) => {
      // The reserve is created after this segment. Appends may be refused until then, so the segment must not wait for
      // them.
      this.#due(Number.POSITIVE_INFINITY)
      return space.retry(error, segmentBytes, () => this.#make(() => false))
    })
  }

  async #make(isEnough: () => boolean): Promise<void> {
    const { disk, directory, identity, segmentBytes } = this.#options
    const number = this.#next
    await createDurably(disk, directory, segmentName(number), async (file) => {
      file.write(encodeSegmentHeader(identity, number), 0)
      for (let from = segmentHeaderBytes; from < segmentBytes; from += chunkBytes) {
        while (from >= this.#dueBytes) await this.#moreIsDue()
        if (this.#closing) throw new Error('The log was closed while a segment was being made')
        if (isEnough()) break
        await file.zeroFill(from, Math.min(from + chunkBytes, segmentBytes))
        await file.sync()
      }
    })
    this.#next = number + 1
    this.#ready.push(number)
  }
}
