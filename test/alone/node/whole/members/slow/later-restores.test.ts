// Old members do not outvote a node that was restored, and a restore by mistake stops no cluster that has continued.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RestoreRecorder } from '../../../../../../src/server/node/members/restore-recorder.ts'
import type { Visited } from '../../../../../../src/server/node/ports.ts'
import { findProblems } from '../../../../../../src/server/node/status/diagnosis.ts'
import { beginningAfter, timeOfBeginning } from '../../../../../../src/server/raft/beginning.ts'
import { follower, type KitSetup, leader, memberReport, NodeKit } from '../../../../../tools/node/node-kit.ts'
import { settings } from '../../../../../tools/statuses.ts'

const todayMs = Date.UTC(2027, 5)
const begunAt = (unixMs: number) => beginningAfter({ index: 0, term: 0 }, unixMs)
const founding = { digest: '5a', after: begunAt(todayMs - 3_600_000), founders: { n1: '00' } }
const [n2, n3] = ['n2.test:4000', 'n3.test:4000']
const discovery = { founding, addresses: [n2, n3] }
const longMs = 15_000

function restored(change: object = {}, id = 'n3~0123'): Visited {
  const cluster = { voters: 1, configurationIndex: 0, hasQuorum: true, last: null }
  return {
    type: 'member',
    id,
    founding: { digest: 'b6', after: begunAt(todayMs - 1000), founders: {}, ...change },
    cluster,
  }
}

/** n1 of three starts. It is connected to n2, and this answers at the address of n3. */
async function startedBeside(visited: Visited | 'hangs', setup: KitSetup = {}): Promise<NodeKit> {
  const kit = new NodeKit({ discovery, ...setup })
  kit.clock.wallMs = todayMs
  kit.transport.connected.delete('n3')
  kit.transport.places.set(n2, { type: 'member', id: 'n2', founding, cluster: null })
  kit.transport.places.set(n3, visited)
  await kit.finish(kit.node.start())
  return kit
}

/** n3 of a running cluster is restored. */
function restoreBeside(kit: NodeKit, visited = restored()): void {
  kit.clock.wallMs = todayMs
  kit.transport.connected.delete('n3')
  kit.transport.places.set(n3, visited)
}

const hasStood = (kit: NodeKit) => kit.journal.some((line) => line.startsWith('send RequestPreVote to'))
const adviceOf = (kit: NodeKit) =>
  findProblems(kit.node.status(), settings).find(({ name }) => name === 'other-cluster')?.next

test('the beginning of a cluster tells its time', () => {
  assert.equal(timeOfBeginning(begunAt(todayMs)), todayMs)
})

