// What the status, /readyz and the command line say while a bug breaks a part that only watches.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { judgeStop } from '../../../../../src/cli/commands/safe-to-stop.ts'
import { isCritical } from '../../../../../src/cli/commands/status-screen.ts'
import { describeStatus } from '../../../../../src/server/api/cluster/status.ts'
import { BrokenParts, brokenForMs, type WatchingPart } from '../../../../../src/server/node/shared/broken-parts.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { brokenPartLog } from '../../../../../src/server/telemetry/bug-report.ts'
import { disk, member, nodeStatus, report, settings, store } from '../../../../tools/statuses.ts'
import { loggerWithLines } from '../../../telemetry/log-lines.ts'

function bug(): never {
  throw new Error('planted')
}

function newParts() {
  const clock = { nowMs: 0 }
  const { logger, lines } = loggerWithLines()
  const now = () => clock.nowMs
  return { clock, lines, brokenParts: new BrokenParts(now, brokenPartLog(logger, now)) }
}

test('a part is broken until the step that has failed works again, some seconds after its last failure', () => {
  const { clock, brokenParts } = newParts()
  brokenParts.run('metrics', bug, 'rare')
  brokenParts.run('metrics', () => {}, 'rare')
  clock.nowMs = brokenForMs
  brokenParts.run('metrics', () => {}, 'common')
  assert.deepEqual(brokenParts.names, ['metrics'])
  brokenParts.run('metrics', () => {}, 'rare')
  assert.deepEqual(brokenParts.names, [])
})

test('the log gets the stack of each part once a minute, with the number of failures', () => {
  const { clock, lines, brokenParts } = newParts()
  for (; clock.nowMs <= 60_000; clock.nowMs += 1000) brokenParts.run('metrics', bug)
  brokenParts.run('audit', bug)
  assert.deepEqual(
    lines.map(({ part, count }) => `${part} ${count}`),
    ['metrics 1', 'metrics 60', 'audit 1'],
  )
  assert.match(String(lines[0]?.stack), /^Error: planted\n +at bug /)
})

test('a part of the diagnosis that throws leaves the problems of the other parts, and throws without a guard', () => {
  const status = nodeStatus({ disk: { ...disk, isFull: true }, store: { ...store, queues: [null as never] } })
  const problems = findProblems(status, { ...settings, brokenParts: newParts().brokenParts })
  assert.deepEqual(
    problems.map(({ name }) => name),
    ['disk-full', 'part-broken'],
  )
  assert.match(String(problems[1]?.what), /the status of the queues\. So its status may miss problems/)
  assert.throws(() => findProblems(status, settings), TypeError)
})

const verdicts: readonly [part: WatchingPart, fails: string, exitsWith1: boolean, isSafeToStop: boolean][] = [
  ['metrics', '', false, true],
  ['status.queues', '', true, true],
  ['status.cluster', '', true, true],
  ['status.log', 'caught-up', true, true],
  ['status.members', '', true, false],
  ['status.application', 'application', true, false],
]
for (const [part, ...expected] of verdicts) {
  test(`while ${part} is broken, only the verdicts that need it are no`, () => {
    const { brokenParts } = newParts()
    brokenParts.run(part, bug)
    const status = nodeStatus({ members: ['n1', 'n2', 'n3'].map((id) => member(id, { report: report() })) })
    const problems = findProblems(status, { ...settings, brokenParts }).map((each) => ({ ...each, sinceMs: 0 }))
    const answer = { cluster: 'orders', version: '0', ...describeStatus(status, problems) }
    assert.deepEqual(
      [problems.flatMap(({ fails }) => fails).join(), isCritical(answer), judgeStop(answer).safeToStop],
      expected,
    )
    assert.equal(answer.acceptsWrites, true)
    assert.match(answer.diagnosis, /^On n1, a bug in raft-sidecar breaks /)
  })
}

test('the broken parts of another member are a warning, also those that this release does not know', () => {
  const members = nodeStatus().members.map((each) =>
    each.id === 'n2' ? member('n2', { report: report({ brokenParts: ['metrics', 'later'] }) }) : each,
  )
  const [problem] = findProblems(nodeStatus({ members }), settings)
  assert.deepEqual(
    [problem?.member, problem?.what],
    ['n2', 'On n2, a bug in raft-sidecar breaks the metrics and later.'],
  )
})
