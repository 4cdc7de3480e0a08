// The leader may wait for more proposals before it appends a batch.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Gathering } from '../../../src/node/writes/routing.ts'

test('after many answers, the leader waits until two turns bring no new proposal', () => {
  const gathering = new Gathering()
  gathering.restart(64)
  const waits = [1, 20, 40, 40, 41, 41, 41, 64].map((count) => gathering.shouldWait(count, 100))
  assert.deepEqual(waits, [true, true, true, true, true, true, false, false])
})

test('the leader does not wait for longer than a few milliseconds, nor after few answers', () => {
  const gathering = new Gathering()
  gathering.restart(64)
  assert.deepEqual(
    [100, 102, 103, 104].map((nowMs, at) => gathering.shouldWait(at + 1, nowMs)),
    [true, true, false, false],
  )
  gathering.restart(1)
  assert.equal(gathering.shouldWait(5, 200), false)
})
