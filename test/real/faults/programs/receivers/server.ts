// The web server of every receiver, with the misbehaviour that they share.

import { EventEmitter, once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type Behaviour, hooksPort } from '../settings.ts'

export interface Routes {
  handle(request: IncomingMessage, response: ServerResponse): Promise<unknown>
  /** A listener has none. */
  position?(): number
}

export interface PostedCommand {
  readonly index: number
  readonly timestamp: string
  readonly command: unknown
  readonly version?: number
  readonly schedule?: { readonly due: string }
}

export interface PostedBatch {
  readonly after: number
  readonly missed?: boolean
  readonly commands: readonly PostedCommand[]
}

const changes = new EventEmitter().setMaxListeners(0)
export let behaviour: Behaviour = { type: 'honest' }

process.on('message', (message: Behaviour | 'quiet') => {
  if (message === 'quiet') return
  behaviour = message
  changes.emit('change')
})

export async function behaviourChange(): Promise<void> {
  await once(changes, 'change')
}

/** A receiver calls this before it takes a command. */
export async function hangOrFail(): Promise<void> {
  while (behaviour.type === 'hangs') await behaviourChange()
  if (behaviour.type === 'fails') throw new Error('The application fails on purpose')
}

export function deliveryOf({ index, timestamp, command, version = 1, schedule }: PostedCommand) {
  const dueMs = schedule === undefined ? null : Date.parse(schedule.due)
  return { index, version, dueMs, command: String(command), timestampMs: Date.parse(timestamp) }
}

export function serve({ handle, position }: Routes): void {
  createServer((request, response) => {
    if (behaviour.type === 'not-found') return response.writeHead(404).end('<h1>Not Found</h1>')
    if (behaviour.type === 'lies' && position !== undefined && request.url?.endsWith('/position')) {
      response.setHeader('content-type', 'application/json')
      return response.end(JSON.stringify({ position: Math.max(position() + behaviour.by, 0) }))
    }
    if (behaviour.type === 'fails-after-applying' && request.url?.endsWith('/apply'))
      response.end = () => response.destroy()
    return handle(request, response).catch((error: unknown) => {
      console.error(String(error))
      response.writeHead(500).end()
    })
  }).listen(hooksPort, '127.0.0.1')
}
