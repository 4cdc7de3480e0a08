import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { keysPerMinute, roomAtMs } from '../../../../scripts/bench/key-budget.ts'
import { bursts, deliveredOf } from '../../../../scripts/bench/listeners.ts'
import { project } from '../../../../scripts/build/compile.ts'

test('the benchmark counts a command when the last listener has it', () => {
  const heardMs = [
    [1001, 1500],
    [1030, 1102],
    [1002, 1103],
  ]
  const { requests, perSecond, longestMs } = deliveredOf([1000, 1100], heardMs)
  assert.deepEqual({ requests, perSecond, longestMs }, { requests: 2, perSecond: 4, longestMs: 400 })
})

test('the benchmark refuses a load of which one listener lacks a command', () => {
  assert.throws(() => deliveredOf([0, 1], [[2, 3], [2], [2, 3]]), /lacks a command/)
})

test('a load waits until the keys of earlier loads leave room for its own', () => {
  const used = [1000, 5000, 9000].map((endedMs) => ({ endedMs, count: 75_000 }))
  assert.equal(roomAtMs(used, 25_000), 0)
  assert.equal(roomAtMs(used, 100_000), 63_000)
  assert.equal(roomAtMs(used, 100_001), 67_000)
})

test('the benchmark knows the default limit of idempotency keys', () => {
  assert.match(
    readFileSync(join(project, '.env.example'), 'utf8'),
    new RegExp(`MAX_IDEMPOTENCY_KEYS=${keysPerMinute}\n`),
  )
})

test('the benchmark names each of our rates that the limit of keys allows only in a burst', () => {
  const at = (title: string, system: string, rate: number) => ({
    case: title,
    system,
    round: 1,
    figures: { 'per second': rate },
  })
  const remarks = bursts([at('a', 'ours', 4166), at('a', 'etcd', 9000), at('b', 'ours', 4167)], 'ours')
  assert.match(remarks.join('\n'), /^b: a rate above 4,167 per second [^\n]*$/)
})
