// A snapshot that the leader is sending. Its bytes go into a temporary file. Before use, the whole file is read back
// from the disk and verified. After any failure the file is removed, and the transfer begins again at offset 0.

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { InvalidSnapshotError, StorageFullError } from '../../base/errors.ts'
import { SteadyWriter } from '../../base/large-files.ts'
import type { CheckStore, IncomingSnapshot, SnapshotFile } from '../../node/ports.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { type Disk, isDiskFull } from '../disk/disk.ts'
import type { Space } from '../disk/space.ts'
import type { VerifiedSnapshot } from './snapshot-file.ts'
import { SnapshotFileError } from './snapshot-file.ts'
import { OpenSnapshot, verifySnapshot } from './stored-snapshot.ts'

export interface IncomingOptions {
  /** The disk, for slow work. */
  readonly background: Disk
  readonly space: Space
  readonly cluster: string
  /** Reports a disk failure, and returns the error to reject with. */
  readonly failed: (error: unknown) => Error
}

export class IncomingFile implements IncomingSnapshot {
  readonly path: string
  readonly file: SnapshotFile
  /** Whether its store has seen an erasure. It is known once the file is verified. */
  followsErasure = false
  readonly #options: IncomingOptions
  /** Null when the file is not open. */
  #writer: SteadyWriter | null = null
  #verified: VerifiedSnapshot | null = null
  #isGivenUp = false
  /** Calls run one after the other. */
  #last: Promise<unknown> = Promise.resolve()

  /** `path` is that of the temporary file. `file` is what the leader announced. */
  constructor(options: IncomingOptions, path: string, file: SnapshotFile) {
    this.#options = options
    this.path = path
    this.file = file
  }

  get sizeBytes(): number {
    return this.#verified?.file.sizeBytes ?? this.#writer?.sizeBytes ?? 0
  }

  /** Null until the whole file is verified and durable under its temporary name. */
  get verified(): VerifiedSnapshot | null {
    return this.#verified
  }

  append(bytes: Uint8Array): Promise<void> {
    return this.#inTurn(async () => {
      if (this.sizeBytes + bytes.length > this.file.sizeBytes) {
        throw new InvalidSnapshotError(
          `The leader sent more than the ${this.file.sizeBytes} bytes that it announced for a snapshot`,
        )
      }
      this.#writer ??= new SteadyWriter(await this.#options.background.open(this.path, 'create'))
      await this.#writer.write(bytes)
    })
  }

  finish(checkStore: CheckStore): Promise<SnapshotMetadata> {
    return this.#inTurn(async () => {
      this.#verified ??= await this.#verify(checkStore)
      return this.#verified.metadata
    })
  }

  /** Removes the file, unless it was installed. */
  giveUp(): Promise<void> {
    this.#isGivenUp = true
    this.#last = this.#last.then(() => this.#discard())
    return this.#last.then(() => {})
  }

  async #verify(checkStore: CheckStore): Promise<VerifiedSnapshot> {
    assert(this.sizeBytes === this.file.sizeBytes, `${this.sizeBytes} of ${this.file.sizeBytes} bytes have arrived`)
    const writer = this.#writer
    if (writer === null) throw new InvalidSnapshotError('The leader announced an empty snapshot')
    await writer.sync()
    const verified = await verifySnapshot(this.#options.background, this.path, this.#options.cluster)
    if (!isDeepStrictEqual(verified.file, this.file)) {
      throw new InvalidSnapshotError(
        `The leader announced a snapshot through ${format(this.file)}, but sent one through ${format(verified.file)}`,
      )
    }
    const content = await OpenSnapshot.open(this.#options.background, this.path, verified)
    try {
      const store = await checkStore(content.store(), verified.metadata)
      this.followsErasure = (store?.erasureIndex ?? 0) > 0
    } finally {
      await content.close()
    }
    await writer.close()
    this.#writer = null
    return verified
  }

  #inTurn<T>(run: () => Promise<T>): Promise<T> {
    const result = this.#last.then(async () => {
      if (this.#isGivenUp) throw new InvalidSnapshotError('The transfer of this snapshot was cancelled')
      try {
        return await run()
      } catch (error) {
        const invalid = asInvalid(error)
        // After a disk failure the process must stop immediately, so nothing is cleaned up first.
        if (invalid === null && !isDiskFull(error)) throw this.#options.failed(error)
        await this.#discard({ isUrgent: invalid === null })
        throw invalid ?? (await this.#full(error))
      }
    })
    this.#last = result.catch(() => {})
    return result
  }

  async #full(cause: unknown): Promise<Error> {
    const { sizeBytes } = this.file
    await this.#options.space.noRoomFor(sizeBytes)
    return new StorageFullError(`Cannot receive a snapshot of ${sizeBytes} bytes: the disk is full`, { cause })
  }

  /** Frees the space. If the removal fails, the next start removes the file. */
  async #discard({ isUrgent = false } = {}): Promise<void> {
    const exists = this.#writer !== null || this.#verified !== null
    const writer = this.#writer
    this.#writer = null
    this.#verified = null
    await writer?.close().catch(() => {})
    const { background, space } = this.#options
    if (exists) await (isUrgent ? background.remove(this.path) : space.discard(this.path)).catch(() => {})
  }
}

/** Null when the error is not about the bytes of the snapshot. */
function asInvalid(error: unknown): InvalidSnapshotError | null {
  if (error instanceof InvalidSnapshotError) return error
  if (!(error instanceof SnapshotFileError)) return null
  return new InvalidSnapshotError(`Cannot use the snapshot that the leader sent: ${error.message}`, { cause: error })
}

function format({ lastIncluded, checksum }: SnapshotFile): string {
  return `entry ${lastIncluded.index} of term ${lastIncluded.term} (checksum ${checksum.toString(16)})`
}
