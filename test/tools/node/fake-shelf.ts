// The snapshots of a fake disk, in memory. Tests can delay each operation or make it fail.

import { crc32 } from 'node:zlib'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import { exitCodes, FatalError, InvalidSnapshotError } from '../../../src/server/base/errors.ts'
import type { CheckStore, IncomingSnapshot, SnapshotFile, StoredSnapshot } from '../../../src/server/node/ports.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'

const checksumBytes = 4

interface Shelved {
  readonly file: SnapshotFile
  readonly metadata: SnapshotMetadata
  readonly bytes: Buffer
}

/** Delays operations while it is shut, and can make the next operation fail. */
export class Gate {
  #isShut = false
  #failure: Error | null = null
  #waiting: (() => void)[] = []

  shut(): void {
    this.#isShut = true
  }

  open(): void {
    this.#isShut = false
    for (const go of this.#waiting.splice(0)) go()
  }

  /** Lets one waiting operation continue. */
  letOne(): void {
    this.#waiting.shift()?.()
  }

  get waiting(): number {
    return this.#waiting.length
  }

  /** Makes the next operation fail. Null cancels the failure. */
  fail(error: Error | null): void {
    this.#failure = error
  }

  async pass(): Promise<void> {
    if (this.#isShut) await new Promise<void>((resolve) => this.#waiting.push(resolve))
    const failure = this.#failure
    this.#failure = null
    if (failure !== null) throw failure
  }
}

export class FakeShelf {
  readonly gates = {
    take: new Gate(),
    open: new Gate(),
    read: new Gate(),
    receive: new Gate(),
    append: new Gate(),
    finish: new Gate(),
  }
  /** Number of snapshots that are open now. */
  opened = 0
  /** Number of times that an open snapshot was verified. */
  verified = 0
  /** Number of times that a closed snapshot was closed again. */
  closedTwice = 0
  /** Number of bytes that are being appended. */
  appendingBytes = 0
  mostAppendingBytes = 0
  #newest: Shelved | null = null
  /** The snapshot that is being received, or was received and is not installed yet. */
  #incoming: FakeIncoming | null = null
  readonly #journal: string[]

  constructor(journal: string[] = []) {
    this.#journal = journal
  }

  get newestSnapshot(): SnapshotFile | null {
    return this.#newest?.file ?? null
  }

  /** The bytes of the newest snapshot. */
  get bytes(): Buffer {
    return this.#newest?.bytes ?? Buffer.alloc(0)
  }

  /** The bytes of the incoming snapshot that were received so far. */
  get received(): Buffer {
    return this.#incoming?.bytes ?? Buffer.alloc(0)
  }

  get hasApplicationState(): boolean {
    return this.#newest !== null && applicationOf(this.#newest.bytes).length > 0
  }

  put(
    metadata: SnapshotMetadata,
    application: Uint8Array = Buffer.from('state'),
    store = emptyStore(metadata),
  ): SnapshotFile {
    this.#newest = shelved(metadata, application, store)
    return this.#newest.file
  }

  async takeSnapshot(
    metadata: SnapshotMetadata,
    store: AsyncIterable<Uint8Array>,
    application: AsyncIterable<Uint8Array>,
  ): Promise<SnapshotFile> {
    this.#journal.push(`take snapshot ${metadata.lastIncluded.index}`)
    await this.gates.take.pass()
    const kept: Uint8Array[] = []
    for await (const part of store) kept.push(part)
    const parts: Uint8Array[] = []
    for await (const part of application) parts.push(part)
    const taken = shelved(metadata, Buffer.concat(parts), Buffer.concat(kept).toString())
    // A newer snapshot from the leader may have arrived in the meantime.
    if ((this.#newest?.file.lastIncluded.index ?? 0) <= taken.file.lastIncluded.index) this.#newest = taken
    return taken.file
  }

  async openSnapshot(): Promise<StoredSnapshot | null> {
    this.#journal.push(`open snapshot ${this.#newest?.file.lastIncluded.index ?? 'none'}`)
    await this.gates.open.pass()
    const newest = this.#newest
    if (newest === null) return null
    this.opened += 1
    let isOpen = true
    return {
      file: newest.file,
      metadata: newest.metadata,
      read: async (into, position) => {
        await this.gates.read.pass()
        if (!isOpen) throw new Error('The snapshot is closed')
        return newest.bytes.copy(into, 0, position)
      },
      async *store() {
        yield Buffer.from(storeOf(newest.bytes))
      },
      applicationBytes: applicationOf(newest.bytes).length,
      async *application() {
        const application = applicationOf(newest.bytes)
        if (application.length > 0) yield application
      },
      verify: async () => {
        this.verified += 1
        await this.gates.read.pass()
        if (!isOpen) throw new Error('The snapshot is closed')
        if (checksumOf(newest.bytes) === -1) throw new FatalError(exitCodes.dataError, 'The snapshot is damaged')
      },
      close: async () => {
        if (isOpen) this.opened -= 1
        else this.closedTwice += 1
        isOpen = false
      },
    }
  }

  async receiveSnapshot(file: SnapshotFile): Promise<IncomingSnapshot> {
    this.#journal.push(`receive snapshot ${file.lastIncluded.index}`)
    await this.gates.receive.pass()
    if (this.#incoming === null || !isSame(this.#incoming.file, file)) this.#incoming = new FakeIncoming(this, file)
    return this.#incoming
  }

  /** Called for a save that contains a snapshot: the received file becomes the newest one. */
  install({ lastIncluded }: SnapshotMetadata): void {
    const incoming = this.#incoming
    if (incoming === null || !incoming.isFinished || incoming.file.lastIncluded.index !== lastIncluded.index) {
      throw new Error(`The snapshot through ${lastIncluded.index} was not received`)
    }
    this.#incoming = null
    this.#newest = { file: incoming.file, metadata: metadataOf(incoming.bytes), bytes: incoming.bytes }
    this.#journal.push(`installed ${lastIncluded.index}`)
  }
}

class FakeIncoming implements IncomingSnapshot {
  readonly file: SnapshotFile
  readonly #shelf: FakeShelf
  bytes: Buffer = Buffer.alloc(0)
  isFinished = false
  #isBusy = false

  constructor(shelf: FakeShelf, file: SnapshotFile) {
    this.#shelf = shelf
    this.file = file
  }

  get sizeBytes(): number {
    return this.bytes.length
  }

  async append(bytes: Uint8Array): Promise<void> {
    const shelf = this.#shelf
    await this.#alone(async () => {
      shelf.appendingBytes += bytes.length
      shelf.mostAppendingBytes = Math.max(shelf.mostAppendingBytes, shelf.appendingBytes)
      await shelf.gates.append.pass()
      this.bytes = Buffer.concat([this.bytes, bytes])
    }).finally(() => {
      shelf.appendingBytes -= bytes.length
    })
  }

  async finish(checkStore: CheckStore): Promise<SnapshotMetadata> {
    return await this.#alone(async () => {
      try {
        await this.#shelf.gates.finish.pass()
        const { length } = this.bytes
        const isWhole = length === this.file.sizeBytes && checksumOf(this.bytes) === this.file.checksum
        if (!isWhole) throw new InvalidSnapshotError('The received snapshot differs from the offered file')
        const store = async function* (text: string) {
          yield Buffer.from(text)
        }
        await checkStore(store(storeOf(this.bytes)), metadataOf(this.bytes))
      } catch (error) {
        this.bytes = Buffer.alloc(0)
        throw error
      }
      this.isFinished = true
      return metadataOf(this.bytes)
    })
  }

  async #alone<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isBusy) throw new Error('Two operations on the incoming snapshot overlap')
    this.#isBusy = true
    return await work().finally(() => {
      this.#isBusy = false
    })
  }
}

