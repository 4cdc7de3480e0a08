// The application's part of a snapshot:
//
//   {"format":"raft-sidecar-application","version":1,"position":41,"takenBy":"n1"}
//   [12,"{\"ok\":true}"]        a kept result: the command's index, and its result as JSON text
//   (an empty line)
//   the application's state, as the application sent it
//
// The first snapshot of a restored or recovered cluster also has `kept` in its head, and ends with the old cluster's
// commands. With an application state, the head has version 2 and
// `"later":{"through":57,"version":1,"stateBytes":900}`. Without one, it has version 1 and position 0.
// A backup of hooks without snapshots has version 2, an empty state, and all commands.
//
// If the state came with a Content-Encoding, the head names it, as in `"encoding":"gzip"`.
//
// The snapshot's own checksum covers all of it.

import { InvalidSnapshotError } from '../../base/errors.ts'
import { fieldsOf, isIndex, maxAnswerDepth, parseJson } from '../../json/json.ts'
import type { KeptRange, KeptResult } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { decodeRecordAt, maxRecordBytes, recordHeaderBytes } from '../log/record.ts'

export interface ApplicationPart {
  readonly state: {
    readonly position: number
    readonly body: AsyncIterable<Uint8Array>
    /** The Content-Encoding with which the application sent the state. Missing before release 0.10. */
    readonly encoding?: string | undefined
  }
  /** Size of the state, given the size of the whole part. */
  stateBytes(partBytes: number): number
  /**
   * Where the state comes from. `instance`: a running application. `empty`: the founding of the cluster, whose state no
   * application can load. `none`: the snapshot has commands from a restore or recovery, but no state.
   */
  readonly origin: 'instance' | 'empty' | 'none'
  readonly results: readonly KeptResult[]
  /** The member whose instance had this state. Missing before release 0.7. */
  readonly takenBy?: string | undefined
  /**
   * Set when commands from a restore or recovery follow the state, so that `state` alone is older than the snapshot.
   */
  readonly later?: Later
  readonly kept?: KeptHead & {
    /** Byte offset of the old cluster's commands within the application's part of the snapshot. */
    readonly offset: number
    /** The commands that follow the state. Reading them skips any unread bytes of the state. */
    readonly commands: AsyncIterable<Entry>
  }
}

interface Later {
  /** Index of the last command that follows the application's state in the snapshot. */
  readonly through: number
  /** The application version of the state. */
  readonly version: number
}

export interface KeptHead extends KeptRange {
  /**
   * Indexes of the old cluster's commands that an operator skipped only after the last restored entry. The restored
   * store does not know of these skips.
   */
  readonly skipped: readonly number[]
}

interface Head extends Pick<ApplicationPart, 'takenBy'> {
  readonly position: number
  readonly encoding?: string | undefined
  readonly later?: Later & { readonly stateBytes: number }
  readonly kept?: KeptHead
}

const format = 'raft-sidecar-application'
const versions = { plain: 1, continued: 2 }
const resultsInChunk = 100
/** Size limit for one line of the head of a snapshot's application part. A line with a result is much shorter. */
const maxLineBytes = 1024 * 1024
const newline = 0x0a

/**
 * Encodes the application's part of a snapshot. Callers must read the bytes to their end or call `return` of the
 * iterator. Until then, the connection that supplies the state stays open.
 */
