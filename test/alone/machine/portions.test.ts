// A snapshot shares the event loop by elapsed time. The clock is simulated, and each portion takes one millisecond.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { inSlices } from '../../../src/js/machine/snapshots/portions.ts'

for (const [pace, turnMs, portions] of [
  ['patient', 0, 1],
  ['patient', 16, 4],
  ['urgent', 0, 1],
  ['urgent', 15, 45],
  ['urgent', 5000, 250],
] as const) {
  it(`${pace} work writes ${portions} portions after each turn of ${turnMs} ms`, async (t) => {
    let nowMs = 0
    let taken = 0
    t.mock.method(Object.getPrototypeOf(performance), 'now', () => nowMs)
    const takenAtTurns: number[] = []
    let next = setImmediate(function turn() {
      takenAtTurns.push(taken)
      nowMs += turnMs
      next = setImmediate(turn)
    })
    t.after(() => clearImmediate(next))
    function* work() {
      while (taken < 600) {
        taken++
        nowMs++
        yield 'text'
      }
    }
    let sizeBytes = 0
    for await (const bytes of inSlices(work(), () => pace === 'urgent')) sizeBytes += bytes.length
    assert.deepEqual(takenAtTurns.slice(0, 3), [1, 1 + portions, 1 + 2 * portions])
    assert.equal(sizeBytes, 2400)
  })
}
