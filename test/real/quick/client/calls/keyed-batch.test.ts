// Proposals with their own key or trace context share their first attempt, and keep what each of them promises alone.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import type { FakeSidecar, Request } from '../../../../tools/cli/fake-sidecar.ts'
import { failure, ok, place, problem, scene, timeOutAfter } from '../../../../tools/client/client-kit.ts'
import { startTracing } from '../../../../tools/client/jobs/telemetry-kit.ts'

const result = (value: unknown) => ({ ...place, result: value })
const isBatch = ({ path }: Request) => path === '/v1/commands/batch'
const oldNode = problem(400, 'invalid-parameter', { outcome: 'not_applied', reason: 'unknown-field', field: 'lines' })

/** Answers each command with itself. */
function echo(request: Request) {
  const results = request.body.split('\n').map((line) => result(JSON.parse(String(line.split('\t').at(-1)))))
  return ok(isBatch(request) ? { results } : results[0])
}

/** The command, key and trace of each single request. `K` stands for the key of the first batch. */
function singlesOf({ requests }: FakeSidecar): readonly string[] {
  const batchKey = String(requests.find(isBatch)?.headers['idempotency-key'])
  return requests
    .filter((request) => !isBatch(request))
    .map(({ body, headers }) => [body, headers['idempotency-key'], headers.traceparent].join(' ').trim())
    .map((text) => text.replace(batchKey, 'K'))
    .sort()
}

test('calls with a key or a trace share a keyed batch, and the others share a plain one', async (t) => {
  const { client, sidecar } = await scene(t, echo)
  const all = [{ key: 'k' }, {}, { traceparent: 't' }, { key: '"q', traceparent: 'u' }, {}]
  const answers = await Promise.all(all.map((options, at) => client.propose(at, { ...options, version: 2 })))
  assert.deepEqual(answers, [0, 1, 2, 3, 4].map(result))
  assert.deepEqual(sidecar.requests.map(({ query, body }) => [query.lines, query.version, body]).sort(), [
    [undefined, '2', '1\n4'],
    ['keyed', '2', 'k\t\t0\n\tt\t2\n"\\"q"\tu\t3'],
  ])
})

test('each command of a shared request has the trace of its own span, unless it names one', async (t) => {
  const { client, sidecar } = await scene(t, echo)
  const { ended, inSpan } = startTracing(t)
  const all = [{ key: 'a' }, undefined, { key: 'c', traceparent: 't' }]
  await Promise.all(all.map((options, at) => inSpan(`span ${at}`, () => client.propose(at, options))))
  const [first, second] = ended
    .toSorted((a, b) => a.name.localeCompare(b.name))
    .map(({ traceId, spanId }) => `00-${traceId}-${spanId}-01`)
  assert.deepEqual(
    sidecar.requests.map(({ body }) => body),
    [`a\t${first}\t0\n\t${second}\t1\nc\tt\t2`],
  )
})

test('a null signal leaves no shared call behind whose failure would end the process', async (t) => {
  const { client } = await scene(t, (request) => (isBatch(request) ? echo(request) : ok({ index: 7 })))
  const signal = null as never
  const proposed = await Promise.all(['a', 'b'].map((key, at) => client.propose(at, { key, signal })))
  assert.deepEqual(proposed, [0, 1].map(result))
  assert.deepEqual(await client.barrier({ signal }), { index: 7 })
})

test('a key or a trace that cannot stand in a line does not affect the other calls', async (t) => {
  const { client, sidecar } = await scene(t, echo)
  const invalid = assert.rejects(client.propose(0, { key: 'a\tb' }), /as an idempotency key/)
  const all = [{ key: 'a' }, { key: 'b', traceparent: 't\tu' }, { key: 'c' }]
  await Promise.all([invalid, ...all.map((options, at) => client.propose(at, options))])
  assert.deepEqual(sidecar.requests.map(({ body }) => body).sort(), ['1', 'a\t\t0\nc\t\t2'])
})

test('a call keeps its key when the application changes the options afterwards', async (t) => {
  const { client, sidecar } = await scene(t, (request) => (isBatch(request) ? oldNode : echo(request)))
  const options = { key: 'a' }
  const first = client.propose(1, options)
  options.key = 'b'
  await Promise.all([first, client.propose(2, options)])
  assert.deepEqual(singlesOf(sidecar), ['1 a', '2 b'])
})

