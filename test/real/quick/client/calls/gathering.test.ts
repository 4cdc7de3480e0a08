// Calls that travel together keep what each of them promises alone.

import assert from 'node:assert/strict'
import test from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { KeyIssuer } from '../../../../../src/js/client/calls/numbered-keys.ts'
import { ConditionFailedError } from '../../../../../src/js/client/client.ts'
import type { FakeSidecar, Request } from '../../../../tools/cli/fake-sidecar.ts'
import { failure, keysOf, ok, place, problem, scene } from '../../../../tools/client/client-kit.ts'

const result = (value: unknown) => ({ ...place, result: value })
const pathsOf = ({ requests }: FakeSidecar) => requests.map(({ path }) => path)

/** Answers each command with itself. */
function echo(request: Request) {
  const results = request.body.split('\n').map((line) => result(JSON.parse(line)))
  return ok(request.path === '/v1/commands' ? results[0] : { results })
}

test('calls of one turn share requests of at most 1,000, and each gets its own result', async (t) => {
  const { client, sidecar } = await scene(t, echo)
  const numbers = Array.from({ length: 2500 }, (_, i) => i)
  const answers = await Promise.all(numbers.map((number) => client.propose(number)))
  assert.deepEqual(
    answers.map((answer) => answer.result),
    numbers,
  )
  assert.deepEqual([sidecar.requests.length, keysOf(sidecar).size], [3, 3])
})

test('a call with a minimum index travels alone', async (t) => {
  const { client, sidecar } = await scene(t, echo)
  await Promise.all(
    [{ key: 'k', minIndex: 1 }, { key: 'l', minIndex: 1 }, { minIndex: 1 }].map((options) =>
      client.propose(1, options),
    ),
  )
  assert.deepEqual(pathsOf(sidecar), ['/v1/commands', '/v1/commands', '/v1/commands'])
})

test('a line that was refused is not reported as such while its request is repeated for another line', async (t) => {
  const first = [
    result('a'),
    { code: 'storage-full', outcome: 'not_applied' },
    { code: 'commit-timeout', outcome: 'unknown' },
  ]
  const { client, sidecar } = await scene(t, [ok({ results: first }), ok({ results: ['late', 'b', 'c'].map(result) })])
  const answers = await Promise.all([1, 2, 3].map((command) => client.propose(command)))
  assert.deepEqual(
    answers.map((answer) => answer.result),
    ['a', 'b', 'c'],
  )
  assert.deepEqual([sidecar.requests.length, keysOf(sidecar).size], [2, 1])
})

test('a skipped command fails with the status of a single call, and is not sent again', async (t) => {
  const { client, sidecar } = await scene(t, [
    ok({ results: [{ code: 'command-skipped', outcome: 'not_applied' }, result(2)] }),
  ])
  const [error, answer] = await Promise.all([failure(client.propose(1)), client.propose(2)])
  assert.deepEqual([error.code, error.status, answer.result, sidecar.requests.length], ['command-skipped', 422, 2, 1])
})

test('one invalid command fails alone', async (t) => {
  const refused = problem(413, 'command-too-large', { outcome: 'not_applied' })
  const { client } = await scene(t, (request) => (request.body.includes('bad') ? refused : echo(request)))
  const [error, answer] = await Promise.all([failure(client.propose('bad')), client.propose('good')])
  assert.deepEqual([error.code, error.outcome, answer.result], ['command-too-large', 'not_applied', 'good'])
})

test('one invalid command fails alone, also when the first answer to its request was lost', async (t) => {
  const refused = problem(400, 'invalid-command', { outcome: 'not_applied' })
  let requests = 0
  const { client } = await scene(t, (request) => {
    if (++requests === 1) return null
    return request.body.includes('bad') ? refused : echo(request)
  })
  const [error, answer] = await Promise.all([failure(client.propose('bad')), client.propose('good')])
  assert.deepEqual([error.code, error.outcome, answer.result], ['invalid-command', 'not_applied', 'good'])
})

test('calls that meet a full table of keys after a lost answer are retried, as a single call is', async (t) => {
  const refusal = { code: 'too-many-keys', status: 429, detail: 'Try again later', outcome: 'not_applied' }
  const answers = [null, ok({ results: [refusal, refusal] }), ok({ results: [result('a'), result('b')] })]
  const { client, sidecar } = await scene(t, answers)
  assert.deepEqual(await Promise.all([client.propose('a'), client.propose('b')]), [result('a'), result('b')])
  assert.equal(keysOf(sidecar).size, 1)
})

test('calls get no error of another call when a lower limit refuses the repeat of their request', async (t) => {
  const { client, sidecar } = await scene(t, [null, problem(413, 'command-too-large', { outcome: 'not_applied' })])
  const errors = await Promise.all([1, 2].map((command) => failure(client.propose(command))))
  for (const { code, outcome } of errors) assert.deepEqual([code, outcome], ['no-answer', 'unknown'])
  assert.equal(keysOf(sidecar).size, 1)
})

