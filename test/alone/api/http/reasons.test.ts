// The fields of an error by which clients decide.

import assert from 'node:assert/strict'
import { test } from 'node:test'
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
