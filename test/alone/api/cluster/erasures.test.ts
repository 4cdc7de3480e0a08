// What the routes of erasures refuse.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { startStoreApi } from '../../../tools/api/store-api.ts'

test('an erasure is refused until every member supports it', async (t) => {
  const { refuses } = await startStoreApi(t, { version: since.erasures - 1 })
  await refuses(/upgrade-pending: .*needs cluster version 12/, 'POST /v1/erasures')
})

test('an erasure that no member has done is never complete', async (t) => {
  const { ok, refuses } = await startStoreApi(t)
  assert.equal((await ok('GET /v1/erasures/1')).holders.length, 1)
  await refuses(/invalid-parameter/, 'GET /v1/erasures/0')
})
