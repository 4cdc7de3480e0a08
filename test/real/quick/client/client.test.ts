// The client with the real API of a fake node, and with answers that no sidecar would send.

import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Agent, fetch as undiciFetch } from 'undici'
import { until } from '../../../../scripts/harness/until.ts'
import {
  type Client,
  CompactedError,
  ConditionFailedError,
  createClient,
  type Fetch,
  SidecarError,
} from '../../../../src/js/client/client.ts'
import { createApi } from '../../../../src/server/api/server.ts'
import { SnapshotError } from '../../../../src/server/base/errors.ts'
import { FakeBackup } from '../../../tools/api/fake-backup.ts'
import { FakeNode } from '../../../tools/api/fake-node.ts'
import { fullDisk } from '../../../tools/api/problems.ts'
import { apiOptions, type RunningApi, startApi } from '../../../tools/api/running-api.ts'
import type { Answers } from '../../../tools/cli/fake-sidecar.ts'
import { applied, connect, failure, noLeader, ok, problem, scene } from '../../../tools/client/client-kit.ts'

async function start(
  t: TestContext,
  overrides: Parameters<typeof startApi>[1] = {},
  token?: string,
): Promise<RunningApi & { client: Client }> {
  const running = await startApi(t, overrides)
  const url = `http://127.0.0.1:${running.port}/`
  return { ...running, client: connect(t, { url, ...(token === undefined ? {} : { token }) }) }
}

const ways: readonly [name: string, fetch: { fetch?: typeof globalThis.fetch }][] = [
  ['node:http', {}],
  ['a given fetch', { fetch: globalThis.fetch }],
]

test('keys with special characters reach the store, and a missing key reads as null', async (t) => {
  const { node, client } = await start(t)
  for (const key of ['a/k', '50%', 'ü?#']) {
    const written = await client.kv.set(key, { of: key })
    assert.deepEqual(await client.kv.get(key), { ...written, value: { of: key } })
  }
  const barriers = node.barriers.length
  assert.equal(await client.kv.get('none', { consistency: 'local' }), null)
  assert.equal(node.barriers.length, barriers)
})

test('the client reads the barrier, the leader, the status and the readiness', async (t) => {
  const { node, client } = await start(t, { problems: () => [fullDisk] })
  assert.deepEqual(await client.barrier({ minIndex: 50 }), { index: 50 })
  assert.equal(node.applied.application, 50)
  assert.deepEqual(await client.leader(), { id: 'n1', term: 3, self: true, appUrl: null, fencingToken: 3 })
  assert.equal(await client.isLeader(), true)
  node.quorum = false
  assert.equal(await client.isLeader(), false)
  node.leaderView = null
  assert.equal(await client.leader(), null)
  const { cluster, id, application } = await client.status()
  assert.deepEqual([cluster, id, application?.appliedIndex], ['orders', 'n1', 50])
  assert.deepEqual(await client.ready(), {
    ready: false,
    detail:
      '[+]leader ok\n[-]storage failed: The disk of n1 is full. Free some space.\n[+]caught-up ok\n[+]application ok\n[+]shutdown ok\nnot ready\n',
  })
})

test('the client sends its token, and a wrong token fails with `unauthorized`', async (t) => {
  const { client, port } = await start(t, { token: 's3cret' }, 's3cret')
  assert.deepEqual(await client.barrier(), { index: 41 })
  const error = await failure(connect(t, { url: `http://127.0.0.1:${port}`, token: 'no' }).leader())
  assert.deepEqual([error.code, error.outcome, error.status], ['unauthorized', null, 401])
})

test('the client connects to a unix socket', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'raft-sidecar-client-'))
  t.after(() => rm(directory, { recursive: true }))
  const path = join(directory, 'api.sock')
  const api = createApi(apiOptions(new FakeNode(), { listen: { path } }))
  await api.listen()
  t.after(() => api.close())
  assert.equal((await connect(t, { url: `unix:${path}` }).barrier()).index, 41)
  assert.throws(() => connect(t, { url: `unix:${path}`, fetch: globalThis.fetch }), /Cannot reach a unix socket/)
})

test('an unknown option is refused by name', async (t) => {
  const { client, sidecar } = await scene(t, [ok(applied)])
  const misspelt: object = { timeout: 1_000 }
  const refusal = (name: string) => ({
    name: 'TypeError',
    message: new RegExp(`^Cannot call ${name} .*\\\`timeout\\\``),
  })
  assert.throws(() => createClient(misspelt), refusal('createClient'))
  await assert.rejects(client.propose(1, misspelt), refusal('propose'))
  await assert.rejects(client.kv.set('k', 1, misspelt), refusal('kv.set'))
  await assert.rejects(client.status(misspelt), refusal('status'))
  assert.throws(() => client.watch(misspelt), refusal('watch'))
  assert.equal(sidecar.requests.length, 0)
})

