// Writes and reads the store's part of a snapshot. That part consists of these lines:
//
//   raft-sidecar-store 1 {"clusterTimeMs":9000,"maxKeys":250000,"version":5}
//   k ["key",index,term,timestampMs,clusterTimeMs,"digest"]<tab>result as JSON, or nothing
//       idempotency keys, in the order of the log
//   s [index,"reason"]
//       skipped commands
//   h [index,index of the hold,term of the hold,clusterTimeMs]
//       held commands
//   i ["key",createdIndex,modifiedIndex]<tab>value as JSON
//       key-value data, in no particular order
//   end <lines before this one>
//
// From cluster version 6 on, the head has more fields, and the lines of snapshot-rows.ts precede the items. An item
// with a lifetime has three more values: expiresMs, session, and the index that set them.
//
// Writing and reading both return to the event loop after each chunk, whatever the size of the store.

import { newestVersion, since } from '../../common/cluster-version.ts'
import { InvalidSnapshotError } from '../base/errors.ts'
import { fieldsOf, isIndex, jsonProblem, parseJson } from '../json/json.ts'
import type { EntryId } from '../raft/entry.ts'
import type { SnapshotMetadata } from '../raft/snapshot.ts'
import type { KeyedCommand } from './key-rows.ts'
import type { StoredValue } from './key-values.ts'
import type { ListenerRecord } from './listeners.ts'
import { rowShapes } from './row-shapes.ts'
import { maxRowBytes, maxRowDepth, parseRow, textOfRow } from './row-text.ts'
import type { ValueOf } from './shape.ts'
import { copyRows, encodeRows, hasRowShape, RowReader } from './snapshot-rows.ts'
import { Tables } from './tables.ts'

/** Resolves in a later turn of the event loop. */
export type NextTurn = () => Promise<void>

/** Returns a copy of the store's tables for a snapshot. The copy can be read while the tables change. */
export function copyOf(tables: Tables) {
  const { now, maxKeys, version, maxBytes, queues } = tables
  const newer = { timestampMs: now.timestampMs, maxBytes, jobSequence: queues.sequence, ...refusalsOf(tables) }
  return {
    head: { clusterTimeMs: now.clusterTimeMs, maxKeys, version, ...(version < since.tables ? {} : newer) },
    idempotencyKeys: tables.idempotencyKeys.all(),
    numberedKeys: tables.numberedKeys.all(),
    skipped: tables.skips.skipped,
    held: tables.skips.held,
    rows: copyRows(tables),
    values: tables.values.copy(now.index),
  }
}

/**
 * Returns the snapshot head's fields `isDiskFull` and `resumedMs`, which postpone job timeouts while results cannot be
 * saved. Both are left out if the disk and the store have never been that full.
 */
function refusalsOf({ isDiskFull, resumedMs }: Tables): { readonly isDiskFull?: boolean; readonly resumedMs?: number } {
  return isDiskFull || resumedMs > 0 ? { isDiskFull, resumedMs } : {}
}

export type StoreCopy = Readonly<ReturnType<typeof copyOf>>

const format = 'raft-sidecar-store 1 '
const chunkChars = 64 * 1024
const linesInTurn = 2000
const tooLong = 'is longer than any line that a node can write'
const newline = 0x0a
const tab = 0x09
const quote = 0x22
const backslash = 0x5c

