// What `groupRate` remembers of a group with many starts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noStarts, RecentStarts } from '../../../../src/server/store/jobs/recent-starts.ts'
import { Random } from '../../../tools/random.ts'

test('recent starts are those of a plain list, and their earlier forms never change', () => {
  const random = new Random(1)
  let starts = noStarts
  let expected: readonly number[] = []
  for (let round = 0, nowMs = 0; round < 1000; round++) {
    const [before, timesMs] = [starts, expected]
    nowMs += random.chance(0.01) ? 80 : random.integer(3)
    starts = starts.after(nowMs - 100).with(nowMs)
    expected = [...expected.filter((ms) => ms > nowMs - 100), nowMs]
    assert.deepEqual([starts.all(), before.all(), starts.newest(50)], [expected, timesMs, expected.at(-50)])
  }
})

test('a start does not copy the earlier ones', (t) => {
  let starts = new RecentStarts(Array.from({ length: 1000 }, (_, ms) => ms))
  const copies = t.mock.method(RecentStarts.prototype, 'all')
  for (let nowMs = 1000; nowMs < 2000; nowMs++) starts = starts.after(nowMs - 1000).with(nowMs)
  assert.deepEqual([starts.length, copies.mock.callCount()], [1000, 2])
})
