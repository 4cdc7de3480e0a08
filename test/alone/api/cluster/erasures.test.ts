// What the routes of erasures refuse.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startStoreApi } from '../../../tools/api/store-api.ts'

test('an erasure that no member has done is never complete', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  assert.equal((await ok('GET /v1/erasures/1')).holders.length, 1)
  await refuses(/invalid-parameter/, 'GET /v1/erasures/0')
})
