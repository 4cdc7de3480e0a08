// Bugs of fleets that the simulator found, each as a short script.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion } from '../../../../src/common/cluster-version.ts'
import { isMember, isVoter } from '../../../../src/server/raft/configuration.ts'
import { Coordination } from '../../coordination/coordination.ts'
import { isApplied, Stage } from '../../coordination/stage.ts'
import { watchGaining } from '../../gaining.ts'
import type { Member } from '../../member.ts'
import { problemsOf } from '../../problems.ts'
import { calmProfile, Scene } from '../../scene.ts'
import { leaveTogether } from '../leaving.ts'

// The learner stopped fetching as soon as its source named the leader, because its own log still said that the leader
// sends it everything.
test('a learner that has missed the change to managed voters receives a snapshot that takes long', () => {
  const calm = calmProfile(4)
  const snapshots = { threshold: 10, bytesPerSecond: 1000, chunkBytes: 1024 }
  return Scene.play({ ...calm, learners: 1, snapshots, raft: { ...calm.raft, maxLogEntries: 0 } }, (scene) => {
    const learner = scene.members[3] as Member
    scene.watchers.push({
      committed: () => scene.invariants.model.version >= floorVersion && !scene.isHealed && learner.crash(),
    })
    const leader = scene.untilManaged()
    const write = () => scene.world.soon(scene.world.nature, () => void scene.write(leader))
    for (let count = 0; count < 100; count++) {
      write()
      scene.run(100)
    }
    scene.isHealed = true
    const index = scene.invariants.commitIndex
    learner.start()
    scene.until('the learner catches up', () => learner.isAt(index), 20_000)
  })
})

// The member asked only the nodes to which it was connected: the leader and its source.
test('a member without a vote gets a result that only another such member knows', () => {
  const app = {
    memory: 'durable',
    lacksPositionHook: false,
    offersSnapshots: true,
    rejectedShare: 0,
    rejecting: 'all',
  } as const
  return Scene.play({ ...calmProfile(5), learners: 2, app }, (scene) => {
    const [asking, knowing] = scene.members.slice(3) as [Member, Member]
    const command = { kind: 'json', key: 'once', payload: Buffer.from('{"op":"set","key":"a","value":1}') } as const
    const propose = ({ node }: Member) => scene.result(node?.propose(command, 5000))
    const { index, result } = propose(scene.untilManaged())
    scene.until('every member has applied it', () => scene.members.every((member) => member.knows(index)))
    for (const member of scene.members.filter((each) => each !== knowing)) {
      member.crash()
      member.start()
    }
    scene.run(20_000)
    assert.deepEqual(
      scene.members.filter((member) => member.knows(index)),
      [knowing],
    )
    assert.deepEqual(propose(asking).result, result)
  })
})

// Seed 445221098: when the member left the last silent source, it had forgotten the first one, and began again.
test('a member without a vote gets the log from the leader when all followers ignore it', () =>
  Scene.play({ ...calmProfile(6), learners: 1 }, (scene) => {
    const learner = scene.members[5] as Member
    const leader = scene.untilManaged()
    scene.run(6000)
    for (const { id } of scene.members) if (id !== leader.id) scene.network.clog(learner.id, id, 3_600_000)
    scene.run(2000)
    for (let round = 0; round < 3; round++) {
      assert.ok(scene.result(scene.write(leader)))
      const index = scene.invariants.commitIndex
      scene.until('the learner catches up', () => learner.isAt(index), 60_000)
      scene.run(20_000)
    }
  }))

// A member without a vote passes on entries, but names no leader. So it must not remain the source of another one.
test('members without a vote return to the voters after a long time without a leader', () =>
  Scene.play({ ...calmProfile(9), learners: 6 }, (scene) => {
    const [voters, learners] = [scene.members.slice(0, 3), scene.members.slice(3)]
    scene.untilManaged()
    scene.run(6000)
    const separate = (isBlocked: boolean) => {
      for (const from of voters)
        for (const to of voters) if (from !== to) scene.network.block(from.id, to.id, isBlocked)
    }
    separate(true)
    scene.run(20_000)
    separate(false)
    scene.until('there is a leader', () => scene.leader !== undefined)
    const hasLeader = () => learners.every(({ node }) => node?.leader())
    for (let count = 0; count < 30 && !hasLeader(); count++) {
      scene.result(scene.write(voters[0] as Member))
      scene.run(500)
    }
    assert.ok(hasLeader())
  }))