test('an address that is neither HTTP, HTTPS nor a unix socket is refused', () => {
  for (const url of ['localhost', '4001', 'ftp://localhost', 'http://localhost/raft', 'https://localhost/raft'])
    assert.throws(() => createClient({ url }), /give http:\/\/host:port, https:\/\/host:port or unix:\/path/)
})

test('a signal ends a call that waits for a connection', async (t) => {
  const { client, sidecar } = await scene(t, () => () => {})
  const all = Array.from({ length: 64 }, (_, minIndex) => failure(client.barrier({ minIndex })))
  await until('every connection is in use', () => sidecar.requests.length === 64)
  const abort = new AbortController()
  const waiting = client.barrier({ signal: abort.signal })
  abort.abort(new Error('enough'))
  await assert.rejects(waiting, /enough/)
  assert.equal(sidecar.requests.length, 64)
  await client.close()
  assert.ok((await Promise.all(all)).every(({ code }) => code === 'client-closed'))
})

test('a barrier is retried with the same mode', async (t) => {
  const { client, sidecar } = await scene(t, [null, noLeader, problem(504, 'read-timeout'), ok({ index: 7 })])
  assert.deepEqual(await client.barrier({ mode: 'lease' }), { index: 7 })
  assert.deepEqual(
    sidecar.requests.map(({ query }) => query.mode),
    Array(4).fill('lease'),
  )
  const reset = await scene(t, [null])
  const error = await failure(reset.client.barrier({ timeoutMs: 200 }))
  assert.deepEqual([error.code, error.outcome], ['no-answer', null])
})

test('a request for the current state is not retried', async (t) => {
  const { client, sidecar } = await scene(t, [null])
  for (const call of [client.leader, client.status, client.members, client.ready, client.snapshot]) {
    const error = await failure(call())
    assert.deepEqual([error.code, error.outcome], ['no-answer', null])
  }
  assert.equal(sidecar.requests.length, 5)
})

test('the client lists the members, and transfers leadership with or without a target', async (t) => {
  const members = [{ id: 'n1', role: 'voter' }]
  const leader = { id: 'n2', term: 4, self: false, appUrl: null }
  const { client, sidecar } = await scene(t, ({ path }) => ok(path === '/v1/members' ? { members } : { leader }))
  assert.deepEqual(await client.members(), members)
  assert.deepEqual(await client.transfer('n2'), leader)
  await client.transfer(null, { timeoutMs: 1_000 })
  assert.deepEqual(
    sidecar.requests.slice(1).map(({ method, path, query, body }) => [method, path, query.timeout, body]),
    [
      ['POST', '/v1/leader/transfer', '10000ms', '{"to":"n2"}'],
      ['POST', '/v1/leader/transfer', '1000ms', '{}'],
    ],
  )
})

test('the client repeats a change of the members, which states the wanted result', async (t) => {
  const changed = { index: 42, members: [], tolerance: { before: 1, during: 0, after: 0 } }
  const { client, sidecar } = await scene(t, [null, noLeader, ok(changed)])
  assert.deepEqual(await client.removeMember('n3'), changed)
  await client.promoteMember('n 4', { dryRun: true })
  await client.demoteMember('n4')
  await client.addMember('10.0.0.4:4000', { force: true })
  assert.deepEqual(
    sidecar.requests.slice(2).map(({ method, path, query }) => [method, path, query.dryRun]),
    [
      ['DELETE', '/v1/members/n3', 'false'],
      ['POST', '/v1/members/n%204/promote', 'true'],
      ['POST', '/v1/members/n4/demote', 'false'],
      ['POST', '/v1/members', 'false'],
    ],
  )
})

test('the client skips a command by its index', async (t) => {
  const place = { index: 50, term: 3, timestamp: '2026-11-23T05:00:00.123Z' }
  const { client, sidecar } = await scene(t, [noLeader, ok(place)])
  assert.deepEqual(await client.skip(41), place)
  const { method, path } = sidecar.requests[1] ?? assert.fail()
  assert.deepEqual([method, path], ['POST', '/v1/commands/41/skip'])
})

