// The client with the real API of a fake node: each side understands what the other sends.

import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import { test } from 'node:test'
import { type Client, CompactedError, ConditionFailedError, SidecarError } from '../../../../src/js/client/client.ts'
import { ProposalError, SkipError, TransferError } from '../../../../src/server/base/errors.ts'
import { appliedAt } from '../../../tools/api/fake-node.ts'
import { type RunningApi, startApi } from '../../../tools/api/running-api.ts'
import { connect, failure, numberedKey } from '../../../tools/client/client-kit.ts'

const timestamp = '2026-11-23T05:00:00.123Z'

async function start(
  t: TestContext,
  overrides: Parameters<typeof startApi>[1] = {},
): Promise<RunningApi & { readonly client: Client }> {
  const running = await startApi(t, overrides)
  return { ...running, client: connect(t, { url: `http://127.0.0.1:${running.port}` }) }
}

test('all attempts of a proposal have its idempotency key and its trace context', async (t) => {
  const { node, client } = await start(t)
  const traceparent = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
  let failures = 1
  node.onPropose = async () => {
    if (failures-- > 0) throw new ProposalError('commit-timeout', 'unknown', 'Not in time.')
    return appliedAt(42, { duplicate: true })
  }
  const applied = await client.propose({ a: 1 }, { key: '"k\\', traceparent })
  assert.deepEqual(applied, { index: 42, term: 3, timestamp, result: { ok: true }, duplicate: true })
  assert.deepEqual(
    node.proposals.map(({ command }) => [command.key, command.traceparent]),
    [
      ['"k\\', traceparent],
      ['"k\\', traceparent],
    ],
  )
  await client.propose(Uint8Array.of(0, 255), { wait: 'committed' })
  const { kind, key, payload } = node.proposals.at(-1)?.command ?? assert.fail()
  assert.deepEqual([kind, numberedKey.test(key ?? ''), [...payload]], ['bytes', true, [0, 255]])
})

test('each command of a batch has its own idempotency key and its own result', async (t) => {
  const { node, client } = await start(t)
  node.onBatch = async () => [
    appliedAt(42),
    new ProposalError('command-skipped', 'committed', 'Left out.', { index: 43, term: 3 }),
  ]
  const [first, second] = await client.proposeBatch([{ a: 'ü' }, null], { key: 'K' })
  assert.deepEqual(first, { index: 42, term: 3, timestamp, result: { ok: true } })
  assert(second instanceof SidecarError)
  assert.deepEqual(
    [second.code, second.outcome, second.committed],
    ['command-skipped', 'committed', { index: 43, term: 3 }],
  )
  assert.deepEqual(
    node.batches[0]?.commands.map(({ key, payload }) => [key, Buffer.from(payload).toString()]),
    [
      ['K/1', '{"a":"ü"}'],
      ['K/2', 'null'],
    ],
  )
  node.onBatch = async () => [appliedAt(42, { result: null })]
  assert.deepEqual(await client.proposeBatch([1], { wait: 'committed' }), [{ index: 42, term: 3, timestamp }])
})

test('a watch returns the commands in the log and each new command, and fails when its position is compacted', async (t) => {
  const { node, client } = await start(t)
  node.commit('{"n":\n1}', { key: 'k' })
  node.commit(null)
  node.commit('2', { kind: 'bytes', skipped: true })
  const watched = client.watch({ after: 41 })[Symbol.asyncIterator]()
  const next = async () => (await watched.next()).value
  const about = { term: 3, timestamp, traceparent: null }
  assert.deepEqual(await next(), { ...about, index: 42, key: 'k', command: { n: 1 }, skipped: false })
  assert.deepEqual(await next(), { ...about, index: 44, key: null, command: Buffer.from('2'), skipped: true })
  const waiting = next()
  node.commit('3')
  assert.deepEqual((await waiting)?.command, 3)
  node.compact(45)
  const error = await failure(client.watch({ after: 40 })[Symbol.asyncIterator]().next())
  assert(error instanceof CompactedError)
  assert.equal(error.firstIndex, 45)
})

test('events begin with the current state', async (t) => {
  const { client } = await start(t)
  const types: string[] = []
  for await (const event of client.events()) {
    types.push(event.type)
    if (event.type === 'leader') assert.equal(event.data.leader?.id, 'n1')
    if (event.type === 'health') assert.equal(event.data.ready, true)
    if (types.length === 4) break
  }
  assert.deepEqual(types, ['leader', 'membership', 'snapshot', 'health'])
})

test('the client lists keys over several pages, and reports failed conditions', async (t) => {
  const { node, client } = await start(t)
  for (const key of ['a/1', 'a/2', 'a/3', 'b']) await client.kv.set(key, { key })
  const found: unknown[] = []
  for await (const { key, value } of client.kv.list({ prefix: 'a/', pageSize: 2 })) found.push([key, value])
  assert.deepEqual(
    found,
    ['a/1', 'a/2', 'a/3'].map((key) => [key, { key }]),
  )
  assert.deepEqual(await client.kv.delete('a/1'), { key: 'a/1', existed: true })
  assert.deepEqual(await client.kv.delete('a/1'), { key: 'a/1', existed: false })
  node.onPropose = async () => appliedAt(42, { result: { ok: false, code: 'condition-failed', modifiedIndex: 7 } })
  for (const write of [
    () => client.kv.set('k', 1, { ifMatch: 41 }),
    () => client.kv.set('k', 1, { ifNoneMatch: '*' }),
    () => client.kv.delete('k', { ifMatch: 41 }),
  ]) {
    const error = await failure(write())
    assert.ok(error instanceof ConditionFailedError, String(error))
    assert.deepEqual([error.modifiedIndex, error.outcome, error.committed], [7, 'committed', { index: 42, term: 3 }])
  }
  assert.ok(node.proposals.every(({ command }) => numberedKey.test(command.key ?? '')))
})

test('a watch of keys returns the current items first, and then their changes', async (t) => {
  const { client } = await start(t)
  await client.kv.set('a/1', 1)
  const events = client.kv.watch('a/')[Symbol.asyncIterator]()
  const next = async () => {
    const { value: event } = await events.next()
    return event?.type === 'set' ? [event.type, event.data.key, event.data.value] : event?.type
  }
  assert.deepEqual([await next(), await next()], [['set', 'a/1', 1], 'synced'])
  const change = next()
  await client.kv.set('b', 1)
  await client.kv.set('a/2', 2)
  assert.deepEqual(await change, ['set', 'a/2', 2])
  await client.kv.delete('a/1')
  assert.equal(await next(), 'deleted')
  await events.return?.()
})

test('the client lists members, skips commands, transfers leadership and reads by lease', async (t) => {
  const { node, client } = await start(t, { leaseReads: true })
  assert.deepEqual(
    (await client.members()).map(({ id }) => id),
    ['n1'],
  )
  const skipped = { index: 42, term: 3, timestamp, applications: { n1: 'rejected' }, repair: null }
  assert.deepEqual(await client.skip(41, { force: true }), skipped)
  assert.deepEqual(await client.transfer('n3'), { id: 'n3', term: 4, self: false, appUrl: null })
  assert.equal((await client.transfer()).id, 'n2')
  assert.deepEqual(await client.barrier({ mode: 'lease' }), { index: 41 })
  node.onSkip = () => Promise.reject(new SkipError('already-applied', 'n2 has applied it.'))
  assert.equal((await failure(client.skip(41))).code, 'already-applied')
  node.onTransfer = () => Promise.reject(new TransferError('unknown-member', 'There is no n9.'))
  assert.equal((await failure(client.transfer('n9'))).code, 'unknown-member')
})
