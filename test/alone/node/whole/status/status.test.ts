// The status and the events that a node reports about itself and its cluster.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion } from '../../../../../src/common/cluster-version.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import {
  command,
  follower,
  leader,
  memberReport,
  momentMs,
  started,
  testTimings,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { application, settings } from '../../../../tools/statuses.ts'
import { watch } from '../../watched.ts'
import { managed } from '../fleet-kit.ts'

test('the status of a leader shows the match index and lag of each member', async () => {
  const kit = await leader({ learners: ['n4'] }, ['n2'])
  kit.transport.connected.delete('n3')
  kit.delivery.blocked = 'The application answers 503'
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const status = kit.node.status()
  assert.deepEqual(
    status.members.map(({ id, role, self, leader, reachable, matchIndex, lag }) => [
      id,
      role,
      self,
      leader,
      reachable,
      matchIndex,
      lag,
    ]),
    [
      ['n1', 'voter', true, true, true, 2, 0],
      ['n2', 'voter', false, false, true, 1, 1],
      ['n3', 'voter', false, false, false, 0, 2],
      ['n4', 'learner', false, false, true, 0, 2],
    ],
  )
  const { id, role, term, commitIndex, storeIndex, lastIndex, durableIndex, firstIndex, pendingProposals } = status
  assert.deepEqual(
    { id, role, term, commitIndex, storeIndex, lastIndex, durableIndex, firstIndex, pendingProposals },
    {
      id: 'n1',
      role: 'leader',
      term: 1,
      commitIndex: 1,
      storeIndex: 1,
      lastIndex: 2,
      durableIndex: 2,
      firstIndex: 1,
      pendingProposals: 1,
    },
  )
  assert.deepEqual(status.application, {
    ...application,
    appliedIndex: 0,
    lagMs: null,
    blocked: 'The application answers 503',
  })
  assert.equal(status.uptimeMs, kit.clock.nowMs)
})

test('users see the names of members instead of their ids, and since when each one is reachable', async () => {
  const kit = await leader({ voters: ['n1', 'n2', 'n3~1a2b3c4d'] }, ['n2', 'n3~1a2b3c4d'])
  const sinceMs = kit.clock.wallMs + 5
  kit.clock.wallMs = sinceMs
  kit.transport.connected.delete('n2')
  await kit.advance(momentMs)
  kit.clock.wallMs += 5
  await kit.advance(momentMs)
  const { members, configuration } = kit.node.status()
  assert.deepEqual(
    members.map(({ id, reachable, sinceMs }) => [id, reachable, sinceMs]),
    [
      ['n1', true, null],
      ['n2', false, sinceMs],
      ['n3', true, 1_000_000],
    ],
  )
  assert.deepEqual(
    configuration.members.map(({ id }) => id),
    ['n1', 'n2', 'n3'],
  )
  watch(kit.node.transferLeadership('n3', timeoutMs))
  await kit.settle()
  assert.deepEqual(
    kit.sent('TimeoutNow').map(({ to }) => to),
    ['n3~1a2b3c4d'],
  )
})

test('the status shows a member that this node reaches, but that cannot send to this node', async () => {
  const kit = await leader()
  const reachBack = () => kit.node.status().members.map(({ id, reachesBack }) => [id, reachesBack])
  assert.deepEqual(reachBack(), [
    ['n1', true],
    ['n2', true],
    ['n3', true],
  ])
  kit.clock.wallMs += 6_000
  await kit.advance(6_000)
  await kit.receive(memberReport('n2'))
  assert.deepEqual(reachBack(), [
    ['n1', true],
    ['n2', true],
    ['n3', false],
  ])
})

test('the age of the store is unknown until the store has everything that the cluster had committed', async () => {
  const kit = await started({ log: [1, 1] })
  const storeLagMs = () => kit.node.status().storeLagMs
  const prev = { term: 1, index: 2 }
  await kit.receive(appendEntries({ term: 1, prev, leaderCommit: 2 }))
  assert.deepEqual([kit.node.status().storeIndex, storeLagMs()], [2, null])
  await kit.catchUp('n2', 3)
  assert.equal(storeLagMs(), null)
  await kit.receive(appendEntries({ term: 1, prev, entries: logOf([1], 3), leaderCommit: 3 }))
  assert.equal(storeLagMs(), 0)
  await kit.advance(200)
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 3 }, leaderCommit: 4 }))
  assert.equal(storeLagMs(), 200)
})

