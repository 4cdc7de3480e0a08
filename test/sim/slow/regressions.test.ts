// Bugs that the simulator found, each as a test of its own. The history of a seed changes with the code that draws from
// it, but these tests stay.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import { ProposalError } from '../../../src/server/base/errors.ts'
import type { TransportEvents } from '../../../src/server/node/ports.ts'
import type { Save } from '../../../src/server/raft/work.ts'
import { noApplication, withCommand } from '../../../src/server/store/application.ts'
import { accepted, appendEntries, founding as foundingOf, logOf } from '../../tools/raft/kit/entries.ts'
import { leader } from '../../tools/raft/kit/roles.ts'
import { TestNode } from '../../tools/raft/kit/test-node.ts'
import { newest, set } from '../../tools/store/driven-store.ts'
import { textOf } from '../../tools/store/store-kit.ts'
import { watchOutpaced } from '../gaining.ts'
import { Invariants } from '../invariants/invariants.ts'
import { differenceOf, ReferenceStore } from '../invariants/reference-store.ts'
import type { Member } from '../member.ts'
import { ModelApplication } from '../model/application.ts'
import { calmProfile, Scene } from '../scene.ts'
import { rejectedMark } from '../world/application.ts'
import { Network } from '../world/network.ts'
import { batches, damage } from '../world/rot.ts'
import { Owner, World } from '../world/world.ts'

// Seed 288: n1 led term 1, and later term 3. n2 received a late heartbeat of term 1 and refused it in term 3, with the
// round of term 1. n1 took the refusal for an answer to a round of term 3. So the leader stepped down, or answered a
// read without a quorum.
test('a leader does not count a refusal of its message from an earlier term as an answer in its current term', () => {
  const late = appendEntries({ from: 'n1', to: 'n2', term: 1, round: 15 })
  const voter = new TestNode({ id: 'n2', currentTerm: 3, votedFor: 'n1' })
  voter.receive(late)
  const [refusal] = voter.takeSentOf('AppendEntriesResponse')
  assert.ok(refusal !== undefined && !refusal.success)
  const again = leader({ currentTerm: 2 })
  assert.equal(again.raft.currentTerm, 3)
  again.receive(refusal)
  assert.equal(again.role, 'leader')
  assert.equal(again.raft.holdsQuorum(again.clock.nowMs), false)
})

// Seed 902348, a false alarm of the checker: n1 was paused, and then acknowledged an entry to n2 as the leader of
// term 2. n2 was already a follower in term 3, and had replaced the entry.
test('an acknowledgement that reaches a former leader is not compared with its current log', () => {
  const world = new World(1, null)
  // The simulated time must be later than the times of the entries.
  world.nowMs = 1000
  const founding = foundingOf(['n1', 'n2', 'n3']).configuration
  const invariants = new Invariants(world, { founding, application: null })
  const save = (id: string, number: number, term: number, votedFor: string | null) => {
    const one: Save = { id: number, hardState: { currentTerm: term, votedFor }, snapshot: null, entries: logOf([term]) }
    invariants.issued(id, one)
    invariants.saved(id, one, null)
  }
  save('n2', 1, 2, 'n2')
  invariants.sent(appendEntries({ from: 'n2', to: 'n1', term: 2, entries: logOf([2]) }))
  save('n1', 1, 2, 'n2')
  const acknowledgement = { ...accepted(2, 1, 'n1'), to: 'n2' }
  invariants.sent(acknowledgement)
  assert.equal(world.violation, null)
  save('n3', 1, 3, 'n3')
  invariants.sent(appendEntries({ from: 'n3', to: 'n2', term: 3, entries: logOf([3]) }))
  save('n2', 2, 3, null)
  invariants.sent(acknowledgement)
  assert.equal(world.violation, null)
})

