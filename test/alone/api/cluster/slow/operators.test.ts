// Requests of operators: leadership transfer, and skipping a command.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError, SkipError, TransferError } from '../../../../../src/server/base/errors.ts'
import { placeAt } from '../../../../tools/api/fake-node.ts'
import { jsonType, startApi } from '../../../../tools/api/running-api.ts'

const transfers: readonly [body: string | null, to: string | null][] = [
  [null, null],
  ['{}', null],
  ['{"to":"n3"}', 'n3'],
]
for (const [body, to] of transfers) {
  test(`a transfer with ${body ?? 'no body'} goes to ${to ?? 'the best voter'}, and is answered with the new leader`, async (t) => {
    const { node, send } = await startApi(t)
    const asked: (string | null)[] = []
    node.onTransfer = async (wanted) => {
      asked.push(wanted)
      return { id: 'n3', term: 4, self: false, appUrl: 'http://10.0.0.3:8080' }
    }
    const options = body === null ? {} : { headers: jsonType, body }
    const reply = await send('POST', '/v1/leader/transfer', options)
    assert.equal(reply.status, 200)
    assert.deepEqual(reply.json, { leader: { id: 'n3', term: 4, self: false, appUrl: 'http://10.0.0.3:8080' } })
    assert.deepEqual(asked, [to])
  })
}

for (const body of [
  '{',
  '[]',
  'null',
  '"n2"',
  '{"to":1}',
  '{"to":""}',
  '{"to":"n2","force":true}',
  `"${'x'.repeat(5_000)}"`,
]) {
  test(`a transfer with the body ${body.slice(0, 30)} is refused`, async (t) => {
    const { node, send } = await startApi(t)
    node.onTransfer = () => assert.fail('a refused request started a transfer')
    const reply = await send('POST', '/v1/leader/transfer', { headers: jsonType, body })
    assert.deepEqual([reply.status, reply.json.code], [400, 'invalid-parameter'])
  })
}

test('a transfer accepts only a JSON body', async (t) => {
  const { send } = await startApi(t)
  const headers = { 'content-type': 'text/plain' }
  assert.equal((await send('POST', '/v1/leader/transfer', { headers, body: 'n2' })).status, 415)
  const octets = { 'content-type': 'application/octet-stream' }
  assert.equal((await send('POST', '/v1/leader/transfer', { headers: octets, body: 'n2' })).status, 415)
})

const failures: readonly [code: TransferError['code'], status: number, retryAfter: string | undefined][] = [
  ['not-leader', 409, undefined],
  ['unknown-member', 422, undefined],
  ['transfer-failed', 503, '5'],
  ['shutting-down', 503, '5'],
]
for (const [code, status, retryAfter] of failures) {
  test(`a transfer that fails with ${code} is answered with ${status} and no outcome`, async (t) => {
    const { node, send } = await startApi(t)
    node.onTransfer = () => Promise.reject(new TransferError(code, 'Why.'))
    const reply = await send('POST', '/v1/leader/transfer')
    assert.equal(reply.status, status)
    assert.deepEqual([reply.json.code, reply.json.detail, reply.json.outcome], [code, 'Why.', undefined])
    assert.equal(reply.headers['retry-after'], retryAfter)
  })
}

test('a command is skipped by its index, and the answer lists the applications', async (t) => {
  const { node, send } = await startApi(t)
  const asked: unknown[] = []
  node.onSkip = async (index, isForced) => {
    asked.push([index, isForced])
    return { ...placeAt(50), applications: { n1: 'rejected', n2: isForced ? 'applied' : 'waiting' } }
  }
  const reply = await send('POST', '/v1/commands/41/skip')
  assert.equal(reply.status, 200)
  const place = { index: 50, term: 3, timestamp: '2026-11-23T05:00:00.123Z' }
  assert.deepEqual(reply.json, { ...place, applications: { n1: 'rejected', n2: 'waiting' }, repair: null })
  assert.equal(reply.headers['raft-index'], '50')
  const forced = await send('POST', '/v1/commands/41/skip?force=true')
  assert.deepEqual(forced.json.applications, { n1: 'rejected', n2: 'applied' })
  assert.match(
    String(forced.json.repair),
    /^The application of n2 has applied command 41\. .* needs no restart\. Restart any other with empty state/,
  )
  assert.deepEqual(asked, [
    [41, false],
    [41, true],
  ])
})

test('a refused skip has the outcome not_applied, and a failed skip has the outcome of its proposal', async (t) => {
  const { node, send } = await startApi(t)
  for (const [code, index, status, answered] of [
    ['already-applied', 41, 409, 'already-applied'],
    ['member-unreachable', 41, 409, 'member-unreachable'],
    ['not-skippable', 41, 409, 'not-skippable'],
    ['not-skippable', 42, 404, 'not-found'],
  ] as const) {
    node.onSkip = () => Promise.reject(new SkipError(code, 'Why.'))
    const refused = await send('POST', `/v1/commands/${index}/skip`)
    assert.deepEqual([refused.status, refused.json.code, refused.json.outcome], [status, answered, 'not_applied'])
  }
  node.onSkip = () => Promise.reject(new ProposalError('leadership-lost', 'unknown', 'Why.'))
  const lost = await send('POST', '/v1/commands/41/skip')
  assert.deepEqual([lost.status, lost.json.code, lost.json.outcome], [503, 'leadership-lost', 'unknown'])
})

test('a skip with an invalid index, a body, an idempotency key or an unknown parameter is refused', async (t) => {
  const { node, send } = await startApi(t)
  node.onSkip = () => assert.fail('a refused request skipped a command')
  for (const [path, options] of [
    ['/v1/commands/x/skip', {}],
    ['/v1/commands/0/skip', {}],
    ['/v1/commands/1.5/skip', {}],
    ['/v1/commands/41/skip', { headers: jsonType, body: '{}' }],
    ['/v1/commands/41/skip', { headers: { 'idempotency-key': 'k' } }],
    ['/v1/commands/41/skip?wait=applied', {}],
    ['/v1/commands/41/skip?force=1', {}],
  ] as const) {
    const reply = await send('POST', path, options)
    assert.deepEqual([reply.status, reply.json.code], [400, 'invalid-parameter'], path)
  }
})
