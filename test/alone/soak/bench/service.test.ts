import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertEachRanOnce } from '../../../../scripts/bench/service.ts'

const added = [
  { firstNumber: 10, count: 2 },
  { firstNumber: 20, count: 1 },
]

test('the benchmark accepts jobs that ran once each, in any order', () => {
  assertEachRanOnce('a queue', added, [20, 11, 10])
})

test('the benchmark refuses a job that ran twice, also when another is missing in its place', () => {
  assert.throws(() => assertEachRanOnce('a queue', added, [10, 10, 20]), /ran job 10 twice/)
})

test('the benchmark refuses a job that did not run', () => {
  assert.throws(() => assertEachRanOnce('a queue', added, [10, 20]), /did not run 1 of its jobs/)
})