/** An empty store at the floor. */
export function emptyStore({ clusterTimeMs }: SnapshotMetadata): string {
  const head = { clusterTimeMs, maxKeys: 250_000, version: floorVersion }
  return `raft-sidecar-store 1 ${JSON.stringify(head)}\nend 1\n`
}

/**
 * The file format: a length, metadata and store as JSON, the state of the application, and a checksum over everything.
 */
function shelved(metadata: SnapshotMetadata, application: Uint8Array, store: string): Shelved {
  const text = Buffer.from(JSON.stringify({ ...metadata, store }))
  const bytes = Buffer.alloc(4 + text.length + application.length + checksumBytes)
  bytes.writeUInt32LE(text.length, 0)
  text.copy(bytes, 4)
  bytes.set(application, 4 + text.length)
  bytes.writeUInt32LE(crc32(bytes.subarray(0, -checksumBytes)), bytes.length - checksumBytes)
  return {
    file: { lastIncluded: metadata.lastIncluded, sizeBytes: bytes.length, checksum: checksumOf(bytes) },
    metadata,
    bytes,
  }
}

function metadataOf(bytes: Buffer): SnapshotMetadata {
  const { store: _, ...metadata } = textOf(bytes)
  return metadata
}

function storeOf(bytes: Buffer): string {
  return textOf(bytes).store
}

function textOf(bytes: Buffer): SnapshotMetadata & { readonly store: string } {
  return JSON.parse(bytes.toString('utf8', 4, 4 + bytes.readUInt32LE(0)))
}

function applicationOf(bytes: Buffer): Buffer {
  return bytes.subarray(4 + bytes.readUInt32LE(0), -checksumBytes)
}

/** The stored checksum if it is correct. Otherwise -1, which matches no offered file. */
function checksumOf(bytes: Buffer): number {
  const stored = bytes.length < checksumBytes ? -1 : bytes.readUInt32LE(bytes.length - checksumBytes)
  return crc32(bytes.subarray(0, -checksumBytes)) === stored ? stored : -1
}

export function isSame(a: SnapshotFile, b: SnapshotFile): boolean {
  return (
    a.lastIncluded.index === b.lastIncluded.index &&
    a.lastIncluded.term === b.lastIncluded.term &&
    a.sizeBytes === b.sizeBytes &&
    a.checksum === b.checksum
  )
}