// Seed 973440371, a false alarm of the simulated network: a leader took a node of the previous release for an upgraded
// one, and raised the cluster version too early. The other node had begun to stop before the news of the connection
// arrived.
test('a node knows the version of a peer that stops during the handshake', async () => {
  const world = new World(1, null)
  const pace = { latencyMs: 1, jitterMs: 1, bytesPerMs: 1000, bulkBytesPerMs: 1000 }
  const ignore = () => {}
  const network = new Network(
    world,
    world.random('network'),
    { ...pace, refusesStrangers: false },
    { sent: ignore, received: ignore, accepted: ignore },
  )
  const transports = new Map(
    [['n1', floorVersion + 1] as const, ['n2', floorVersion] as const].map(([id, version], i) => {
      network.add(id, id)
      return [id, network.transport({ id, owner: new Owner(id, i + 1), version, cluster: () => null })]
    }),
  )
  const versions: (number | null | undefined)[] = []
  for (const [id, transport] of transports) {
    const greeted = async () => {
      if (id === 'n1') await transports.get('n2')?.close()
      return null
    }
    const peerUp = () => id === 'n1' && versions.push(transport.peers()[0]?.version)
    transport.setMembers(foundingOf(['n1', 'n2']).configuration.members)
    void transport.start({
      standing: ignore,
      testimony: ignore,
      testified: () => null,
      greeted,
      peerUp,
      peerDown: ignore,
    } as unknown as TransportEvents)
  }
  // See drain.ts: the world runs only in a macrotask.
  await new Promise<void>((resolve) => {
    setImmediate(() => {
      world.run(1000, () => versions.length > 0)
      resolve()
    })
  })
  assert.deepEqual(versions, [floorVersion])
})

// Seeds 591201100 and 591201854, a false alarm of the checker: it did not know that a large snapshot waits.
test('a log may stay long after a large snapshot, until it has grown by the size of that snapshot', () => {
  const calm = calmProfile(1)
  const settings = { raft: { ...calm.raft, maxLogEntries: 0 }, snapshots: { ...calm.snapshots, threshold: 2 } }
  return Scene.play({ ...calm, ...settings }, (scene) => {
    const leader = scene.untilManaged()
    const logLengthAfter = (writes: number, valueBytes: number) => {
      for (let count = 0; count < writes; count++) assert.ok(scene.result(scene.write(leader, valueBytes)))
      scene.run(5000)
      assert.ok(leader.hasCompacted())
      const { firstIndex = 0, lastIndex = 0 } = leader.node?.status() ?? {}
      return lastIndex - firstIndex + 1
    }
    logLengthAfter(10, 10_000)
    scene.result(leader.node?.takeSnapshot())
    assert.equal(logLengthAfter(10, 10), 10)
    assert.ok(logLengthAfter(10, 10_000) < 10)
  })
})

// A limit: see "Availability" in docs/reference/limits.md. The link carries five entries a second, and the cluster
// writes as many. The simulator excuses the missing locks of that voter's clients, and no others.
test('a voter whose link carries no more than the cluster writes opens no session until the writes end', () => {
  const calm = calmProfile(3)
  return Scene.play({ ...calm, raft: { ...calm.raft, maxInFlightMessages: 1, maxMessageBytes: 1 } }, (scene) => {
    const leader = scene.untilManaged()
    const [slow, other] = scene.members.filter((member) => member !== leader) as [Member, Member]
    scene.network.clog(leader.id, slow.id, 200)
    for (let count = 0; count < 60; count++) assert.ok(scene.result(scene.write(leader)))
    let isWriting = true
    const write = () => {
      void scene.write(leader)
      if (isWriting) scene.world.after(scene.world.nature, 200, write)
    }
    write()
    const [outpaced, withWideWindow] = [watchOutpaced(scene, 1), watchOutpaced(scene, 64)]
    const excusedAfter = (seconds: number) => {
      for (let left = seconds; left > 0; left--) {
        outpaced()
        assert.deepEqual(withWideWindow(), [])
        scene.run(1000)
      }
      return outpaced()
    }
    assert.deepEqual(excusedAfter(45), [])
    assert.deepEqual(excusedAfter(15), [slow.id])
    const open = ({ node }: Member, id: string) => scene.result(node?.sessions.open(id, null, 5000)).ok
    assert.throws(() => open(slow, 'first'), ProposalError)
    assert.ok(open(other, 'second'))
    isWriting = false
    scene.until('the voter has caught up', () => slow.isAt(scene.invariants.commitIndex))
    assert.ok(open(slow, 'third'))
    assert.deepEqual(excusedAfter(10), [])
  })
})

