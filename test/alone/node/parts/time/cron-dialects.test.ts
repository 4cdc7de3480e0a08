// Cron expressions and time zones that mean different things in different programs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ambiguityOf } from '../../../../../src/server/node/services/schedules/cron-dialects.ts'

function reasonOf(cron: string, timezone = 'UTC'): string {
  return ambiguityOf({ kind: 'cron', cron, timezone }) ?? 'clear'
}

for (const [title, reason, ...expressions] of [
  [
    'an expression of AWS is ambiguous',
    /as in AWS.*leave out the year/,
    '30 6 * * ? *',
    '0/10 * ? * MON-FRI *',
    '0 8 1 * ? 2030',
  ],
  [
    'a numbered weekday in the form of Quartz is ambiguous',
    /1 is Sunday/,
    '0 0 9 ? * 2-6',
    '0 0 9 ? * 6#3',
    '0 0 9 ? * MON,6L',
    '0 0 9 * * 1 *',
  ],
  [
    'a day with a weekday is ambiguous after a star or a second',
    /put \+ before/,
    '0 0 */2 * 1',
    '0 0 */1 * MON',
    '0 0 1 * */2',
    '0 0 9 1-7 * MON',
  ],
  [
    'an expression with one meaning is not ambiguous',
    /^clear$/,
    '@daily',
    '0 9 * * 1-5',
    '0 9 ? * 1',
    '0 9 1,15 * 5',
    '0 0 */2 * *',
    '0 0 1-31/2 * 1',
    '0 0 */2 * +1',
    '0 0 9 * * 1',
    '0 0/15 * * * ?',
    '0 0 9 ? * FRI#3',
    '0 0 9 ? * MON-FRI 2030',
    '0 0 9 ? * */2',
    '0 0 9 1-7 * +MON',
  ],
] as const) {
  test(title, () => {
    for (const cron of expressions) assert.match(reasonOf(cron), reason, cron)
  })
}

test('an abbreviation of a time zone is ambiguous unless it means the expected place', () => {
  for (const zone of ['BST', 'ast', 'NST', 'IST', 'CST', 'EST', 'MST', 'ART', 'SST'])
    assert.match(reasonOf('0 3 * * *', zone), /is an abbreviation.*give a name/, zone)
  for (const zone of ['utc', 'GMT', 'CET', 'JST', 'EST5EDT', 'Europe/London'])
    assert.equal(reasonOf('0 3 * * *', zone), 'clear')
})