// Seed 133974049: the member waited for a word from the silent voters, which send nothing unless it asks.
test('a member without a vote returns to the voters after lost requests, although no connection has ended', () =>
  Scene.play({ ...calmProfile(5), learners: 2 }, (scene) => {
    const [learner, other] = scene.members.slice(3) as [Member, Member]
    const leader = scene.untilManaged()
    const writeFor = (seconds: number) => {
      for (let second = 0; second < seconds; second++) {
        assert.equal(scene.result(scene.write(leader)), true)
        scene.run(1000)
      }
    }
    scene.run(6000)
    scene.network.isLost = ({ type, from, to }) => type === 'FetchEntries' && from === learner.id && to !== other.id
    writeFor(90)
    assert.equal(learner.node?.status().members.find(({ self }) => self)?.report?.source, other.id)
    scene.network.heal()
    writeFor(15)
    assert.equal(scene.result(scene.write(learner)), true)
  }))

// The member left each source after three seconds of silence, and ignored the answer when it arrived.
test('a member without a vote catches up although each answer takes four seconds', () =>
  Scene.play({ ...calmProfile(4), learners: 1 }, (scene) => {
    const learner = scene.members[3] as Member
    const leader = scene.untilManaged()
    scene.run(6000)
    learner.crash()
    assert.ok(scene.result(scene.write(leader)))
    for (const { id } of scene.members) scene.network.clog(id, learner.id, 4000)
    const index = scene.invariants.commitIndex
    learner.start()
    scene.until('the learner catches up', () => learner.isAt(index))
  }))

// Seed 581202800: the time for the balance was over when such a member had 521 of 540 entries.
test('a member that gets one entry in each slow message joins in the end, and gains no time while it stands still', () => {
  const calm = calmProfile(3)
  return Scene.play({ ...calm, raft: { ...calm.raft, maxMessageBytes: 1, maxInFlightMessages: 1 } }, (scene) => {
    const leader = scene.untilManaged()
    for (let count = 0; count < 150; count++) assert.ok(scene.result(scene.write(leader)))
    void scene.operator.add('w4', scene.world.random('newcomer'))
    scene.until('the newcomer is added', () => scene.members.length === 4)
    const newcomer = scene.members[3] as Member
    const delay = (ms: number) => {
      for (const { id } of scene.members) scene.network.clog(id, newcomer.id, ms)
    }
    delay(200)
    newcomer.start()
    const isGaining = watchGaining(scene, ({ role }) => role === 'joining')
    scene.until('it gains', isGaining)
    newcomer.crash()
    scene.run(1000)
    assert.equal(isGaining(), false)
    newcomer.start()
    const isJoining = () => scene.invariants.configuration.members.some(({ role }) => role === 'joining')
    scene.await('it joins', 10_000, () => (isJoining() ? 'it is still joining' : null), isGaining)
    assert.equal(scene.world.violation, null)
  })
})

// Seed 611201300: 17 of 18 machines had left when the time of the last one was over.
test('a member may give up at the end of a line of leaving members, but not while the line stands still', () =>
  Scene.play({ ...calmProfile(22), learners: 19 }, (scene) => {
    const leader = scene.untilManaged()
    scene.run(5000)
    const [alone, ...line] = scene.members.slice(3) as [Member, ...Member[]]
    const waitMs = 5 * calmProfile(1).raft.electionTimeoutMaxMs
    for (const { id } of scene.members.slice(0, 3)) scene.network.clog(leader.id, id, 700)
    leaveTogether(scene.world, line)
    scene.run(waitMs + 500)
    const listed = line.filter(({ id }) => isMember(scene.invariants.configuration, id))
    assert.ok(listed.length > 0 && listed.length < line.length, `${listed.length} are listed`)
    for (const { id } of scene.members) scene.network.clog(alone.id, id, 2 * waitMs)
    leaveTogether(scene.world, [alone])
    assert.throws(() => scene.run(2 * waitMs), /machines leave in order/)
  }))

