import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  durationInWords,
  exactDuration,
  measuredDuration,
  readDurationMs,
  shortDuration,
} from '../../../src/common/duration.ts'
import { roundedSize } from '../../../src/common/size.ts'
import { plural, some } from '../../../src/common/words.ts'

test('each form of a duration changes its unit at the right length', () => {
  for (const [ms, exact, short, measured, words] of [
    [0, '0s', '0s', '0ms', '0 seconds'],
    [250, '250ms', '0s', '250ms', '0 seconds'],
    [2500, '2500ms', '2s', '2.5s', '2 seconds'],
    [59_999, '59999ms', '59s', '59s', '59 seconds'],
    [60_000, '1m', '1m', '1m', '1 minute'],
    [90_000, '90s', '1m 30s', '1m 30s', '90 seconds'],
    [7_500_000, '125m', '2h 5m', '2h 5m', '2 hours'],
    [93_600_000, '26h', '1d 2h', '1d 2h', '26 hours'],
    [259_200_000, '3d', '3d', '3d', '3 days'],
  ] as const) {
    const forms = [exactDuration(ms), shortDuration(ms), measuredDuration(ms), durationInWords(ms)]
    assert.deepEqual(forms, [exact, short, measured, words])
    assert.equal(readDurationMs(exact), ms)
  }
})

test('a time that has passed shows as zero, and an upper bound is rounded up', () => {
  assert.deepEqual([shortDuration(-5000), durationInWords(-5000)], ['0s', '0 seconds'])
  assert.equal(durationInWords(7_500_000, Math.ceil), '3 hours')
})

test('a rounded size has a decimal only below ten', () => {
  const sizes = [0, 1, 1023, 1536, 12.4 * 2 ** 20, 2 ** 30, 2 ** 50].map(roundedSize)
  assert.deepEqual(sizes, ['0 bytes', '1 byte', '1023 bytes', '1.5 KiB', '12 MiB', '1.0 GiB', '1024 TiB'])
})

test('a list names one more item in place of "1 more"', () => {
  const lists = [0, 1, 3, 4].map((count) => some(['a', 'b', 'c', 'd'].slice(0, count), 2))
  assert.deepEqual(lists, ['', 'a', 'a, b and c', 'a, b and 2 more'])
  assert.deepEqual(
    [plural(0, 'job'), plural(1, 'job'), plural(2, 'entry', 'entries')],
    ['0 jobs', '1 job', '2 entries'],
  )
})
