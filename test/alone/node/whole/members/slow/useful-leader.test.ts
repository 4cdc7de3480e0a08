// Leadership moves to a node whose application works.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApplicationStatus, MemberReport } from '../../../../../../src/server/node/contract.ts'
import { follower, leader, memberReport, type NodeKit, testTimings } from '../../../../../tools/node/node-kit.ts'
import { application, disk } from '../../../../../tools/statuses.ts'
import { threeVoters } from '../../fleet-kit.ts'

const broken = 'connection refused'

/** Time passes, and the other applications report this every second. A member that is left out is silent. */
async function pass(kit: NodeKit, ms: number, others: Partial<Record<'n2' | 'n3', Partial<ApplicationStatus>>>) {
  for (let leftMs = ms; leftMs > 0; leftMs -= 1000) {
    for (const [id, said] of Object.entries(others))
      await kit.receive(memberReport(id, { application: { ...application, appliedIndex: kit.lastIndex, ...said } }))
    await kit.advanceAnswered(Math.min(leftMs, 1000), 'n2', 'n3')
  }
}

const successors = (kit: NodeKit) => kit.sent('TimeoutNow').map(({ to }) => to)

const failures: readonly [name: string, fail: (kit: NodeKit) => void][] = [
  ['cannot be reached', ({ delivery }) => Object.assign(delivery, { blocked: broken })],
  ['rejects a command', ({ delivery }) => Object.assign(delivery, { rejected: { index: 1, reason: 'too new' } })],
  [
    'does not answer',
    ({ delivery, clock }) => Object.assign(delivery, { unanswered: { index: 1, sinceMs: clock.nowMs } }),
  ],
]
for (const [name, fail] of failures) {
  test(`a leader whose application ${name} for 3 s gives leadership to a node whose application works`, async () => {
    const kit = await leader()
    fail(kit)
    await pass(kit, 2900, { n2: { blocked: broken }, n3: {} })
    assert.deepEqual(successors(kit), [])
    await pass(kit, 200, { n2: { blocked: broken }, n3: {} })
    assert.deepEqual(successors(kit), ['n3'])
  })
}

test('a command that every application rejects does not move leadership, even before the others have reported it', async () => {
  const kit = await leader()
  kit.delivery.blocked = broken
  // The others have not applied the command yet, so nothing shows that they can.
  const behind = { appliedIndex: kit.lastIndex - 1 }
  await pass(kit, 10_000, { n2: behind, n3: behind })
  await pass(kit, 10_000, {
    n2: { ...behind, rejected: { index: 1, reason: 'bad' } },
    n3: { ...behind, blocked: broken },
  })
  assert.deepEqual(successors(kit), [])
})

test('neither does such a command when the application of the leader was already failing before it', async () => {
  const kit = await leader()
  kit.delivery.blocked = broken
  await pass(kit, 1000, { n2: {}, n3: {} })
  kit.delivery.rejected = { index: kit.lastIndex + 1, reason: 'bad' }
  await pass(kit, 10_000, { n2: {}, n3: {} })
  assert.deepEqual(successors(kit), [])
})

// One node then serves no writes. Otherwise every request that is routed to the leader would fail.
test('a leader whose application fails hands over even if the other two voters do not reach each other', async () => {
  const kit = await leader()
  kit.delivery.blocked = broken
  const working = { ...application, appliedIndex: kit.lastIndex }
  for (let second = 0; second < 4; second++) {
    await kit.receive(memberReport('n2', { application: working, unreached: [{ id: 'n3', refusal: null }] }))
    await kit.receive(memberReport('n3', { application: working, unreached: [{ id: 'n2', refusal: null }] }))
    await kit.advanceAnswered(1000, 'n2', 'n3')
  }
  assert.equal(successors(kit).length, 1)
})

/** Time passes while the leader hears nothing from n3, and n2 reports this every second. */
async function passWithoutN3(kit: NodeKit, seconds: number, said: Partial<MemberReport> = {}) {
  for (let second = 0; second < seconds; second++) {
    kit.delivery.appliedIndex = kit.lastIndex
    const working = { ...application, appliedIndex: kit.lastIndex }
    await kit.receive(memberReport('n2', { application: working, leaderless: ['n3'], ...said }))
    await kit.advanceAnswered(1000, 'n2')
  }
}

test('a leader that does not reach a voter for 15 s hands over to one that does, at most once a minute', async () => {
  const kit = await leader()
  await passWithoutN3(kit, 14)
  assert.deepEqual(successors(kit), [])
  await passWithoutN3(kit, 6)
  assert.deepEqual(new Set(successors(kit)), new Set(['n2']))
  kit.forget()
  await passWithoutN3(kit, 50)
  assert.deepEqual(successors(kit), [])
  await passWithoutN3(kit, 10)
  assert.deepEqual(new Set(successors(kit)), new Set(['n2']))
})

const unfit: Readonly<Record<string, Partial<MemberReport>>> = {
  'has a failing application': { application: { ...application, blocked: broken } },
  'replays its application': { application: { ...application, appliedIndex: 0, lagMs: null } },
  'is leaving': { isLeaving: true },
}
for (const [name, said] of Object.entries(unfit)) {
  test(`a leader with a broken link waits while the voter that reaches all others ${name}`, async () => {
    const kit = await leader()
    await passWithoutN3(kit, 30, said)
    assert.deepEqual(successors(kit), [])
    await passWithoutN3(kit, 1)
    assert.equal(successors(kit)[0], 'n2')
  })
}

