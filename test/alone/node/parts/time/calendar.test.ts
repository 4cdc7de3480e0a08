// Due times of cron expressions. In 2027, Berlin changes its clocks at 01:00 UTC on 28 March and on 31 October.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nextDueMs, timingProblem } from '../../../../../src/server/node/services/schedules/calendar.ts'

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
  [
    'a skipped time in a list runs after the change',
    '30 2,14 * * *',
    berlin,
    '03-27T13:30',
    '03-28T01:00',
    '03-28T12:30',
  ],
  ['a repeated time in a list runs once', '30 2,14 * * *', berlin, '10-30T12:30', '10-31T00:30', '10-31T13:30'],
  ['a repeated time in a range runs once', '30 2-3 * * *', berlin, '10-31T00:00', '10-31T00:30', '10-31T02:30'],
  ['two skipped times run once together', '0,30 2 * * *', berlin, '03-27T01:30', '03-28T01:00', '03-29T00:00'],
  ['a step may begin at a number', '5/20 * * * *', 'UTC', '01-01T00:25', '01-01T00:45', '01-01T01:05'],
  ['a step of days may begin at a number', '0 0 12 2/10 * ?', 'UTC', '01-12T12:00', '01-22T12:00', '02-02T12:00'],
  ['with a plus, the day and the weekday must match', '0 0 */2 * +SUN', 'UTC', '01-03T00:00', '01-17T00:00'],
  ['a named weekday may be the last of its month', '0 0 9 ? * FRIL *', 'UTC', '01-01T00:00', '01-29T09:00'],
  ['a named weekday may be the third of its month', '0 0 9 ? * FRI#3', 'UTC', '01-01T00:00', '01-15T09:00'],
  [
    'a time in a gap that ends at midnight runs then',
    '30 23 * * *',
    'America/Nuuk',
    '03-27T01:30',
    '03-28T01:00',
    '03-29T00:30',
  ],
  ['a yearly time in such a gap runs too', '0 23 27 3 *', 'America/Nuuk', '01-01T00:00', '03-28T01:00'],
  [
    'a repeated time before midnight runs once',
    '30 23 * * *',
    'America/Nuuk',
    '10-30T00:30',
    '10-31T00:30',
    '11-01T01:30',
  ],
  [
    'the last second of a day is not taken for a gap',
    '59 59 23 * * *',
    'America/Havana',
    '03-13T04:59:59',
    '03-14T04:59:59',
    '03-15T03:59:59',
  ],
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
    ['CRON_TZ=Asia/Tokyo 0 3 * * *', 'UTC', /time zone in `timezone`/],
    ['0 3 * * * Asia/Tokyo', 'UTC', /time zone in `timezone`/],
    ['0 9 * * Tuesday', 'UTC', /three letters, such as MON/],
    ['0 9 1 March *', 'UTC', /three letters/],
    ['@every 5m', 'UTC', /interval in `every`/],
    ['rate(5 minutes)', 'UTC', /interval in `every`/],
    ['*/90 * * * *', 'UTC', /longer interval in `every`/],
    ['cron(0 12 * * ? *)', 'UTC', /five fields before the year/],
    ['0 12 * * * 2030', 'UTC', /leave out the year/],
    ["'0 3 * * *'", 'UTC', /remove the quotes/],
    ['0 9–17 * * *', 'UTC', /ASCII/],
    ['H/15 * * * *', 'UTC', /Jenkins/],
    ['0 9, 17 * * *', 'UTC', /spaces around commas/],
    ['0 22-2 * * *', 'UTC', /split a range/],
    ['@reboot', 'UTC', /is not valid/],
    ['0 0 30 2 *', 'UTC', /matches no future date/],
  ] as const) {
    assert.match(timingProblem({ kind: 'cron', cron, timezone }, Date.UTC(2027)) ?? '', cause)
  }
})
