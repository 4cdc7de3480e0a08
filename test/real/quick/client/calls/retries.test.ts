// How long the client waits before the next attempt.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backoffMs, Retries } from '../../../../../src/js/client/calls/retries.ts'

test('the wait doubles up to 2 seconds, has full jitter, and is added to Retry-After', () => {
  const most = (failures: number) => backoffMs(failures, null, 1)
  assert.deepEqual([0, 1, 2, 5, 6, 100].map(most), [50, 100, 200, 1_600, 2_000, 2_000])
  assert.equal(backoffMs(7, null, 0), 0)
  assert.equal(backoffMs(1, 3_000, 0.5), 3_050)
})

test('attempts continue after a reset', async (t) => {
  const { mock: draws } = t.mock.method(Math, 'random', () => 0)
  const retries = new Retries(Number.POSITIVE_INFINITY, undefined)
  assert.equal(retries.attemptMs, 10_000)
  for (let n = 0; n < 3; n++) assert.equal(await retries.again(null), true)
  retries.reset()
  assert.equal(await retries.again(null), true)
  assert.equal(draws.callCount(), 4)
})

test('no attempt starts after the deadline', async () => {
  const retries = new Retries(60_000, undefined)
  assert.equal(await retries.again(60_000), false)
})