// Seed 16, a false alarm of the model: it freed the room of a job's wish only at the end of the entry. So it expected
// the store to record other lost attempts than it did.
test('the model knows which lost attempts a nearly full store records, after a job has gone to the back', () => {
  const recorded = new Set<number>()
  for (let spareBytes = -400; spareBytes <= 1000; spareBytes += 20) {
    const kit = newest('s')
    kit.transact([set('ballast', { json: `"${'x'.repeat(10_000)}"` })])
    kit.work('s', 2)
    for (const id of ['a', 'b']) kit.add(id)
    kit.transact([{ op: 'update-job', queue: 'q', id: 'a', toBack: true }])
    kit.run({ op: 'limit-bytes', maxBytes: Math.floor(((kit.store.sizeBytes + spareBytes) * 16) / 18) })
    kit.end('s')
    recorded.add(kit.job('a').runs.history.length + kit.job('b').runs.history.length)
    const reference = new ReferenceStore({ violated: (rule, why) => assert.fail(`${rule}: ${why}`), reached: () => {} })
    for (const entry of kit.log) reference.apply(entry)
  }
  assert.deepEqual([...recorded], [0, 1, 2])
})

// Seed 951437160, a false alarm of the model: it expected the data in a failure job, because the store was not crowded.
// But the data took a quarter of the store, and another time-out of the same entry had taken the room first.
test('the model knows that a large failure job may lack its data after another time-out in the same entry', () => {
  const hasData = new Set<boolean>()
  for (let spareBytes = 2000; spareBytes <= 5000; spareBytes += 20) {
    const kit = newest('s')
    kit.configure({ attempts: 1, maxRunMs: 1000, onFailure: { queue: 'failures' } })
    kit.add('large', { json: `"${'x'.repeat(3000)}"` })
    kit.add('first', { priority: 1 })
    kit.work('s', 1)
    kit.pass(10)
    kit.work('s', 2)
    kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes + spareBytes })
    kit.pass(60_000)
    const [, failure] = kit.store.queues.get('failures')?.jobs.byState.waiting.all() ?? []
    hasData.add(failure?.json.includes('"data"') ?? assert.fail('no failure job'))
    const reference = new ReferenceStore({ violated: (rule, why) => assert.fail(`${rule}: ${why}`), reached: () => {} })
    for (const entry of kit.log) reference.apply(entry)
  }
  assert.deepEqual([...hasData], [false, true])
})

// Seed 610414500, a false alarm of the model: of two clients with the same time, it expired the other one.
test('the model knows that a further line of a batch does not make its client the newest one', async () => {
  const kit = newest()
  const [first, second] = ['~first-client-0001', '~second-client-002']
  kit.run({ op: 'limit', maxKeys: 3 })
  for (const key of [`${first}.1.0/1`, `${second}.1.0`, `${first}.1.0/2`]) kit.apply({ kind: 'json', key })
  kit.clusterTimeMs += 60_000
  kit.run({ op: 'sweep' })
  const reference = new ReferenceStore({ violated: (rule, why) => assert.fail(`${rule}: ${why}`), reached: () => {} })
  for (const entry of kit.log) reference.apply(entry)
  const text = await textOf(kit.store)
  assert.deepEqual([text.includes(first), text.includes(second)], [false, true])
  assert.equal(differenceOf(text, reference), 'it lacks nothing, and has nothing instead')
})

// Seeds 445220775 and 610414550: a flood of messages kept them running, so they were never reported.
test('a history fails when its events never end, although its time passes', () =>
  Scene.play(calmProfile(1), (scene) => {
    const { world } = scene
    const flood = () => void world.after(world.nature, 0.001, flood)
    world.events = 4_999_000
    flood()
    assert.throws(() => scene.run(10), /a history ends/)
  }))

// Seed 911151481, a false alarm: the model began the repair of a member that was the source of another repair.
test('the model and the store both refuse a repair that would wait for a running one', () => {
  const model = new ModelApplication()
  let record = noApplication
  const repairs = [
    { member: 'n1', from: 'n2', begins: true },
    { member: 'n2', from: 'n3', begins: false },
    { member: 'n3', from: 'n1', begins: false },
    { member: 'n3', from: 'n2', begins: true },
    { member: 'n1', from: 'n4', begins: true },
  ]
  for (const [index, { member, from, begins }] of repairs.entries()) {
    const command = { op: 'repair', member, from } as const
    const changed = withCommand(record, command, { index, clusterTimeMs: 0 })
    record = changed ?? record
    assert.deepEqual([model.execute(command, index, 0).ok, changed !== null], [begins, begins])
    assert.deepEqual(model.instances, record.instances)
  }
})

