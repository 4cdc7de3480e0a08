// A leader raises a store with old data to the floor before any other entry, and all writes wait for that.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion, since } from '../../../../../src/common/cluster-version.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import type { Store } from '../../../../../src/server/store/store.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  applyBeforeLog,
  command,
  follower,
  forwarded,
  type KitSetup,
  leader,
  matched,
  memberReport,
  momentMs,
  type NodeKit,
  passedOn,
  started,
  testTimings,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { settings } from '../../../../tools/statuses.ts'
import { commandOf, setOf } from '../../../../tools/store/store-kit.ts'
import { watch } from '../../watched.ts'
import { managed } from '../fleet-kit.ts'
import { elect, propose, replicate } from '../store-changes.ts'

const { heartbeatIntervalMs } = testTimings
const old = { storeVersion: since.keptMembers, hasApplication: false }
const raising = { op: 'version', version: floorVersion } as const

/** The entries that the node has saved: the `op` of a change of the store, and otherwise the kind. */
function saved(kit: NodeKit): string[] {
  return kit.storage.saves
    .flatMap(({ entries }) => entries)
    .filter(({ kind }) => kind !== 'configuration')
    .map(({ kind, payload }) => (kind === 'store' ? (/"op":"(.*?)"/.exec(`${Buffer.from(payload)}`)?.[1] ?? '') : kind))
}

/** A leader of term 1 with old data. No follower has acknowledged its no-op. */
async function elected(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await started({ ...old, ...setup })
  await elect(kit)
  return kit
}

/** n2 acknowledges the log through this index. */
async function acknowledge(kit: NodeKit, matchIndex: number, isStorageFull = false): Promise<void> {
  const { round } = kit.sent('AppendEntries').at(-1) ?? assert.fail()
  await kit.receive(matched({ from: 'n2', term: kit.node.currentTerm, matchIndex, round, isStorageFull }))
}

/** Time passes, while the leader n2 sends only heartbeats. */
async function follow(kit: NodeKit, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += heartbeatIntervalMs) {
    await kit.advance(heartbeatIntervalMs)
    await replicate(kit)
  }
}

async function caughtUpFollower(setup: KitSetup = {}): Promise<NodeKit> {
  return await follower({ ...old, hasApplication: true, ...setup })
}

function upgradeProblem(kit: NodeKit) {
  return findProblems(kit.node.status(), settings).find(({ name }) => name === 'upgrade-pending')
}

test('a leader appends the floor after its no-op is applied, and waits for no absent member', async () => {
  const kit = await elected()
  kit.transport.connected.delete('n3')
  await kit.advance(heartbeatIntervalMs)
  assert.deepEqual(saved(kit), ['noop'])
  await kit.advanceAnswered(1000, 'n2')
  assert.deepEqual([saved(kit), kit.node.store.version], [['noop', 'version'], floorVersion])
})

test('a new cluster has the newest version before its first write, also while a member is still starting', async (t) => {
  const newest = floorVersion + 1
  const kit = await elected({ storeVersion: 0, version: newest })
  const peers = kit.transport.peers.bind(kit.transport)
  const starting = { connected: false, version: null }
  t.mock.method(kit.transport, 'peers', () =>
    peers().map((peer) => (peer.id === 'n3' ? { ...peer, ...starting } : peer)),
  )
  kit.transport.versions.set('n2', newest)
  const write = watch(kit.node.propose({ kind: 'store', payload: setOf('key', '1') }, timeoutMs))
  await kit.advanceAnswered(1000, 'n2')
  assert.deepEqual([saved(kit), kit.node.store.version, write.state], [['noop', 'version', 'set'], newest, 'resolved'])
  assert.equal(upgradeProblem(kit), undefined)
})

test('a new cluster begins at the floor if a member has shown an older release, even after that member has left', async () => {
  const kit = await elected({ storeVersion: 0, version: floorVersion + 1 })
  kit.transport.versions.set('n2', floorVersion + 1).set('n3', floorVersion)
  kit.transport.connected.delete('n3')
  await kit.advanceAnswered(1000, 'n2')
  assert.equal(kit.node.store.version, floorVersion)
})

