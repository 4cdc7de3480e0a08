// `createListener` as a handler of the Fetch API: every status, and the rule for positions.

import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { type CreateListenerOptions, createListener, type TakeBatch } from '../../../src/js/listener/listener.ts'
import { maxRequestBytes } from '../../../src/server/delivery/http/apply-request.ts'
import { WebhookSigner } from '../../../src/server/delivery/http/webhook-signature.ts'
import { temporaryDirectory } from '../../tools/apps/temporary-directory.ts'

const [secret, otherSecret] = ['a', 'b'].map((fill) => `whsec_${Buffer.alloc(32, fill).toString('base64')}`) as [
  string,
  string,
]
const timestamp = '2030-01-01T08:00:00.000Z'
const batchOf = (after: number, ...indexes: number[]) => ({
  after,
  commands: indexes.map((index) => ({ index, term: 1, timestamp, command: `é${index}` })),
})
const probe = { ...batchOf(Number.MAX_SAFE_INTEGER), probe: true }
const ignoring = { each() {}, missed() {} }

/** The node's own code signs the request. */
function signed(batch: unknown, { secrets = [secret], offsetMs = 0 } = {}) {
  const body = typeof batch === 'string' ? batch : JSON.stringify(batch)
  const clock = { unixMs: () => Date.now() + offsetMs }
  const headers = new WebhookSigner({ secrets, cluster: 'orders', node: 'n1', clock }).sign('1-2', body)
  return { method: 'POST', headers, body }
}

async function send(options: CreateListenerOptions, init: RequestInit) {
  const response = await createListener(options)(new Request('http://localhost/commands', init))
  const text = await response.text()
  return { status: response.status, ...(text !== '' && JSON.parse(text)) }
}

function silence(t: TestContext) {
  return t.mock.method(console, 'error', () => {}).mock
}

describe('createListener', () => {
  it('throws for a missing or invalid secret, and does not show it', () => {
    for (const missing of [undefined, '', ' \n', []])
      assert.throws(
        () => createListener({ secret: missing, ...ignoring }),
        /`secret` is missing\. Set APP_SECRET(?!.*null)/,
      )
    for (const invalid of ['none', 'hush', 'whsec_', 'whsec_hush!', `${secret} hush`])
      assert.throws(() => createListener({ secret: invalid, ...ignoring }), /^(?!.*hush).*is not whsec_ and base64/)
  })

  it('finds its secret in the environment, and then in the credential', async (t) => {
    const { env } = process
    t.after(() => Object.assign(process, { env }))
    const CREDENTIALS_DIRECTORY = await temporaryDirectory(t)
    const path = join(CREDENTIALS_DIRECTORY, 'APP_SECRET')
    for (const [APP_SECRET, credential] of [
      [secret, otherSecret],
      ['that of a framework', `${secret}\n`],
      [undefined, secret],
    ]) {
      await writeFile(path, String(credential))
      process.env = { APP_SECRET, CREDENTIALS_DIRECTORY }
      assert.equal((await send(ignoring, signed(probe))).status, 204)
      assert.equal((await send(ignoring, signed(probe, { secrets: [otherSecret] }))).status, 401)
    }
    // The unit passes "none" when the node has no secret.
    await writeFile(path, 'none')
    assert.throws(() => createListener(ignoring), /`secret` is missing/)
  })

  it('asks for its secret in a runtime without `process`', (t) => {
    const { get } = Reflect
    t.mock.method(Reflect, 'get', (from: object, key: string) => (key === 'process' ? undefined : get(from, key)))
    assert.throws(() => createListener(ignoring), /`secret` is missing/)
  })

  it('throws unless it gets either commit, or both each and missed', () => {
    const { each, missed } = ignoring
    const commit = each
    for (const given of [
      {},
      { each },
      { missed },
      { commit, each },
      { commit, missed },
      { commit, each, missed },
      { commit: 1 },
    ])
      assert.throws(() => createListener({ secret, ...given } as never), /Give the function `commit`/)
  })
})

