// Of two clusters that can see each other, exactly one has a leader. Nothing less than a stronger cluster with a
// majority stops a healthy one.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, ProposalError } from '../../../../../src/server/base/errors.ts'
import { couldBeWeaker, isStronger, type Strength } from '../../../../../src/server/node/members/rivals.ts'
import type { ClusterState, Visited } from '../../../../../src/server/node/ports.ts'
import { fc } from '../../../../tools/fast-check.ts'
import {
  command,
  type KitSetup,
  leader,
  memberReport,
  NodeKit,
  testTimings,
  tickMs,
} from '../../../../tools/node/node-kit.ts'
import { managed } from '../fleet-kit.ts'

const own: Strength = { digest: '5', after: { index: 100, term: 10 }, voters: 3, configurationIndex: 7 }

const pairs: readonly [other: string, change: Partial<Strength>, isStronger: boolean][] = [
  ['a larger cluster', { digest: '1', voters: 4, after: { index: 0, term: 0 } }, true],
  ['a smaller cluster that was founded later', { digest: '9', voters: 2, after: { index: 900, term: 90 } }, false],
  ['an equally large cluster that was founded later', { digest: '1', after: { index: 101, term: 10 } }, true],
  ['an equally large cluster that was founded earlier', { digest: '9', after: { index: 99, term: 11 } }, false],
  ['this cluster with newer members', { configurationIndex: 8 }, true],
  ['this cluster with older members', { configurationIndex: 6, voters: 5 }, false],
  ['an old image of this cluster that was used alone', { configurationIndex: 90, voters: 1 }, false],
]
for (const [other, change, expected] of pairs) {
  test(`${other} ${expected ? 'continues' : 'gives way'}`, () => {
    assert.equal(isStronger({ ...own, ...change }, own), expected)
  })
}

test('of any two clusters that were founded separately, exactly one continues', async () => {
  const small = fc.nat(2)
  const cluster = fc.record({
    digest: fc.constantFrom('a', 'b', 'c'),
    after: fc.record({ index: small, term: small }),
    voters: small,
    configurationIndex: small,
  })
  await fc.assert(
    fc.property(cluster, cluster, (one, other) => {
      fc.pre(one.digest !== other.digest)
      assert.notEqual(isStronger(one, other), isStronger(other, one))
    }),
  )
})

test('a cluster could be the weaker one only if it misses most of the machines', () => {
  const unsure = [1, 2, 3, 4, 5].map((voters) => [0, 1, 2, 3, 4].filter((missing) => couldBeWeaker(voters, missing)))
  assert.deepEqual(unsure, [
    [1, 2, 3, 4],
    [2, 3, 4],
    [2, 3, 4],
    [3, 4],
    [3, 4],
  ])
})

const digest = '5a'
const founding = { digest, after: { index: 0, term: 0 } }
const [n2, n3] = ['n2.test:4000', 'n3.test:4000']
type Places = Readonly<Record<string, Visited | 'hangs'>>

/** A node whose MEMBERS names the addresses of n2 and n3, where these places answer. */
async function startedBeside(places: Places, setup: KitSetup = {}): Promise<NodeKit> {
  const discovery = { founding, addresses: [n2, n3] }
  const kit = new NodeKit({ discovery, ...setup })
  answer(kit, places)
  const start = kit.node.start()
  await kit.settle()
  await start
  return kit
}

function answer(kit: NodeKit, places: Places): void {
  kit.transport.places.clear()
  for (const [peerAddress, visited] of Object.entries(places)) kit.transport.places.set(peerAddress, visited)
}

function member(id: string, change: Partial<ClusterState> & { readonly digest?: string } = {}): Visited {
  const { digest: its = 'b6', ...state } = change
  const cluster = { voters: 3, configurationIndex: 0, hasQuorum: true, last: null, ...state }
  return { type: 'member', id, founding: { digest: its, after: { index: 0, term: 0 } }, cluster }
}

const alone: KitSetup = { voters: ['n1'] }
const holdMs = 3 * testTimings.electionTimeoutMaxMs

test('an only voter leads as soon as every address in MEMBERS has answered or failed', async () => {
  const kit = await startedBeside({ [n2]: 'hangs' }, alone)
  await kit.advance(1900)
  assert.equal(kit.node.leader(), null)
  await kit.advance(300)
  assert.equal(kit.node.leader()?.self, true)
  const other = await startedBeside({}, alone)
  await other.advance(100)
  assert.equal(other.node.leader()?.self, true)
})