test('the duties of a leader, its own writes and forwarded writes all wait until the floor is applied', async () => {
  const kit = await elected({ limits: { maxIdempotencyKeys: 5 } })
  const own = watch(kit.node.propose({ kind: 'store', payload: setOf('key', '1') }, timeoutMs))
  await kit.receive(forwarded([1]))
  await acknowledge(kit, 1)
  await kit.advance(heartbeatIntervalMs)
  assert.deepEqual([saved(kit), own.state], [['noop', 'version'], 'pending'])
  await kit.advanceAnswered(1000, 'n2')
  assert.deepEqual([saved(kit).slice(2).sort(), own.state], [['json', 'limit', 'set'], 'resolved'])
})

test('a leader reaches the floor while every disk is full, and a delete that has waited then frees space', async () => {
  const kit = await elected()
  kit.storage.isFull = true
  await kit.advance(momentMs)
  const adding = watch(kit.node.propose({ kind: 'store', payload: setOf('key', '1') }, timeoutMs))
  const deleting = propose(kit, { op: 'delete', key: 'large' })
  for (let rounds = 0; rounds < 10; rounds++) {
    await acknowledge(kit, kit.lastIndex, true)
    await kit.advance(momentMs)
  }
  assert.deepEqual(saved(kit).slice(0, 2), ['noop', 'version'])
  assert.deepEqual([adding.state, deleting.state], ['storage-full/not_applied', 'resolved'])
})

test('a leader appends the floor only once while its disk has no room for the entry', async () => {
  const kit = await elected()
  kit.storage.holdsSaves = true
  await kit.advanceAnswered(heartbeatIntervalMs, 'n2')
  assert.deepEqual([saved(kit), kit.node.store.version], [['noop', 'version'], old.storeVersion])
  await kit.completeSave()
  assert.equal(kit.node.store.version, floorVersion)
})

test('a leader appends the floor after a failed transfer, during which it could append nothing', async () => {
  const kit = await elected()
  watch(kit.node.transferLeadership('n2', timeoutMs))
  await kit.advanceAnswered(heartbeatIntervalMs, 'n2')
  assert.deepEqual([saved(kit), kit.node.store.appliedIndex], [['noop'], 1])
  await kit.advanceAnswered(timeoutMs, 'n2')
  assert.equal(kit.node.store.version, floorVersion)
})

test('the next leader reaches the floor after a leader has died between its no-op and the version', async () => {
  const kit = await follower(old)
  await kit.receive(appendEntries({ term: 1, entries: [entry({ term: 1, index: 1, kind: 'noop' })], leaderCommit: 1 }))
  kit.transport.connected.delete('n2')
  await kit.advance(testTimings.electionTimeoutMaxMs)
  const vote = { from: 'n3', to: 'n1', term: 2, voteGranted: true }
  await kit.receive({ type: 'RequestPreVoteResponse', ...vote })
  await kit.receive({ type: 'RequestVoteResponse', ...vote })
  await kit.advanceAnswered(1000, 'n3')
  assert.deepEqual([saved(kit), kit.node.store.version], [['noop', 'noop', 'version'], floorVersion])
})

test('a leader whose floor was overwritten appends it again in its next term', async () => {
  const kit = await elected()
  await acknowledge(kit, 1)
  await kit.advance(momentMs)
  const entries = [entry({ term: 2, index: 2, kind: 'noop' })]
  await kit.receive(appendEntries({ term: 2, prev: { term: 1, index: 1 }, entries, leaderCommit: 2 }))
  kit.forget()
  await elect(kit)
  await kit.advanceAnswered(1000, 'n2')
  assert.deepEqual(saved(kit), ['noop', 'version', 'noop', 'noop', 'version'])
  assert.equal(kit.node.store.version, floorVersion)
})

test('a leader appends no second floor when that of an earlier leader commits with its no-op', async () => {
  const kit = await follower(old)
  const entries = [entry({ term: 1, index: 1, kind: 'store', payload: commandOf(raising) })]
  await kit.receive(appendEntries({ term: 1, entries }))
  await elect(kit)
  await kit.advanceAnswered(1000, 'n2')
  assert.deepEqual([saved(kit), kit.node.store.version], [['version', 'noop'], floorVersion])
})

test('a follower forwards a write only when its store has reached the floor', async () => {
  const kit = await caughtUpFollower()
  watch(kit.node.propose(command(), timeoutMs))
  await follow(kit, 1000)
  assert.deepEqual(kit.sent('ForwardedProposals'), [])
  await replicate(kit, raising)
  assert.deepEqual(
    passedOn(kit).proposals.map(({ kind }) => kind),
    ['json'],
  )
})

