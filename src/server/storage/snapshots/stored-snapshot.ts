// Reads snapshots from the disk: a complete one, to verify it, or any part of a verified one.

import type { SnapshotFile, StoredSnapshot } from '../../node/ports.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { damaged, diskFailure } from '../damage.ts'
import { type ReadOnlyDisk, type ReadOnlyFile, withFile } from '../disk/disk.ts'
import type { VerifiedSnapshot } from './snapshot-file.ts'
import {
  applicationBytesOf,
  chunkAt,
  chunkContent,
  chunkHeadBytes,
  maxChunkBytes,
  SnapshotFileError,
  SnapshotVerifier,
} from './snapshot-file.ts'

const readBytes = 256 * 1024

/**
 * Reads the whole file. Rejects with SnapshotFileError when it cannot be used. With `cluster` null, a snapshot of any
 * cluster is accepted.
 */
export async function verifySnapshot(
  disk: ReadOnlyDisk,
  path: string,
  cluster: string | null,
): Promise<VerifiedSnapshot> {
  return await withFile(disk.open(path, 'read'), (file) => verifyFile(file, cluster))
}

export type SnapshotHead = NonNullable<SnapshotVerifier['head']>

/** Reads only the header of a snapshot file, and does not verify the rest. Null when the header is not valid. */
export function readSnapshotHead(disk: ReadOnlyDisk, path: string): Promise<SnapshotHead | null> {
  return withFile(disk.open(path, 'read'), async (file) => {
    const verifier = new SnapshotVerifier(null)
    const buffer = Buffer.allocUnsafeSlow(readBytes)
    try {
      for (let position = 0, count = readBytes; count === readBytes && verifier.head === null; position += count) {
        count = await file.read(buffer, position)
        verifier.push(buffer.subarray(0, count))
      }
    } catch (error) {
      if (!(error instanceof SnapshotFileError)) throw error
    }
    return verifier.head
  })
}

async function verifyFile(file: Pick<ReadOnlyFile, 'read'>, cluster: string | null): Promise<VerifiedSnapshot> {
  const verifier = new SnapshotVerifier(cluster)
  const buffer = Buffer.allocUnsafeSlow(readBytes)
  for (let position = 0; ;) {
    const count = await file.read(buffer, position)
    verifier.push(buffer.subarray(0, count))
    position += count
    if (count < buffer.length) return verifier.end()
  }
}

/** A snapshot whose file stays open, so that it can be read to its end even after it was removed. */
export class OpenSnapshot implements StoredSnapshot {
  readonly file: SnapshotFile
  readonly metadata: SnapshotMetadata
  readonly applicationBytes: number
  readonly #disk: ReadOnlyFile
  readonly #path: string
  readonly #verified: VerifiedSnapshot
  #closing: Promise<void> | null = null

  private constructor(disk: ReadOnlyFile, path: string, verified: VerifiedSnapshot) {
    this.#disk = disk
    this.#path = path
    this.file = verified.file
    this.metadata = verified.metadata
    this.applicationBytes = applicationBytesOf(verified)
    this.#verified = verified
  }

  static async open(disk: ReadOnlyDisk, path: string, verified: VerifiedSnapshot): Promise<OpenSnapshot> {
    return new OpenSnapshot(await disk.open(path, 'read'), path, verified)
  }

  /** Reads raw bytes of the snapshot's file at `position`, and resolves with the number of bytes read. */
  async read(into: Uint8Array, position: number): Promise<number> {
    try {
      return await this.#disk.read(into, position)
    } catch (error) {
      throw diskFailure(`read ${this.#path}`, error)
    }
  }

  /** Yields the bytes of the store's part of the snapshot. Each chunk overwrites the one before. */
  store(): AsyncGenerator<Uint8Array> {
    return this.#contents('store', this.#verified.storeOffset, this.#verified.applicationOffset)
  }

  /**
   * Yields the application's part of the snapshot, from this byte offset on. Every chunk but the last is full, so the
   * chunks before the offset can be skipped unread.
   */
  async *application(offset = 0): AsyncGenerator<Uint8Array> {
    const from =
      this.#verified.applicationOffset + Math.floor(offset / maxChunkBytes) * (chunkHeadBytes + maxChunkBytes)
    let skippedBytes = offset % maxChunkBytes
    for await (const content of this.#contents('application', from, Number.POSITIVE_INFINITY)) {
      yield content.subarray(skippedBytes)
      skippedBytes = 0
    }
  }

  /** Yields the verified content of the snapshot's chunks from file offset `from` to `to`, or to the snapshot's end. */
  async *#contents(wanted: 'store' | 'application', from: number, to: number): AsyncGenerator<Uint8Array> {
    // The application's chunks go to a socket, which may still need one while the next is read.
    const reused =
      wanted === 'store' ? Buffer.allocUnsafeSlow(Math.min(to - from, chunkHeadBytes + maxChunkBytes)) : null
    for (let offset = from; offset < to;) {
      const head = await this.#readAll(offset, chunkHeadBytes)
      const { contentBytes, section } = this.#check(offset, () => chunkAt(head, offset))
      const chunk = await this.#readAll(offset, chunkHeadBytes + contentBytes, reused)
      const content = this.#check(offset, () => chunkContent(chunk, offset))
      if (section === 'end' && wanted === 'application') return
      if (section !== wanted) throw damaged(this.#path, offset, `The chunk of the ${wanted} that was here has changed.`)
      yield content
      offset += chunk.length
    }
  }

  /** Reads the whole snapshot file again, and rejects with DamageError if it is damaged. */
  async verify(): Promise<void> {
    await verifyFile(this, null).catch((error: unknown) => {
      throw this.#asDamage(error, 0)
    })
  }

  close(): Promise<void> {
    this.#closing ??= this.#disk.close()
    return this.#closing
  }

  async #readAll(offset: number, bytes: number, reused: Buffer | null = null): Promise<Buffer> {
    const buffer = reused !== null && reused.length >= bytes ? reused.subarray(0, bytes) : Buffer.allocUnsafeSlow(bytes)
    const count = await this.read(buffer, offset)
    if (count < bytes)
      throw damaged(this.#path, offset, 'The file is truncated: the part that begins here is incomplete.')
    return buffer
  }

  /** Runs `decode`, and reports an invalid chunk as damage to the file at this offset. */
  #check<T>(offset: number, decode: () => T): T {
    try {
      return decode()
    } catch (error) {
      throw this.#asDamage(error, offset)
    }
  }

  /** Turns a SnapshotFileError into a DamageError for this file. Returns any other error unchanged. */
  #asDamage(error: unknown, offset: number): unknown {
    return error instanceof SnapshotFileError ? damaged(this.#path, error.offset ?? offset, error.problem) : error
  }
}
