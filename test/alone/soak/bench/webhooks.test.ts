import assert from 'node:assert/strict'
import { test } from 'node:test'
import { mostAtOnce } from '../../../../scripts/bench/webhooks.ts'

test('the benchmark counts only pauses that share a moment', () => {
  const most = (...starts: number[]) => mostAtOnce(starts.map((fromMs) => ({ fromMs, untilMs: fromMs + 10 })))
  assert.deepEqual([most(), most(0, 10, 20), most(16, 0, 8), most(0, 0, 9, 50)], [0, 1, 2, 3])
})