// Seed 621201028: the client of such a member could get no lock in time.
test('a member without a vote that gets one entry in each slow message gains until it has caught up', () => {
  const calm = calmProfile(4)
  return Scene.play({ ...calm, learners: 1, raft: { ...calm.raft, maxMessageBytes: 1 } }, (scene) => {
    const learner = scene.members[3] as Member
    const leader = scene.untilManaged()
    learner.crash()
    for (let count = 0; count < 150; count++) assert.ok(scene.result(scene.write(leader)))
    for (const { id } of scene.members) scene.network.clog(id, learner.id, 200)
    learner.start()
    const { commitIndex } = scene.invariants
    const startedMs = scene.world.nowMs
    const isGaining = watchGaining(scene, ({ role }) => role !== 'voter')
    scene.await('it catches up', 10_000, () => (learner.isAt(commitIndex) ? null : 'it lags'), isGaining)
    assert.deepEqual([scene.world.violation, scene.world.nowMs - startedMs > 10_000], [null, true])
    isGaining()
    scene.run(5000)
    assert.equal(isGaining(), false)
  })
})

// Seed 757096820: the member repeated requests whose answers were on their way, so the link carried entries twice.
test('a member without a vote stops asking twice when each batch of entries takes seconds', () => {
  const calm = calmProfile(4)
  return Scene.play({ ...calm, learners: 1, raft: { ...calm.raft, maxMessageBytes: 20_000 } }, (scene) => {
    const learner = scene.members[3] as Member
    const leader = scene.untilManaged()
    // At first, the leader itself still sends the log to the learner.
    scene.run(30_000)
    const writes = 400
    let sent = 0
    scene.watchers.push({
      sent(message) {
        if (message.type === 'CommittedEntries') sent += message.entries.length
      },
    })
    for (const { id } of scene.members) scene.network.clog(id, learner.id, 2000)
    for (let count = 0; count < writes; count++) assert.ok(scene.result(scene.write(leader, 1000)))
    // A write through the member makes it repeat its open request as an eager one.
    const call = () => {
      void scene.write(learner, 1)
      if (sent < writes) scene.world.after(scene.world.nature, 7000, call)
    }
    call()
    scene.until('the learner has caught up', () => learner.isAt(scene.invariants.commitIndex), 200_000)
    assert.ok(sent >= writes && sent < 1.2 * writes, `${sent} entries were sent`)
  })
})

// Seed 757096820: the leader sent the log to the newcomer, which also fetched it, and the link could not carry both.
test('a newcomer becomes a voter although the writes use most of its bandwidth', () => {
  const calm = calmProfile(2)
  return Scene.play({ ...calm, raft: { ...calm.raft, maxMessageBytes: 50_000 } }, (scene) => {
    const leader = scene.untilManaged()
    for (let count = 0; count < 100; count++) assert.ok(scene.result(scene.write(leader, 1000)))
    const write = () => {
      void scene.write(leader, 1000)
      scene.world.after(scene.world.nature, 220, write)
    }
    write()
    void scene.operator.add('w3', scene.world.random('newcomer'))
    scene.until('the newcomer is added', () => scene.members.length === 3)
    const newcomer = scene.members[2] as Member
    for (const { id } of scene.members) scene.network.narrow(id, newcomer.id, 10)
    // The newcomer must fetch from the leader, so that both streams share one link.
    for (const { id } of scene.members.slice(0, 2)) if (id !== leader.id) scene.network.block(id, newcomer.id, true)
    newcomer.start()
    scene.until('it votes', () => isVoter(scene.invariants.configuration, newcomer.id), 300_000)
  })
})

// Seed 757098050, a false alarm of the checker: it judged by the clock of one member, which was 77 s behind.
test('one late clock does not count as a frozen time', () =>
  Scene.play(calmProfile(3), (scene) => {
    scene.untilManaged()
    const [late, ...others] = scene.members as [Member, ...Member[]]
    const coordination = new Coordination(new Stage(scene.world, scene.members, scene.invariants), scene.network)
    scene.watchers.push(coordination.beliefs)
    coordination.start({ ...calmProfile(3), faults: new Set() })
    coordination.heal()
    late.clock.jump(-77_000)
    coordination.complete([late, ...others], { isGaining: () => false, outpaced: () => [] })
    assert.equal(scene.world.violation, null)
  }))