test('a member of three that has two of them connected stands within an election timeout, although an address hangs', async () => {
  const kit = await startedBeside({ [n2]: member('n2', { digest }), [n3]: 'hangs' })
  kit.transport.connected.delete('n3')
  await kit.advance(testTimings.electionTimeoutMaxMs)
  assert.notEqual(kit.node.status().role, 'follower')
})

test('a cluster gives way while a stronger one answers, says so, and continues when that one is silent', async () => {
  const kit = await startedBeside({}, alone)
  await kit.advance(1000)
  assert.equal(kit.node.leader()?.self, true)
  answer(kit, { [n2]: member('n2') })
  await kit.advance(1500)
  assert.equal(kit.node.leader(), null)
  const { otherCluster } = kit.node.status()
  assert.deepEqual([otherCluster?.id, otherCluster?.peerAddress, otherCluster?.continues], ['n2', n2, 'there'])
  const refused = await kit.finish(kit.node.propose(command(), 1000)).catch((error: ProposalError) => error)
  assert(refused instanceof ProposalError)
  assert.deepEqual([refused.code, refused.outcome], ['no-leader', 'not_applied'])
  assert.match(refused.message, /another cluster with the same name continues, with n2 at n2\.test:4000/)
  // The other cluster may be electing its next leader.
  answer(kit, { [n2]: member('n2', { hasQuorum: false }) })
  await kit.advance(holdMs - 1000)
  assert.equal(kit.node.leader(), null)
  answer(kit, {})
  await kit.advance(2000)
  assert.equal(kit.node.leader()?.self, true)
})

const harmless: readonly [other: string, places: Places][] = [
  ['a larger cluster without a majority', { [n2]: member('n2', { hasQuorum: false }) }],
  ['a smaller cluster', { [n2]: member('n2', { voters: 0 }) }],
  [
    'a member of version 0.4, which does not describe its cluster',
    { [n2]: { ...member('n2'), cluster: null } as Visited },
  ],
  [
    'a node that waits for its cluster',
    { [n2]: { type: 'waiting', name: 'n2', incarnation: '', unixMs: 0, freeBytes: 0 } },
  ],
]
for (const [other, places] of harmless) {
  test(`${other} does not stop a leader`, async () => {
    const kit = await startedBeside(places, alone)
    await kit.advance(holdMs)
    assert.equal(kit.node.leader()?.self, true)
  })
}

test('the cluster that continues shows the other one', async () => {
  const kit = await startedBeside({ [n2]: member('n2', { voters: 1, digest: '00' }) }, alone)
  await kit.advance(1000)
  const { otherCluster } = kit.node.status()
  assert.deepEqual([otherCluster?.id, otherCluster?.continues, otherCluster?.isNewerState], ['n2', 'here', false])
})

test('when all machines start together, the weaker cluster does not lead until the stronger one has a leader', async () => {
  const starting = (id: string) => member(id, { hasQuorum: false })
  const kit = await startedBeside({ [n2]: starting('n2'), [n3]: starting('n3') }, alone)
  await kit.advance(2500)
  assert.equal(kit.node.leader(), null)
})

test('an old image of the only voter stops beside the members that were added since, and says what to do', async () => {
  const kit = await startedBeside({ [n2]: member('n2', { digest, configurationIndex: 9 }) }, alone)
  await kit.advance(1000)
  assert.equal(kit.node.currentTerm, 0)
  const [fatal, ...more] = kit.fatal
  assert.deepEqual([fatal?.exitCode, more], [exitCodes.dataError, []])
  assert.match(fatal?.message ?? '', /n1 is from an earlier time.* n2 at n2\.test:4000\. Restore the data directory/)
})

test('an old image of one of several voters does not lead beside newer members', async () => {
  const kit = await startedBeside({ [n2]: member('n2', { digest, configurationIndex: 9 }) })
  kit.transport.connected.clear()
  await kit.advance(holdMs)
  assert.equal(kit.node.status().role, 'follower')
  const { otherCluster } = kit.node.status()
  assert.deepEqual([otherCluster?.continues, otherCluster?.isNewerState], ['there', true])
})