const operations = [
  ['/v1/members/n%2F3/repair', { from: 'n1' }, (client: Client) => client.repair('n/3', { from: 'n1' })],
  ['/v1/application/accept', { member: 'n3' }, (client: Client) => client.acceptAnswers({ member: 'n3' })],
  ['/v1/application/compare', {}, (client: Client) => client.compareInstances()],
] as const
for (const [path, query, operate] of operations) {
  test(`the client does not repeat POST ${path} after a lost answer`, async (t) => {
    const { client, sidecar } = await scene(t, [null, ok({})])
    await assert.rejects(operate(client), { code: 'no-answer', outcome: 'unknown' })
    assert.deepEqual(
      sidecar.requests.map((request) => [request.method, request.path, request.query]),
      [['POST', path, { ...query, timeout: '30000ms' }]],
    )
  })
}

const strange: readonly [what: string, answer: ReturnType<Answers>][] = [
  ['an answer that is not JSON', (response) => void response.writeHead(200).end('<html>')],
  ['the page of another server', (response) => void response.writeHead(404).end('<html>')],
  ['an error without a problem document', { status: 400, body: null }],
]
for (const [what, answer] of strange) {
  test(`${what} leaves the outcome of a command unknown`, async (t) => {
    const { client, sidecar } = await scene(t, [answer, ok(applied)])
    const error = await failure(client.kv.set('k', 1))
    assert.deepEqual([error.code, error.outcome], ['malformed-answer', 'unknown'])
    assert.equal(sidecar.requests.length, 1)
  })
}