test('a member stands for no election beside a later restore, also when that falls silent, and names both ways out', async () => {
  const kit = await startedBeside(restored())
  await kit.advance(longMs)
  kit.transport.places.clear()
  await kit.advance(longMs)
  assert.equal(hasStood(kit), false)
  assert.match(
    adviceOf(kit) ?? '',
    /stop n1, run `raft-sidecar reset` there.*recover DATA_DIR\/old-TIME --replace`.*restart n1/,
  )
})

test('a member does not stand before the restored node has had time to answer', async () => {
  const kit = await startedBeside('hangs', { raft: { electionTimeoutMinMs: 400, electionTimeoutMaxMs: 600 } })
  await kit.advance(900)
  assert.equal(hasStood(kit), false)
  await kit.advance(400)
  assert.equal(hasStood(kit), true)
})

const harmless: readonly [other: string, visited: Visited, setup?: KitSetup][] = [
  ['a cluster that was founded with empty disks', restored({ founders: { n3: '11' } })],
  ['a restore from before its own cluster', restored({ after: begunAt(todayMs - 7_200_000) })],
  ['a restore on a machine that is not a member', restored({}, 'n9')],
  ['a restore whose index took a step', restored({ after: beginningAfter(begunAt(todayMs + 1), todayMs) })],
  // The time of an entry of this kit is its index.
  ['a restore from before its last entry', restored(), { snapshot: { index: todayMs - 500, term: 1 } }],
]
for (const [other, visited, setup] of harmless) {
  test(`a member does not wait for ${other}`, async () => {
    const kit = await startedBeside(visited, setup)
    await kit.advance(3000)
    assert.equal(hasStood(kit), true)
  })
}

const endings: Readonly<Record<string, (kit: NodeKit) => unknown>> = {
  'connects again after an undo': (kit) => kit.transport.connected.add('n3'),
  'answers with its earlier data': (kit) => kit.transport.places.set(n3, restored(founding, 'n3')),
}
for (const [how, end] of Object.entries(endings)) {
  test(`the wait ends when the restored member ${how}`, async () => {
    const kit = await startedBeside(restored())
    await kit.advance(3000)
    kit.transport.places.clear()
    end(kit)
    await kit.advance(3000)
    assert.deepEqual([hasStood(kit), adviceOf(kit)], [true, undefined])
  })
}

test('a member with the name of the restored node ends the wait only when that node falls silent', async () => {
  const formerN3 = 'former-n3.test:4000'
  const kit = new NodeKit({ discovery: { founding, addresses: [formerN3] } })
  kit.clock.wallMs = todayMs
  kit.transport.places.set(formerN3, restored())
  await kit.finish(kit.node.start())
  await kit.advance(longMs)
  assert.equal(hasStood(kit), false)
  kit.transport.places.clear()
  await kit.advance(5000)
  assert.equal(hasStood(kit), true)
})

test('a member that waits gives no advice to give up data while a connected member has a leader', async () => {
  const kit = await startedBeside(restored())
  await kit.advance(500)
  await kit.receive(memberReport('n2', { leader: 'n2' }))
  assert.equal(kit.node.status().otherCluster?.isRestore, undefined)
})

test('a survivor that has lost its leader before the recovery waits, although it has not restarted', async () => {
  const kit = await follower({ discovery })
  await kit.advance(longMs)
  restoreBeside(kit)
  await kit.advance(3000)
  kit.forget()
  await kit.advance(longMs)
  assert.equal(hasStood(kit), false)
})

test('a follower that has had a leader beside the restore stands when it loses that leader', async () => {
  const kit = await follower({ discovery })
  restoreBeside(kit, restored({ after: begunAt(todayMs + 30_000) }))
  await kit.advance(longMs)
  assert.equal(hasStood(kit), true)
})

test('a leader beside a restore keeps leading, and writes one entry as soon as its clock has passed the restore', async () => {
  const kit = await leader({ discovery })
  await kit.advanceAnswered(2000, 'n2', 'n3')
  const before = kit.lastIndex
  restoreBeside(kit, restored({ after: begunAt(todayMs + 5000) }))
  await kit.advanceAnswered(3000, 'n2')
  assert.equal(kit.lastIndex, before)
  for (const aheadMs of [6000, 7000]) {
    kit.clock.wallMs = todayMs + aheadMs
    await kit.advanceAnswered(3000, 'n2')
    assert.deepEqual([kit.lastIndex, kit.node.leader()?.self], [before + 1, true])
  }
})

// Seed 757096511 of the simulator: the entry had no deadline, and waited for any tick.
test('after a rival restore, one entry is due as soon as the clock passes the time of that restore', () => {
  const after = begunAt(todayMs + 5000)
  const lastTimes = { timestampMs: todayMs }
  const core = { raft: { log: { lastTimes } }, unixMs: () => timeOfBeginning(after) - 70 }
  const recorder = new RestoreRecorder(core as never, { others: [{ after }] } as never, () => assert.fail('too early'))
  recorder.tick(1000)
  assert.equal(recorder.dueMs(1000), 1070)
  lastTimes.timestampMs = timeOfBeginning(after)
  assert.equal(recorder.dueMs(1000), Number.POSITIVE_INFINITY)
})

test('a restored node does not advise its own reset until the old members have a leader', async () => {
  const own = { digest: 'b6', after: begunAt(todayMs - 1000) }
  const kit = new NodeKit({ voters: ['n1'], discovery: { founding: own, addresses: [n2, n3] } })
  const answer = (hasQuorum: boolean) => {
    const cluster = { voters: 3, configurationIndex: 0, hasQuorum, last: null }
    kit.transport.places.set(n2, { type: 'member', id: 'n2', founding, cluster })
    kit.transport.places.set(n3, { type: 'member', id: 'n3', founding, cluster })
  }
  answer(false)
  await kit.finish(kit.node.start())
  await kit.advance(2500)
  assert.deepEqual([kit.node.leader(), adviceOf(kit)], [null, 'Keep all data, and look again in a few seconds.'])
  await kit.advance(longMs)
  assert.equal(kit.node.leader()?.self, true)
  assert.match(
    adviceOf(kit) ?? '',
    /^To bring n2 into this cluster.* to undo, stop all nodes.* `raft-sidecar recover DATA_DIR\/old-TIME --replace`/,
  )
  answer(true)
  await kit.advance(2000)
  assert.match(adviceOf(kit) ?? '', /^To bring n1 into it, stop n1, run `raft-sidecar reset`/)
})
