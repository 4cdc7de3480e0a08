// The leader may wait for more proposals before it appends a batch.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BatchWait } from '../../../../../src/server/node/writes/batch-wait.ts'

test('after many answers, the leader waits until two turns bring no new proposal', () => {
  const batchWait = new BatchWait()
  batchWait.restart(64)
  const waits = [1, 20, 40, 40, 41, 41, 41, 64].map((count) => batchWait.shouldWait(count, 100))
  assert.deepEqual(waits, [true, true, true, true, true, true, false, false])
})

test('the leader does not wait for longer than a few milliseconds, nor after few answers', () => {
  const batchWait = new BatchWait()
  batchWait.restart(64)
  assert.deepEqual(
    [100, 102, 103, 104].map((nowMs, at) => batchWait.shouldWait(at + 1, nowMs)),
    [true, true, false, false],
  )
  batchWait.restart(1)
  assert.equal(batchWait.shouldWait(5, 200), false)
})
