// The command line and the dashboard show a member as the node judges it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { statusScreen } from '../../../src/cli/commands/status-screen.ts'
import { waitText } from '../../../src/cli/commands/workflow-words.ts'
import { timeLeft } from '../../../src/dashboard/words.ts'
import type { MemberReport } from '../../../src/server/node/contract.ts'
import { applicationState } from '../../../src/server/status/member-state.ts'
import {
  application,
  fleet,
  listener,
  member,
  report,
  setAside,
  sinceMs,
  statusOf,
  withInstances,
} from '../../tools/statuses.ts'

function silentFor(forMs: number) {
  return { application: { ...application, unanswered: { index: 42, forMs } } }
}

const cases: readonly [string, Partial<Pick<MemberReport, 'application' | 'listener'>>, string][] = [
  ['an application that may still answer in time', silentFor(4999), 'ok'],
  ['an application that hangs', silentFor(5000), 'NO ANSWER'],
  ['an application that lets proposals time out', { application: { ...application, isStarving: true } }, 'TIMES OUT'],
  ['a listener that may still answer in time', { listener: { ...listener, unansweredMs: 9999 } }, 'listener ok'],
  ['a listener that hangs', { listener: { ...listener, unansweredMs: 10_000 } }, 'listener FAILS'],
  ['a listener that has missed commands', { listener: { ...listener, missedAgoMs: 1 } }, 'listener MISSED'],
]

for (const [subject, change, shown] of cases) {
  test(`${subject} is shown as "${shown}", on this node and on another`, () => {
    const members = ['n1', 'n2'].map((id) => member(id, { report: report(change) }))
    const screen = statusScreen(statusOf({ ...change, members }), sinceMs)
    for (const { id } of members) assert.match(screen, new RegExp(`^${id} .*  ${shown}  `, 'm'))
  })
}

test('a problem that members share marks all of them, and no other', () => {
  const status = statusOf({ members: fleet((number) => ({ report: report(silentFor(number > 48 ? 5000 : 0)) })) })
  const silent = status.members.filter((each) => applicationState(each, status) === 'no answer')
  assert.deepEqual(
    silent.map(({ id }) => id),
    ['w49', 'w50'],
  )
})

test('an instance that differs is not shown as ok', () => {
  const status = statusOf(withInstances({}, { findings: [{ ...setAside('n3'), isSetAside: false }] }))
  assert.match(statusScreen(status, sinceMs), /^n3 .* DIFFERS /m)
})

test('the command line and the dashboard both round the time that is left to the nearest unit', () => {
  for (const [days, text] of [
    [2.9, '3 days'],
    [2.4, '2 days'],
  ] as const) {
    const until = new Date(Date.now() + days * 86_400_000).toISOString()
    assert.equal(waitText({ kind: 'message', name: 'paid', until }, Date.now()), `waits for paid, ${text} left`)
    assert.equal(timeLeft(until), text)
  }
})