test('neither a stopped voter nor short breaks of a link move leadership', async () => {
  const kit = await leader()
  await passWithoutN3(kit, 10)
  await passWithoutN3(kit, 30, { leaderless: [] })
  await passWithoutN3(kit, 10)
  assert.deepEqual(successors(kit), [])
})

for (const isConnected of [true, false]) {
  test(`a leader that hears a leaderless voter ${isConnected ? 'stays if it can' : 'hands over if it cannot'} send to it`, async () => {
    const kit = await leader()
    if (!isConnected) kit.transport.connected.delete('n3')
    for (let second = 0; second < 20; second++) {
      await kit.receive(memberReport('n3', { leader: null }))
      await passWithoutN3(kit, 1)
    }
    assert.equal(successors(kit)[0], isConnected ? undefined : 'n2')
  })
}

test('a follower reports a voter without a leader only while it reaches all voters', async () => {
  const kit = await follower()
  const reported = () => kit.node.status().members.find(({ self }) => self)?.report?.leaderless
  await kit.receive(memberReport('n2', { leader: 'n2' }))
  await kit.receive(memberReport('n3', { leader: 'n2' }))
  assert.equal(reported(), undefined)
  await kit.receive(memberReport('n3', { leader: null }))
  assert.deepEqual(reported(), ['n3'])
  kit.transport.connected.delete('n3')
  assert.equal(reported(), undefined)
})

test('an application that recovers within 3 s keeps its leader', async () => {
  const kit = await leader(threeVoters)
  kit.delivery.appliedIndex = kit.lastIndex
  for (let i = 0; i < 5; i++) {
    kit.delivery.blocked = broken
    await pass(kit, 2000, { n2: {}, n3: {} })
    kit.delivery.blocked = null
    await pass(kit, 100, { n2: {}, n3: {} })
  }
  assert.deepEqual(successors(kit), [])
})

test('leadership moves at most once a minute, also when the next leader does not take over', async () => {
  const kit = await leader()
  kit.delivery.blocked = broken
  await pass(kit, 60_000, { n2: {}, n3: {} })
  assert.equal(successors(kit).length, 1)
  await pass(kit, 5000, { n2: {}, n3: {} })
  assert.equal(successors(kit).length, 2)
})

test('a node that was given leadership hands it over as quickly as an elected one', async () => {
  const kit = await follower()
  kit.delivery.blocked = broken
  const term = kit.node.currentTerm
  await kit.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term })
  await kit.receive({ type: 'RequestVoteResponse', from: 'n2', to: 'n1', term: term + 1, voteGranted: true })
  assert.equal(kit.node.status().role, 'leader')
  await kit.advanceAnswered(testTimings.electionTimeoutMaxMs, 'n2', 'n3')
  await pass(kit, 1200, { n2: {}, n3: {} })
  assert.equal(successors(kit).length, 1)
})

/** A leader whose application has worked for a while. */
async function workingLeader(): Promise<NodeKit> {
  const kit = await leader(threeVoters)
  kit.delivery.appliedIndex = kit.lastIndex
  await pass(kit, 20_000, { n2: {}, n3: {} })
  return kit
}

function beginReplay({ delivery }: NodeKit): void {
  delivery.appliedIndex = 0
  delivery.events?.rewound(0)
}

test('a leader whose application has replayed for 10 s hands over', async () => {
  const kit = await workingLeader()
  beginReplay(kit)
  await pass(kit, 9500, { n2: {}, n3: {} })
  assert.deepEqual(successors(kit), [])
  await pass(kit, 1000, { n2: {}, n3: {} })
  assert.equal(successors(kit).length, 1)
})

test('a short crash and the replay after it count together', async () => {
  const kit = await workingLeader()
  kit.delivery.blocked = broken
  await pass(kit, 2500, { n2: {}, n3: {} })
  kit.delivery.blocked = null
  beginReplay(kit)
  await pass(kit, 8200, { n2: {}, n3: {} })
  assert.equal(successors(kit).length, 1)
})

test('a leader that is behind waits for a successor that is current', async () => {
  const kit = await workingLeader()
  beginReplay(kit)
  await pass(kit, 1000, { n2: {}, n3: {} })
  const appliedIndex = kit.lastIndex
  void kit.node.proposeCommitted({ kind: 'json', payload: Buffer.from('1') }, 5000)
  await pass(kit, 20_000, { n2: { appliedIndex, lagMs: null }, n3: { appliedIndex, lagMs: 4000 } })
  assert.deepEqual(successors(kit), [])
  await pass(kit, 1000, { n2: { appliedIndex, lagMs: null }, n3: { appliedIndex, lagMs: 200 } })
  assert.deepEqual(successors(kit), ['n3'])
})

test('a member that has stopped reporting does not use up the one transfer of the minute', async () => {
  const kit = await workingLeader()
  kit.delivery.blocked = broken
  await pass(kit, 4000, { n3: {} })
  assert.deepEqual(successors(kit), ['n3'])
})

test('a node with a full disk does not get leadership for the sake of its application', async () => {
  const kit = await leader()
  kit.delivery.blocked = broken
  const works = { ...application, appliedIndex: kit.lastIndex }
  await kit.receive(memberReport('n2', { application: works, disk: { ...disk, isFull: true } }))
  await kit.advanceAnswered(10_000, 'n2', 'n3')
  assert.deepEqual(successors(kit), [])
})

test('a leader that stops prefers a node whose application works', async () => {
  const kit = await leader()
  await pass(kit, 1000, { n2: { blocked: broken }, n3: {} })
  void kit.node.stop(1000)
  await kit.advanceAnswered(100, 'n2', 'n3')
  assert.deepEqual(successors(kit), ['n3'])
})
