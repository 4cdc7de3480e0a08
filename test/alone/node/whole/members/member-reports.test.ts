// The members tell each other about themselves, so that every node shows all of them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  command,
  follower,
  leader,
  memberReport,
  momentMs,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { disk } from '../../../../tools/statuses.ts'
import { watch } from '../../watched.ts'
import { threeVoters } from '../fleet-kit.ts'

test('a node reports to its connected peers about twice per second', async () => {
  const kit = await follower()
  kit.transport.connected.delete('n3')
  await kit.advance(10_000)
  kit.forget()
  kit.storage.free = { freeBytes: 7, totalBytes: 9 }
  await kit.advance(10_000)
  const reports = kit.sent('MemberReport')
  assert.deepEqual(new Set(reports.map(({ to }) => to)), new Set(['n2']))
  assert.ok(reports.length >= 16 && reports.length <= 20, `${reports.length} reports`)
  const { report, progress } = reports.at(-1) ?? assert.fail()
  assert.deepEqual([report.version, report.settings], ['0.4.0', { HEARTBEAT_INTERVAL_MS: '300' }])
  assert.deepEqual(report.disk, { ...disk, syncMs: null, room: kit.storage.free })
  assert.deepEqual(progress, [])
})

/** How many reports a leader sends to n2 in twelve seconds, while these members report to it. */
async function reportsOfLeader(members: readonly string[], hasWrites = false): Promise<number> {
  const kit = await leader()
  for (let second = -4; second < 12; second++) {
    if (second === 0) kit.forget()
    await kit.receive(...members.map((id) => memberReport(id)))
    if (hasWrites) watch(kit.node.propose(command(), timeoutMs))
    await kit.advanceAnswered(1000, 'n2', 'n3')
  }
  return kit.sent('MemberReport').filter(({ to }) => to === 'n2').length
}

test('an idle cluster reports half as often, unless a voter is silent', async () => {
  assert.equal(await reportsOfLeader(['n2', 'n3']), 10)
  assert.ok((await reportsOfLeader(['n2', 'n3'], true)) >= 19)
  assert.ok((await reportsOfLeader(['n2'])) >= 19)
})

test('a node reports to a peer as soon as it is connected', async () => {
  const kit = await follower()
  kit.transport.events?.peerUp('n3')
  assert.deepEqual(
    kit.sent('MemberReport').map(({ to }) => to),
    ['n3'],
  )
})

test('a node reports as soon as its application has caught up, so that its peers end their warning', async () => {
  const kit = await leader()
  const reportedLagMs = () => kit.sent('MemberReport').at(-1)?.report.application?.lagMs
  kit.delivery.appliedIndex = 0
  kit.delivery.events?.rewound(0)
  await kit.advance(200)
  kit.forget()
  while (reportedLagMs() === undefined) await kit.advance(tickMs)
  assert.equal(reportedLagMs(), null)
  kit.delivery.appliedIndex = kit.lastIndex
  await kit.advance(2 * tickMs)
  assert.equal(typeof reportedLagMs(), 'number')
})

test('a member is unknown until it has reported, and while it is not reachable', async () => {
  const kit = await follower()
  const reported = () => kit.node.status().members.map(({ report }) => report?.version ?? null)
  assert.deepEqual(reported(), ['0.4.0', null, null])
  await kit.receive(memberReport('n3', { version: '0.3.9', disk: { ...disk, isFull: true } }))
  assert.deepEqual(reported(), ['0.4.0', null, '0.3.9'])
  assert.equal(kit.node.status().members[2]?.report?.disk.isFull, true)
  kit.transport.connected.delete('n3')
  assert.deepEqual(reported(), ['0.4.0', null, null])
})

test('a member counts as heard between two long heartbeats, but not after it has missed several', async () => {
  const raft = { heartbeatIntervalMs: 5000, electionTimeoutMinMs: 30_000, electionTimeoutMaxMs: 60_000 }
  const kit = await follower({ raft })
  const isHeard = () => kit.node.status().members[2]?.reachesBack
  await kit.advance(10_000)
  kit.clock.wallMs += 10_000
  await kit.receive(memberReport('n3'))
  await kit.advance(7500)
  assert.equal(isHeard(), true)
  await kit.advance(7500)
  assert.equal(isHeard(), false)
})

test('a follower shows how far the leader has brought each member', async () => {
  const leading = await leader(threeVoters)
  await leading.advance(500 + momentMs)
  const { progress } = leading.sent('MemberReport').at(-1) ?? assert.fail()
  assert.deepEqual(
    progress.map(({ id, matchIndex, lag }) => [id, matchIndex, lag]),
    [
      ['n1', 1, 0],
      ['n2', 1, 0],
      ['n3', 1, 0],
    ],
  )
  const kit = await follower()
  const shown = () => kit.node.status().members.map(({ lag }) => lag)
  const ofLeader = progress.map((member) => ({ ...member, lag: member.id === 'n3' ? 7 : 0 }))
  await kit.receive({ ...memberReport('n3'), progress: ofLeader })
  assert.deepEqual(shown(), [null, null, null], 'n3 does not lead')
  await kit.receive({ ...memberReport('n2'), progress: ofLeader })
  assert.deepEqual(shown(), [0, 0, 7])
})

test('a member says how long it has led, or has not led', async () => {
  const kit = await leader()
  await kit.advance(1_000)
  const ledMs = kit.node.status().members[0]?.report?.roleMs ?? assert.fail()
  assert.ok(ledMs >= 1_000 && ledMs < kit.clock.nowMs)
  await kit.receive({ type: 'RequestVoteResponse', from: 'n2', to: 'n1', term: 9, voteGranted: false })
  await kit.advance(tickMs)
  assert.ok((kit.node.status().members[0]?.report?.roleMs ?? ledMs) < tickMs)
})

test('a node measures how long its disk takes to make a write durable', async () => {
  const kit = await leader()
  await kit.advanceAnswered(10_000, 'n2', 'n3')
  kit.storage.holdsSaves = true
  for (let writes = 0; writes < 5; writes++) {
    watch(kit.node.proposeCommitted(command(), timeoutMs))
    await kit.settle()
    await kit.advanceAnswered(200, 'n2', 'n3')
    await kit.completeSave()
  }
  await kit.advanceAnswered(10_000, 'n2', 'n3')
  assert.equal(kit.node.status().disk.syncMs, 200)
  await kit.advanceAnswered(10_000, 'n2', 'n3')
  assert.equal(kit.node.status().disk.syncMs, null, 'nothing was written')
})
