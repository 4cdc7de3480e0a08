// The routes about versions and instances, against the OpenAPI document.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError, RepairError } from '../../../../src/server/base/errors.ts'
import { jsonType, startApi } from '../../../tools/api/running-api.ts'

const proposals = [
  ['/v1/commands', jsonType],
  ['/v1/commands/batch', { 'content-type': 'application/x-ndjson' }],
] as const

for (const [path, headers] of proposals) {
  test(`${path} proposes nothing until its version is in force`, async (t) => {
    const { node, send } = await startApi(t)
    const refusal = new ProposalError('upgrade-pending', 'not_applied', 'n3 holds it back')
    node.admitVersion = (version) => (version > 2 ? refusal : null)
    const answers = []
    for (const version of ['3', '0', '-1', '1.5', 'two', '']) {
      const { status, json } = await send('POST', `${path}?version=${version}`, { headers, body: '1' })
      answers.push(`${status} ${json.code} ${json.outcome}`)
    }
    assert.deepEqual(answers, [
      '503 upgrade-pending not_applied',
      ...Array(5).fill('400 invalid-parameter not_applied'),
    ])
    assert.equal(node.proposals.length + node.batches.length, 0)
    assert.equal((await send('POST', `${path}?version=2`, { headers, body: '1' })).status, 200)
  })
}

test('a repair passes on its member, source and time, and answers with its state or its refusal', async (t) => {
  const { node, send } = await startApi(t)
  const calls: unknown[] = []
  const running = { member: 'n3', from: 'n1', index: 42, state: 'running', detail: null } as const
  node.repair = async (...given) => {
    calls.push(given)
    if (given[1] === null) throw new RepairError('cannot-repair', 'no majority agrees')
    return running
  }
  assert.deepEqual((await send('POST', '/v1/members/n3/repair?from=n1&timeout=2s')).json, running)
  const { status, json } = await send('POST', '/v1/members/n3/repair')
  assert.deepEqual([status, json.code, json.outcome], [409, 'cannot-repair', 'not_applied'])
  assert.deepEqual(calls, [
    ['n3', 'n1', 2000],
    ['n3', null, 5000],
  ])
})

test('answers are accepted for one member or for all, and states are compared', async (t) => {
  const { node, send } = await startApi(t)
  const compared = {
    index: 9,
    outcome: 'incomplete',
    instances: [{ member: 'n1', version: 1, digest: null, problem: 'none' }],
  } as const
  node.accept = async (member) => (member === null ? 1 : 2)
  node.compareStates = async () => compared
  assert.deepEqual((await send('POST', '/v1/application/accept')).json, { index: 1 })
  assert.deepEqual((await send('POST', '/v1/application/accept?member=n2')).json, { index: 2 })
  assert.deepEqual((await send('POST', '/v1/application/compare')).json, compared)
})
