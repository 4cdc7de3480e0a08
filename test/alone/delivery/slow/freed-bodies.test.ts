// The body of a large request is freed after its answer, but never while the connection may still need it.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as http from 'node:http'
import * as http2 from 'node:http2'
import * as https from 'node:https'
import type { AddressInfo, Server } from 'node:net'
import type { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { setDefaultCACertificates } from 'node:tls'
import { free, minFreedBytes } from '../../../../src/server/base/free.ts'
import { ApplyBodyEncoder } from '../../../../src/server/delivery/http/apply-request.ts'
import { BatchPoster } from '../../../../src/server/delivery/http/batch-poster.ts'
import { HookClient } from '../../../../src/server/delivery/http/hook-client.ts'
import { jsonEntry } from '../../../tools/delivery/fixtures.ts'
import { realClock } from '../../../tools/delivery/test-server.ts'
import { authority, certificateOfA } from '../../../tools/peers/certificates.ts'

type Handle = (request: Readable, response: { end(): unknown }) => void

/** More than the buffers of a connection hold. */
const hugeBytes = 12 * 1024 * 1024
const credentials = { cert: certificateOfA.certificate, key: certificateOfA.key }
setDefaultCACertificates([authority])

const servers = {
  HTTP: (handle: Handle) => http.createServer(handle),
  HTTPS: (handle: Handle) => https.createServer(credentials, handle),
  'HTTP/2': (handle: Handle) => http2.createSecureServer(credentials, handle),
}

/** Resolves with a function that posts a command of a given size. */
async function serve(t: TestContext, protocol: keyof typeof servers, handle: Handle) {
  const server: Server = servers[protocol](handle)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const origin = `${protocol === 'HTTP' ? 'http' : 'https'}://127.0.0.1:${(server.address() as AddressInfo).port}`
  const shared = { origin, clock: realClock, timeoutMs: 60_000, maxResponseBytes: 1000 }
  // The certificate is for the host `a`.
  const client = new HookClient({ ...shared, signer: null, headers: { host: 'a' } })
  t.after(() => client.close().then(() => server.close()))
  const poster = new BatchPoster({ ...shared, client, path: '/', mayRepeat: true })
  return async (sizeBytes: number) => {
    const commands = [jsonEntry(2, 'x'.repeat(sizeBytes))]
    const body = new ApplyBodyEncoder('orders', 'n1').encode(0, commands)
    const sent = Buffer.from(body.bytes)
    const outcome = await poster.post(commands, body, () => ({}))
    assert.equal(outcome.http?.status, 200, JSON.stringify(outcome))
    return { sent, isFreed: body.memory.length === 0 }
  }
}

test('free empties a large buffer, but not a small one or a part of some memory', () => {
  const large = Buffer.alloc(2 * minFreedBytes)
  const small = Buffer.alloc(minFreedBytes - 1)
  const pooled = Buffer.allocUnsafe(minFreedBytes)
  for (const bytes of [large.subarray(1), large.subarray(0, -1), small, pooled]) {
    free(bytes)
    assert.notEqual(bytes.length, 0)
  }
  free(large)
  assert.equal(large.length, 0)
})

for (const protocol of ['HTTP', 'HTTPS'] as const) {
  test(`over ${protocol}, a large body that the application has read is freed`, async (t) => {
    const post = await serve(t, protocol, (request, response) => request.resume().on('end', () => response.end()))
    assert.equal((await post(100)).isFreed, false)
    assert.equal((await post(16_000)).isFreed, true)
  })
}

for (const protocol of ['HTTP', 'HTTPS', 'HTTP/2'] as const) {
  test(`over ${protocol}, a body stays when the application answers before it has read it`, async (t) => {
    const arrived = Promise.withResolvers<Readable>()
    const post = await serve(t, protocol, (request, response) => {
      // Node.js drops a body that the handler has not begun to read.
      request.once('readable', () => {
        request.unshift(request.read())
        response.end()
        arrived.resolve(request)
      })
    })
    const { sent, isFreed } = await post(hugeBytes)
    assert.equal(isFreed, false)
    // undici ends the stream of HTTP/2 with its answer.
    if (protocol !== 'HTTP/2') assert.ok(sent.equals(await buffer(await arrived.promise)))
  })
}

test('a request that is repeated on a new connection has its whole body', async (t) => {
  const received: Buffer[] = []
  const post = await serve(t, 'HTTP', async (request, response) => {
    if (received.push(await buffer(request)) === 2) (response as http.ServerResponse).destroy()
    else response.end()
  })
  await post(100)
  const { sent } = await post(100_000)
  assert.deepEqual(received.slice(1), [sent, sent])
})