for (const [what, answer] of [
  ['is lost', null],
  ['is not from a sidecar', { status: 413, body: 'Too large' }],
] as const) {
  test(`each call is retried under the key of its line when the shared answer ${what}`, async (t) => {
    // The retries reach a node that refuses keyed lines, as after a failover during an upgrade.
    let requests = 0
    const { client, sidecar } = await scene(t, (request) =>
      ++requests === 1 ? answer : isBatch(request) ? oldNode : echo(request),
    )
    const all = [{ key: 'k' }, { traceparent: 't' }, { key: 'l', traceparent: 'u' }]
    const answers = await Promise.all(all.map((options, at) => client.propose(at, { ...options, version: 2 })))
    assert.deepEqual(answers, [0, 1, 2].map(result))
    assert.deepEqual(singlesOf(sidecar), ['0 k', '1 K/2 t', '2 l u'])
    assert.ok(sidecar.requests.every(({ query }) => query.version === '2'))
  })
}

test('a call that may have taken effect keeps that outcome when its retry is refused', async (t) => {
  const { client } = await scene(t, [null, problem(507, 'storage-full', { outcome: 'not_applied' })])
  const errors = await Promise.all(['a', 'b'].map((key) => failure(client.propose(1, { key }))))
  for (const { code, outcome } of errors) assert.deepEqual([code, outcome], ['storage-full', 'unknown'])
})

test('calls end while another one is retried, and the key of the batch stays in use until then', async (t) => {
  const results = [
    result(0),
    { code: 'commit-timeout', outcome: 'unknown' },
    { code: 'command-skipped', outcome: 'not_applied' },
    { code: 'result-unknown', outcome: 'committed', index: 9, term: 3 },
    { code: 'storage-full', outcome: 'not_applied' },
  ]
  const { client, sidecar } = await scene(t, (request) =>
    isBatch(request) ? ok({ results }) : request.body === '1' ? () => {} : echo(request),
  )
  const abort = new AbortController()
  const [answered, hanging, skipped, lost, refused] = [
    client.propose(0, { key: 'a' }),
    client.propose(1, { traceparent: 't', signal: abort.signal }).catch((reason) => reason),
    failure(client.propose(2, { traceparent: 't' })),
    failure(client.propose(3, { key: 'b' })),
    client.propose(4, { key: 'c' }),
  ]
  assert.deepEqual([await answered, await refused], [result(0), result(4)])
  assert.deepEqual([(await skipped).status, (await lost).status, (await lost).committed?.index], [422, 504, 9])
  await until('the retry', () => sidecar.requests.length === 3)
  assert.deepEqual(singlesOf(sidecar), ['1 K/2 t', '4 c'])
  await client.propose(5)
  assert.match(String(sidecar.requests[3]?.headers['idempotency-key']), /\.2\.1$/)
  abort.abort('enough')
  assert.equal(await hanging, 'enough')
})

test('a call that is aborted while its batch is on its way is not retried, and the others are', async (t) => {
  const abort = new AbortController()
  const { client, sidecar } = await scene(t, (request) => {
    abort.abort('enough')
    return isBatch(request) ? null : echo(request)
  })
  const aborted = client.propose(1, { key: 'a', signal: abort.signal }).catch((reason) => reason)
  assert.deepEqual(await Promise.all([aborted, client.propose(2, { key: 'b' })]), ['enough', result(2)])
  assert.deepEqual(singlesOf(sidecar), ['2 b'])
})

test('no retry follows a shared attempt that has used up the time', async (t) => {
  const { client, sidecar } = await scene(t, [null])
  timeOutAfter(t, sidecar, 1)
  const errors = await Promise.all(['a', 'b'].map((key) => failure(client.propose(1, { key }))))
  for (const { code, outcome } of errors) assert.deepEqual([code, outcome], ['no-answer', 'unknown'])
  assert.equal(sidecar.requests.length, 1)
})

test('the retries go to the next node when the lines fail for lack of a leader', async (t) => {
  const none = { code: 'no-leader', outcome: 'not_applied' }
  const [cutOff, next] = [await scene(t, [ok({ results: [none, none] })]), await scene(t, echo)]
  const { client } = await scene(t, [], { url: [cutOff.sidecar.url, next.sidecar.url] })
  assert.deepEqual(await Promise.all(['a', 'b'].map((key) => client.propose(key, { key }))), ['a', 'b'].map(result))
  assert.equal(cutOff.sidecar.requests.filter(({ method }) => method === 'POST').length, 1)
})