describe('a listener', () => {
  const cache = { secret, ...ignoring }

  it('accepts either secret of a rotation, however they are separated', async () => {
    const lists = [' ', ',', ', ', '\r\n'].map((gap) => `${otherSecret}${gap}${secret}\n`)
    for (const both of [...lists, [otherSecret, secret]])
      for (const secrets of [[secret], [otherSecret]])
        assert.deepEqual(await send({ ...cache, secret: both }, signed(probe, { secrets })), { status: 204 })
    assert.deepEqual(await send(cache, signed(probe, { secrets: [otherSecret, secret] })), { status: 204 })
  })

  it('reads a secret of any length and padding as the node does', async () => {
    for (const end of ['', 'A', 'AB', 'AB=', 'AB==', 'ABC', 'ABC=']) {
      const odd = `whsec_${'z+/9'.repeat(8)}${end}`
      assert.deepEqual(await send({ ...cache, secret: odd }, signed(probe, { secrets: [odd] })), { status: 204 })
    }
  })

  it('accepts an unsigned request only with the secret null', async () => {
    const unsigned = { method: 'POST', body: JSON.stringify(probe) }
    assert.deepEqual(await send({ ...cache, secret: null }, unsigned), { status: 204 })
    assert.match((await send(cache, unsigned)).detail, /is not signed/)
  })

  it('tells the node in every answer that it knows probes', async () => {
    const database = { secret, commit: (take: TakeBatch) => take({ position: 3, timestamp }) }
    for (const options of [cache, database])
      for (const batch of [probe, batchOf(0, 1)]) {
        const { headers } = await createListener(options)(new Request('http://localhost', signed(batch)))
        assert.equal(headers.get('raft-probe'), 'true')
      }
  })

  it('gets an integer with all its digits, unless it opts out', async () => {
    const body = JSON.stringify(batchOf(0, 1)).replace('"é1"', '[9007199254740993,1800000000000000000]')
    const commands: unknown[] = []
    for (const options of [{}, { json: JSON }])
      await send({ ...cache, ...options, each: ({ command }) => commands.push(command) }, signed(body))
    assert.deepEqual(commands, [
      [9007199254740993n, 1.8e18],
      [9007199254740992, 1.8e18],
    ])
  })

  it('names the option that rounds integers when a bigint makes it fail', async (t) => {
    silence(t)
    const body = JSON.stringify(batchOf(0, 1)).replace('"é1"', '9007199254740993')
    const answer = await send({ ...cache, each: ({ command }) => 1 + command }, signed(body))
    assert.match(JSON.stringify(answer), /500.*Cannot mix BigInt.*`json: JSON`/)
  })

  const good = signed(batchOf(0, 1))
  const withHeader = (name: string, value: string) => ({ ...good, headers: { ...good.headers, [name]: value } })
  const withCommand = (fields: object) => signed({ after: 0, commands: [{ index: 1, term: 1, timestamp, ...fields }] })
  const broken = new ReadableStream({ pull: (controller) => controller.error(new Error('aborted')) })
  const refusals: Record<string, readonly [number, RequestInit]> = {
    'a GET': [405, {}],
    'another secret': [401, signed(batchOf(0, 1), { secrets: [otherSecret] })],
    'a changed body': [401, { ...good, body: JSON.stringify(batchOf(0, 2)) }],
    'a changed id': [401, withHeader('webhook-id', 'other')],
    'a signature that is not base64': [401, withHeader('webhook-signature', 'v1,%% v1, v2,a')],
    'a timestamp that is not a number': [401, withHeader('webhook-timestamp', 'now')],
    'an old signature': [401, signed(batchOf(0, 1), { offsetMs: -310_000 })],
    'a signature from the future': [401, signed(batchOf(0, 1), { offsetMs: 3_600_000 })],
    'an aborted body': [400, { ...good, body: broken, duplex: 'half' }],
    'an empty body': [400, { ...signed(''), body: null }],
    'broken JSON': [400, signed('{')],
    'the body null': [400, signed(null)],
    'a batch without commands': [400, signed({ after: 0 })],
    'a negative `after`': [400, signed(batchOf(-1, 1))],
    'null as a command': [400, signed({ after: 0, commands: [null] })],
    'an index in quotes': [400, withCommand({ index: '1' })],
    'a command without a term': [400, withCommand({ term: null })],
    'a command without a timestamp': [400, withCommand({ timestamp: null })],
    'indexes that do not rise': [400, signed(batchOf(0, 2, 2))],
    'an index that is not after `after`': [400, signed(batchOf(1, 1))],
  }
  for (const [what, [status, request]] of Object.entries(refusals))
    it(`answers ${what} with ${status}, and neither calls the application nor prints`, async (t) => {
      const printed = silence(t)
      const commit = t.mock.fn()
      const answer = await send({ secret, commit }, request)
      assert.deepEqual([answer.status, typeof answer.detail], [status, 'string'])
      assert.deepEqual([commit.mock.callCount(), printed.callCount()], [0, 0])
    })

  it('accepts the largest request of a node, and answers one more byte with 413', async () => {
    const body = JSON.stringify(probe).padEnd(maxRequestBytes)
    const open = { ...cache, secret: null }
    assert.equal((await send(open, { method: 'POST', body })).status, 204)
    assert.equal((await send(open, { method: 'POST', body: `${body} ` })).status, 413)
  })

  it('names the cause if the body has already been read', async (t) => {
    silence(t)
    const request = new Request('http://localhost', good)
    await request.json()
    const response = await createListener(cache)(request)
    assert.equal(response.status, 500)
    assert.match(await response.text(), /before any body parser/)
  })
})