// Seed 816468265, a false alarm: a snapshot took five seconds, so the next one came later than the checker waited.
test('the checker knows when the pause after a slow snapshot ends', () => {
  const calm = calmProfile(3)
  const short = { raft: { ...calm.raft, maxLogEntries: 0 }, snapshots: { ...calm.snapshots, threshold: 5 } }
  return Scene.play({ ...calm, ...short }, (scene) => {
    const leader = scene.untilManaged()
    const slow = scene.members.find((member) => member !== leader) ?? assert.fail()
    scene.result(slow.node?.takeSnapshot())
    scene.result(scene.write(slow))
    slow.disk.hungUntilMs = scene.world.nowMs + 5000
    scene.result(slow.node?.takeSnapshot())
    for (let count = 0; count < 10; count++) scene.result(scene.write(leader))
    scene.run(slow.snapshotRestMs - 1000)
    assert.equal(slow.hasCompacted(), false)
    scene.until('the log is compacted', () => slow.hasCompacted(), 2000)
  })
})

test('a node that is cut off from the majority does not call its backup confirmed', () =>
  Scene.play(calmProfile(3), (scene) => {
    const leader = scene.untilManaged()
    const alone = scene.members.find((member) => member !== leader) ?? assert.fail()
    assert.equal(scene.result(alone.node?.openBackup()).unconfirmedAfter, null)
    for (const { id } of scene.members) if (id !== alone.id) scene.network.block(id, alone.id, true)
    assert.ok(scene.result(scene.write(leader)))
    scene.result(alone.requestSnapshot(true).then(() => true))
    assert.ok(scene.result(alone.node?.openBackup()).unconfirmedAfter)
  }))

// Seed 438704358: a voter served nothing for as long as its link to the leader was broken.
for (const isReset of [false, true]) {
  test(`leadership moves once when the leader's link to a voter ${isReset ? 'closes' : 'falls silent'}`, () =>
    Scene.play(calmProfile(3), (scene) => {
      const leader = scene.untilManaged()
      const [bridge, cutOff] = scene.members.filter((member) => member !== leader)
      assert.ok(bridge && cutOff)
      const term = leader.node?.currentTerm ?? assert.fail()
      scene.network.block(leader.id, cutOff.id, true)
      scene.network.block(cutOff.id, leader.id, true)
      if (isReset) scene.network.reset(leader.id, cutOff.id)
      scene.until('the third voter leads', () => scene.leader === bridge)
      scene.run(90_000)
      for (const member of scene.members) assert.ok(scene.result(scene.write(member)), member.id)
      assert.equal(bridge.node?.currentTerm, term + 1)
    }))
}

test('a voter that falls silent for all others moves no leadership', () =>
  Scene.play(calmProfile(3), (scene) => {
    const leader = scene.untilManaged()
    const silent = scene.members.find((member) => member !== leader) ?? assert.fail()
    const term = leader.node?.currentTerm
    // Its last report to the third voter says that it has no leader.
    scene.network.block(leader.id, silent.id, true)
    scene.run(5000)
    for (const { id } of scene.members) scene.network.block(silent.id, id, true)
    scene.run(40_000)
    assert.equal(scene.leader?.node?.currentTerm, term)
  }))

// Seed 416734421, a false alarm of the checker: it judged the answer of a process that had exited.
test('a skip that finds the log damaged ends its node, and counts as unanswered', () => {
  const calm = calmProfile(3)
  const app = {
    memory: 'durable',
    lacksPositionHook: false,
    offersSnapshots: true,
    rejectedShare: 1,
    rejecting: 'all',
  } as const
  return Scene.play({ ...calm, app, raft: { ...calm.raft, maxCachedBytes: 0 } }, (scene) => {
    const member = scene.untilManaged()
    const { disk, id, node } = member
    const payload = Buffer.from(JSON.stringify({ op: 'set', key: 'a', value: rejectedMark }))
    scene.result(node?.proposeCommitted({ kind: 'json', payload }, 5000))
    scene.until('the command is rejected', () => Boolean(node?.status().application?.rejected))
    assert.ok(scene.result(scene.write(member)))
    scene.run(100)
    for (const batch of batches(disk, `/${id}`)) damage(disk, `/${id}`, batch, null)
    assert.ok(member.isRunning)
    scene.result(member.lookAtRejected().then(() => true))
    assert.ok(member.hasRefused)
  })
})
