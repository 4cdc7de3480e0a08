// Barriers that share a request keep what each of them promises alone.

import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import type { BarrierOptions } from '../../../../../src/js/client/client.ts'
import { failure, noLeader, ok, scene } from '../../../../tools/client/client-kit.ts'

/** The sidecar holds each request until the test answers it. */
async function holding(t: TestContext) {
  const held: ServerResponse[] = []
  const { client, sidecar } = await scene(t, () => (response) => void held.push(response))
  return { client, sidecar, held, arrival: (count: number) => until(() => held.length >= count) }
}

test('barriers of one turn share a request and its retries, and each gets its own answer', async (t) => {
  const { client, sidecar } = await scene(t, [noLeader, ok({ index: 7, position: 5 })])
  const answers = await Promise.all(Array.from({ length: 100 }, () => client.barrier()))
  assert.deepEqual(answers, Array(100).fill({ index: 7, position: 5 }))
  assert.deepEqual([sidecar.requests.length, new Set(answers).size], [2, 100])
})

test('a barrier never joins a request that has begun', async (t) => {
  let index = 0
  let later: Promise<unknown> | undefined
  const { client } = await scene(t, () => {
    const answer = ok({ index })
    // A write is committed while the first answer is on its way.
    index = 1
    later ??= client.barrier()
    return answer
  })
  assert.deepEqual([await client.barrier(), await later], [{ index: 0 }, { index: 1 }])
})

test('only barriers with equal options share a request', async (t) => {
  const { client, sidecar } = await scene(t, ({ query, headers }) =>
    ok({ index: [query.wait, query.mode, headers['raft-min-index']].join() }),
  )
  const kinds: readonly BarrierOptions[] = [
    {},
    { wait: 'applied' },
    { wait: 'delivered' },
    { mode: 'lease' },
    { minIndex: 3 },
    { timeoutMs: 60_000 },
  ]
  const answers = await Promise.all([...kinds, ...kinds].map((options) => client.barrier(options)))
  const asked = [',,', 'applied,,', 'delivered,,', ',lease,', ',,3', ',,']
  assert.deepEqual([answers.map(({ index }) => index), sidecar.requests.length], [[...asked, ...asked], kinds.length])
})

test('a barrier that times out does not end a more patient one', async (t) => {
  let hasLeader = false
  const { client } = await scene(t, () => (hasLeader ? ok({ index: 7 }) : noLeader))
  const [hasty, patient] = [client.barrier({ timeoutMs: 100 }), client.barrier({ timeoutMs: 60_000 })]
  await failure(hasty)
  hasLeader = true
  assert.deepEqual(await patient, { index: 7 })
})

test('a barrier leaves without waiting for a timer, however many requests hang', async (t) => {
  let requests = 0
  const fetch = (_: string, { signal }: { readonly signal: AbortSignal }) => {
    requests++
    return new Promise<never>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
  }
  const { client } = await scene(t, [], { fetch })
  const atEndOfTurn = new Promise((resolve) => setImmediate(() => resolve(requests)))
  const calls = [failure(client.barrier())]
  assert.equal(await atEndOfTurn, 1, 'A lone barrier does not even wait for the end of the turn')
  for (let count = 2; count <= 20; count++) {
    calls.push(failure(client.barrier()))
    await new Promise(setImmediate)
    assert.equal(requests, count)
  }
  await client.close()
  for (const { code } of await Promise.all(calls)) assert.equal(code, 'client-closed')
})

test('a barrier inside the listener passes those that wait for the listener', async (t) => {
  const { client, sidecar, held, arrival } = await holding(t)
  const [outside, inside] = [client.barrier(), client.barrier({ wait: 'applied' })]
  await arrival(2)
  const at = sidecar.requests.findIndex(({ query }) => query.wait === 'applied')
  held[at]?.end('{"index":1}')
  assert.deepEqual(await inside, { index: 1 })
  held[1 - at]?.end('{"index":2}')
  assert.deepEqual(await outside, { index: 2 })
})

test('a signal ends only its own barrier', async (t) => {
  const { client, held, arrival } = await holding(t)
  for (const [round, options] of [{}, { signal: new AbortController().signal }].entries()) {
    const [early, late] = [new AbortController(), new AbortController()]
    const aborted = [early, late].map(({ signal }) => client.barrier({ signal }).catch((reason) => reason))
    const other = client.barrier(options)
    early.abort('early')
    await arrival(round + 1)
    late.abort('late')
    assert.deepEqual(await Promise.all(aborted), ['early', 'late'])
    held[round]?.end('{"index":7}')
    assert.deepEqual(await other, { index: 7 })
  }
})

test('a request ends when all of its barriers are aborted', async (t) => {
  const { client, held, arrival } = await holding(t)
  const aborts = [new AbortController(), new AbortController()]
  const calls = aborts.map(({ signal }) => client.barrier({ signal }).catch((reason) => reason))
  await arrival(1)
  for (const [at, abort] of aborts.entries()) abort.abort(at)
  assert.deepEqual(await Promise.all(calls), [0, 1])
  await until('the connection to close', () => held[0]?.destroyed)
  await assert.rejects(client.barrier({ signal: AbortSignal.abort(new Error('too late')) }), /too late/)
})
