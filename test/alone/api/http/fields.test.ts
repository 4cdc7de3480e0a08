// Durations and times, as people and the libraries of other languages write them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exactDuration } from '../../../../src/common/duration.ts'
import { durationOf, timeOf } from '../../../../src/server/api/http/fields.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { fc } from '../../../tools/fast-check.ts'

test('a duration may have several parts, and is never guessed', () => {
  for (const text of ['90s', '1.5m', '0h1m30s', '1m 30s', ' 90 s\r\n', '90000ms'])
    assert.equal(durationOf('ttl', text), 90_000, text)
  for (const text of ['', ' ', '90', '-1s', '1,5s', '.5s', '1e3s', '1M', '1month', '1h30', '1 000s', '9999d'])
    assert.throws(() => durationOf('ttl', text), /`ttl` is .*: give/, text)
})

test('every duration is read as it was written', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: limits.durationMs }), (ms) => durationOf('ttl', exactDuration(ms)) === ms),
  )
})

test('a time needs its zone, and must exist', () => {
  for (const end of [
    'T03:00Z',
    't03:00:00z\r\n',
    'T04:00:00+01:00',
    'T04:00:00 01:00',
    ' 04:00:00 +0100',
    ' 04:00:00  0100',
    ' 04:00:00+01',
    'T00:30:00,000000123-02:30',
  ]) {
    assert.equal(timeOf('at', `2027-01-31${end}`), Date.UTC(2027, 0, 31, 3), end)
  }
  for (const text of [
    '',
    '2027-01-31',
    '2027-01-31T03:00:00',
    '2027-02-29T03:00Z',
    '2027-13-01T03:00Z',
    '2027-01-31T25:00Z',
    '1801364400',
    '0001-01-01T00:00:00Z',
  ]) {
    assert.throws(() => timeOf('at', text), /with its zone/, text)
  }
})
