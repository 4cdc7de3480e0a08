// Due times of cron expressions. In 2027, Berlin changes its clocks at 01:00 UTC on 28 March and on 31 October.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nextDueMs, timingProblem } from '../../src/node/calendar.ts'

const berlin = 'Europe/Berlin'

// Each time follows from the one before it.
for (const [title, cron, timezone, ...times] of [
  [
    'a time that the clock skips runs right after the change',
    '30 2 * * *',
    berlin,
    '03-27T01:30',
    '03-28T01:00',
    '03-29T00:30',
  ],
  ['a time that the clock repeats runs once', '30 2 * * *', berlin, '10-30T00:30', '10-31T00:30', '11-01T01:30'],
  [
    'a repeated time does not run again when the search begins within the second hour',
    '30 2 * * *',
    berlin,
    '10-31T01:10',
    '11-01T01:30',
  ],
  [
    'an interval continues through the repeated hour',
    '*/30 * * * *',
    berlin,
    '10-31T00:30',
    '10-31T01:00',
    '10-31T01:30',
    '10-31T02:00',
  ],
  ['an interval continues over the skipped hour', '*/30 * * * *', berlin, '03-28T00:30', '03-28T01:00', '03-28T01:30'],
  ['a day without midnight has its run', '@daily', 'America/Havana', '03-13T05:00', '03-14T05:00', '03-15T04:00'],
  ['a zone may differ by a part of an hour', '0 3 * * *', 'Asia/Kathmandu', '01-01T00:00', '01-01T21:15'],
  ['a short month has no day 31', '0 0 1,31 * *', 'UTC', '01-31T00:00', '02-01T00:00', '03-01T00:00'],
  ['either the day or the weekday must match', '0 0 13 * fri', 'UTC', '01-08T00:00', '01-13T00:00', '01-15T00:00'],
  [
    'the first of six fields is the second',
    '*/20 * * * * *',
    'UTC',
    '01-01T00:00:19.999',
    '01-01T00:00:20',
    '01-01T00:00:40',
  ],
] as const) {
  test(title, () => {
    const dates = times.map((time) => new Date(`2027-${time}Z`))
    const found = dates.map(
      (date) => new Date(nextDueMs({ timing: { kind: 'cron', cron, timezone }, startMs: 0 }, date.getTime()) ?? 0),
    )
    assert.deepEqual(found.slice(0, -1), dates.slice(1))
  })
}

test('the problem of a timing names its cause', () => {
  for (const [cron, timezone, cause] of [
    ['0 3 * * *', 'Berlin', /time zone "Berlin" is unknown/],
    ['03:00', 'UTC', /contains a colon/],
    ['0 3 * *', 'UTC', /is not valid .*give minute, hour/],
    ['0 24 * * *', 'UTC', /is not valid \(.*hour/],
    ['@reboot', 'UTC', /is not valid/],
    ['0 0 30 2 *', 'UTC', /matches no future date/],
  ] as const) {
    assert.match(timingProblem({ kind: 'cron', cron, timezone }, Date.UTC(2027)) ?? '', cause)
  }
})