test('a member that only lags is not told to give up its data while a connected member has a leader', async () => {
  const kit = await startedBeside({ [n2]: member('n2', { digest, configurationIndex: 9 }) })
  kit.transport.connected.clear()
  await kit.advance(holdMs)
  kit.transport.connected.add('n3')
  const told = []
  for (const leader of [null, 'n2']) {
    await kit.receive(memberReport('n3', { leader }))
    told.push(kit.node.status().otherCluster?.isNewerState)
  }
  assert.deepEqual(told, [true, undefined])
  // A member that has lost its vote gets no further reports while it receives a snapshot.
  await kit.advance(holdMs)
  assert.equal(kit.node.status().otherCluster?.isNewerState, undefined)
  kit.transport.connected.clear()
  assert.equal(kit.node.status().otherCluster?.isNewerState, true)
})

test('a leader gives way when another member has found a stronger cluster', async () => {
  const kit = await leader()
  const { founding, cluster, id } = member('n9', { voters: 5 }) as Extract<Visited, { type: 'member' }>
  const found = { id, peerAddress: 'n9.test:4000', ...founding, voters: 5, configurationIndex: 0, hasQuorum: true }
  assert.notEqual(cluster, null)
  await kit.receive(memberReport('n2', { otherCluster: found }))
  await kit.advanceAnswered(500, 'n2', 'n3')
  assert.equal(kit.node.status().role, 'follower')
  assert.equal(kit.node.status().otherCluster?.continues, 'there')
  // Its reports no longer arrive, although this node still reaches it. The other cluster may be gone.
  await kit.advance(3500)
  assert.equal(kit.node.status().otherCluster, null)
  assert.notEqual(kit.node.status().role, 'follower')
})

test('a member that answers at another address is dialled there, and no more visited once it is connected', async () => {
  const kit = await startedBeside({ [n3]: member('n2', { digest }) })
  kit.transport.connected.clear()
  await kit.advance(1500)
  assert.ok(kit.journal.includes(`dial n2 at ${n3}`))
  kit.transport.connected.add('n2')
  const visitsOf = () => kit.transport.visits.filter((peerAddress) => peerAddress === n3).length
  await kit.advance(1000)
  const before = visitsOf()
  await kit.advance(10_000)
  assert.equal(visitsOf(), before)
})

test('a node that calls from an unknown address is visited there, and only rarely if it belongs to no other cluster', async () => {
  const kit = await startedBeside({ 'n9.test:4000': member('n9', { voters: 5 }) }, alone)
  const { events, visits } = kit.transport
  for (const peerAddress of ['n8.test:4000', 'n9.test:4000']) events?.called(peerAddress)
  await kit.advance(8000)
  assert.equal(kit.node.leader(), null)
  const visitsTo = (peerAddress: string) => visits.filter((each) => each === peerAddress).length
  assert.ok(visitsTo('n9.test:4000') > 5)
  events?.called('n8.test:4000')
  assert.equal(visitsTo('n8.test:4000'), 1)
})

test('a voter visits a member without a vote only after its call', async () => {
  const kit = await leader(managed(['n1', 'n2', 'n3'], ['n4'], { discovery: { founding, addresses: [] } }))
  kit.transport.connected.delete('n4')
  answer(kit, { 'n4:1': member('n4', { digest }) })
  for (const visits of [1, 2]) {
    kit.transport.events?.called('n4:1')
    await kit.advanceAnswered(25_000, 'n2', 'n3')
    assert.equal(kit.transport.visits.filter((each) => each === 'n4:1').length, visits)
  }
})

// Seed 742550015: the leader trusted its last visit for ten seconds, and both clusters accepted writes meanwhile.
for (const before of [
  member('n4', { digest }),
  { type: 'waiting', name: 'n4', incarnation: 'a', unixMs: 0, freeBytes: 0 } as const,
]) {
  test(`a leader soon gives way to a cluster that is restored where a visit has just found "${before.type}"`, async () => {
    const kit = await leader(managed(['n1', 'n2', 'n3'], ['n4'], { discovery: { founding, addresses: [] } }))
    kit.transport.connected.delete('n4')
    for (const found of [before, member('n4', { voters: 5 })]) {
      assert.notEqual(kit.node.leader(), null)
      answer(kit, { 'n4:1': found })
      kit.transport.events?.called('n4:1')
      await kit.advanceAnswered(1500, 'n2', 'n3')
    }
    assert.equal(kit.node.leader(), null)
  })
}

test('a machine that did not answer is visited as soon as it calls', async () => {
  const kit = await startedBeside({}, alone)
  await kit.advance(1100)
  const before = kit.transport.visits.length
  kit.transport.events?.called(n2)
  await kit.advance(tickMs)
  assert.equal(kit.transport.visits.length, before + 1)
})