export function encodePart({
  state,
  results,
  takenBy,
}: Pick<ApplicationPart, 'state' | 'results' | 'takenBy'>): AsyncIterableIterator<Uint8Array> {
  const head = encodeHead({ position: state.position, takenBy, encoding: state.encoding }, results)
  const body = state.body[Symbol.asyncIterator]()
  // This is not a generator, because `return` must close the body even when nothing was read.
  return {
    async next() {
      const step = head.next()
      return step.done === true ? await body.next() : step
    },
    async return() {
      await body.return?.()
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

/** Encodes the part of an application that has had no command. */
export async function* encodeEmptyPart(): AsyncGenerator<Uint8Array> {
  yield* encodeHead({ position: 0 }, [])
}

/**
 * Encodes the application's part of the first snapshot of a restored or recovered cluster. The state is copied from
 * `state.bytes`, the part of an earlier snapshot.
 */
export async function* encodeFirstPart(given: {
  readonly state: { readonly bytes: () => AsyncIterable<Uint8Array>; readonly version: number } | null
  readonly results: readonly KeptResult[]
  readonly kept: KeptHead & { readonly commands: AsyncIterable<Entry> | readonly Entry[] }
}): AsyncGenerator<Uint8Array> {
  const { state, results } = given
  const { commands, ...kept } = given.kept
  const part = state && (await decodePart(state.bytes()))
  if (state === null || part === null) yield* encodeHead({ position: 0, kept }, results)
  else {
    let stateBytes = 0
    for await (const piece of (await decodePart(state.bytes()))?.state.body ?? []) stateBytes += piece.length
    const { position, body, encoding } = part.state
    const later = { through: Math.max(position, kept.through), version: state.version, stateBytes }
    yield* encodeHead({ position, takenBy: part.takenBy, encoding, later, kept }, results)
    yield* body
  }
  for await (const { record } of commands) yield record
}

function* encodeHead(head: Head, results: readonly KeptResult[]): Generator<Uint8Array, void, undefined> {
  const version = head.later === undefined ? versions.plain : versions.continued
  yield Buffer.from(`${JSON.stringify({ format, version, ...head })}\n`)
  for (let from = 0; from < results.length; from += resultsInChunk) {
    const lines = results
      .slice(from, from + resultsInChunk)
      .map(({ index, resultJson }) => `${JSON.stringify([index, resultJson])}\n`)
    yield Buffer.from(lines.join(''))
  }
  yield Buffer.from('\n')
}

/**
 * Decodes the head and the results of a snapshot's application part, and leaves the application's state for the caller
 * to read. Null when the snapshot has no application part. Throws InvalidSnapshotError.
 */
export async function decodePart(bytes: AsyncIterable<Uint8Array>): Promise<ApplicationPart | null> {
  const chunks = bytes[Symbol.asyncIterator]()
  const results: KeptResult[] = []
  let head: Head | null = null
  let headBytes = 0
  let rest: Buffer = Buffer.alloc(0)
  while (true) {
    const end = rest.indexOf(newline)
    if (end === -1) {
      const { done, value } = await chunks.next()
      if (done === true && head === null && rest.length === 0) return null
      if (done === true || rest.length > maxLineBytes) throw invalid('its head is truncated')
      rest = Buffer.concat([rest, value])
      continue
    }
    const line = rest.toString('utf8', 0, end)
    rest = rest.subarray(end + 1)
    headBytes += end + 1
    if (head === null) head = decodeHead(line)
    else if (line === '') return partOf({ ...head, headBytes }, results, following(rest, chunks))
    else results.push(decodeResult(line))
  }
}

/**
 * Like `decodePart`, but resolves with undefined when the application's part of the snapshot is invalid. An invalid
 * part stops only the delivery of commands, which reports the reason itself.
 */
export function tryDecodePart(bytes: AsyncIterable<Uint8Array>): Promise<ApplicationPart | null | undefined> {
  return decodePart(bytes).catch((error: unknown) => {
    if (error instanceof InvalidSnapshotError) return undefined
    throw error
  })
}

/** Yields `first`, and then the remaining chunks. */
async function* following(first: Uint8Array, chunks: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  if (first.length > 0) yield first
  yield* { [Symbol.asyncIterator]: () => chunks }
}

/** Builds the application's part of a snapshot from its decoded head, and the stream of bytes after the head. */
function partOf(
  { position, takenBy, encoding, later, kept, headBytes }: Head & { readonly headBytes: number },
  results: readonly KeptResult[],
  bytes: AsyncGenerator<Uint8Array>,
): ApplicationPart {
  const isEmpty = position === 0 && takenBy === undefined
  const origin = kept !== undefined && later === undefined ? 'none' : isEmpty ? 'empty' : 'instance'
  const common = { origin, results, takenBy } as const
  if (kept === undefined)
    return { ...common, state: { position, encoding, body: bytes }, stateBytes: (partBytes) => partBytes - headBytes }
  const stateBytes = later?.stateBytes ?? 0
  let unreadBytes = stateBytes
  let rest: Uint8Array = new Uint8Array()
  async function* state() {
    while (unreadBytes > 0) {
      const { done, value } = await bytes.next()
      if (done === true) throw invalid('it ends within the state')
      rest = value.subarray(unreadBytes)
      const piece = value.subarray(0, unreadBytes)
      unreadBytes -= piece.length
      yield piece
    }
  }
  async function* commands(through: number) {
    for await (const _ of state());
    yield* decodeCommands(following(rest, bytes), through)
  }
  return {
    ...common,
    state: { position, encoding, body: state() },
    stateBytes: () => stateBytes,
    ...(later && later.through > position && { later: { through: later.through, version: later.version } }),
    kept: { ...kept, offset: headBytes + stateBytes, commands: commands(kept.through) },
  }
}

/** Decodes log records from `bytes`, and yields their commands up to and including the index `through`. */
export async function* decodeCommands(bytes: AsyncIterable<Uint8Array>, through: number): AsyncGenerator<Entry> {
  const chunks = bytes[Symbol.asyncIterator]()
  let rest: Buffer = Buffer.alloc(0)
  async function fill(wantedBytes: number): Promise<void> {
    const pieces: Uint8Array[] = [rest]
    for (let size = rest.length; size < wantedBytes;) {
      const { done, value } = await chunks.next()
      if (done === true) throw invalid(`it ends before command ${through}`)
      pieces.push(value)
      size += value.length
    }
    rest = Buffer.concat(pieces)
  }
  for (let index = 0; index < through;) {
    if (rest.length < recordHeaderBytes) await fill(recordHeaderBytes)
    const size = Math.min(rest.readUInt32LE(4), maxRecordBytes)
    if (rest.length < size) await fill(size)
    const command = decodeRecordAt(rest.subarray(0, size), 0)
    rest = rest.subarray(size)
    index = command.index
    yield command
  }
}

function decodeHead(line: string): Head {
  const head = fieldsOf<Record<'format' | 'version' | keyof Head, unknown>>(parseJson(line))
  const { position } = head
  if (head.format !== format || !isIndex(position)) throw invalid(`it does not begin with ${format}`)
  const takenBy = typeof head.takenBy === 'string' ? head.takenBy : undefined
  const encoding = typeof head.encoding === 'string' ? head.encoding : undefined
  const given = head.kept === undefined ? null : decodeKept(head.kept)
  if (head.version === versions.plain) return { position, takenBy, encoding, ...(given && { kept: given }) }
  if (head.version !== versions.continued)
    throw invalid(`it has version ${JSON.stringify(head.version)}, and this release reads 1 and 2`)
  const { through, version, stateBytes } = fieldsOf<Record<'through' | 'version' | 'stateBytes', unknown>>(head.later)
  if (!isIndex(through) || !isIndex(version) || !isIndex(stateBytes)) throw invalid('it does not describe its commands')
  // A head from release 0.8 has no `kept`. That release stored only committed commands, all after the state.
  const kept = given ?? { from: position, after: position, through, sure: [[0, through] as const], skipped: [] }
  return { position, takenBy, encoding, later: { through, version, stateBytes }, kept }
}

/** Validates the head's `kept` field, which describes the old cluster's commands in the first restored snapshot. */
function decodeKept(value: unknown): KeptHead {
  const { from, after, through, sure, skipped } = fieldsOf<Record<keyof KeptHead, unknown>>(value)
  const isList = (list: unknown): list is number[] => Array.isArray(list) && list.every(isIndex)
  const isRange = (range: unknown): range is [number, number] => isList(range) && range.length === 2
  const hasIndexes = isIndex(from) && isIndex(through) && (after === null || isIndex(after))
  if (hasIndexes && Array.isArray(sure) && sure.every(isRange) && isList(skipped))
    return { from, after, through, sure, skipped }
  throw invalid('it does not describe its commands')
}

function decodeResult(line: string): KeptResult {
  const fields = parseJson(line)
  const [index, resultJson] = Array.isArray(fields) ? (fields as readonly unknown[]) : []
  if (!isIndex(index) || typeof resultJson !== 'string' || parseJson(resultJson, maxAnswerDepth) === undefined) {
    throw invalid('one of its results is not [index, "JSON text"]')
  }
  return { index, resultJson }
}

/** The node neither unpacks an encoded state nor names its encoding at a restore, because some hooks unpack it. */
export function encodingWarning(encoding: string): string {
  return (
    `The application sent its state with Content-Encoding ${encoding}, and gets those bytes back unchanged. ` +
    'Unless its hook unpacks them, it cannot restore that state. Turn off compression for the hooks, or leave out that header if the hook unpacks the state'
  )
}

/** The warning for a snapshot with this application's part, if its state is encoded. Otherwise null. */
export async function doubtAboutState(bytes: AsyncIterable<Uint8Array>): Promise<string | null> {
  const encoding = (await tryDecodePart(bytes))?.state.encoding
  return encoding === undefined ? null : encodingWarning(encoding)
}

/** Creates the error for a snapshot whose application part cannot be read. */
function invalid(why: string): InvalidSnapshotError {
  return new InvalidSnapshotError(`Cannot read the application's part of the snapshot: ${why}.`)
}
