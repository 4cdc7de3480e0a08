// One file that the node holds open, so that its content survives the loss of its name. Every reader and the writer use
// this one descriptor. Invariant: a copy gets the name only when it has every write whose sync has completed.

import { SteadyWriter } from '../../base/large-files.ts'
import { copyEnding, type DiskFile, type WatchedDisk, type WatchedFile } from '../disk/disk.ts'

const chunkBytes = 1024 * 1024
/** Every guarded file begins with a mark of this size, which never changes. */
const markBytes = 4

/** A read has met the end of a file that another program has shortened. */
export class ShortenedError extends Error {}

/** An open file, which is closed when its last user has left. */
class Descriptor {
  readonly file: WatchedFile
  #users = 1

  constructor(file: WatchedFile) {
    this.file = file
  }

  share(): this {
    this.#users++
    return this
  }

  async leave(): Promise<void> {
    if (--this.#users === 0) await this.file.close()
  }
}

export class GuardedFile {
  #descriptor: Descriptor
  /** The size that this node has given the file. */
  #sizeBytes: number
  /** Null until the start of the file is written. */
  #mark: Buffer | null
  #isWrittenSinceLook = false
  #writers = 0
  #isReleased = false
  /** The writes that have arrived since a copy began. Null without a copy in progress. */
  #lateWrites: [bytes: Uint8Array, position: number][] | null = null

  private constructor(file: WatchedFile, sizeBytes: number, mark: Buffer | null) {
    this.#descriptor = new Descriptor(file)
    this.#sizeBytes = sizeBytes
    this.#mark = mark
  }

  static ofNew(file: WatchedFile): GuardedFile {
    return new GuardedFile(file, 0, null)
  }

  static async ofExisting(file: WatchedFile): Promise<GuardedFile> {
    try {
      return new GuardedFile(file, await file.size(), await markOf(file))
    } catch (error) {
      await file.close()
      throw error
    }
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  get hasWriter(): boolean {
    return this.#writers > 0
  }

  get isWrittenSinceLook(): boolean {
    return this.#isWrittenSinceLook
  }

  /** Says what has become of the file that should be at `path`. */
  async look(path: string): Promise<'in place' | 'nameless' | 'shortened'> {
    const [wantedBytes, isWritten] = [this.#sizeBytes, this.#isWrittenSinceLook]
    this.#isWrittenSinceLook = false
    const { file } = this.#descriptor
    const { sizeBytes, hasName } = await file.inspect(path)
    if (sizeBytes < wantedBytes) return 'shortened'
    // A write after a truncation can make the file long again, but leaves zeros at its start.
    if (isWritten && this.#mark?.equals(await markOf(file)) === false) return 'shortened'
    return hasName ? 'in place' : 'nameless'
  }

  /** Copies the content to `path`, and continues with that copy. The caller must hold back all syncs meanwhile. */
  async putBack(disk: WatchedDisk, directory: string, path: string): Promise<void> {
    const temporary = `${path}${copyEnding}`
    const copy = await disk.open(temporary, 'create')
    this.#lateWrites = []
    try {
      await this.#copyTo(copy)
      await disk.rename(temporary, path)
      await disk.syncDirectory(directory)
      // Nothing is awaited from here to the switch, so no write is missed.
      for (const [bytes, position] of this.#lateWrites) copy.write(bytes, position)
    } catch (error) {
      await Promise.allSettled([disk.remove(temporary), copy.close()])
      throw error
    } finally {
      this.#lateWrites = null
    }
    const old = this.#descriptor
    this.#descriptor = new Descriptor(copy)
    // The copy has everything, so an error of the old file no longer matters.
    await old.leave().catch(() => {})
  }

  /** Copies the content to `path` if the file has lost that name. The process must exit afterwards. */
  putBackNow(path: string): boolean {
    return this.#descriptor.file.putBackNow(path, this.#sizeBytes)
  }

  /** Opens the file for reading. The reader can finish after the file has been removed. */
  reader(): DiskFile {
    const descriptor = this.#descriptor.share()
    const refuse = () => {
      throw new Error('The file was opened for reading')
    }
    return {
      size: () => descriptor.file.size(),
      read: async (into, position) => {
        const wantedBytes = Math.min(into.length, this.#sizeBytes - position)
        const count = await descriptor.file.read(into, position)
        if (count < wantedBytes && descriptor === this.#descriptor)
          throw new ShortenedError('Another program has shortened the file')
        return count
      },
      close: () => descriptor.leave(),
      write: refuse,
      zeroFill: refuse,
      sync: refuse,
    }
  }

  /** Opens the file for writing. A sync waits while `barrier` returns a promise. */
  writer(barrier: () => Promise<unknown> | null): DiskFile {
    this.#writers++
    const sync = async () => {
      for (let wait = barrier(); wait !== null; wait = barrier()) await wait
      await this.#use((file) => file.sync())
    }
    return {
      size: () => this.#use((file) => file.size()),
      read: (into, position) => this.#use((file) => file.read(into, position)),
      write: (bytes, position) => this.#write(bytes, position),
      zeroFill: async (from, to) => {
        await this.#use((file) => file.zeroFill(from, to))
        this.#sizeBytes = Math.max(this.#sizeBytes, to)
      },
      sync,
      close: async () => {
        if (--this.#writers === 0 && this.#isReleased) await this.#descriptor.leave()
      },
    }
  }

  /** Gives up the node's own hold. Open readers and writers go on. */
  async release(): Promise<void> {
    this.#isReleased = true
    if (this.#writers === 0) await this.#descriptor.leave()
  }

  #write(bytes: Uint8Array, position: number): void {
    this.#descriptor.file.write(bytes, position)
    this.#lateWrites?.push([Buffer.from(bytes), position])
    this.#isWrittenSinceLook = true
    this.#sizeBytes = Math.max(this.#sizeBytes, position + bytes.length)
    if (position === 0 && bytes.length >= markBytes) this.#mark = Buffer.from(bytes.subarray(0, markBytes))
  }

  async #use<T>(operation: (file: DiskFile) => Promise<T>): Promise<T> {
    const descriptor = this.#descriptor.share()
    try {
      return await operation(descriptor.file)
    } finally {
      await descriptor.leave()
    }
  }

  async #copyTo(copy: DiskFile): Promise<void> {
    const wantedBytes = this.#sizeBytes
    const writer = new SteadyWriter(copy)
    const chunk = Buffer.allocUnsafeSlow(Math.min(chunkBytes, wantedBytes))
    while (writer.sizeBytes < wantedBytes) {
      const count = await this.#descriptor.file.read(chunk, writer.sizeBytes)
      if (count === 0) throw new ShortenedError('Another program has shortened the file')
      await writer.write(chunk.subarray(0, count))
    }
    await writer.sync()
  }
}

async function markOf(file: DiskFile): Promise<Buffer> {
  const mark = Buffer.alloc(markBytes)
  await file.read(mark, 0)
  return mark
}
