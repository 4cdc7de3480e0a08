// The application's part of a snapshot:
//
//   {"format":"raft-sidecar-application","version":1,"position":41,"takenBy":"n1"}
//   [12,"{\"ok\":true}"]        a kept result: the command's index, and its result as JSON text
//   (an empty line)
//   the application's state, as the application sent it
//
// Only `restore --until` writes version 2. Its head also has `"later":{"through":57,"version":1,"stateBytes":900}`, and
// the records of the commands after `position` follow the state.
//
// The snapshot's own checksum covers all of it.

import { InvalidSnapshotError } from '../../base/errors.ts'
import { fieldsOf, isIndex, maxAnswerDepth, parseJson } from '../../json/json.ts'
import type { KeptResult, StoredSnapshot } from '../../node/ports.ts'
import type { Entry } from '../../raft/entry.ts'
import { decodeRecordAt, maxRecordBytes, recordHeaderBytes } from '../../storage/log/record.ts'
import type { ApplicationState } from '../hooks.ts'

export interface ApplicationPart {
  readonly state: ApplicationState
  readonly results: readonly KeptResult[]
  /** The member whose instance had this state. Missing before release 0.7. */
  readonly takenBy?: string | undefined
  /** With these, `state` alone is older than the snapshot. */
  readonly later?: LaterCommands
}

/** The commands that lead from the state of a backup to the point of a restore. */
export interface LaterCommands {
  /** Index of the last one. */
  readonly through: number
  /** The application version of the state before them. */
  readonly version: number
  /** Reading them skips what is unread of the state. */
  readonly commands: AsyncIterable<Entry>
}

interface Head extends Pick<ApplicationPart, 'takenBy'> {
  readonly position: number
  readonly later?: Omit<LaterCommands, 'commands'> & { readonly stateBytes: number }
}

const format = 'raft-sidecar-application'
const versions = { plain: 1, continued: 2 }
const resultsInChunk = 100
/** Limit for one line. A kept result is always much shorter. */
const maxLineBytes = 1024 * 1024
const newline = 0x0a

/**
 * Callers must read the bytes to their end or call `return` of the iterator. Until then the state keeps its connection.
 */
export function encodePart({
  state,
  results,
  takenBy,
}: Omit<ApplicationPart, 'later'>): AsyncIterableIterator<Uint8Array> {
  const head = encodeHead({ position: state.position, takenBy }, results)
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

/** The part of a backup, followed by more commands. Empty when the backup has no part. */
export async function* continuedPart(
  backup: Pick<StoredSnapshot, 'application'>,
  added: LaterCommands,
): AsyncGenerator<Uint8Array> {
  let stateBytes = 0
  for await (const piece of (await decodePart(backup.application()))?.state.body ?? []) stateBytes += piece.length
  const part = await decodePart(backup.application())
  if (part === null) return
  const { state, results, takenBy } = part
  // The backup may be the first snapshot of an earlier restore.
  const later = { through: added.through, version: (part.later ?? added).version, stateBytes }
  yield* encodeHead({ position: state.position, takenBy, later }, results)
  yield* state.body
  for await (const { record } of part.later?.commands ?? []) yield record
  for await (const { record } of added.commands) yield record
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
 * Reads the part up to the state, which the caller reads. Null when the snapshot has no application part. Throws
 * InvalidSnapshotError.
 */
export async function decodePart(bytes: AsyncIterable<Uint8Array>): Promise<ApplicationPart | null> {
  const chunks = bytes[Symbol.asyncIterator]()
  const results: KeptResult[] = []
  let head: Head | null = null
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
    if (head === null) head = decodeHead(line)
    else if (line === '') return partOf(head, results, following(rest, chunks))
    else results.push(decodeResult(line))
  }
}

async function* following(first: Uint8Array, chunks: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  if (first.length > 0) yield first
  yield* { [Symbol.asyncIterator]: () => chunks }
}

function partOf(head: Head, results: readonly KeptResult[], bytes: AsyncGenerator<Uint8Array>): ApplicationPart {
  const { position, takenBy, later } = head
  if (later === undefined) return { state: { position, body: bytes }, results, takenBy }
  const { through, version } = later
  let unreadBytes = later.stateBytes
  let rest: Buffer = Buffer.alloc(0)
  async function fill(wantedBytes: number): Promise<void> {
    const pieces: Uint8Array[] = [rest]
    for (let size = rest.length; size < wantedBytes; ) {
      const { done, value } = await bytes.next()
      if (done === true) throw invalid(`it ends before command ${through}`)
      pieces.push(value)
      size += value.length
    }
    if (pieces.length > 1) rest = Buffer.concat(pieces)
  }
  function take(maxBytes: number): Buffer {
    const taken = rest.subarray(0, maxBytes)
    rest = rest.subarray(maxBytes)
    return taken
  }
  async function* state() {
    while (unreadBytes > 0) {
      await fill(1)
      const piece = take(unreadBytes)
      unreadBytes -= piece.length
      yield piece
    }
  }
  async function* commands() {
    for await (const _ of state());
    for (let index = position; index < through; ) {
      await fill(recordHeaderBytes)
      const size = Math.min(rest.readUInt32LE(4), maxRecordBytes)
      await fill(size)
      const command = decodeRecordAt(take(size), 0)
      index = command.index
      yield command
    }
  }
  return { state: { position, body: state() }, results, takenBy, later: { through, version, commands: commands() } }
}

function decodeHead(line: string): Head {
  const head = fieldsOf<Record<'format' | 'version' | keyof Head, unknown>>(parseJson(line))
  if (head.format !== format || !isIndex(head.position)) throw invalid(`it does not begin with ${format}`)
  const takenBy = typeof head.takenBy === 'string' ? head.takenBy : undefined
  if (head.version === versions.plain) return { position: head.position, takenBy }
  if (head.version !== versions.continued)
    throw invalid(`it has version ${JSON.stringify(head.version)}, and this release reads 1 and 2`)
  const { through, version, stateBytes } = fieldsOf<Record<'through' | 'version' | 'stateBytes', unknown>>(head.later)
  if (!isIndex(through) || !isIndex(version) || !isIndex(stateBytes)) throw invalid('it does not describe its commands')
  return { position: head.position, takenBy, later: { through, version, stateBytes } }
}

function decodeResult(line: string): KeptResult {
  const fields = parseJson(line)
  const [index, resultJson] = Array.isArray(fields) ? (fields as readonly unknown[]) : []
  if (!isIndex(index) || typeof resultJson !== 'string' || parseJson(resultJson, maxAnswerDepth) === undefined) {
    throw invalid('one of its results is not [index, "JSON text"]')
  }
  return { index, resultJson }
}

function invalid(why: string): InvalidSnapshotError {
  return new InvalidSnapshotError(`Cannot read the application's part of the snapshot: ${why}.`)
}
