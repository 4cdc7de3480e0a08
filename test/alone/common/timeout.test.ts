import assert from 'node:assert/strict'
import { test } from 'node:test'
import { atMost } from '../../../src/common/timeout.ts'

test('a timeout gives the outcome of work that ends in time, and leaves no timer', async () => {
  let running = 0
  const timers = {
    after() {
      running++
      return () => running--
    },
  }
  assert.equal(await atMost(1, Promise.resolve('done'), timers), 'done')
  await assert.rejects(atMost(1, Promise.reject(new Error('broken')), timers), /broken/)
  assert.equal(running, 0)
})

test('a timeout resolves with undefined when the work does not end', async () => {
  assert.equal(await atMost(1, new Promise(() => {})), undefined)
})
