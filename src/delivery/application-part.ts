// The application's part of a snapshot:
//
//   {"format":"raft-sidecar-application","version":1,"position":41,"takenBy":"n1"}
//   [12,"{\"ok\":true}"]        a kept result: the command's index, and its result as JSON text
//   (an empty line)
//   the application's state, as the application sent it
//
// The snapshot's own checksum covers all of it.

import { InvalidSnapshotError } from '../base/errors.ts'
import { fieldsOf, isIndex, maxAnswerDepth, parseJson } from '../json/json.ts'
import type { KeptResult } from '../node/ports.ts'
import type { ApplicationState } from './hooks.ts'

export interface ApplicationPart {
  readonly state: ApplicationState
  readonly results: readonly KeptResult[]
  /** The member whose instance had this state. Missing before release 0.7. */
  readonly takenBy?: string | undefined
}

type Head = Pick<ApplicationPart, 'takenBy'> & { readonly position: number }

const format = 'raft-sidecar-application'
const version = 1
const resultsInChunk = 100
/** Limit for one line. A kept result is always much shorter. */
const maxLineBytes = 1024 * 1024
const newline = 0x0a

/**
 * Callers must read the bytes to their end or call `return` of the iterator. Until then the state keeps its connection.
 */
export function encodePart({ state, results, takenBy }: ApplicationPart): AsyncIterableIterator<Uint8Array> {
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

function* encodeHead(head: Head, results: readonly KeptResult[]): Generator<Uint8Array, void, undefined> {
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
    else if (line === '')
      return { state: { position: head.position, body: following(rest, chunks) }, results, takenBy: head.takenBy }
    else results.push(decodeResult(line))
  }
}

async function* following(first: Uint8Array, chunks: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  if (first.length > 0) yield first
  yield* { [Symbol.asyncIterator]: () => chunks }
}

function decodeHead(line: string): Head {
  const head = fieldsOf<{ format: unknown; version: unknown; position: unknown; takenBy: unknown }>(parseJson(line))
  if (head.format !== format || !isIndex(head.position)) throw invalid(`it does not begin with ${format}`)
  const takenBy = typeof head.takenBy === 'string' ? head.takenBy : undefined
  if (head.version === version) return { position: head.position, takenBy }
  throw invalid(`it has version ${JSON.stringify(head.version)}, and this release reads ${version}`)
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
