// Signatures of requests to the application, verified by the reference implementation of Standard Webhooks.

import assert from 'node:assert/strict'
import type { IncomingHttpHeaders } from 'node:http'
import { test } from 'node:test'
import { inspect } from 'node:util'
import { Webhook as ReferenceWebhook } from 'standardwebhooks'
import { until } from '../../../scripts/harness/until.ts'
import { HealthCheck } from '../../../src/server/delivery/http/health.ts'
import { LeadershipHook } from '../../../src/server/delivery/http/leadership-hook.ts'
import { Webhook } from '../../../src/server/delivery/http/webhook.ts'
import { WebhookSigner } from '../../../src/server/delivery/http/webhook-signature.ts'
import { collect, jsonEntry } from '../../tools/delivery/fixtures.ts'
import { realClock, startServer } from '../../tools/delivery/test-server.ts'
import { entry } from '../../tools/entries.ts'
import { MemoryCursor, recordLog } from './kit.ts'

const oldSecret = `whsec_${Buffer.alloc(24, 'old').toString('base64')}`
const newSecret = `whsec_${Buffer.alloc(64, 'new').toString('base64')}`
const strangers = `whsec_${Buffer.alloc(32, 'x').toString('base64')}`

/** The reference implementation compares timestamps with the current time. */
const clock = { ...realClock, unixMs: () => Date.now() }