/** Encodes the copy in chunks. */
export function encodeStore(copy: StoreCopy, nextTurn: NextTurn): AsyncIterableIterator<Uint8Array> {
  // An async generator would keep the whole copy in memory after its end, and the caller may keep the iterator for a
  // long time.
  let chunks: Iterator<Uint8Array, undefined> | null = encodeChunks(encodeLines(copy))
  return {
    async next() {
      await nextTurn()
      const step = chunks?.next() ?? { done: true, value: undefined }
      if (step.done === true) chunks = null
      return step
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

function* encodeChunks(lines: Iterable<string>): Generator<Uint8Array, undefined, undefined> {
  let text = ''
  let count = 0
  for (const line of lines) {
    text += line
    count++
    if (text.length < chunkChars && count % linesInTurn !== 0) continue
    yield Buffer.from(text)
    text = ''
  }
  yield Buffer.from(`${text}end ${count}\n`)
}

function* encodeLines(copy: StoreCopy): Generator<string, void, undefined> {
  yield `${format}${JSON.stringify(copy.head)}\n`
  for (const command of copy.idempotencyKeys) yield keyLine(command)
  for (const { index, reason } of copy.skipped) yield `s ${JSON.stringify([index, reason])}\n`
  for (const { index, at, clusterTimeMs } of copy.held) {
    yield `h ${JSON.stringify([index, at.index, at.term, clusterTimeMs])}\n`
  }
  for (const { client, floor, clusterTimeMs, commands } of copy.numberedKeys) {
    yield `n ${JSON.stringify([client, floor, clusterTimeMs])}\n`
    for (const command of commands) yield keyLine(command)
  }
  yield* encodeRows(copy.rows, copy.head.version)
  for (const { key, valueJson, createdIndex, modifiedIndex, lifetime } of copy.values) {
    const more =
      lifetime === undefined ? '' : `,${lifetime.expiresMs},${JSON.stringify(lifetime.session)},${lifetime.index}`
    yield `i [${JSON.stringify(key)},${createdIndex},${modifiedIndex}${more}]\t${valueJson}\n`
  }
}

function keyLine({ key, id, timestampMs, clusterTimeMs, digest, resultJson }: KeyedCommand): string {
  return `k ${JSON.stringify([key, id.index, id.term, timestampMs, clusterTimeMs, digest])}\t${resultJson ?? ''}\n`
}

type StoreMetadata = Pick<SnapshotMetadata, 'lastIncluded' | 'clusterTimeMs'>

/** Reads the store of a snapshot, or throws InvalidSnapshotError. */
export async function decodeStore(
  chunks: AsyncIterable<Uint8Array>,
  metadata: StoreMetadata,
  nextTurn: NextTurn,
): Promise<Tables> {
  const contents = await readLines(chunks, new StoreReader(metadata, 'load'), nextTurn)
  await contents.values.order(nextTurn)
  return contents
}

/**
 * Checks each line alone, or throws InvalidSnapshotError. Keeps no line, so its memory depends only on the longest one.
 * Only `decodeStore` finds faults between lines, such as a job of an unknown session.
 */
export async function checkStoreLines(
  chunks: AsyncIterable<Uint8Array>,
  metadata: StoreMetadata,
  nextTurn: NextTurn,
): Promise<void> {
  await readLines(chunks, new StoreReader(metadata, 'check'), nextTurn)
}

/** Finds the record of listeners in the store's part of a snapshot, without loading the store. Null if it has none. */
export async function findListeners(chunks: AsyncIterable<Uint8Array>): Promise<ListenerRecord | null> {
  const start = '\nt '
  let rest: Buffer = Buffer.alloc(0)
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk])
    const from = rest.indexOf(start)
    const end = from < 0 ? -1 : rest.indexOf(newline, from + 1)
    const row = end < 0 ? null : parseJson(rest.toString('utf8', from + start.length, end))
    if (end >= 0) return rowShapes.listeners(row) ? row : null
    rest = rest.subarray(from < 0 ? -start.length : from)
  }
  return null
}

async function readLines(chunks: AsyncIterable<Uint8Array>, reader: StoreReader, nextTurn: NextTurn): Promise<Tables> {
  let carried: Buffer[] = []
  let carriedBytes = 0
  let bytesInTurn = 0
  for await (const chunk of chunks) {
    let rest = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength)
    for (let end = rest.indexOf(newline); end !== -1; end = rest.indexOf(newline)) {
      const line = carriedBytes === 0 ? rest.subarray(0, end) : Buffer.concat([...carried, rest.subarray(0, end)])
      carried = []
      carriedBytes = 0
      reader.line(line)
      rest = rest.subarray(end + 1)
      bytesInTurn += line.length + 1
      if (bytesInTurn < chunkChars) continue
      bytesInTurn = 0
      await nextTurn()
    }
    if (rest.length === 0) continue
    // Copy the incomplete last line, because the source may reuse the memory of its chunk.
    carried.push(Buffer.from(rest))
    carriedBytes += rest.length
    if (carriedBytes > maxRowBytes) throw reader.invalid(tooLong)
  }
  if (carriedBytes > 0) throw reader.invalid('is truncated')
  return reader.end()
}

type SavedLifetime = ValueOf<typeof rowShapes.lifetime>

class StoreReader {
  readonly #last: EntryId
  readonly #lastClusterTimeMs: number
  readonly #tables: Tables
  readonly #rows: RowReader
  /** Whether the rows are loaded into the tables. Otherwise they are only checked, and the tables get only the head. */
  readonly #loads: boolean
  #previousKey: EntryId = { index: 0, term: 0 }
  #lines = 0
  /** Where the next line begins. */
  #offset = 0
  #isComplete = false

  constructor({ lastIncluded: last, clusterTimeMs }: StoreMetadata, purpose: 'load' | 'check') {
    this.#last = last
    this.#lastClusterTimeMs = clusterTimeMs
    this.#loads = purpose === 'load'
    this.#tables = new Tables(last.index)
    this.#rows = new RowReader(this.#tables)
  }

