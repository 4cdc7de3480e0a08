// The fields of an error by which clients decide, and the words by which released clients do.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { lacksFilter } from '../../../../src/cli/commands/job-filters.ts'
import { errorOf } from '../../../../src/js/client/error.ts'
import { startStoreApi } from '../../../tools/api/store-api.ts'

const finish = (fields: object) =>
  ['POST /v1/transactions', { then: [{ finishJob: 'a', token: 1, ...fields }] }] as const
const wait = { kind: 'message', name: 'paid' }

test('a refusal says in fields what is wrong', async (t) => {
  const { call } = await startStoreApi(t)
  for (const [[request, body], reason, field] of [
    [finish({ later: 1 }), 'unknown-field', 'later'],
    [finish({ waits: [{ ...wait, later: 1 }] }), 'unknown-field', 'waits/0/later'],
    [finish({ waits: [{ ...wait, messages: 1 }] }), 'wrong-value', 'waits/0/messages'],
    [finish({ error: 'busy', retryIn: 'soon' }), 'wrong-value', 'retryIn'],
    [finish({ error: 'busy', retryIn: 5 }), 'wrong-value', 'retryIn'],
    [finish({ error: 'busy', result: 1 }), 'other'],
    [['GET /v1/jobs/q?later=1'], 'unknown-field', 'later'],
    [['GET /v1/jobs/q?held=perhaps'], 'wrong-value', 'held'],
    [['GET /v1/jobs/q?limit=0'], 'wrong-value', 'limit'],
    [['GET /v1/jobs/q?error='], 'other'],
    [['GET /v1/later'], 'unknown-path'],
  ] as const) {
    const { json, text } = await call(request, body)
    assert.deepEqual([json.reason, json.field], [reason, field], text)
  }
})

test('a refusal keeps the words by which the clients of 0.8 and earlier decide', async (t) => {
  const { refuses } = await startStoreApi(t)
  await refuses(/^400 invalid-command: .*unknown field/, ...finish({ later: 1 }))
  await refuses(/^400 invalid-parameter: .*`retryIn`/, ...finish({ error: 'busy', retryIn: 'soon' }))
  await refuses(/^400 invalid-parameter: .*later/, 'GET /v1/jobs/q?later=1')
  await refuses(/^404 not-found: There is nothing at this path\.$/, 'GET /v1/later')
})

test('the command line recognises a filter that its node lacks by the fields, or by the words of 0.8', () => {
  const detail = 'This version does not offer the query parameter `held` here.'
  for (const [problem, isLacking] of [
    [{ detail }, true],
    [{ detail: 'Other words.', reason: 'unknown-field', field: 'held' }, true],
    [{ detail, reason: 'unknown-field', field: 'group' }, false],
    [{ detail, reason: 'wrong-value', field: 'held' }, false],
  ] as const)
    assert.equal(lacksFilter(errorOf({ code: 'invalid-parameter', ...problem }, 400, false), 'held'), isLacking)
})