test('a node reports no leader, another node or itself as the leader', async () => {
  const alone = await started()
  assert.equal(alone.node.leader(), null)
  assert.equal(alone.node.status().leader, null)
  const following = await follower()
  assert.deepEqual(following.node.leader(), { id: 'n2', term: 1, self: false, appUrl: 'http://n2.test' })
  assert.equal(following.node.holdsQuorum(), false)
  const leading = await leader()
  assert.deepEqual(leading.node.leader(), { id: 'n1', term: 1, self: true, appUrl: 'http://n1.test' })
  assert.equal(leading.node.holdsQuorum(), true)
})

test('a learner reports its role, and does not know the match indexes of the members', async () => {
  const kit = await follower({ voters: ['n2', 'n3'], learners: ['n1'] })
  const { role, members } = kit.node.status()
  assert.equal(role, 'learner')
  assert.deepEqual(
    members.map(({ matchIndex, lag }) => [matchIndex, lag]),
    [
      [null, null],
      [null, null],
      [null, null],
    ],
  )
})

test('the quorum is held for an election timeout after its last confirmation, without a turn in between', async () => {
  const kit = await leader()
  kit.clock.nowMs += testTimings.electionTimeoutMinMs
  assert.equal(kit.node.holdsQuorum(), false)
})

test('the observer gets events for leaders, peers, saves, commits and applied commands', async () => {
  const kit = await started()
  assert.deepEqual(
    kit.events.map(({ type }) => type),
    ['configuration'],
  )
  assert.deepEqual(
    kit.transport.members.map(({ id }) => id),
    ['n1', 'n2', 'n3'],
  )
  await kit.receive(appendEntries({ term: 1 }))
  await kit.receive(appendEntries({ term: 2, from: 'n3' }))
  assert.deepEqual(
    kit.events.filter(({ type }) => type === 'leader'),
    [
      { type: 'leader', leader: 'n2', term: 1, lost: null },
      { type: 'leader', leader: 'n3', term: 2, lost: { id: 'n2', reason: 'replaced' } },
    ],
  )
  kit.transport.events?.peerDown('n3')
  await kit.settle()
  assert.deepEqual(kit.events.slice(-3), [
    { type: 'peer', id: 'n3', connected: false },
    { type: 'role', role: 'precandidate', term: 2, reason: 'the connection to n3 was lost' },
    { type: 'leader', leader: null, term: 2, lost: { id: 'n3', reason: 'disconnected' } },
  ])
  const leading = await leader()
  watch(leading.node.propose(command(), timeoutMs))
  await leading.settle()
  await leading.answer('n2')
  await leading.apply()
  assert.deepEqual(leading.events, [
    { type: 'saved', durationMs: 0, entries: 1 },
    { type: 'committed', proposals: 1, latencyMs: 0 },
    { type: 'applied', commands: 1 },
  ])
})

test('the status names the members that hold the cluster version back', async () => {
  const kit = await leader({ version: floorVersion + 1, learners: ['n4'] })
  kit.transport.versions.set('n2', floorVersion + 1)
  kit.transport.connected.delete('n4')
  assert.deepEqual(kit.node.status().upgradeWaitsFor, [
    { id: 'n3', reason: 'older-release' },
    { id: 'n4', reason: 'unreachable' },
  ])
})

test('a follower does not call a member unreachable that it does not try to reach', async () => {
  const kit = await follower(managed(['n1', 'n2', 'n3'], ['n4'], { version: floorVersion + 1 }))
  kit.transport.versions.set('n2', floorVersion + 1)
  for (const id of ['n3', 'n4']) kit.transport.connected.delete(id)
  assert.deepEqual(kit.node.status().upgradeWaitsFor, [{ id: 'n3', reason: 'unreachable' }])
})

test('proposals that time out beside a silent hook cause a warning, although their end lets the hook answer', async () => {
  const kit = await leader()
  const hung = () => findProblems(kit.node.status(), settings).find(({ name }) => name === 'application-hung')
  for (const waitMs of [500, 3000]) {
    assert.equal(hung(), undefined)
    watch(kit.node.propose(command(), waitMs))
    await kit.settle()
    await kit.answer('n2', 'n3')
    kit.delivery.unanswered = { index: kit.node.commitIndex, sinceMs: kit.clock.monotonicMs() }
    await kit.advanceAnswered(waitMs + 100, 'n2', 'n3')
    kit.delivery.unanswered = null
  }
  assert.match(`${hung()?.severity}: ${hung()?.next}`, /^warning: .* a pool of their own/)
  await kit.advance(30_000)
  assert.equal(hung(), undefined)
})