  /** Checks the next line of the snapshot, and loads it if this reader loads. Throws InvalidSnapshotError. */
  line(line: Buffer): void {
    if (this.#isComplete) throw this.invalid('follows the end')
    if (this.#lines === 0) this.#readHead(line)
    else {
      const kind = line.toString('latin1', 0, 2)
      const content = line.subarray(2)
      if (kind === 'i ') this.#readKeyValueItem(content)
      else if (kind === 'k ') this.#key(content)
      else if (kind === 's ') this.#skip(content)
      else if (kind === 'h ') this.#hold(content)
      else if (kind[1] === ' ' && this.#tables.version >= since.tables) this.#readTableRow(kind, content)
      else this.#end(this.#text(line))
    }
    this.#lines++
    this.#offset += line.length + 1
  }

  /** Returns the loaded tables after the last line. Throws if the snapshot is truncated. */
  end(): Tables {
    if (!this.#isComplete) throw this.invalid('is missing: the store is truncated')
    this.#tables.queues.endChanges()
    return this.#tables
  }

  #readHead(line: Buffer): void {
    const text = this.#text(line)
    const head = text.startsWith(format) ? parseRow(text.slice(format.length)) : undefined
    const tables = this.#tables
    const {
      clusterTimeMs,
      maxKeys,
      version,
      timestampMs = 0,
      maxBytes = tables.maxBytes,
      jobSequence = 0,
      isDiskFull = false,
      resumedMs = 0,
    } = fieldsOf<StoreCopy['head']>(head)
    if (
      !isIndex(clusterTimeMs) ||
      ![maxKeys, version, maxBytes, resumedMs].every(isIndex) ||
      typeof isDiskFull !== 'boolean' ||
      !rowShapes.unixMs(timestampMs) ||
      !isIndex(jobSequence)
    )
      throw this.invalid(`is not the head "${format}…"`)
    // Beyond 2^53, adding 1 changes nothing, so the search for a free job id would never end.
    if (jobSequence > 2 ** 52) throw this.invalid('has an impossible count of jobs')
    // A cluster time in the future would delay the expiry of every key.
    if (clusterTimeMs > this.#lastClusterTimeMs) throw this.invalid('has a cluster time that the log has not reached')
    Object.assign(tables, { maxKeys, version, maxBytes, isDiskFull, resumedMs })
    Object.assign(tables.now, { clusterTimeMs, timestampMs })
    tables.queues.sequence = jobSequence
    if (!this.#loads && tables.version > newestVersion)
      throw this.invalid(`has cluster version ${tables.version}, whose rows only a later release can check`)
  }

  /** Reads a `k` line: an idempotency key with its result. */
  #key(content: Buffer): void {
    const [head, resultJson] = split(content)
    const fields = this.#parse(head)
    if (!Array.isArray(fields) || fields.length !== 6) throw this.invalid('is not an idempotency key')
    const [key, index, term, timestampMs, clusterTimeMs, digest] = fields as readonly unknown[]
    if (typeof key !== 'string' || typeof digest !== 'string' || !isIndex(timestampMs) || !isIndex(clusterTimeMs)) {
      throw this.invalid('is not an idempotency key')
    }
    const id = this.#entryId(index, term)
    const { idempotencyKeys, numberedKeys, now } = this.#tables
    const isNumbered = numberedKeys.weight > 0
    if (isNumbered && !numberedKeys.isNumbered(key)) throw this.invalid('is not a numbered key')
    if (!isNumbered && (id.index <= this.#previousKey.index || id.term < this.#previousKey.term))
      throw this.invalid('is not in the order of the log')
    if (clusterTimeMs > now.clusterTimeMs) throw this.invalid('is newer than the log')
    if (resultJson !== null && jsonProblem(resultJson, maxRowDepth) !== null)
      throw this.invalid('has a result that is not valid JSON')
    if (!this.#loads) return
    this.#previousKey = id
    const table = isNumbered ? numberedKeys : idempotencyKeys
    table.add({ key, id, timestampMs, clusterTimeMs, digest, resultJson: resultJson && this.#text(resultJson) })
  }

  #readTableRow(kind: string, content: Buffer): void {
    const [head, json] = split(content)
    const problem = json === null ? null : jsonProblem(json, maxRowDepth)
    if (problem !== null) throw this.invalid(`has a value that ${problem}`)
    const fields = this.#parse(head)
    const text = json && this.#text(json)
    const isValid = this.#loads
      ? this.#rows.read(kind, fields, text)
      : hasRowShape(kind, fields, text, this.#tables.version)
    if (!isValid) throw this.invalid('is not a valid row of its table')
  }

  /** Reads an `s` line: a command that an operator has skipped. */
  #skip(content: Buffer): void {
    const [index, reason] = this.#fields(content, 2)
    if (!isIndex(index) || typeof reason !== 'string') throw this.invalid('is not a skipped command')
    if (!this.#loads) return
    this.#tables.skips.skip({ index, reason })
  }

  /** Reads an `h` line: a command whose delivery waits while its skip is being decided. */
  #hold(content: Buffer): void {
    const [index, atIndex, atTerm, clusterTimeMs] = this.#fields(content, 4)
    if (!isIndex(index) || !isIndex(clusterTimeMs)) throw this.invalid('is not a held command')
    const at = this.#entryId(atIndex, atTerm)
    if (this.#loads) this.#tables.skips.hold({ index, at, clusterTimeMs })
  }

  #readKeyValueItem(content: Buffer): void {
    const [head, value] = split(content)
    const fields = parsePlainItemHead(head) ?? this.#parse(head)
    if (!Array.isArray(fields) || value === null) throw this.invalid('is not an item')
    const [key, createdIndex, modifiedIndex] = fields as readonly unknown[]
    if (typeof key !== 'string' || key === '' || !isIndex(createdIndex) || !isIndex(modifiedIndex)) {
      throw this.invalid('is not an item')
    }
    if (createdIndex === 0 || createdIndex > modifiedIndex || modifiedIndex > this.#last.index) {
      throw this.invalid(`has the indexes ${createdIndex} and ${modifiedIndex}, which the snapshot cannot hold`)
    }
    const problem = jsonProblem(value, maxRowDepth)
    if (problem !== null) throw this.invalid(`has a value that ${problem}`)
    const item = { key, valueJson: this.#text(value), createdIndex, modifiedIndex }
    const lifetime = fields.length === 3 ? null : this.#checkLifetime(fields.slice(3))
    if (this.#loads && !this.#tables.values.load(lifetime === null ? item : this.#withLifetime(item, lifetime))) {
      throw this.invalid('has the same key as an earlier line')
    }
  }

  /** Returns an item's saved expiry, session and log index. Throws if they are invalid. */
  #checkLifetime(saved: unknown): SavedLifetime {
    if (!rowShapes.lifetime(saved) || saved[2] > this.#last.index) throw this.invalid('is not an item')
    return saved
  }

  #withLifetime({ key, valueJson, createdIndex, modifiedIndex }: StoredValue, saved: SavedLifetime): StoredValue {
    const [expiresMs, id, index] = saved
    const session = id === null ? null : this.#tables.sessions.get(id)?.id
    if (session === undefined) throw this.invalid('belongs to an unknown session')
    return { key, valueJson, createdIndex, modifiedIndex, lifetime: { expiresMs, session, index } }
  }

  /** Reads the last line, and checks its count of lines. */
  #end(line: string): void {
    if (line !== `end ${this.#lines}`)
      throw this.invalid('has an unknown type, or is an end with the wrong number of lines')
    this.#isComplete = true
  }

  /** Parses a JSON array of exactly `count` values. Returns an empty array for anything else. */
  #fields(content: Buffer, count: number): readonly unknown[] {
    const fields = this.#parse(content)
    return Array.isArray(fields) && fields.length === count ? fields : []
  }

  /** Returns the id of a log entry that a line names. Throws if the snapshot cannot include that entry. */
  #entryId(index: unknown, term: unknown): EntryId {
    if (!isIndex(index) || !isIndex(term)) throw this.invalid('names an entry without an index and a term')
    if (index > 0 && index <= this.#last.index && term <= this.#last.term) return { index, term }
    throw this.invalid(`names entry ${index} of term ${term}, which the snapshot cannot hold`)
  }

  #parse(bytes: Buffer): unknown {
    return parseRow(this.#text(bytes))
  }

  /** Decodes bytes as UTF-8. Throws if they are too long for a string. */
  #text(bytes: Buffer): string {
    const text = textOfRow(bytes)
    if (text === null) throw this.invalid(tooLong)
    return text
  }

  /** Error for the line that is being read. */
  invalid(what: string): InvalidSnapshotError {
    return new InvalidSnapshotError(`Line ${this.#lines + 1} of the store ${what}.`, { offset: this.#offset })
  }
}

/** Splits a line at its tab. The second part is null when nothing follows. */
function split(content: Buffer): readonly [Buffer, Buffer | null] {
  const at = content.indexOf(tab)
  if (at === -1) return [content, null]
  return [content.subarray(0, at), at + 1 === content.length ? null : content.subarray(at + 1)]
}

/**
 * Parses a key without escapes by hand. JSON.parse puts every short key into the engine's table of shared strings. With
 * a million keys, that table blocks the event loop for 30 ms when it grows. Null for any other head.
 */
function parsePlainItemHead(head: Buffer): readonly unknown[] | null {
  if (head.length > chunkChars) return null
  const end = head.indexOf(quote, 2)
  const numbers = /^,(\d+),(\d+)]$/.exec(head.toString('latin1', end + 1))
  const key = head.subarray(2, end)
  const isPlain = head.indexOf('["') === 0 && !key.includes(backslash)
  if (numbers === null || !isPlain) return null
  return [key.toString('utf8'), Number(numbers[1]), Number(numbers[2])]
}
