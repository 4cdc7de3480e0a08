// The sorted set, with enough values to split its chunks and to empty them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { Ordered } from '../../src/store/ordered.ts'

const ascending = (a: number, b: number) => a - b

test('the set behaves like a sorted array', () => {
  const range = fc.record({
    adds: fc.boolean(),
    start: fc.nat(1500),
    count: fc.nat(1200),
    step: fc.constantFrom(1, -1, 3),
  })
  const property = fc.property(fc.array(range, { minLength: 4 }), (ranges) => {
    const ordered = new Ordered(ascending)
    const model = new Set<number>()
    for (const { adds, start, count, step } of ranges) {
      for (let value = start; value !== start + count * step; value += step) {
        if (!adds) ordered.remove(value)
        else if (!model.has(value)) ordered.add(value)
        model[adds ? 'add' : 'delete'](value)
      }
      const sorted = [...model].sort(ascending)
      const later = sorted.filter((value) => value >= start)
      assert.deepEqual([ordered.size, ordered.first, ordered.firstFrom(start)], [sorted.length, sorted[0], later[0]])
      assert.deepEqual([ordered.all(), [...ordered.from(start)]], [sorted, later])
    }
  })
  fc.assert(property, { numRuns: 40 })
})
