// The application's state, on its way to the sidecar and back.

import type { ServerResponse } from 'node:http'
import { Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createJson, type Json, needsBigint, unroundedJson } from '../exact-json.ts'
import { collectionOf, findLostCollection } from '../lost-collection.ts'

type Part = Uint8Array | string
type Parts = AsyncIterable<Part> | Iterable<Part>

const withLargeBigints = createJson(
  () => undefined,
  (value) => (typeof value === 'bigint' && needsBigint(value) ? String(value) : undefined),
)

/** The default for a state. It refuses a bigint such as `5n`, which a restored instance would hold as a number. */
export const stateJson: Json = {
  parse: unroundedJson.parse,
  stringify(state) {
    try {
      return JSON.stringify(state)
    } catch {
      return withLargeBigints.stringify(state)
    }
  },
}

/**
 * Returns a Uint8Array or an iterable of parts unchanged, and encodes anything else as JSON immediately. Throws
 * TypeError if it has no JSON form, or if that form lacks the contents of a Map or a Set.
 */
export function outgoing(state: unknown, json: Json): Uint8Array | Parts {
  if (state instanceof Uint8Array || isParts(state)) return state
  const text = textOf(state, json)
  if (text === undefined)
    throw new TypeError(`snapshot() returned a ${typeof state}: return bytes, an iterable of bytes, or a JSON value`)
  const lost = findLostCollection(state, json)
  if (lost === null) return Buffer.from(text)
  const path = `state${lost.path}`
  throw new TypeError(
    `Cannot take a snapshot: ${path} is a ${lost.kind}, and JSON would lose its contents. ` +
      `Return it from snapshot() as an array, such as [...${path}], and make a ${lost.kind} of it again in restore().`,
  )
}

function isParts(state: unknown): state is Parts {
  if (typeof state !== 'object' || state === null || Array.isArray(state) || collectionOf(state) !== null) return false
  return Symbol.asyncIterator in state || Symbol.iterator in state
}

function textOf(state: unknown, json: Json): string | undefined {
  try {
    return json.stringify(state)
  } catch (cause) {
    if (!String(cause).includes('serialize a BigInt')) throw cause
    throw new TypeError(
      'Cannot take a snapshot: the state holds a bigint, which restore() would get as a number. ' +
        'Return the bigint from snapshot() as a text.',
      { cause },
    )
  }
}

/**
 * Resolves when the first part is made, or when the response has ended. A generator runs only when it is read, so the
 * state must not change before then. The other parts are sent afterwards.
 *
 * A proxy can make a broken stream look complete. So the text of the request's `raft-end` follows the last part, and
 * only if no part has failed.
 */
export function sendParts(parts: Parts, response: ServerResponse, onError: (error: unknown) => void): Promise<void> {
  const end = response.req.headers['raft-end']
  if (end) response.setHeader('raft-end', end)
  return new Promise((resolve) => {
    const noteFirst = new Transform({
      transform(part, _encoding, done) {
        resolve()
        done(null, part)
      },
      flush: (done) => done(null, end),
    })
    if (response.destroyed) resolve()
    response.once('close', resolve).flushHeaders()
    pipeline(parts, noteFirst, response).catch((error) => {
      if (!isGone(error)) onError(error)
    })
  })
}

/** The sidecar closed the connection before it had read everything. */
function isGone(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'ERR_STREAM_PREMATURE_CLOSE'
}

/**
 * The state to restore. Read it in parts, or completely with one of the methods. Reading fails if the state does not
 * arrive completely.
 */
export class RestoredState implements AsyncIterable<Uint8Array> {
  readonly #parts: AsyncIterable<Uint8Array>
  readonly #json: Json

  constructor(parts: AsyncIterable<Uint8Array>, json: Json) {
    this.#parts = parts
    this.#json = json
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    return this.#parts[Symbol.asyncIterator]()
  }

  async bytes(): Promise<Buffer> {
    // On Node.js 26.15, `Array.fromAsync` loops indefinitely if both `next` and `return` reject, as for a cut snapshot.
    const parts: Uint8Array[] = []
    for await (const part of this) parts.push(part)
    return Buffer.concat(parts)
  }

  async text(): Promise<string> {
    return (await this.bytes()).toString()
  }

  /** The value that `snapshot` returned, if it was sent as JSON. The option `json` reads it. */
  async json<Value = unknown>(): Promise<Value> {
    return this.#json.parse(await this.text()) as Value
  }
}
