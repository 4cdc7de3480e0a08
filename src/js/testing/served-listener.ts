// The listener of a test, on a free port of the test's own process. Like the node, it does not keep the process alive.

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type CreateListenerOptions, createListener } from '../listener/listener.ts'

export interface ServedListener {
  readonly url: string
  close(): void
}

/** A URL names a listener that the test serves itself. */
export async function serveListener<Command>(given: CreateListenerOptions<Command> | string): Promise<ServedListener> {
  if (typeof given === 'string' && /^https?:\/\//.test(given)) return { url: given, close() {} }
  if (typeof given !== 'object')
    throw new TypeError('Cannot start a sidecar: give the options of `createListener` as `listener`, or an http:// URL')
  // A faked date would fail every signature. A check would protect nothing, because the node takes any proposal.
  const server = createServer(createListener<Command>({ ...given, secret: null }))
  server.unref().on('connection', (socket) => socket.unref())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  return { url: `http://127.0.0.1:${port}/`, close: () => server.close().closeAllConnections() }
}