for (const [name, fetch] of ways) {
  test(`with ${name}, the client takes a snapshot and streams a backup`, async (t) => {
    const { node, port } = await startApi(t)
    const client = connect(t, { url: `http://127.0.0.1:${port}`, ...fetch })
    assert.deepEqual(await client.snapshot(), { index: 40, term: 2, sizeBytes: 1_234, warning: null })
    const backup = new FakeBackup(3_000_000)
    node.onBackup = async () => backup
    const { body, ...about } = await client.openBackup()
    const filename = 'orders-40.snapshot'
    assert.deepEqual(about, {
      index: 40,
      term: 2,
      sizeBytes: 3_000_000,
      filename,
      warning: null,
      unconfirmedAfter: null,
    })
    const chunks: Uint8Array[] = []
    for await (const chunk of body) chunks.push(chunk)
    assert.ok(Buffer.concat(chunks).equals(backup.bytes))
  })

  test(`with ${name}, a truncated backup is an error, and a backup that is not read completely is closed`, async (t) => {
    const { node, port } = await startApi(t)
    const client = connect(t, { url: `http://127.0.0.1:${port}`, ...fetch })
    const broken = new FakeBackup(3_000_000)
    broken.beforeRead = () => (broken.reads.length > 4 ? Promise.reject(new Error('bit rot')) : Promise.resolve())
    node.onBackup = async () => broken
    const { body } = await client.openBackup()
    const reading = (async () => {
      for await (const _ of body);
    })()
    const error = await failure(reading)
    assert.deepEqual([error.code, error.outcome, error.status], ['no-answer', null, 0])
    assert.match(error.message, /^The connection ended after \d+ of the snapshot's 3000000 bytes$/)

    const left = new FakeBackup(64_000_000)
    node.onBackup = async () => left
    for await (const _ of (await client.openBackup()).body) break
    await until('the file is closed', () => left.closed === 1)
  })

  test(`with ${name}, a failed snapshot is an error with its code and without an outcome`, async (t) => {
    const { api, node, port } = await startApi(t)
    const client = connect(t, { url: `http://127.0.0.1:${port}`, ...fetch })
    node.onSnapshot = () => Promise.reject(new SnapshotError('snapshot-failed', 'Not now.'))
    node.onBackup = node.onSnapshot as never
    for (const call of [client.snapshot, client.openBackup]) {
      const error = await failure(call())
      const { code, message, outcome, status, retryAfterMs } = error
      assert.deepEqual(
        [code, message, outcome, status, retryAfterMs],
        ['snapshot-failed', 'Not now.', null, 503, 5_000],
      )
    }
    await api.close()
    for (const call of [client.snapshot, client.openBackup]) {
      const { outcome, status } = await failure(call())
      assert.deepEqual([outcome, status], [null, 0])
    }
  })
}

test('an answer without the headers of a snapshot is not accepted as a backup', async (t) => {
  const { client } = await scene(t, [(response) => void response.writeHead(200).end('bytes')])
  assert.equal((await failure(client.openBackup())).code, 'malformed-answer')
})

const backupHeaders = {
  'raft-snapshot-index': '40',
  'raft-snapshot-term': '2',
  'content-length': '9',
  'content-disposition': 'attachment; filename="orders-40.snapshot"',
}

test('the cause of a time-out says how long the client has waited', async (t) => {
  const { client } = await scene(t, () => () => {})
  const error = await failure(client.openBackup({ timeoutMs: 20 }))
  assert.equal(String(error.cause), 'Error: No data arrived for 20 ms')
  assert.equal(error.message, 'No answer arrived in time')
})

async function downloadOver(t: TestContext, fetch: Fetch): Promise<string> {
  let text = ''
  for await (const part of (await connect(t, { fetch }).openBackup()).body) text += Buffer.from(part)
  return text
}

test('a backup that a given fetch cuts off silently is an error', async (t) => {
  const error = await failure(downloadOver(t, async () => new Response('bytes', { headers: backupHeaders })))
  assert.deepEqual([error.code, error.message], ['no-answer', "The connection ended after 5 of the snapshot's 9 bytes"])
})

test('a backup without its size is refused before the download', async (t) => {
  const { 'content-length': _, ...headers } = backupHeaders
  const error = await failure(connect(t, { fetch: async () => new Response('bytes', { headers }) }).openBackup())
  assert.match(error.message, /without the header content-length$/)
})

test('a given fetch may return a body that can only be read by a reader', async (t) => {
  const answer = (more: object) => async () => ({
    status: 200,
    headers: new Headers(backupHeaders),
    text: () => assert.fail(),
    ...more,
  })
  const { body } = new Response('all bytes')
  assert.equal(await downloadOver(t, answer({ body: { getReader: () => body?.getReader() } })), 'all bytes')
  await assert.rejects(downloadOver(t, answer({})), /^TypeError: The `fetch` returned no body/)
})

test('an application can create the errors for its own tests, and derive others from them', () => {
  const details = { code: 'x', outcome: null, status: 410 }
  const compacted = new CompactedError('Gone', 41, details)
  assert.deepEqual([compacted.name, compacted.firstIndex, compacted.status], ['CompactedError', 41, 410])
  const failed = new ConditionFailedError('Changed', 7, details)
  assert.deepEqual([failed.name, failed.modifiedIndex], ['ConditionFailedError', 7])
  class OrderError extends SidecarError {
    constructor() {
      super('No order', details)
      this.name = 'NoOrder'
    }
  }
  assert.equal(String(new OrderError()), 'NoOrder: No order')
})

test('a call without a time limit waits for its answer', async (t) => {
  const { client, sidecar } = await scene(t, ({ path }) => (response) => {
    // A timer that fires immediately would end the call first.
    setTimeout(() => response.end(path === '/readyz' ? 'ready' : '{"leader":{"id":"n2"}}'), 20)
  })
  const timeoutMs = Number.POSITIVE_INFINITY
  await client.status({ timeoutMs })
  await client.members({ timeoutMs })
  await client.snapshot({ timeoutMs })
  await client.ready({ timeoutMs })
  assert.equal((await client.transfer('n2', { timeoutMs })).id, 'n2')
  assert.equal(sidecar.requests.at(-1)?.query.timeout, '60000ms')
})

test('a given fetch waits for a snapshot as long as its dispatcher allows', async (t) => {
  const held: ServerResponse[] = []
  const { sidecar } = await scene(t, () => (response) => void held.push(response))
  const snapshot = (headersTimeout: number) => {
    const dispatcher = new Agent({ headersTimeout })
    t.after(() => dispatcher.destroy())
    const fetch: Fetch = (url, init) => undiciFetch(url, { ...init, dispatcher })
    return connect(t, { url: sidecar.url, fetch }).snapshot()
  }
  const patient = snapshot(0)
  assert.equal((await failure(snapshot(100))).code, 'no-answer')
  for (const response of held) response.end('{"index":1}')
  assert.equal((await patient).index, 1)
})

test('a snapshot says what it lacks', async (t) => {
  const warning = 'The snapshot lacks the state of the application.'
  const taken = { index: 1, term: 1, sizeBytes: 0 }
  const headers = { 'raft-snapshot-index': '1', 'raft-snapshot-term': '1', 'content-length': '0' }
  const opened = (more: object) => (response: ServerResponse) =>
    void response.writeHead(200, { ...headers, ...more }).end()
  const { client } = await scene(t, [
    ok(taken),
    ok({ ...taken, warning }),
    opened({}),
    opened({ 'raft-snapshot-warning': warning }),
  ])
  assert.equal((await client.snapshot()).warning, null)
  assert.equal((await client.snapshot()).warning, warning)
  assert.equal((await client.openBackup()).warning, null)
  assert.equal((await client.openBackup()).warning, warning)
})
