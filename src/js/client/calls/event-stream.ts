// Streams of server-sent events (text/event-stream in the HTML standard) that survive interruptions: they connect again
// and continue after the last complete event. They read only what their consumer asks for, so a slow consumer slows
// down the sender.

import { StringDecoder } from 'node:string_decoder'
import { errorOf, malformed, parse, SidecarError } from '../error.ts'
import type { Caller } from './caller.ts'
import type { ApiRequest } from './request.ts'
import { Retries } from './retries.ts'
import type { Send } from './send.ts'

export const openTimeoutMs = 15_000
/** Larger than any command, including its base64 encoding and the other fields. */
export const maxEventChars = 32 * 1024 * 1024

/**
 * Yields the parsed data of each event. Ends with `break`. Rejects with the signal's reason, or with an error that is
 * not transient.
 */
export async function* subscribe(
  caller: Caller,
  { headers, ...request }: ApiRequest,
  signal: AbortSignal | undefined,
): AsyncGenerator<{ readonly type: string; readonly data: unknown }, void, undefined> {
  const retries = new Retries(Number.POSITIVE_INFINITY, signal)
  const sent: Record<string, string> = { ...headers, accept: 'text/event-stream' }
  let hasYielded = false
  for (let isFirst = true; ; isFirst = false) {
    let retryAfterMs: number | null = null
    // The last connection ended before an event had an id, so the sidecar starts from the beginning.
    let startsAgain = hasYielded && sent['last-event-id'] === undefined
    try {
      const parts = caller.stream({ ...request, headers: sent }, openTimeoutMs, signal, requireEvents)
      for await (const { type, id, data } of readEvents(parts)) {
        if (id !== '') sent['last-event-id'] = id
        if (data === '') continue
        const value = parse(caller.json, data)
        // After the headers, an event is the only way to report an error.
        if (type === 'error') throw errorOf(value as object, 200, false)
        retries.reset()
        // The consumer forgets what it has, so changes since the last id are not enough any more.
        if (type === 'reset') delete sent['last-event-id']
        if (startsAgain) yield { type: 'reset', data: { index: 0 } }
        startsAgain = false
        hasYielded = true
        yield { type, data: value }
      }
    } catch (error) {
      if (!(error instanceof SidecarError) || !caller.mayRepeat(error, isFirst)) throw error
      retryAfterMs = error.retryAfterMs
    }
    await retries.again(retryAfterMs)
  }
}

export interface ServerEvent {
  /** `message` when the event names no type. */
  readonly type: string
  /** Newest id of the stream, or empty. */
  readonly id: string
  /** Empty when the sender only updates the id, or shows that it is alive. */
  readonly data: string
}

export function requireEvents({ status, headers }: Awaited<ReturnType<Send>>): void {
  if (!headers.get('content-type')?.startsWith('text/event-stream'))
    throw malformed('The sidecar did not answer with a stream of events', status, false)
}

export async function* readEvents(parts: AsyncIterable<Uint8Array>): AsyncGenerator<ServerEvent, void, undefined> {
  const parser = new EventParser()
  for await (const part of parts) yield* parser.read(part)
}

/** Only complete events count: if the connection cuts off an event, neither the event nor its id is used. */
export class EventParser {
  readonly #decoder = new StringDecoder()
  /** The beginning of an incomplete line. */
  #rest = ''
  #type = 'message'
  #id = ''
  #data: string | null = null

  /** Returns the events that this part completes. */
  read(part: Uint8Array): readonly ServerEvent[] {
    const events: ServerEvent[] = []
    const lines = this.#decoder.write(part as Buffer).split('\n')
    lines[0] = this.#rest + lines[0]
    this.#rest = lines.pop() ?? ''
    for (const line of lines) {
      if (line === '' || line === '\r') {
        events.push({ type: this.#type, id: this.#id, data: this.#data ?? '' })
        this.#type = 'message'
        this.#data = null
      } else this.#readField(line.endsWith('\r') ? line.slice(0, -1) : line)
    }
    if (this.#rest.length + (this.#data?.length ?? 0) > maxEventChars) throw new Error('An event is longer than 32 MiB')
    return events
  }

  #readField(line: string): void {
    const colon = line.indexOf(':')
    const name = colon === -1 ? line : line.slice(0, colon)
    const value = line.slice(name.length + (line[name.length + 1] === ' ' ? 2 : 1))
    if (name === 'data') this.#data = this.#data === null ? value : `${this.#data}\n${value}`
    else if (name === 'event') this.#type = value
    else if (name === 'id') this.#id = value
  }
}