// Seed 610414550: each call of the machine began another order, until these filled the links to the leader.
test('a member asks for the return of a departed machine with one order at a time', () =>
  Scene.play({ ...calmProfile(4), learners: 1 }, (scene) => {
    const departed = scene.members[3] as Member
    const leader = scene.untilManaged()
    scene.run(6000)
    leaveTogether(scene.world, [departed])
    scene.until('it has left', () => !departed.isRunning)
    const orders = new Set<string>()
    scene.watchers.push({
      sent: (message) => message.type === 'MembersRequest' && orders.add(`${message.from} ${message.requestId}`),
    })
    scene.network.block(departed.id, leader.id, true)
    for (const { id } of scene.members.slice(0, 3)) scene.network.clog(id, leader.id, 900)
    departed.switchOn()
    departed.start()
    scene.run(800)
    assert.ok(orders.size > 0 && orders.size <= 2, `two followers have sent ${orders.size} orders`)
    scene.network.heal()
    scene.until('it has returned', () => isMember(scene.invariants.configuration, departed.id))
  }))

// Seed 188620696: the leader's report no longer named the lost member, and the entry about it came a second later.
test('a member without a vote never says that all is well while the leader marks another one as lost', () =>
  Scene.play({ ...calmProfile(5), learners: 2 }, (scene) => {
    const [watching, dead] = scene.members.slice(3) as [Member, Member]
    scene.untilManaged()
    scene.run(6000)
    dead.switchOff()
    const shown = () => (watching.node === null ? [] : problemsOf(watching.node).map(({ name }) => name))
    scene.until('the member is missed', () => shown().includes('member-unreachable'))
    scene.run(40_000)
    watching.clock.latenessMs = 2000
    scene.world.run(scene.world.nowMs + 60_000, () => shown().length === 0 || shown().includes('member-lost'))
    assert.ok(shown().includes('member-lost'), 'it says that all is well')
  }))

test('a member without a vote shows a problem while a voter of an idle cluster cannot send', () =>
  Scene.play({ ...calmProfile(4), learners: 1 }, (scene) => {
    const leader = scene.untilManaged()
    const learner = scene.members[3] as Member
    scene.run(6000)
    const source = learner.node?.status().members.find(({ self }) => self)?.report?.source
    const mute = scene.members.find(({ id }) => id !== leader.id && id !== source) as Member
    for (const { id } of scene.members) scene.network.block(mute.id, id, true)
    const shown = () => learner.node && problemsOf(learner.node).map(({ name, member }) => `${name} ${member}`)
    for (const afterMs of [10_000, 60_000]) {
      scene.run(afterMs)
      assert.deepEqual(shown(), [`member-unreachable ${mute.id}`])
    }
    for (const { id } of scene.members) scene.network.block(mute.id, id, false)
    scene.until('all is well again', () => shown()?.length === 0, 10_000)
  }))

// Seed 188619700, an overload by the simulated clients: they repeated 13 commands per second, and 9 were committed.
test('clients that repeat their commands all get an answer from a cluster that commits five entries per second', () => {
  const calm = calmProfile(3)
  return Scene.play({ ...calm, raft: { ...calm.raft, maxMessageBytes: 1, maxInFlightMessages: 4 } }, (scene) => {
    const { world, members, invariants } = scene
    const member = scene.untilManaged()
    for (const { id } of members) scene.network.clog(member.id, id, 200)
    const stage = new Stage(world, members, invariants)
    stage.isHealed = true
    let answered = 0
    for (let client = 0; client < 60; client++) {
      scene.run(50)
      void stage
        .insist({ member, owner: world.nature }, { op: 'sweep' }, () => true)
        .then((answer) => (answered += Number(isApplied(answer))))
    }
    scene.until('all have an answer', () => answered === 60, 180_000)
  })
})
