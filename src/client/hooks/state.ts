// The application's state, on its way to the sidecar and back.

type Parts = AsyncIterable<Uint8Array | string> | Iterable<Uint8Array | string>

/**
 * Returns a Uint8Array or an iterable of parts unchanged, and encodes anything else as JSON immediately. Throws
 * TypeError if it has no JSON form.
 */
export function outgoing(state: unknown): Uint8Array | Parts {
  if (state instanceof Uint8Array || isIterable(state)) return state
  const text: string | undefined = JSON.stringify(state)
  if (text === undefined)
    throw new TypeError(`snapshot() returned a ${typeof state}: return bytes, an iterable of bytes, or a JSON value`)
  return Buffer.from(text)
}

function isIterable(state: unknown): state is Parts {
  if (typeof state !== 'object' || state === null || Array.isArray(state)) return false
  return Symbol.asyncIterator in state || Symbol.iterator in state
}

/**
 * The state to restore. Read it in parts, or completely with one of the methods. Reading fails if the state does not
 * arrive completely.
 */
export class RestoredState implements AsyncIterable<Uint8Array> {
  readonly #parts: AsyncIterable<Uint8Array>

  constructor(parts: AsyncIterable<Uint8Array>) {
    this.#parts = parts
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    return this.#parts[Symbol.asyncIterator]()
  }

  async bytes(): Promise<Buffer> {
    const parts: Uint8Array[] = []
    for await (const part of this) parts.push(part)
    return Buffer.concat(parts)
  }

  async text(): Promise<string> {
    return (await this.bytes()).toString()
  }

  /** The value that `snapshot` returned, if it was sent as JSON. */
  async json<Value = unknown>(): Promise<Value> {
    return JSON.parse(await this.text()) as Value
  }
}
