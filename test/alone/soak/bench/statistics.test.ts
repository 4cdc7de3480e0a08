import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { estimate, percentile } from '../../../../scripts/bench/statistics.ts'

describe('the estimate of a median', () => {
  it('is the middle value, or the mean of the middle two', () => {
    assert.equal(estimate([9, 1, 5]).median, 5)
    assert.equal(estimate([9, 1, 5, 6]).median, 5.5)
  })

  it('has the range of the binomial distribution: 3rd to 10th of twelve values, 6th to 15th of twenty', () => {
    const upTo = (count: number) => Array.from({ length: count }, (_, index) => index + 1)
    assert.deepEqual(estimate(upTo(12)), { median: 6.5, low: 3, high: 10 })
    assert.deepEqual(estimate(upTo(20)), { median: 10.5, low: 6, high: 15 })
  })

  it('has all values in its range when there are six, and no range when there are fewer', () => {
    assert.deepEqual(estimate([1, 2, 3, 4, 5, 600]), { median: 3.5, low: 1, high: 600 })
    assert.deepEqual(estimate([1, 2, 3, 4, 5]), { median: 3, low: Number.NaN, high: Number.NaN })
  })
})

it('a percentile is the value below which this share of all values lies', () => {
  const sorted = Float64Array.from({ length: 1000 }, (_, index) => index)
  assert.deepEqual([percentile(sorted, 0.5), percentile(sorted, 0.99), percentile(sorted, 1)], [500, 990, 999])
})