test('a follower whose leader stays below the floor never raises the version, and says why its writes fail', async () => {
  const kit = await caughtUpFollower()
  const longMs = 10 * testTimings.electionTimeoutMaxMs
  const writes = [momentMs, timeoutMs, longMs].map((ms) => watch(kit.node.propose(command(), ms)))
  await follow(kit, longMs)
  assert.deepEqual(
    writes.map(({ state }) => state),
    Array(3).fill('upgrade-pending/not_applied'),
  )
  assert.deepEqual([kit.sent('ForwardedProposals'), saved(kit)], [[], []])
})

test('a write that times out before the store has caught up blames the start, and not the version', async () => {
  const kit = await follower(old)
  const write = watch(kit.node.propose(command(), timeoutMs))
  await follow(kit, timeoutMs)
  assert.equal(write.state, 'shutting-down/not_applied')
})

test('a write below the floor fails with no-leader when there really is none', async () => {
  const kit = await started(old)
  const write = watch(kit.node.propose(command(), timeoutMs))
  await kit.advance(timeoutMs)
  assert.equal(write.state, 'no-leader/not_applied')
})

test('a read does not wait for the floor', async () => {
  const kit = await caughtUpFollower()
  const read = watch(kit.node.readBarrier('store', timeoutMs))
  await kit.settle()
  await kit.catchUp()
  assert.equal(read.state, 'resolved')
})

test('a follower below the floor does not ask its leader to set the number of voters', async () => {
  const kit = await caughtUpFollower()
  const setting = kit.finish(kit.node.changeMembers({ kind: 'voters', maxVoters: 7 }, timeoutMs, false))
  await assert.rejects(setting, { code: 'upgrade-pending' })
  assert.deepEqual(kit.sent('MembersRequest'), [])
})

test('below the floor, a follower is not ready, and names no member that only holds back a later version', async () => {
  const kit = await caughtUpFollower({ version: floorVersion + 1 })
  kit.transport.connected.delete('n3')
  await replicate(kit, { op: 'sweep' })
  const { severity, fails, what } = upgradeProblem(kit) ?? assert.fail()
  assert.deepEqual([severity, fails], ['critical', ['leader']])
  assert.match(what, /has version 12, because n3 is not reachable\.$/)
  await replicate(kit, raising)
  assert.deepEqual([upgradeProblem(kit)?.severity, upgradeProblem(kit)?.fails], ['warning', []])
  assert.match(upgradeProblem(kit)?.what ?? '', /because n2 runs an older release and n3 is not reachable\.$/)
})

test('below the floor, a leader blames no absent member', async () => {
  const kit = await elected()
  kit.transport.connected.delete('n3')
  kit.storage.holdsSaves = true
  await kit.advanceAnswered(2 * heartbeatIntervalMs, 'n2')
  assert.deepEqual([kit.node.status().upgradeWaitsFor, upgradeProblem(kit)?.next], [[], null])
})

test("in old data, an absent member stays listed after a day only if the leader's MEMBERS names it", async () => {
  const raft = { replaceAfterMs: 3000 }
  const setup = { raft, storeVersion: since.commandsAndKeys, namedMembers: ['n1', 'n2', 'n3', 'n4'] }
  const kit = await leader(managed(['n1', 'n2', 'n3'], ['n4', 'n5'], setup))
  for (const id of ['n4', 'n5']) kit.transport.connected.delete(id)
  await kit.advanceAnswered(2 * raft.replaceAfterMs, 'n2', 'n3')
  kit.clock.wallMs += 24 * 3_600_000
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.deepEqual(
    kit.node.status().members.map(({ id }) => id),
    ['n1', 'n2', 'n3', 'n4'],
  )
})

test("a member's own report that it is not permanent overrides the leader's MEMBERS", async () => {
  const kit = await leader({ ...old, namedMembers: ['n1', 'n2', 'n3'] })
  await kit.receive(memberReport('n2'))
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.deepEqual(kit.node.store.roster.permanent, ['n1', 'n3'])
})

test("a stored list of permanent members overrides a new leader's MEMBERS", async () => {
  const kit = await started({ hasApplication: false, namedMembers: ['n1', 'n2', 'n3'] })
  const roster = encodeStoreCommand({ op: 'roster', permanent: ['n1', 'n2'], lostListeners: [] })
  applyBeforeLog(kit.node.store as Store, roster, 0)
  await elect(kit)
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.deepEqual(kit.node.store.roster.permanent, ['n1', 'n2'])
})