interface Received {
  readonly line: string
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

interface Subject {
  readonly webhook: Webhook
  readonly signer: WebhookSigner
  readonly url: string
  readonly received: readonly Received[]
}

async function withApp(secrets: readonly string[], run: (subject: Subject) => Promise<void>): Promise<void> {
  const received: Received[] = []
  const server = await startServer((request, body, response) => {
    received.push({ line: `${request.method} ${request.url}`, headers: request.headers, body })
    if (request.url === '/raft/position') response.end('{"position":41}')
    else if (request.method === 'POST' && request.url === '/raft/snapshot') {
      response.setHeader('raft-position', 41).end('state')
    } else response.writeHead(204).end()
  })
  const signer = new WebhookSigner({ secrets, cluster: 'orders', node: 'n1', clock })
  const url = `${server.url}/raft`
  const webhook = new Webhook({ url, cluster: 'orders', node: 'n1', clock, signer })
  try {
    await run({ webhook, signer, url, received })
  } finally {
    await webhook.close()
    await server.stop()
  }
}

function verify({ headers, body }: Received, secret: string, content: Buffer | string = body): void {
  new ReferenceWebhook(secret).verify(content, headers as Record<string, string>, { jsonParse: false })
}

const refused = /No matching signature found/

const batch = [
  jsonEntry(42, { name: 'Jörg 🚣' }),
  entry({ term: 3, index: 44, kind: 'bytes', payload: Uint8Array.of(0, 255) }),
  entry({ term: 3, index: 45, payload: '{ "a":1e400 }', key: 'k' }),
]

for (const [name, secrets, known, unknown] of [
  ['one secret', [oldSecret], [oldSecret], [newSecret]],
  ['two secrets, as during a rotation', [newSecret, oldSecret], [oldSecret, newSecret], [strangers]],
] as const) {
  test(`with ${name}, a batch can be verified with each configured secret, and with no other secret`, async () => {
    await withApp(secrets, async ({ webhook, received }) => {
      await webhook.apply(41, batch)
      const request = received[0] as Received
      for (const secret of known) verify(request, secret)
      for (const secret of unknown) assert.throws(() => verify(request, secret), refused)
      assert.equal(request.headers['webhook-signature']?.toString().split(' ').length, secrets.length)
    })
  })
}

test('a request with a changed body, id or timestamp fails verification', async () => {
  await withApp([oldSecret], async ({ webhook, received }) => {
    await webhook.apply(41, batch)
    const request = received[0] as Received
    const text = request.body.toString()
    assert.throws(() => verify(request, oldSecret, text.replace('1e400', '1e401')), refused)
    assert.throws(() => verify(request, oldSecret, `${text} `), refused)
    for (const [header, value] of [
      ['webhook-id', 'orders-n1-42-46'],
      ['webhook-timestamp', String(Number(request.headers['webhook-timestamp']) + 1)],
    ] as const) {
      const headers = { ...request.headers, [header]: value }
      assert.throws(() => verify({ ...request, headers }, oldSecret), refused)
    }
  })
})

test('a batch keeps its webhook-id when it is sent again', async () => {
  await withApp([oldSecret], async ({ webhook, received }) => {
    await webhook.apply(41, batch)
    await webhook.apply(41, batch)
    await webhook.apply(45, [jsonEntry(46, 1)])
    assert.deepEqual(
      received.map(({ headers }) => headers['webhook-id']),
      ['orders-n1-42-45', 'orders-n1-42-45', 'orders-n1-46-46'],
    )
  })
})

test('each request without a body is signed with a new webhook-id', async () => {
  await withApp([oldSecret], async ({ webhook, received }) => {
    await webhook.position()
    await webhook.position()
    await collect((await webhook.snapshot())?.body ?? assert.fail())
    assert.deepEqual(
      received.map(({ line }) => line),
      ['GET /raft/position', 'GET /raft/position', 'POST /raft/snapshot'],
    )
    for (const request of received) {
      verify(request, oldSecret, '')
      assert.throws(() => verify(request, strangers, ''), refused)
    }
    const ids = received.map(({ headers }) => String(headers['webhook-id']))
    assert.equal(new Set(ids).size, 3)
    assert.match(ids[0] ?? '', /^orders-n1-position-\d+$/)
    assert.match(ids[2] ?? '', /^orders-n1-snapshot-\d+$/)
  })
})

test('a restore is signed with its position instead of its body, and has a new webhook-id each time', async () => {
  await withApp([newSecret, oldSecret], async ({ webhook, received }) => {
    for (let i = 0; i < 2; i++) {
      const body = (async function* () {
        yield Buffer.from('state')
      })()
      assert.deepEqual(await webhook.restore({ position: 41, body, sizeBytes: 5 }), { type: 'restored' })
    }
    for (const request of received) {
      assert.equal(request.line, 'PUT /raft/snapshot')
      assert.equal(request.headers['raft-position'], '41')
      assert.match(String(request.headers['webhook-id']), /^orders-n1-restore-41-\d+$/)
      verify(request, oldSecret, '41')
      verify(request, newSecret, '41')
      assert.throws(() => verify(request, oldSecret, '42'), refused)
    }
    assert.equal(new Set(received.map(({ headers }) => headers['webhook-id'])).size, 2)
  })
})

test('health checks and leadership events are signed, too', async () => {
  await withApp([oldSecret], async ({ signer, url, received }) => {
    const { origin } = new URL(url)
    const gate = new HealthCheck({ origin, path: '/healthz?deep=1', clock, timeoutMs: 1000, signer })
    gate.watch(() => {})
    await until(() => received.length === 1)
    await gate.close()
    const options = {
      url,
      clock,
      random: () => 1,
      timeoutMs: 1000,
      signer,
      acquired: new MemoryCursor(),
      startTerm: 0,
      logger: recordLog([]),
    }
    const hook: LeadershipHook = new LeadershipHook({ ...options, recheck: () => hook.repeat() })
    hook.tell({ event: 'acquired', leader: { id: 'n1' }, term: 3 })
    await until(() => received.length === 2)
    await hook.close()
    const [health, leadership] = received as [Received, Received]
    assert.equal(health.line, 'GET /healthz?deep=1')
    assert.match(String(health.headers['webhook-id']), /^orders-n1-health-\d+$/)
    verify(health, oldSecret, '')
    assert.equal(leadership.line, 'POST /raft/leadership')
    assert.match(String(leadership.headers['webhook-id']), /^orders-n1-leadership-3-\d+$/)
    verify(leadership, oldSecret)
  })
})

test('requests are not signed when no secret is configured', async () => {
  let headers: IncomingHttpHeaders = {}
  const server = await startServer((request, _body, response) => {
    headers = request.headers
    response.writeHead(204).end()
  })
  const webhook = new Webhook({ url: server.url, cluster: 'orders', node: 'n1', clock })
  await webhook.apply(41, batch)
  assert.deepEqual(
    Object.keys(headers).filter((name) => name.startsWith('webhook')),
    [],
  )
  await webhook.close()
  await server.stop()
})

test('a signer that is printed does not show its secrets', () => {
  const signer = new WebhookSigner({ secrets: [oldSecret], cluster: 'orders', node: 'n1', clock })
  const printed = inspect(signer, { showHidden: true, depth: 9 }) + JSON.stringify(signer)
  assert.ok(!printed.includes(oldSecret.slice(6)) && !printed.includes('oldold'))
})

test('a webhook-id has colons instead of dots, and keeps all other characters', () => {
  const signer = new WebhookSigner({ secrets: [oldSecret], cluster: 'my_shop.eu', node: 'N-1.example.com', clock })
  const headers = signer.sign('42-46', '{}')
  assert.equal(headers['webhook-id'], 'my_shop:eu-N-1:example:com-42-46')
  assert.deepEqual(new ReferenceWebhook(oldSecret).verify('{}', headers), {})
})

test('the moments in webhook-ids always increase, even if the clock goes back', () => {
  const times = [5, 5, 3, 9]
  const signer = new WebhookSigner({
    secrets: [oldSecret],
    cluster: 'c',
    node: 'n',
    clock: { unixMs: () => times.shift() ?? 0 },
  })
  assert.deepEqual([signer.moment(), signer.moment(), signer.moment(), signer.moment()], [5, 6, 7, 9])
})
