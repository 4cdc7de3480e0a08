// The sorted set, with enough values to split its chunks and to empty them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Ordered } from '../../../src/common/ordered.ts'
import { fc } from '../../tools/fast-check.ts'
import { Random } from '../../tools/random.ts'

const ascending = (a: number, b: number) => a - b

test('the set stays sorted while its first values leave and others arrive before, among and after them', () => {
  const ordered = new Ordered(ascending)
  const model = Array.from({ length: 700 }, (_, at) => at)
  for (const value of model) ordered.add(value)
  for (let round = 1; model.length > 0; round++) {
    ordered.remove(model.shift() as number)
    const arriving = round % 7 === 0 ? [[-round], [round + 3.5], [1000 + round]][round % 3] : []
    for (const value of arriving ?? []) ordered.add(value)
    model.push(...(arriving ?? []))
    model.sort(ascending)
    assert.deepEqual([ordered.size, ordered.first, ordered.at(3)], [model.length, model[0], model[3]])
    if (round % 50 === 0) assert.deepEqual(ordered.all(), model)
  }
})

test('the set behaves like a sorted array', async () => {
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
      const earlier = sorted.length - later.length
      assert.deepEqual([ordered.at(earlier), ordered.countBefore(start)], [later[0], earlier])
      assert.deepEqual([...ordered.before(start)], sorted.filter((value) => value < start).reverse())
    }
  })
  await fc.assert(property, { numRuns: 40 })
})

test('a set finds its first value that a part of it lacks, wherever their chunks end', () => {
  const random = new Random(7)
  const [whole, part] = [new Ordered(ascending), new Ordered(ascending)]
  for (let value = 0; value < 1500; value++) whole.add(value)
  for (let value = 1499; value >= 0; value--) if (random.chance(0.7)) part.add(value)
  for (const lacking of whole.all().filter((value) => part.firstFrom(value) !== value)) {
    assert.equal(whole.firstOutside(part), lacking)
    if (random.chance(0.5)) whole.remove(lacking)
    else part.add(lacking)
    if (random.chance(0.1)) for (const set of [whole, part]) set.remove(set.first as number)
  }
  assert.equal(whole.firstOutside(part), undefined)
})

test('a set that was thinned out to one value in each chunk is still copied whole', () => {
  const ordered = new Ordered(ascending)
  // Each round fills a chunk, begins the next one, and leaves one value.
  for (let round = 0; round < 300; round++) {
    for (let at = 0; at < 513; at++) ordered.add(round * 1000 + at)
    for (let at = 1; at < 513; at++) ordered.remove(round * 1000 + at)
  }
  assert.deepEqual(
    ordered.all(),
    Array.from({ length: 300 }, (_, round) => round * 1000),
  )
})

test('copies keep their values while the set grows, shrinks and replaces values', () => {
  const random = new Random(7)
  const ordered = new Ordered<{ readonly at: number }>((a, b) => a.at - b.at)
  const model = new Map<number, { readonly at: number }>()
  const sorted = () => [...model.values()].sort((a, b) => a.at - b.at)
  const copies: (readonly [Iterable<object>, readonly object[]])[] = []
  for (let step = 0; step < 40_000; step++) {
    const grows = random.chance(step % 20_000 < 8000 ? 0.9 : 0.1)
    const value = { at: random.chance(0.2) && grows ? 4000 + step : random.integer(4000), step }
    if (grows) {
      ordered.put(value)
      model.set(value.at, value)
    } else {
      const removed = (random.chance(0.2) ? ordered.first : undefined) ?? value
      ordered.remove(removed)
      model.delete(removed.at)
    }
    if (step % 400 === 0) copies.push([ordered.copy(), sorted()])
  }
  for (const [copy, expected] of copies) assert.deepEqual([...copy], expected)
  assert.deepEqual([ordered.size, ordered.all()], [model.size, sorted()])
})
