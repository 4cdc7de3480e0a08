// The leader of a managed cluster observes its members, and changes their roles.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MemberReport } from '../../../../../../src/server/node/contract.ts'
import {
  command,
  forwarded,
  type KitSetup,
  leader,
  matched,
  memberReport,
  type NodeKit,
  timeoutMs,
} from '../../../../../tools/node/node-kit.ts'
import { disk } from '../../../../../tools/statuses.ts'
import { watch } from '../../../watched.ts'
import { managed, meet, wanted } from '../../fleet-kit.ts'

const three = ['n1', 'n2', 'n3']
const raft = { replaceAfterMs: 6000 }

async function leading(standbys: readonly string[], more: KitSetup = {}): Promise<NodeKit> {
  return await leader(managed(three, standbys, { raft, ...more }))
}

/** Time passes. The members in `fetching` report that they keep up, and they and those in `answering` answer. */
async function pass(
  kit: NodeKit,
  ms: number,
  answering: readonly string[],
  fetching: Readonly<Record<string, Partial<MemberReport>>> = {},
): Promise<void> {
  for (let passed = 0; passed < ms; passed += 500) {
    for (const [id, report] of Object.entries(fetching)) {
      const progress = [{ id, matchIndex: kit.node.commitIndex, lag: 0, lagMs: 0, snapshotPercent: null }]
      await kit.receive({ ...memberReport(id, { source: 'n2', leader: 'n1', ...report }), progress })
    }
    await kit.advanceAnswered(500, ...answering, ...Object.keys(fetching))
  }
}

function roles(kit: NodeKit): string {
  const { members } = kit.node.status()
  return members.map(({ id, role, lostAtMs }) => `${id} ${role}${lostAtMs === null ? '' : ' (lost)'}`).join(', ')
}

test('the leader sends nothing to a member that stands by', async () => {
  const kit = await leading(['n4'])
  watch(kit.node.propose(command(), timeoutMs))
  await pass(kit, 2000, ['n2', 'n3'], { n4: {} })
  assert.deepEqual([...new Set(kit.transport.sent.map(({ to }) => to))], ['n2', 'n3'])
  assert.equal(kit.node.status().members[3]?.matchIndex, kit.node.commitIndex)
})

test('the source of a member learns at once that a command of that member is committed', async () => {
  // With leases, no follower commits early.
  const kit = await leading(['n4'], { raft: { ...raft, leaseReads: true } })
  await pass(kit, 500, ['n2', 'n3'], { n4: { source: 'n3' } })
  await kit.receive(forwarded([1], { from: 'n4' }))
  const answer = matched({ from: 'n2', term: 1, matchIndex: kit.lastIndex })
  await kit.receive(...['n2', 'n3'].map((from) => ({ ...answer, from, isPatient: true }) as const))
  const told = kit.sent('AppendEntries').filter(({ leaderCommit }) => leaderCommit === kit.lastIndex)
  assert.deepEqual(
    told.map(({ to }) => to),
    ['n3'],
  )
})

test('a silent voter is replaced after `replaceAfterMs`, and is no longer dialled', async () => {
  const kit = await leading(['n4'])
  await pass(kit, 5500, ['n2'], { n4: {} })
  assert.equal(roles(kit), 'n1 voter, n2 voter, n3 voter, n4 standby')
  await pass(kit, 2000, ['n2'], { n4: {} })
  assert.equal(roles(kit), 'n1 voter, n2 voter, n3 standby (lost), n4 voter')
  assert.deepEqual(wanted(kit), ['n2', 'n4'])
  await pass(kit, 500, ['n2', 'n4'], { n3: {} })
  assert.equal(roles(kit), 'n1 voter, n2 voter, n3 standby, n4 voter')
})

test('the leader keeps dialling a lost founder, which would otherwise found a second cluster', async () => {
  const discovery = { founding: { digest: '00', after: { index: 0, term: 0 } }, addresses: [], founders: ['n4'] }
  const kit = await leading(['n4', 'n5'], { discovery })
  await pass(kit, 7000, ['n2', 'n3'])
  assert.deepEqual(wanted(kit), ['n2', 'n3', 'n4'])
})

test('the leader finds a lost member that has returned and calls no member', async () => {
  const kit = await leading(['n4', 'n5'])
  await pass(kit, 8000, ['n2', 'n3'])
  assert.deepEqual([roles(kit).split(', ')[4], wanted(kit)], ['n5 standby (lost)', ['n2', 'n3']])
  const founding = { digest: 'same', after: { term: 0, index: 0 } }
  kit.transport.places.set('n4:1', { type: 'member', id: 'stranger', founding, cluster: null })
  kit.transport.places.set('n5:1', { type: 'member', id: 'n5', founding, cluster: null })
  await pass(kit, 3000, ['n2', 'n3'])
  assert.deepEqual(wanted(kit), ['n2', 'n3', 'n5'])
})

