// The two HTTP clients of the product, and a server that notes what it gets from them.

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import type { TestContext } from 'node:test'
import { sendOver } from '../../../../../src/js/client/calls/http.ts'
import { LimitedSignal } from '../../../../../src/js/client/calls/limited-signal.ts'
import { HookClient } from '../../../../../src/server/delivery/http/hook-client.ts'
import { realClock } from '../../../../tools/delivery/test-server.ts'

/** Posts the body once, and resolves with the text of the answer. */
type Post = (body: string) => Promise<string | null>

export const callers: Readonly<Record<string, (t: TestContext, origin: string) => Post>> = {
  node(t, origin) {
    const client = new HookClient({ origin, clock: realClock, timeoutMs: 60_000, maxResponseBytes: 99, signer: null })
    t.after(() => client.close())
    return async (body) =>
      (await client.request({ method: 'POST', path: '/', name: '1', body: Buffer.from(body) })).body
  },
  client(t, origin) {
    const send = sendOver(origin, t.signal)
    return async (body) =>
      (await send('/', { method: 'POST', headers: {}, body }, new LimitedSignal(t.signal), 'call')).text()
  },
}

/** Listens on all addresses, and answers with the one that was called. The body `hold` waits for `release`. */
export async function serve(t: TestContext) {
  const bodies: string[] = []
  const sockets = new Set<Socket>()
  const held = Promise.withResolvers<void>()
  const server = createServer({ keepAliveTimeout: 600_000 }, async (request, response: ServerResponse) => {
    const body = await text(request)
    bodies.push(body)
    sockets.add(request.socket)
    if (body === 'hold') await held.promise
    response.end(request.socket.localAddress)
  })
  t.after(() => server.close().closeAllConnections())
  await once(server.listen(0, '0.0.0.0'), 'listening')
  return { port: (server.address() as AddressInfo).port, bodies, sockets, release: held.resolve }
}
