import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parsePoint } from '../../../../../src/cli/offline/point.ts'

test('--until understands an index, and times as people and tools write them', () => {
  assert.deepEqual(parsePoint('20053440247748'), { index: 20_053_440_247_748 })
  const unixMs = Date.UTC(2030, 0, 1, 12, 59)
  for (const text of [
    '2030-01-01 13:59 +01:00',
    '2030-01-01T13:59:00+0100',
    '2030-01-01 13:59:00+01',
    '2030-01-01 13:59:00 +0100 CET',
    '2030-01-01 13:59 UTC+1',
    '2030-01-01 9:29 -03:30',
    '2030-01-02 01:59 +13:00',
    '2030-01-01T12:59:00.000Z',
    '2030-01-01T12:59:00,000999999+00:00',
    'Tue 2030-01-01 12:59:00 UTC',
    ' 2030-01-01 12:59 utc\n',
  ])
    assert.deepEqual(parsePoint(text), { unixMs }, text)
  assert.deepEqual(parsePoint('2030-01-01T12:59:01.5Z'), { unixMs: unixMs + 1500 })
})

test('--until refuses what it would have to guess', () => {
  const refused = {
    'has no zone': ['2030-01-01 13:59', '2030-01-01T13:59:00.000'],
    'not a date with a time': ['', '13:59Z', '2030-01-01', '-1', '1e3', '01/02/2030 13:59 UTC'],
    'neither UTC nor an offset': ['2030-01-01 13:59 CST', '2030-01-01 1:59 PM UTC', '2030-01-01 13:59 +25:00'],
    'no such date': ['2030-02-29 13:59Z', '2030-13-01 13:59Z', '2030-01-01 24:00Z', '2030-01-01 13:60Z'],
  }
  for (const [why, texts] of Object.entries(refused))
    for (const text of texts) assert.throws(() => parsePoint(text), new RegExp(why), text)
})