describe('a cache', () => {
  it('hears of a gap first, and then gets one command after the other', async () => {
    const calls: unknown[] = []
    const slowly = async (what: unknown) => {
      calls.push(what)
      await new Promise(setImmediate)
      calls.push('done')
    }
    const cache = { secret, each: slowly, missed: () => slowly('missed') }
    const batch = batchOf(7, 8, 10)
    assert.deepEqual(await send(cache, signed({ ...batch, missed: true })), { status: 204 })
    assert.deepEqual(calls.splice(0), ['missed', 'done', batch.commands[0], 'done', batch.commands[1], 'done'])
    for (const body of [probe, { ...probe, missed: true }]) assert.equal((await send(cache, signed(body))).status, 204)
    assert.deepEqual(calls, ['missed', 'done'])
  })

  it('stops at an error, which is printed and answered with 500', async (t) => {
    const printed = silence(t)
    const refused = Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' })
    for (const [error, detail] of [
      [new Error('full'), 'full'],
      [refused, 'ECONNREFUSED'],
      [undefined, 'The listener has failed. See its log'],
    ]) {
      const fail = t.mock.fn(() => Promise.reject(error))
      assert.deepEqual(await send({ secret, each: fail, missed() {} }, signed(batchOf(0, 1, 2))), {
        status: 500,
        detail,
      })
      assert.equal((await send({ secret, each() {}, missed: fail }, signed({ ...probe, missed: true }))).status, 500)
      assert.deepEqual([fail.mock.callCount(), printed.calls.at(-1)?.arguments[1]], [2, error])
    }
  })
})

