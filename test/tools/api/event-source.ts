// A client of server-sent events that a test can read, pause and close.

import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import type { TestContext } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'

export interface ReceivedEvent {
  readonly id: string | null
  /** Null for a comment, or for an id without data. */
  readonly name: string | null
  readonly data: string | null
}

export interface EventSource {
  readonly response: IncomingMessage
  /** Received events that have data. */
  readonly events: readonly ReceivedEvent[]
  /** The whole received text. */
  readonly text: () => string
  readonly ended: () => boolean
  /** Resolves with all received events when there are at least `count`. */
  take(count: number): Promise<readonly ReceivedEvent[]>
}

export async function openEvents(
  t: TestContext,
  port: number,
  path: string,
  headers: Record<string, string> = {},
  method = 'GET',
): Promise<EventSource> {
  const call = request({
    port,
    host: '127.0.0.1',
    method,
    path,
    headers: { accept: 'text/event-stream', ...headers },
    agent: false,
  })
  t.after(() => call.destroy())
  call.on('error', () => {})
  call.end()
  const [response] = (await once(call, 'response')) as [IncomingMessage]
  const events: ReceivedEvent[] = []
  let text = ''
  /** The end of the text, which is not a whole event yet. Searching the whole text would copy it for each chunk. */
  let rest = ''
  let ended = false
  response.setEncoding('utf8')
  response.on('data', (chunk: string) => {
    text += chunk
    const blocks = (rest + chunk).split('\n\n')
    rest = blocks.pop() ?? ''
    for (const event of blocks.map(parse)) if (event.data !== null) events.push(event)
  })
  response.on('error', () => {})
  response.on('close', () => {
    ended = true
  })
  return {
    response,
    events,
    text: () => text,
    ended: () => ended,
    async take(count) {
      await until(`${count} events have come: ${text}`, () => events.length >= count)
      return events
    },
  }
}

function parse(block: string): ReceivedEvent {
  const field = (name: string) => {
    const line = block.split('\n').find((each) => each.startsWith(`${name}: `))
    return line === undefined ? null : line.slice(name.length + 2)
  }
  return { id: field('id'), name: field('event'), data: field('data') }
}
