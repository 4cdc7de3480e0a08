import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { FailingCalls, NodeStatus } from '../../../../../src/server/node/contract.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import {
  application,
  member,
  nodeStatus,
  queue,
  report,
  settings,
  store,
  withoutWorkers,
} from '../../../../tools/statuses.ts'

function warningsOf(failing: Readonly<Record<string, FailingCalls>>, change: Partial<NodeStatus> = {}) {
  const members = ['n1', 'n2', 'n3'].map((id) => member(id, { report: report({ failing: failing[id] }) }))
  return findProblems(nodeStatus({ members, ...change }), settings).filter(({ name }) => name === 'calls-failing')
}

test('the warning quotes the error of the delivery, and changes no readiness', () => {
  const [{ what, severity, fails, member }] = warningsOf({ n1: { commands: 'No result', deliveries: 'Not JSON' } })
  const expected =
    'On n1, most webhook deliveries and commands have failed for at least 10 seconds. The last error: Not JSON.'
  assert.deepEqual([what, severity, fails, member], [expected, 'warning', [], null])
})

test('the other members share one warning', () => {
  const found = warningsOf({ n2: { writes: 'Late' }, n3: { reads: 'Late' } })
  assert.deepEqual(
    found.map(({ member, others }) => [member, others]),
    [['n2', ['n3']]],
  )
})

test('a problem replaces the warning only for the calls and the member that it explains', () => {
  const blocked = { application: { ...application, blocked: 'It is down' } }
  assert.equal(warningsOf({ n1: { commands: 'Late' } }, blocked).length, 0)
  assert.equal(warningsOf({ n1: { writes: 'Late' } }, blocked).length, 1)
  assert.equal(warningsOf({ n3: { commands: 'Late' } }, blocked).length, 1)
  assert.equal(warningsOf({ n1: { writes: 'Late' }, n3: { writes: 'Late' } }, { leader: null }).length, 0)
  const unrelated = { store: { ...store, queues: [queue('mails', withoutWorkers)] } }
  assert.equal(warningsOf({ n1: { writes: 'Late' } }, unrelated).length, 1)
})
