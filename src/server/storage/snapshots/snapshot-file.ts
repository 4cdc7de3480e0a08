// The format of a snapshot. The file is written once, from start to end, and the same bytes go over the wire and into
// backups. It names the cluster but no node, because it travels between nodes. Two checksums cover every byte except
// the last ten, which have one. Pure: snapshots are encoded and verified in pieces, and memory does not grow with the
// file. Little-endian throughout.
//
//  snapshot  000000000001234-7.snapshot: index and term of the last entry whose effect it holds
//  ┌────────┬──────┬───────────────────────┬─────────────────────────────┬─────┐
//  │ header │ head │ chunks of the store … │ chunks of the application … │ end │
//  └────────┴──────┴───────────────────────┴─────────────────────────────┴─────┘
//
//  The store comes first, so that a node reads it without reading an application's state of any size. A snapshot
//  without chunks of the application holds no state of it.
//
//  header   offset bytes
//                0     8  "RAFTSNAP"
//                8     4  format version, 2
//               12     4  crc32 of the cluster's name
//               16     4  bytes of the head
//               20     4  crc32 over the head
//               24     4  0
//               28     4  crc32 over the bytes 0 to 28
//
//  head     JSON, so that an operator can read it: lastIncluded, timestampMs, clusterTimeMs, configuration, history.
//           Releases before 0.7 wrote no history
//
//  chunk         0     4  crc32 over the bytes from 4 to the end of the chunk
//                4     4  bytes of content, at most 256 KiB
//                8     1  section: 1 the store, 2 the application's part. Any other value is refused,
//                         and so is the store after the application's part
//                9     …  content
//
//  end           0     9  as in a chunk, section 0
//                9     6  bytes of the whole file
//               15     4  crc32 over all bytes before it: the last bytes of the file

import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { fieldsOf, parseJson } from '../../json/json.ts'
import type { SnapshotFile } from '../../node/ports.ts'
import { decodeConfiguration, type IndexedConfiguration } from '../../raft/configuration.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { TermStart } from '../../raft/history.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { isCount, isU48, readU32, readU48, writeU32, writeU48 } from '../little-endian.ts'

export const snapshotFormatVersion = 2
export const snapshotHeaderBytes = 32
export const chunkHeadBytes = 9
export const maxChunkBytes = 256 * 1024

const magic = Buffer.from('RAFTSNAP')
const namePattern = /^(\d{15})-(0|[1-9]\d{0,14})\.snapshot$/
const maxHeadBytes = 1024 * 1024
const totalBytes = 6
const checksumBytes = 4
const endSection = 0
const storeSection = 1
const applicationSection = 2

/** The bytes are not a snapshot that can be used here. */
export class SnapshotFileError extends Error {
  /** Offset of the damage in the given bytes. Null when they are intact but do not belong here. */
  readonly offset: number | null
  /** A complete sentence. */
  readonly problem: string

  constructor(offset: number | null, problem: string) {
    super(offset === null ? problem : `Damaged at offset ${offset}. ${problem}`)
    this.name = 'SnapshotFileError'
    this.offset = offset
    this.problem = problem
  }
}

export function snapshotName(lastIncluded: EntryId): string {
  return `${String(lastIncluded.index).padStart(15, '0')}-${lastIncluded.term}.snapshot`
}

/** Null when this is not the name of a snapshot. */
export function snapshotId(name: string): EntryId | null {
  const [, index, term] = namePattern.exec(name) ?? []
  return index === undefined ? null : { index: Number(index), term: Number(term) }
}

/**
 * Encodes a snapshot. Call `begin`, then `addStore` any number of times, then `addApplication` any number of times,
 * then `end`. Each piece that is returned overwrites the one before.
 */
export class SnapshotEncoder {
  readonly #cluster: string
  readonly #metadata: SnapshotMetadata
  readonly #chunk = Buffer.allocUnsafeSlow(chunkHeadBytes + maxChunkBytes)
  #filled = chunkHeadBytes
  /** Section of the current chunk. */
  #section = storeSection
  #sizeBytes = 0
  #checksum = 0
  #storeOffset = 0
  #applicationOffset = 0

  constructor(cluster: string, metadata: SnapshotMetadata) {
    this.#cluster = cluster
    this.#metadata = metadata
  }