test('calls that may have taken effect are never sent with another key', async (t) => {
  const answers = [
    problem(503, 'leadership-lost', { outcome: 'unknown' }),
    problem(400, 'invalid-command', { outcome: 'not_applied' }),
  ]
  const { client, sidecar } = await scene(t, answers)
  const errors = await Promise.all([1, 2].map((command) => failure(client.propose(command))))
  assert.deepEqual([errors.map(({ outcome }) => outcome), keysOf(sidecar).size], [['unknown', 'unknown'], 1])
})

test('calls that hang do not hold back later ones, and a signal ends only its own call', async (t) => {
  const { client, sidecar } = await scene(t, (request) => (request.body.includes('hang') ? () => {} : echo(request)))
  const abort = new AbortController()
  const hanging: Promise<unknown>[] = []
  for (const count of [1, 2]) {
    hanging.push(client.propose('hang', { signal: abort.signal }).catch((reason) => reason))
    await until(() => sidecar.requests.length >= count)
  }
  assert.equal((await client.propose('next')).result, 'next')
  hanging.push(client.propose('hang', { signal: abort.signal }).catch((reason) => reason))
  const other = client.propose('other')
  abort.abort('enough')
  assert.deepEqual([await Promise.all(hanging), (await other).result], [['enough', 'enough', 'enough'], 'other'])
})

test('writes of keys share a batch of transactions, and get the answers of their own routes', async (t) => {
  const results = [
    { succeeded: true, index: 9, results: [{ createdIndex: 9, modifiedIndex: 9 }] },
    { succeeded: false, index: 9, results: [], failed: { condition: 0, modifiedIndex: 7, term: 3 } },
  ]
  const { client, sidecar } = await scene(t, [ok({ results })])
  const [set, error] = await Promise.all([
    client.kv.set('a', 2n ** 60n, { ttl: 1500 }),
    failure(client.kv.delete('b', { ifMatch: 5 })),
  ])
  assert.deepEqual(String(sidecar.requests[0]?.body).split('\n'), [
    '{"then":[{"set":"a","value":1152921504606846976,"ttl":"1500ms"}]}',
    '{"if":[{"key":"b","modifiedIndex":5}],"then":[{"delete":"b"}]}',
  ])
  assert.deepEqual(set, { key: 'a', createdIndex: 9, modifiedIndex: 9 })
  assert(error instanceof ConditionFailedError)
  assert.deepEqual([error.status, error.modifiedIndex, error.committed], [412, 7, { index: 9, term: 3 }])
})

const added = { succeeded: true, index: 9, results: [{ id: 'a', existed: false }] }
const linesOf = ({ body }: Request) => body.split('\n')

for (const count of [1, 3]) {
  test(`${count} finishes that a full disk refuses because of their neighbours are sent without them`, async (t) => {
    const full = { code: 'storage-full', outcome: 'not_applied' }
    const { client, sidecar } = await scene(t, (request) => {
      const adds = linesOf(request).some((line) => !line.includes('finishJob'))
      if (request.path.endsWith('batch')) return ok({ results: linesOf(request).map(() => (adds ? full : added)) })
      return adds ? problem(507, 'storage-full', full) : ok(added)
    })
    const finish = (_: unknown, token: number) => client.transaction({ then: [{ finishJob: 'a', token }] })
    const [error] = await Promise.all([failure(client.queue('q').add(1)), ...Array.from({ length: count }, finish)])
    assert.deepEqual([error.code, error.outcome], ['storage-full', 'not_applied'])
    const withFinishes = sidecar.requests.filter(({ body }) => body.includes('finishJob'))
    assert.deepEqual(
      withFinishes.map((request) => linesOf(request).length),
      [count + 1, count],
    )
  })
}

test('reads share one request, and those that did not fit into its answer follow', async (t) => {
  const { client, sidecar } = await scene(t, [ok({ items: [{ value: 1 }, null] }), ok({ value: 3 })])
  assert.deepEqual(await Promise.all(['a', 'b', 'c'].map((key) => client.kv.get(key))), [
    { value: 1 },
    null,
    { value: 3 },
  ])
  assert.deepEqual(pathsOf(sidecar), ['/v1/reads', '/v1/kv/c'])
})

test('the floor of a key is the oldest request in progress, and a request that hangs is left behind', async () => {
  const keys = new KeyIssuer()
  const next = async (commands = 1) => (await keys.use(commands, async (key) => key)).split('.')
  const [client] = await next()
  assert.deepEqual(await next(), [client, '2', '2'])
  void keys.use(1, () => new Promise(() => {}))
  assert.deepEqual(await next(20_000), [client, '4', '3'])
  const [other, ...numbers] = await next()
  assert.notEqual(other, client)
  assert.deepEqual(numbers, ['1', '1'])
})
