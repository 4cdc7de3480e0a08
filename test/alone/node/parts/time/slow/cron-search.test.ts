// The search for the next time of a cron expression does bounded work, and finds the times that release 0.8 has found.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CronDate } from 'croner'
import { nextDueMs } from '../../../../../../src/server/node/services/schedules/calendar.ts'
import { DueTimes } from '../../../../../../src/server/node/services/schedules/due-times.ts'
import type { Schedule } from '../../../../../../src/server/store/schedules.ts'
import { fc } from '../../../../../tools/fast-check.ts'
import { releasedNextOfCron } from '../released-cron-search.ts'

function next(cron: string, timezone: string, afterMs: number): number | null {
  return nextDueMs({ timing: { kind: 'cron', cron, timezone }, startMs: 0 }, afterMs)
}

/** They change by half an hour, by two hours, at midnight and just before it. */
const changes = [
  ['Europe/Berlin', '2027-03-28T01:00Z', '2027-10-31T01:00Z'],
  ['America/Nuuk', '2027-03-28T01:00Z', '2027-10-31T01:00Z'],
  ['Antarctica/Troll', '2027-03-28T01:00Z', '2027-10-31T01:00Z'],
  ['America/Havana', '2027-03-14T05:00Z', '2027-11-07T05:00Z'],
  ['America/Santiago', '2027-04-04T03:00Z', '2027-09-05T04:00Z'],
  ['Australia/Lord_Howe', '2027-04-03T15:00Z', '2027-10-02T15:30Z'],
  ['Pacific/Chatham', '2027-04-03T14:00Z', '2027-09-25T14:00Z'],
] as const
const oneOf = (choices: string) => fc.constantFrom(...choices.split(' '))

function assertAsReleased(cron: string, timezone: string, startMs: number): void {
  for (let afterMs: number | null = startMs, count = 0; afterMs !== null && count < 3; count++) {
    const dueMs: number | null = next(cron, timezone, afterMs)
    assert.equal(dueMs, releasedNextOfCron(cron, timezone, afterMs))
    afterMs = dueMs
  }
}

test('the due times around a change of the clocks are those of release 0.8', async () => {
  const times = fc.tuple(oneOf('0 59 0,30 */30'), oneOf('0 30 59 0,30 15,45 */20'), oneOf('* 0 1 2 3 23 0-3 1,23 */2'))
  const places = fc.constantFrom(...changes.flatMap(([zone, ...both]) => both.map((time) => [zone, time] as const)))
  const shifts = fc.tuple(fc.integer({ min: -12, max: 12 }), fc.constantFrom(-1000, -1, 0, 500))
  await fc.assert(
    fc.property(times, places, shifts, (fields, [zone, time], [quarters, ms]) =>
      assertAsReleased(`${fields.join(' ')} * * *`, zone, Date.parse(time) + quarters * 900_000 + ms),
    ),
    { numRuns: 400 },
  )
})

test('the days, weekdays and years are those of release 0.8', async () => {
  const dates = fc.tuple(
    oneOf('* 1 29 31 L LW 1W 31W */10 8-14,L'),
    oneOf('* 2 2,4 */5 DEC'),
    oneOf('* MON +MON 7 FRI#5 +FRI#2 +SUNL 1-5'),
    oneOf('2027-2060 2028 2090-2150 2100-2900/100'),
  )
  const afterMs = fc.integer({ min: Date.UTC(2026, 0), max: Date.UTC(2030, 0) })
  await fc.assert(
    fc.property(dates, oneOf('UTC Pacific/Kiritimati America/Adak'), afterMs, (fields, zone, startMs) =>
      assertAsReleased(`0 30 0,23 ${fields.join(' ')}`, zone, startMs),
    ),
    { numRuns: 150 },
  )
})

test('no expression makes the search try many days, or ask the time zone often', (t) => {
  const days = t.mock.method(CronDate.prototype, 'match')
  const questions = t.mock.method(Intl.DateTimeFormat.prototype, 'formatToParts')
  for (const [cron, due, maxQuestions] of [
    ['0 0 9 15 * +MON#1 2027-9999', null, 1],
    ['0 0 0 29 2 +MON 2100-9999', '2112-02-28T23:00Z', 3],
    ['0 0 0 * * * 9999', '9998-12-31T23:00Z', 3],
    ['* * 2 28 3 *', '2028-03-28T00:00Z', 30],
    // The clocks skip this hour in every year.
    ['* * 2 * 3 SUNL 2027-9999', null, 2000],
  ] as const) {
    for (const { mock } of [days, questions]) mock.resetCalls()
    assert.equal(next(cron, 'Europe/Berlin', Date.UTC(2027, 0)), due && Date.parse(due), cron)
    assert.ok(days.mock.callCount() > 0 && days.mock.callCount() <= 28 * 31, cron)
    assert.ok(questions.mock.callCount() <= maxQuestions, cron)
  }
})

test('a long list of years uses up several looks', () => {
  const leftAfter = (cron: string) => {
    const looks = { left: 30 }
    new DueTimes().after({ timing: { kind: 'cron', cron, timezone: 'UTC' } } as Schedule, 0, looks)
    return looks.left
  }
  assert.deepEqual([leftAfter('0 3 * * *'), leftAfter(`0 0 3 * * * ${'/1,'.repeat(60)}/1`)], [29, 22])
})