  /** Describes the bytes that were returned so far. It describes the whole file after `end`. */
  get file(): SnapshotFile {
    return { lastIncluded: this.#metadata.lastIncluded, sizeBytes: this.#sizeBytes, checksum: this.#checksum }
  }

  /** What a verifier would find. Call it after `end`. */
  get verified(): VerifiedSnapshot {
    return {
      cluster: crc32(this.#cluster),
      file: this.file,
      metadata: this.#metadata,
      storeOffset: this.#storeOffset,
      applicationOffset: this.#applicationOffset,
    }
  }

  begin(): Uint8Array {
    const head = encodeHead(this.#metadata)
    if (head.length > maxHeadBytes) throw new RangeError(`The head of a snapshot cannot have ${head.length} bytes`)
    const bytes = Buffer.alloc(snapshotHeaderBytes + head.length)
    magic.copy(bytes)
    writeU32(bytes, 8, snapshotFormatVersion)
    writeU32(bytes, 12, crc32(this.#cluster))
    writeU32(bytes, 16, head.length)
    writeU32(bytes, 20, crc32(head))
    writeU32(bytes, 28, crc32(bytes.subarray(0, 28)))
    head.copy(bytes, snapshotHeaderBytes)
    this.#storeOffset = bytes.length
    return this.#handOut(bytes)
  }

  /** Adds a piece of the store, of any size. Yields the chunks that are full. */
  *addStore(bytes: Uint8Array): Generator<Uint8Array> {
    assert(this.#section === storeSection, 'the store comes before the application')
    yield* this.#fill(bytes)
  }

  /** Adds a piece of the application's part in the same way. */
  *addApplication(bytes: Uint8Array): Generator<Uint8Array> {
    yield* this.#endStore()
    yield* this.#fill(bytes)
  }

  *end(): Generator<Uint8Array> {
    yield* this.#endStore()
    if (this.#filled > chunkHeadBytes) yield this.#seal(applicationSection)
    writeU48(this.#chunk, this.#filled, this.#sizeBytes + chunkHeadBytes + totalBytes + checksumBytes)
    this.#filled += totalBytes
    yield this.#seal(endSection)
    const checksum = Buffer.alloc(checksumBytes)
    writeU32(checksum, 0, this.#checksum)
    this.#sizeBytes += checksumBytes
    yield checksum
  }

  *#endStore(): Generator<Uint8Array> {
    if (this.#section !== storeSection) return
    if (this.#filled > chunkHeadBytes) yield this.#seal(storeSection)
    this.#section = applicationSection
    this.#applicationOffset = this.#sizeBytes
  }

  *#fill(bytes: Uint8Array): Generator<Uint8Array> {
    for (let from = 0; from < bytes.length;) {
      const some = bytes.subarray(from, from + this.#chunk.length - this.#filled)
      this.#chunk.set(some, this.#filled)
      this.#filled += some.length
      from += some.length
      if (this.#filled === this.#chunk.length) yield this.#seal(this.#section)
    }
  }

  #seal(section: number): Uint8Array {
    const chunk = this.#chunk.subarray(0, this.#filled)
    this.#filled = chunkHeadBytes
    writeU32(chunk, 4, chunk.length - chunkHeadBytes)
    chunk[8] = section
    writeU32(chunk, 0, crc32(chunk.subarray(4)))
    return this.#handOut(chunk)
  }

  #handOut(bytes: Uint8Array): Uint8Array {
    this.#checksum = crc32(bytes, this.#checksum)
    this.#sizeBytes += bytes.length
    return bytes
  }
}

export interface VerifiedSnapshot {
  /** crc32 of the name of the cluster. */
  readonly cluster: number
  readonly file: SnapshotFile
  readonly metadata: SnapshotMetadata
  /** Where the chunks of the store begin. */
  readonly storeOffset: number
  /** Where the chunks of the application begin, and those of the store end. */
  readonly applicationOffset: number
}

/**
 * Whether the snapshot has the application's part. Delivery begins that part with a position, so it is never empty,
 * even without any state.
 */
export function hasApplicationState(verified: VerifiedSnapshot): boolean {
  return applicationBytesOf(verified) > 0
}

/** Size of the application's part, without the heads of its chunks. Every chunk but the last is full. */
export function applicationBytesOf({ file, applicationOffset }: VerifiedSnapshot): number {
  const bytes = file.sizeBytes - applicationOffset - (chunkHeadBytes + totalBytes + checksumBytes)
  return bytes - Math.ceil(bytes / (chunkHeadBytes + maxChunkBytes)) * chunkHeadBytes
}

/** Verifies every byte of a snapshot, which arrives in pieces of any size. `push` and `end` throw SnapshotFileError. */
export class SnapshotVerifier {
  /** Null until the head has arrived. */
  head: Pick<VerifiedSnapshot, 'cluster' | 'metadata'> | null = null
  readonly #cluster: string | null
  readonly #parts: Generator<number, VerifiedSnapshot, Buffer>
  /** The part that is arriving. `#filled` is the number of its bytes that are here. */
  #part: Buffer
  #filled = 0
  #buffer = Buffer.alloc(snapshotHeaderBytes)
  /** Where the header, the head, the chunk or the checksum begins that is arriving. */
  #offset = 0
  #verified: VerifiedSnapshot | null = null

  /** With null, a snapshot of any cluster is accepted. */
  constructor(cluster: string | null) {
    this.#cluster = cluster
    this.#parts = this.#verifyParts()
    this.#part = this.#buffer.subarray(0, this.#parts.next().value as number)
  }

  push(bytes: Uint8Array): void {
    for (let from = 0; from < bytes.length;) {
      if (this.#verified !== null) throw this.#damaged('More bytes follow its end.')
      const some = bytes.subarray(from, from + this.#part.length - this.#filled)
      this.#part.set(some, this.#filled)
      this.#filled += some.length
      from += some.length
      if (this.#filled === this.#part.length) this.#next()
    }
  }

  /** Call it after the last byte. */
  end(): VerifiedSnapshot {
    if (this.#verified !== null) return this.#verified
    throw this.#damaged('The file is truncated: the part that begins here is incomplete.')
  }

  #next(): void {
    const next = this.#parts.next(this.#part)
    if (next.done) {
      this.#verified = next.value
      return
    }
    if (next.value > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(next.value)
    this.#part = this.#buffer.subarray(0, next.value)
    this.#filled = 0
  }

  /** Yields the size of each part, and gets its bytes, which are valid until the next part. */
  *#verifyParts(): Generator<number, VerifiedSnapshot, Buffer> {
    const header = yield snapshotHeaderBytes
    const problem = headerProblem(header, this.#cluster)
    if (problem !== null) throw problem
    const [cluster, headBytes, headChecksum] = [readU32(header, 12), readU32(header, 16), readU32(header, 20)]
    let checksum = crc32(header)
    this.#offset = snapshotHeaderBytes
    const head = yield headBytes
    if (crc32(head) !== headChecksum) throw this.#damaged('The head does not match its checksum.')
    const metadata = decodeHead(head, this.#offset)
    this.head = { cluster, metadata }
    checksum = crc32(head, checksum)
    const storeOffset = snapshotHeaderBytes + headBytes
    let applicationOffset: number | null = null
    for (this.#offset = storeOffset; ;) {
      const chunkHead = yield chunkHeadBytes
      const { contentBytes, section } = chunkAt(chunkHead, this.#offset)
      if (section !== 'store') applicationOffset ??= this.#offset
      else if (applicationOffset !== null) throw this.#damaged('A chunk of the store follows the application.')
      const stored = readU32(chunkHead, 0)
      const beforeContent = crc32(chunkHead.subarray(4))
      checksum = crc32(chunkHead, checksum)
      const content = yield contentBytes
      if (crc32(content, beforeContent) !== stored) throw chunkDamaged(this.#offset)
      checksum = crc32(content, checksum)
      this.#offset += chunkHeadBytes + contentBytes
      if (section !== 'end') continue
      const sizeBytes = this.#offset + checksumBytes
      const announcedBytes = readU48(content, 0)
      if (announcedBytes !== sizeBytes) throw this.#damaged(`It says that its size is ${announcedBytes} bytes.`)
      if (readU32(yield checksumBytes, 0) !== checksum)
        throw this.#damaged('The whole file does not match its checksum.')
      this.#offset = sizeBytes
      const file = { lastIncluded: metadata.lastIncluded, sizeBytes, checksum }
      return { cluster, file, metadata, storeOffset, applicationOffset: applicationOffset as number }
    }
  }

  #damaged(problem: string): SnapshotFileError {
    return new SnapshotFileError(this.#offset, problem)
  }
}

export interface Chunk {
  readonly contentBytes: number
  /** `end` holds only the size of the file. */
  readonly section: 'store' | 'application' | 'end'
}

const sections: readonly (Chunk['section'] | undefined)[] = ['end', 'store', 'application']

/** Describes the chunk whose first bytes are `head`. It is at `offset` in the file. Throws SnapshotFileError. */
export function chunkAt(head: Uint8Array, offset: number): Chunk {
  const contentBytes = readU32(head, 4)
  const section = sections[head[8] as number]
  if (section === undefined) {
    throw new SnapshotFileError(offset, `A chunk is of section ${head[8]}, which this program does not know.`)
  }
  const fits = section === 'end' ? contentBytes === totalBytes : contentBytes > 0 && contentBytes <= maxChunkBytes
  if (!fits) throw new SnapshotFileError(offset, `A chunk claims ${contentBytes} bytes.`)
  return { contentBytes, section }
}

/**
 * Content of a whole chunk, which is at `offset` in the file. Throws SnapshotFileError when it is not what was written.
 */
export function chunkContent(chunk: Uint8Array, offset: number): Uint8Array {
  if (crc32(chunk.subarray(4)) !== readU32(chunk, 0)) throw chunkDamaged(offset)
  return chunk.subarray(chunkHeadBytes)
}

function chunkDamaged(offset: number): SnapshotFileError {
  return new SnapshotFileError(offset, 'A chunk does not match its checksum.')
}

function headerProblem(header: Buffer, cluster: string | null): SnapshotFileError | null {
  if (!header.subarray(0, 8).equals(magic)) return new SnapshotFileError(0, 'It does not begin like a snapshot.')
  const version = readU32(header, 8)
  if (readU32(header, 28) !== crc32(header.subarray(0, 28))) {
    // A later format may keep its checksum elsewhere, so this cannot be distinguished from damage.
    const problem =
      version === snapshotFormatVersion
        ? 'Its header is damaged: the checksum does not match.'
        : `Its header is damaged, or of format ${version}; this program reads ${snapshotFormatVersion}.`
    return new SnapshotFileError(0, problem)
  }
  if (version !== snapshotFormatVersion) {
    const problem = `It is of format ${version}, this program reads format ${snapshotFormatVersion}.`
    return new SnapshotFileError(null, problem)
  }
  if (cluster !== null && readU32(header, 12) !== crc32(cluster)) {
    return new SnapshotFileError(null, 'It belongs to another cluster.')
  }
  const headBytes = readU32(header, 16)
  if (headBytes === 0 || headBytes > maxHeadBytes) {
    return new SnapshotFileError(0, `Its head claims ${headBytes} bytes.`)
  }
  return null
}

function encodeHead({ lastIncluded, timestampMs, clusterTimeMs, configuration, history }: SnapshotMetadata): Buffer {
  const { index, term } = lastIncluded
  const head: SnapshotMetadata = { lastIncluded: { index, term }, timestampMs, clusterTimeMs, configuration }
  return Buffer.from(JSON.stringify({ ...head, history }))
}

/** The checksum protects the values. This check is for a file that another program wrote. */
function decodeHead(bytes: Buffer, offset: number): SnapshotMetadata {
  try {
    const value = parseJson(bytes.toString())
    if (isHead(value)) {
      const { lastIncluded, timestampMs, clusterTimeMs, configuration, history } = value
      const { index, term } = lastIncluded
      const members = decodeConfiguration(Buffer.from(JSON.stringify(configuration.configuration)))
      return {
        lastIncluded: { index, term },
        timestampMs,
        clusterTimeMs,
        configuration: { index: configuration.index, configuration: members },
        ...(history && { history }),
      }
    }
  } catch {
    // Reported below, like any other head that cannot be used.
  }
  throw new SnapshotFileError(offset, 'The head of the snapshot has unexpected content.')
}

function isHead(value: unknown): value is SnapshotMetadata {
  const { lastIncluded, timestampMs, clusterTimeMs, configuration, history } = fieldsOf<SnapshotMetadata>(value)
  const { index, term } = fieldsOf<EntryId>(lastIncluded)
  return (
    isCount(index, 1) &&
    isCount(term, 1) &&
    isCount(timestampMs, 0) &&
    isCount(clusterTimeMs, 0) &&
    isCount(fieldsOf<IndexedConfiguration>(configuration).index, 0, index) &&
    (history === undefined || isHistoryThrough(history, { index, term }))
  )
}

function isHistoryThrough(value: unknown, last: EntryId): boolean {
  const isStart = (start: unknown, at: number, all: readonly TermStart[]) => {
    const before = all[at - 1] ?? { term: 0, from: 0 }
    const { term, id, from } = fieldsOf<TermStart>(start)
    const rises = isCount(term, before.term + 1) && isCount(from, before.from + 1, last.index)
    return rises && typeof id === 'number' && isU48(id)
  }
  return Array.isArray(value) && value.every(isStart) && value.at(-1)?.term === last.term
}