describe('a database', () => {
  function openDatabase() {
    const state = { position: 0, timestamp: null as string | null, rows: [] as number[] }
    function commit(take: TakeBatch): void {
      const { commands, position, timestamp } = take(state)
      Object.assign(state, { position, timestamp, rows: [...state.rows, ...commands.map(({ index }) => index)] })
    }
    return { state, commit }
  }
  const deliver = (commit: (take: TakeBatch) => unknown, batch: object) => send({ secret, commit }, signed(batch))
  const conflictAt = (position: number) => ({ status: 409, position, positionTimestamp: timestamp })

  it('takes a batch once, and tells its position to a repeat, a gap and a probe', async () => {
    const { state, commit } = openDatabase()
    assert.deepEqual(await deliver(commit, probe), { status: 409, position: 0, positionTimestamp: null })
    assert.deepEqual(await deliver(commit, batchOf(0, 2, 5)), { status: 204 })
    for (const batch of [batchOf(0, 2, 5), batchOf(2, 5, 6), batchOf(6, 7), probe])
      for (const missed of [false, true]) assert.deepEqual(await deliver(commit, { ...batch, missed }), conflictAt(5))
    assert.deepEqual(state, { position: 5, timestamp, rows: [2, 5] })
  })

  it('tells its position to a probe with any `after`, and saves nothing', async () => {
    const { state, commit } = openDatabase()
    await deliver(commit, batchOf(0, 2, 5))
    for (const after of [1, 5, 6]) assert.deepEqual(await deliver(commit, { ...probe, after }), conflictAt(5))
    assert.deepEqual(state, { position: 5, timestamp, rows: [2, 5] })
  })

  it('may pass its position in the types of any driver', async () => {
    for (const position of [41, 41n, '41'])
      assert.deepEqual(
        await deliver((take) => take({ position, timestamp: new Date(timestamp) }), probe),
        conflictAt(41),
      )
  })

  it('is answered with 500 if its timestamp has no JSON form', async (t) => {
    silence(t)
    assert.equal((await deliver((take) => take({ position: 3, timestamp: 5n as never }), probe)).status, 500)
  })

  it('gets no commands for a missing row or an invalid position', async (t) => {
    silence(t)
    const positions = [null, '', ' ', false, -1, 0.5, 2 ** 53].map((position) => ({ position, timestamp: null }))
    for (const saved of [undefined, 0, { position: 0 }, ...positions]) {
      const { status, detail } = await deliver((take) => take(saved as never), batchOf(0, 1))
      assert.deepEqual([status, /^Call `take/.test(detail)], [500, true])
    }
  })

  it('answers 409 even if its code catches or replaces the error of take', async () => {
    const commit = async (take: TakeBatch) => take({ position: 3, timestamp })
    for (const onError of [() => {}, () => Promise.reject(new Error('rolled back'))])
      assert.deepEqual(await deliver((take) => commit(take).catch(onError), batchOf(0, 1)), conflictAt(3))
  })

  it('acknowledges nothing that it has not saved', async (t) => {
    silence(t)
    const unsaved = (take: TakeBatch) => take({ position: 0, timestamp: null })
    const fail = (message: string) => Promise.reject(new Error(message))
    const faults: readonly (readonly [(take: TakeBatch) => unknown, RegExp])[] = [
      [unsaved, /has not saved the position/],
      [() => {}, /without calling `take`/],
      [() => fail('no connection'), /no connection/],
      [(take) => unsaved(take) && fail('violated constraint'), /violated constraint/],
    ]
    for (const [commit, cause] of faults) {
      const { status, detail } = await deliver(commit, batchOf(0, 1))
      assert.equal(status, 500)
      assert.match(detail, cause)
    }
  })

  it('acknowledges nothing if the position cannot be read again', async (t) => {
    silence(t)
    const { commit } = openDatabase()
    const once = t.mock.fn(() => Promise.reject(new Error('no connection')))
    once.mock.mockImplementationOnce(commit as never)
    assert.deepEqual(await deliver(once, batchOf(0, 1)), { status: 500, detail: 'no connection' })
  })

  it('tells the position of the winner if a conditional update has lost', async () => {
    for (const [winner, throws, expected] of [
      [1, false, conflictAt(1)],
      [1, true, conflictAt(1)],
      [2, true, conflictAt(2)],
      [2, false, { status: 204 }],
    ] as const) {
      let position = 0
      const losing = (take: TakeBatch) => {
        take({ position, timestamp })
        position = winner
        if (throws) throw new Error('The position has changed')
      }
      assert.deepEqual(await deliver(losing, batchOf(0, 1, 2)), expected)
    }
  })
})
