// How a client reads its addresses, and which node gets which call. Real faults:
// test/real/long/quiet/several-addresses.test.ts

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { freePorts } from '../../../../../scripts/harness/ports.ts'
import { addressesOf } from '../../../../../src/js/client/calls/addresses.ts'
import { type Client, createClient } from '../../../../../src/js/client/client.ts'
import { type Answers, type FakeSidecar, startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { applied, connect, failure, noLeader, ok, problem } from '../../../../tools/client/client-kit.ts'

async function node(t: TestContext, answers: Answers): Promise<FakeSidecar> {
  const sidecar = await startFakeSidecar(answers)
  t.after(() => sidecar.close())
  return sidecar
}

const serving: Answers = () => ok({ ...applied, id: 'serving', self: true })
const deadUrls = async (count: number) => (await freePorts(count)).map((port) => `http://127.0.0.1:${port}`)
const writesOf = ({ requests }: FakeSidecar) => requests.filter(({ method }) => method !== 'GET')

test('addresses are read as people write them', () => {
  const both = ['http://a:1', 'http://b:2']
  for (const url of [both, 'http://a:1,http://b:2', ' ,http://a:1/ , ,http://b:2//,\n', 'http://a:1 http://b:2'])
    assert.deepEqual(addressesOf(url), both)
  assert.deepEqual(addressesOf(['http://a:1/', '', 'http://b:2, http://a:1']), both)
  assert.deepEqual(addressesOf('a:1,b:2/ [::1]:3,http://a:1,http://u:p,w:4@c'), [
    ...both,
    'http://[::1]:3',
    'http://u:p,w:4@c',
  ])
  assert.deepEqual(addressesOf('unix:/a,b c,http://u:p,w@b:2'), ['unix:/a,b c', 'http://u:p,w@b:2'])
})

test('RAFT_SIDECAR_URL counts without the option, and an empty one means the default', (t) => {
  const before = process.env.RAFT_SIDECAR_URL
  t.after(() => {
    if (before === undefined) delete process.env.RAFT_SIDECAR_URL
    else process.env.RAFT_SIDECAR_URL = before
  })
  process.env.RAFT_SIDECAR_URL = 'http://a:1, http://b:2'
  assert.deepEqual(addressesOf(undefined), ['http://a:1', 'http://b:2'])
  assert.deepEqual(addressesOf('http://c:3'), ['http://c:3'])
  process.env.RAFT_SIDECAR_URL = ' '
  assert.deepEqual(addressesOf(undefined), ['http://127.0.0.1:4001'])
})

test('an unusable address is refused, also in a list', () => {
  for (const url of [[], ',', 'http://a:1,b', 'http://a,b', ['http://a:1', 'b'], [1 as never]])
    assert.throws(() => createClient({ url }), { name: 'TypeError', message: /http:\/\/host:port/ })
})

test('a client with one address asks nothing but its calls', async (t) => {
  const only = await node(t, serving)
  const client = connect(t, { url: [only.url, `${only.url}/`] })
  await client.status()
  await client.promoteMember('n2')
  assert.equal(only.requests.length, 2)
})

test('without retryUnreachable, a call fails only when no node can be reached, and names all', async (t) => {
  const dead = await deadUrls(2)
  const alive = await node(t, serving)
  await connect(t, { url: [...dead, alive.url], retryUnreachable: false }).propose(1)
  const error = await failure(connect(t, { url: dead, retryUnreachable: false }).propose(1))
  assert.deepEqual([error.code, error.outcome], ['unreachable', 'not_applied'])
  assert(dead.every((url) => error.message.includes(url)))
})

test('a write goes to the next node with the same key, and later calls stay there', async (t) => {
  const [first, second] = [await node(t, () => noLeader), await node(t, serving)]
  const client = connect(t, { url: [first.url, second.url] })
  await client.propose(1)
  await client.propose(2)
  const keysOf = (sidecar: FakeSidecar) => writesOf(sidecar).map(({ headers }) => headers['idempotency-key'])
  assert.deepEqual(keysOf(first), keysOf(second).slice(0, 1))
})

test('barrier, isLeader and snapshot never get the answer of another node than the first', async (t) => {
  const alive = await node(t, serving)
  for (const sharedListener of [false, true]) {
    const client = connect(t, { url: [...(await deadUrls(1)), alive.url], retryUnreachable: false, sharedListener })
    assert.equal((await client.status()).id, 'serving')
    const barrier = () => client.barrier(sharedListener ? { wait: 'applied' } : {})
    for (const call of [barrier, client.isLeader, client.snapshot])
      assert.equal((await failure(call())).code, 'unreachable')
  }
})

const deliveries: Readonly<Record<string, (client: Client) => Promise<unknown>>> = {
  'a proposal': (client) => client.propose(1, { wait: 'delivered' }),
  'a proposal with a key': (client) => client.propose(1, { wait: 'delivered', key: 'k' }),
  'proposals that share a request': (client) =>
    Promise.all([1, 2].map((command) => client.propose(command, { wait: 'delivered' }))),
  'a batch': (client) => client.proposeBatch([1, 2], { wait: 'delivered' }),
  'a barrier': (client) => client.barrier({ wait: 'delivered' }),
  'a plain barrier': (client) => client.barrier(),
}
const delivering: Answers = () => ok({ ...applied, results: [applied, applied] })

for (const [name, call] of Object.entries(deliveries))
  test(`${name} can wait for delivery through another node than the first only with sharedListener`, async (t) => {
    const alive = await node(t, delivering)
    const options = { url: [...(await deadUrls(1)), alive.url], retryUnreachable: false }
    assert.equal((await failure(call(connect(t, options)))).code, 'unreachable')
    assert.equal(alive.requests.length, 0)
    await call(connect(t, { ...options, sharedListener: true }))
    assert.equal(alive.requests[0]?.query.wait, 'delivered')

    const stuck = await node(t, () => problem(504, 'apply-pending', { outcome: 'committed' }))
    await call(connect(t, { url: [stuck.url, alive.url], sharedListener: true }))
    assert.equal(stuck.requests.length, 1)
  })

test('a write without a key is not sent to another node after its answer was lost', async (t) => {
  let count = 0
  const first = await node(t, (request) => (request.method !== 'GET' && ++count < 3 ? null : serving(request)))
  // This node fails its health check until the first write. Otherwise the client picks it when `first` answers late.
  const second = await node(t, (request) => (count === 0 ? problem(500, 'internal') : serving(request)))
  await connect(t, { url: [first.url, second.url] }).demoteMember('n2')
  assert.deepEqual([writesOf(first).length, writesOf(second).length], [3, 0])
})

test('the password in one address is not sent to another', async (t) => {
  const [first, second] = [await node(t, () => noLeader), await node(t, serving)]
  await connect(t, { url: [first.url.replace('//', '//user:password@'), second.url] }).propose(1)
  assert.match(String(first.requests[0]?.headers.authorization), /^Basic /)
  assert.equal(second.requests[0]?.headers.authorization, undefined)
})
