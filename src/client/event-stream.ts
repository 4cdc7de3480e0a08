// Streams of server-sent events (text/event-stream in the HTML standard) that survive interruptions: they connect again
// and continue after the last complete event. They read only what their consumer asks for, so a slow consumer slows
// down the sender.

import type { Caller } from './caller.ts'
import { errorOf, malformed, parse, SidecarError } from './error.ts'
import type { ApiRequest } from './request.ts'
import { Retries } from './retries.ts'

const openTimeoutMs = 15_000
/** Larger than any command, including its base64 encoding and the other fields. */
const maxEventChars = 32 * 1024 * 1024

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
      const parts = caller.stream({ ...request, headers: sent }, openTimeoutMs, signal, ({ status, headers }) => {
        if (!headers.get('content-type')?.startsWith('text/event-stream'))
          throw malformed('The sidecar did not answer with a stream of events', status, false)
      })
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

/** Only complete events count: if the connection cuts off an event, neither the event nor its id is used. */
export async function* readEvents(parts: AsyncIterable<Uint8Array>): AsyncGenerator<ServerEvent, void, undefined> {
  const decoder = new TextDecoder()
  let rest = ''
  let id = ''
  for await (const part of parts) {
    const events = (rest + decoder.decode(part, { stream: true })).replaceAll('\r\n', '\n').split('\n\n')
    rest = events.pop() ?? ''
    if (rest.length > maxEventChars) throw new Error('An event is longer than 32 MiB')
    for (const event of events) {
      const fields: Record<string, string[]> = {}
      for (const line of event.split('\n')) {
        const [, name = '', value = ''] = /^([^:]*):? ?(.*)$/s.exec(line) ?? []
        fields[name] = [...(fields[name] ?? []), value]
      }
      id = fields.id?.at(-1) ?? id
      yield { type: fields.event?.at(-1) ?? 'message', id, data: fields.data?.join('\n') ?? '' }
    }
  }
}