test('a member whose disk is full, or that does not answer the leader itself, is not promoted', async () => {
  const kit = await leading(['n4', 'n5'])
  await pass(kit, 2000, ['n2', 'n3'], { n4: {}, n5: { disk: { ...disk, isFull: true } } })
  assert.doesNotMatch(roles(kit), /n[45] voter/)
  kit.transport.sent.length = 0
  for (let round = 0; round < 4; round++) {
    const progress = (id: string) => [{ id, matchIndex: kit.lastIndex, lag: 0, lagMs: 0, snapshotPercent: null }]
    for (const id of ['n4', 'n5']) await kit.receive({ ...memberReport(id, { source: 'n2' }), progress: progress(id) })
    await kit.advanceAnswered(500, 'n2', 'n3')
  }
  assert.doesNotMatch(roles(kit), /n[45] voter/)
  await pass(kit, 2500, ['n2', 'n3'], { n4: {}, n5: {} })
  assert.match(roles(kit), /n4 voter, n5 voter/)
})

test('the fourth voter keeps its vote while the link to the fifth is stalled for a moment', async () => {
  const kit = await leading(['n4', 'n5'], { raft: { replaceAfterMs: 60_000 } })
  const progress = [{ id: 'n5', matchIndex: kit.lastIndex, lag: 0, lagMs: 0, snapshotPercent: null }]
  await kit.receive({ ...memberReport('n5', { source: 'n2' }), progress })
  await pass(kit, 1500, ['n2', 'n3'], { n4: {} })
  kit.transport.connected.delete('n5')
  await pass(kit, 2000, ['n2', 'n3', 'n4'])
  assert.match(roles(kit), /n4 voter, n5 standby/)
  await pass(kit, 5000, ['n2', 'n3', 'n4'])
  assert.match(roles(kit), /n4 standby, n5 standby/)
})

test('the leader replicates to a member with a newer term, so that one of them gives way', async () => {
  const kit = await leading(['n4'])
  await kit.receive({ ...memberReport('n4', { source: 'n2' }), term: 5 })
  await kit.advanceAnswered(400, 'n2', 'n3')
  assert.ok(kit.sent('AppendEntries').some(({ to }) => to === 'n4'))
})

test('a member that leaves is added again when it calls, unless it is stopping or an operator has removed it', async () => {
  const kit = await leading(['n4'])
  const founding = { digest: '00', after: { index: 0, term: 0 } }
  const cluster = { voters: 3, configurationIndex: 0, hasQuorum: false, last: null }
  const call = async (state: typeof cluster | null) => {
    kit.transport.places.set('n4:1', { type: 'member', id: 'n4', founding, cluster: state })
    kit.transport.events?.called('n4:1')
    await pass(kit, 1000, ['n2', 'n3'])
  }
  await pass(kit, 1000, ['n2', 'n3'], { n4: { isLeaving: true } })
  await call(null)
  assert.doesNotMatch(roles(kit), /n4/)
  await call(cluster)
  assert.match(roles(kit), /n4 joining/)
  await pass(kit, 1000, ['n2', 'n3'], { n4: { isLeaving: true } })
  watch(kit.node.changeMembers({ kind: 'remove', name: 'n4' }, timeoutMs, false))
  await pass(kit, 11_000, ['n2', 'n3'])
  await call(cluster)
  assert.doesNotMatch(roles(kit), /n4/)
})

test('one of the last three voters does not leave', async () => {
  const kit = await leading([])
  assert.equal(await kit.finish(kit.node.leave(timeoutMs)), 'no other member can take over its vote')
})

test('leadership leaves a zone in which half of the members have failed, and avoids another such zone', async () => {
  const standbys = ['a1', 'a2', 'b1', 'b2']
  const kit = await leading(standbys, { zone: 'a', raft: { replaceAfterMs: 60_000 } })
  await meet(kit, {
    n2: { zone: 'b' },
    n3: { zone: 'c' },
    a1: { zone: 'a' },
    a2: { zone: 'a' },
    b1: { zone: 'b' },
    b2: { zone: 'b' },
  })
  const successors = () => kit.sent('TimeoutNow').map(({ to }) => to)
  for (const id of ['a1', 'b1', 'b2']) kit.transport.connected.delete(id)
  await pass(kit, 4000, ['n2', 'n3'])
  assert.deepEqual(successors(), [])
  kit.transport.connected.delete('a2')
  await pass(kit, 4000, ['n2', 'n3'])
  assert.deepEqual(successors(), ['n3'])
})

// Seed 332014848: only the leader reported such a member, and the followers said that all is well.
test('the leader of a cluster with a standby reports each member that it reaches, but does not hear', async () => {
  const kit = await leading(['n4'], { raft: { replaceAfterMs: 60_000 } })
  const unreached = () =>
    kit
      .sent('MemberReport')
      .findLast(({ to }) => to === 'n2')
      ?.report.unreached?.map(({ id }) => id)
  const passHearing = async (ms: number, voters: readonly string[], fetching: Parameters<typeof pass>[3] = {}) => {
    for (let passed = 0; passed < ms; passed += 500) {
      for (const id of voters) await kit.receive(memberReport(id, { leader: 'n1' }))
      await pass(kit, 500, ['n2', 'n3'], fetching)
    }
  }
  await passHearing(1000, ['n2', 'n3'], { n4: {} })
  assert.deepEqual(unreached(), [])
  await passHearing(6000, ['n2', 'n3'])
  assert.deepEqual(unreached(), ['n4'])
  await passHearing(1000, ['n2', 'n3'], { n4: {} })
  assert.deepEqual(unreached(), [])
  await passHearing(6000, ['n2'], { n4: {} })
  assert.deepEqual(unreached(), ['n3'])
})
