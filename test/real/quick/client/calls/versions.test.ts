// Proposals that need an application version, and nodes whose instance is set aside.

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type Answers, type FakeSidecar, type Request, startFakeSidecar } from '../../../../tools/cli/fake-sidecar.ts'
import { connect, failure, keysOf, ok, place, problem, scene } from '../../../../tools/client/client-kit.ts'

const detail = 'Version 2 is not in force: the application of n3 has version 1.'
const pending = problem(503, 'upgrade-pending', { outcome: 'not_applied', detail }, { 'retry-after': '0' })
const setAside = problem(503, 'set-aside', { outcome: 'not_applied' })

/** Answers each command with the version of its request. */
function tellVersion({ path, body, query }: Request) {
  const results = body
    .trim()
    .split('\n')
    .map(() => ({ ...place, result: query.version ?? null }))
  return ok(path === '/v1/commands' ? results[0] : { results })
}

async function twoNodes(t: TestContext, answers: Answers, ofSecond: Answers = tellVersion) {
  const nodes = [await startFakeSidecar(answers), await startFakeSidecar(ofSecond)] as const
  t.after(() => Promise.all(nodes.map((node) => node.close())))
  return { nodes, client: connect(t, { url: nodes.map(({ url }) => url) }) }
}

const writesOf = ({ requests }: FakeSidecar) => requests.filter(({ method }) => method !== 'GET')

test('every kind of proposal sends its version, except version 1', async (t) => {
  const { client, sidecar } = await scene(t, tellVersion)
  for (const version of [1, 2]) {
    await client.propose('alone', { version })
    await client.propose('keyed', { version, key: 'k' })
    await client.propose(Uint8Array.of(0), { version })
    await client.proposeBatch(['a', 'b'], { version })
  }
  assert.deepEqual(
    sidecar.requests.map(({ query }) => query.version),
    [...Array(4).fill(undefined), ...Array(4).fill('2')],
  )
})

test('proposals of one turn share one request for each version and each `wait`', async (t) => {
  const { client, sidecar } = await scene(t, tellVersion)
  const options = [{}, { version: 1 }, { version: 2 }, { version: 3 }, { version: 2 }, { version: 3 }]
  const committed = [1, 2].map((command) => client.propose(command, { version: 2, wait: 'committed' }))
  const answers = await Promise.all(options.map((each) => client.propose(0, each)))
  await Promise.all(committed)
  assert.deepEqual(
    answers.map(({ result }) => result),
    [null, null, '2', '3', '2', '3'],
  )
  assert.deepEqual(
    sidecar.requests.map(({ query }) => `${query.version ?? 'none'} ${query.wait ?? 'applied'}`).sort(),
    ['2 applied', '2 committed', '3 applied', 'none applied'],
  )
})

test('an invalid version is refused before a request is sent', async (t) => {
  const { client, sidecar } = await scene(t, tellVersion)
  const refusal = { name: 'TypeError', message: /`version: .+`: give an integer from 1 to 2147483647/ }
  for (const version of [0, 1.5, Number.NaN, 2 ** 31, '2' as never]) {
    await assert.rejects(client.propose(1, { version }), refusal)
    await assert.rejects(client.proposeBatch([1], { version }), refusal)
  }
  assert.equal(sidecar.requests.length, 0)
})

for (const commands of [[1], [1, 2, 3]]) {
  const what = commands.length === 1 ? 'a single proposal' : 'a shared request'

  test(`${what} is repeated under one key until its version is in force`, async (t) => {
    let refusals = 2
    const { client, sidecar } = await scene(t, (request) => (refusals-- > 0 ? pending : tellVersion(request)))
    await Promise.all(commands.map((command) => client.propose(command, { version: 2 })))
    assert.deepEqual([sidecar.requests.length, keysOf(sidecar).size], [3, 1])
  })

  test(`${what} reports at its deadline which members hold the version back`, async (t) => {
    const { client } = await scene(t, [pending])
    const calls = commands.map((command) => failure(client.propose(command, { version: 2, timeoutMs: 300 })))
    for (const { code, outcome, status, message } of await Promise.all(calls))
      assert.deepEqual([code, outcome, status, message], ['upgrade-pending', 'not_applied', 503, detail])
  })

  test(`${what} fails at once if the only node is set aside`, async (t) => {
    const { client, sidecar } = await scene(t, [setAside])
    for (const { code, outcome } of await Promise.all(commands.map((command) => failure(client.propose(command)))))
      assert.deepEqual([code, outcome], ['set-aside', 'not_applied'])
    assert.equal(sidecar.requests.length, 1)
  })

  test(`${what} goes from a node that is set aside to the next one, and later calls stay there`, async (t) => {
    const { client, nodes } = await twoNodes(t, () => setAside)
    await Promise.all(commands.map((command) => client.propose(command)))
    await client.propose('later')
    assert.deepEqual(
      nodes.map((node) => writesOf(node).length),
      [1, 2],
    )
  })
}

test('a batch goes to the next node when its node is set aside between two of its commands', async (t) => {
  const results = [
    { ...place, result: 'first' },
    { code: 'set-aside', outcome: 'not_applied' },
  ]
  const { client } = await twoNodes(t, () => ok({ results }))
  assert.deepEqual(await client.proposeBatch([1, 2]), [results[0], { ...place, result: null }])
})

test('a proposal fails when it has tried each of its nodes, and all are set aside', async (t) => {
  const refuse = () => setAside
  const { client, nodes } = await twoNodes(t, refuse, refuse)
  assert.equal((await failure(client.propose(1))).code, 'set-aside')
  assert.deepEqual(
    nodes.map((node) => writesOf(node).length),
    [1, 1],
  )
})

test('a barrier fails at once on a node that is set aside, also with several addresses', async (t) => {
  const { client, nodes } = await twoNodes(t, () => setAside)
  assert.equal((await failure(client.barrier())).code, 'set-aside')
  assert.deepEqual(
    nodes.map(({ requests }) => requests.filter(({ path }) => path === '/v1/barrier').length),
    [1, 0],
  )
})
