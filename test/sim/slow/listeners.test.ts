// Which part of the log a cluster keeps for its listeners, what `wait=delivered` answers, and that no fork or skip
// takes commands from a listener in silence.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import type { ProposalError } from '../../../src/server/base/errors.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import { versionCommand } from '../floor/old-data.ts'
import { command, propose, restart } from '../instances/kit.ts'
import type { Host } from '../listeners/operator.ts'
import { checkQuietListeners } from '../listeners/quiet.ts'
import type { Member } from '../member.ts'
import { problemsOf as allProblemsOf } from '../problems.ts'
import type { Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'

/** The script gets the leader first. Each listener has a first command. */
function play(script: (scene: Scene, ...hosts: Host[]) => void, change: Partial<Profile> = {}): Promise<void> {
  const calm = calmProfile(change.members ?? 3)
  const short = { raft: { ...calm.raft, maxLogEntries: 2 }, snapshots: { ...calm.snapshots, threshold: 10 } }
  return Scene.play({ ...calm, ...short, listener: 'plain', ...change }, (scene) => {
    const leader = scene.untilManaged()
    untilDelivered(scene, propose(scene, leader).index)
    script(scene, ...([leader, ...scene.members.filter((member) => member !== leader)] as Host[]))
  })
}

function proposeMany(scene: Scene, through: Member): number {
  const last = Math.max(...Array.from({ length: 40 }, () => propose(scene, through).index))
  scene.run(12_000)
  return last
}

function untilDelivered(scene: Scene, index: number): void {
  scene.until('all listeners have the command', () =>
    scene.members.every(({ listener }) => listener?.position === index),
  )
}

function problemsOf({ node }: Member): string[] {
  return allProblemsOf(node ?? assert.fail()).map(({ name, what }) => `${name}: ${what}`)
}

function isShort({ node }: Member): boolean {
  const { firstIndex = 0, lastIndex = Infinity } = node?.status() ?? {}
  return lastIndex - firstIndex < 15
}

test('the log stays for an absent member across restarts of the others, and shrinks when it has caught up', () =>
  play((scene, leader, follower, absent) => {
    absent.losePower()
    proposeMany(scene, leader)
    for (const member of [leader, follower]) {
      member.losePower()
      member.start()
    }
    // After a boot, the two wait for the absent voter.
    scene.run(30_000)
    const last = proposeMany(scene, scene.untilManaged())
    for (const member of [leader, follower])
      assert.match(problemsOf(member).join(), new RegExp(`log-grows: .* for the listener of ${absent.id}`))
    absent.start()
    untilDelivered(scene, last)
    assert.equal(absent.listener.hasMissed, false)
    scene.until('the logs are short', () => scene.members.every(isShort))
    assert.deepEqual(scene.members.flatMap(problemsOf), [])
  }))

test('a member that reaches a follower, but not the leader, is named as holding the log', () =>
  play((scene, leader, follower, cutOff) => {
    scene.network.block(leader.id, cutOff.id, true)
    scene.network.block(cutOff.id, leader.id, true)
    proposeMany(scene, leader)
    assert.match(problemsOf(follower).join(), new RegExp(`log-grows: .* for the listener of ${cutOff.id}`))
  }))

// Seed 332015501: a follower has no connection to a lost member, and named it only after a minute.
test('every node names a member that holds the log as soon as that member is lost', () => {
  const calm = calmProfile(4)
  const raft = { ...calm.raft, maxLogEntries: 2, replaceAfterMs: 5000 }
  const profile = { ...calm, learners: 1, raft, snapshots: { ...calm.snapshots, threshold: 10 } }
  return Scene.play({ ...profile, listener: 'plain' }, (scene) => {
    const leader = scene.untilManaged()
    untilDelivered(scene, propose(scene, leader).index)
    scene.run(10_000)
    const absent = scene.members[3] as Member
    absent.losePower()
    proposeMany(scene, leader)
    for (const member of scene.members.slice(0, 3))
      assert.match(problemsOf(member).join(), new RegExp(`log-grows: .* for the listener of ${absent.id}`), member.id)
  })
})

// test:faults, seed 142295380: between its start and its first attempt, the node said that all is well.
test('a restarted node reports the commands that wait for its listener, before its first attempt has ended', () =>
  play((scene, leader, follower) => {
    follower.crash()
    const last = proposeMany(scene, leader)
    follower.listener.delayMs = 3000
    follower.start()
    scene.until('its store has caught up', () => (follower.node?.appliedIndex('store') ?? 0) >= last)
    scene.run(1000)
    for (const member of [leader, follower])
      assert.match(problemsOf(member).join(), /listener-behind: .* has not caught up since its node started/)
    follower.listener.heal()
    untilDelivered(scene, last)
    scene.until('all is well', () => scene.members.flatMap(problemsOf).length === 0)
  }))

test('the removal of an absent member frees the log', () =>
  play((scene, leader, follower, absent) => {
    absent.losePower()
    proposeMany(scene, leader)
    assert.equal(isShort(follower), false)
    scene.result(leader.node?.changeMembers({ kind: 'remove', name: absent.id }, 5000, false))
    scene.until('the logs are short', () => isShort(leader) && isShort(follower))
  }))

test('a member that was lost for a day no longer holds the log, and its listener is told of the gap', () =>
  play((scene, leader) => {
    scene.grow(1)
    const absent = scene.members[3] as Host
    untilDelivered(scene, propose(scene, leader).index)
    absent.listener.inbox.hasMissed = false
    absent.losePower()
    proposeMany(scene, leader)
    scene.until(
      'it is lost',
      () => scene.invariants.configuration.members.some(({ lostAtMs }) => lostAtMs !== undefined),
      100_000,
    )
    assert.equal(isShort(leader), false)
    scene.world.suspendedMs += 25 * 3_600_000
    scene.until('it has departed', () => scene.invariants.hasEverDeparted(absent.id))
    proposeMany(scene, scene.untilManaged())
    absent.start()
    scene.run(10_000)
    untilDelivered(scene, propose(scene, leader).index)
    assert.equal(absent.listener.hasMissed, true)
  }))

test('a listener is told of the gap when its node gets a snapshot because its disk went back', () =>
  play((scene, leader, copied, other) => {
    const copy = copied.disk.image()
    proposeMany(scene, leader)
    copied.listener.isDown = true
    proposeMany(scene, leader)
    // Only the leader has seen the acknowledgements, so it must not meet the copy.
    for (const member of [leader, copied]) member.crash()
    copied.forget(copy)
    copied.listener.isDown = false
    copied.start()
    scene.until('the other node leads', () => scene.leader === other, 100_000)
    const { index } = propose(scene, other)
    scene.until('the listener has the command', () => copied.listener.position === index)
    assert.equal(copied.listener.hasMissed, true)
    assert.match(problemsOf(copied).join(), /listener-missed/)
  }))

test('a failing listener moves no leader, and a command can be skipped without force while a member is down', () =>
  play((scene, leader, _follower, absent) => {
    absent.losePower()
    leader.listener.isDown = true
    const { index, result } = propose(scene, leader)
    scene.run(20_000)
    assert.deepEqual([result, scene.leader], [null, leader])
    assert.match(problemsOf(leader).join(), new RegExp(`listener-failing: .* stops at command ${index}`))
    scene.result(leader.node?.skip(index, 'plain', 5000))
    scene.until('the warning ends', () => !problemsOf(leader).join().includes('listener-'))
  }))

test('a nearly full disk frees the log, and the status warns of the gap for a day', () =>
  play((scene, leader, follower) => {
    follower.listener.isDown = true
    propose(scene, leader)
    scene.run(1000)
    proposeMany(scene, leader)
    follower.disk.isNearlyFull = true
    scene.until('its log is short', () => isShort(follower))
    assert.equal(isShort(leader), false)
    follower.listener.heal()
    untilDelivered(scene, propose(scene, leader).index)
    assert.equal(follower.listener.hasMissed, true)
    assert.match(problemsOf(follower).join(), /listener-missed/)
    follower.clock.wallOffsetMs = 24 * 3_600_000
    assert.doesNotMatch(problemsOf(follower).join(), /listener-missed/)
  }))

test('nearly full disks keep the commands while all listeners are down, and refuse new ones', () =>
  play((scene, ...hosts) => {
    const [leader, follower, dead] = hosts
    dead.listener.isDown = true
    for (const { disk } of hosts) disk.isNearlyFull = true
    const taken = proposeMany(scene, leader)
    scene.until('one dead listener holds no log', () => hosts.every(isShort))
    for (const { listener } of hosts) listener.isDown = true
    const keyed = { ...command(), key: 'before' }
    const acknowledged = [scene.result(leader.node?.proposeCommitted(keyed, 5000)).index]
    let refusal: ProposalError | undefined
    while (refusal === undefined && acknowledged.length < 100) {
      const proposal = leader.node?.proposeCommitted(command(), 5000).then(({ index }) => acknowledged.push(index))
      scene.result(proposal?.catch((error) => (refusal = error)))
      scene.run(200)
    }
    assert.deepEqual([refusal?.code, refusal?.outcome], ['storage-full', 'not_applied'])
    assert.match(problemsOf(leader).join(), /log-grows: .*commands that no listener has taken.*Start or fix a listener/)
    assert.equal(scene.result(leader.node?.proposeCommitted(keyed, 5000)).duplicate, true)
    for (let count = 0; count < 30; count++) scene.result(scene.write(leader))
    scene.run(12_000)

    // Only the listener returns that has missed the earlier commands.
    dead.listener.heal()
    scene.until('it has the last command', () => dead.listener.position === acknowledged.at(-1))
    assert.deepEqual(
      [...dead.listener.taken].filter((index) => index > taken),
      acknowledged,
    )
    scene.until('the logs are short', () => hosts.every(isShort))
    propose(scene, follower)
  }))

test('a leader whose disk is nearly full of untaken commands also refuses forwarded ones, but takes keys', () =>
  play((scene, ...hosts) => {
    const [leader, follower] = hosts
    leader.disk.isNearlyFull = true
    for (const { listener } of hosts) listener.isDown = true
    scene.run(12_000)
    let refusal: ProposalError | undefined
    for (let count = 0; refusal === undefined && count < 100; count++) {
      scene.result(follower.node?.proposeCommitted(command(), 5000).catch((error) => (refusal = error)))
      scene.run(200)
    }
    assert.deepEqual([refusal?.code, refusal?.outcome], ['storage-full', 'not_applied'])
    assert.match(String(refusal), /no listener has taken/)
    scene.result(scene.write(follower))
    follower.listener.heal()
    scene.run(10_000)
    propose(scene, follower)
  }))

test('a nearly full disk that has dropped the last taken command still delivers the next one', () =>
  play((scene, ...hosts) => {
    const [leader, , lagging] = hosts
    lagging.listener.isDown = true
    for (const { disk } of hosts) disk.isNearlyFull = true
    const taken = proposeMany(scene, leader)
    for (let count = 0; count < 40; count++) scene.result(scene.write(leader))
    scene.until('the command has left the log', () => (lagging.node?.status().firstIndex ?? 0) > taken)
    for (const { listener } of hosts) listener.isDown = true
    const { index } = propose(scene, leader)
    lagging.listener.heal()
    scene.until('the lagging listener has taken the command', () => lagging.listener.taken.has(index))
  }))

test('a skipped command that no listener has taken holds no log on a nearly full disk', () =>
  play((scene, ...hosts) => {
    const [leader] = hosts
    for (const { disk, listener } of hosts) {
      disk.isNearlyFull = true
      listener.isDown = true
    }
    scene.result(leader.node?.skip(propose(scene, leader).index, 'strict', 5000))
    for (let count = 0; count < 40; count++) scene.result(scene.write(leader))
    scene.run(12_000)
    scene.until('the logs are short', () => hosts.every(isShort))
    propose(scene, leader)
  }))

test('on a new machine, a listener that knows nothing of probes gets one, and loses no later command', () =>
  play(
    (scene, leader) => {
      proposeMany(scene, leader)
      for (let count = 0; count < 40; count++) scene.result(scene.write(leader))
      scene.run(5000)
      scene.grow(1)
      scene.run(30_000)
      assert.deepEqual(
        scene.members.map(({ listener }) => listener?.probes),
        [0, 0, 0, 1],
      )
      untilDelivered(scene, propose(scene, leader).index)
    },
    { isProbeAuto: true },
  ))

// Seed 656480276, a false alarm: the listener had the command, and only its node could not know that command's index.
test('a barrier may pass at position 0 after a listener without a position has refilled commands of old data', () => {
  const calm = calmProfile(3)
  const short = { raft: { ...calm.raft, maxLogEntries: 0 }, snapshots: { ...calm.snapshots, threshold: 1 } }
  const oldData = { commands: [versionCommand(since.listeners - 1), command()] }
  return Scene.play({ ...calm, ...short, oldData, listener: 'plain', probing: 'probes' }, (scene) => {
    const hosts = scene.members as Host[]
    for (const { listener, disk } of hosts) {
      listener.isDown = true
      disk.isNearlyFull = true
    }
    scene.until('a node leads', () => scene.members.some(({ node }) => node?.leader()?.self))
    const { node, listener } = hosts.find(({ node }) => node?.leader()?.self) ?? assert.fail()
    scene.run(20_000)
    const index = scene.invariants.lastTaken(scene.invariants.commitIndex)
    assert.ok(index > 0 && index < scene.invariants.model.indexOfVersion(since.listeners))
    listener.heal()
    const barrier = scene.result(node?.deliveredBarrier(30_000, 'read-index'))
    assert.deepEqual([barrier.position, listener.position], [0, index])
    listener.inbox.checkBarrier(barrier)
    scene.run(1)
  })
})

test('a new machine learns the previous command from its snapshot, and causes no warning', () =>
  play((scene, leader) => {
    proposeMany(scene, leader)
    for (let count = 0; count < 40; count++) scene.result(scene.write(leader))
    scene.run(5000)
    scene.grow(1)
    untilDelivered(scene, propose(scene, leader).index)
    assert.equal(scene.members[3]?.listener?.hasMissed, true)
    scene.run(5000)
    assert.deepEqual(scene.members.flatMap(problemsOf), [])
  }))

/** The log keeps every entry. */
function playWith(listener: Profile['listener'], members: number, script: Parameters<typeof play>[0]): Promise<void> {
  const { raft, snapshots } = calmProfile(members)
  return play(script, { listener, members, raft, snapshots })
}

function deliver(scene: Scene, { node }: Host, key: string | null = null) {
  return scene.result(node?.proposeDelivered(command(key), 5000))
}

function barrier(scene: Scene, { node }: Host) {
  return scene.result(node?.deliveredBarrier(5000))
}

function lastCommand({ invariants }: Scene): number {
  return invariants.lastTaken(invariants.commitIndex)
}

// Seed 464703605, a false alarm of the checker: it still waited for a command that the operator had skipped meanwhile.
test('a dump is refilled without the held command whose interrupted skip the operator repeats', () =>
  play(
    (scene, leader) => {
      const { world } = scene
      const before = lastCommand(scene)
      const { index } = propose(scene, leader)
      untilDelivered(scene, index)
      scene.result(leader.node?.propose({ kind: 'store', payload: encodeStoreCommand({ op: 'hold', index }) }, 5000))
      world.after(world.nature, 6000, () => void leader.node?.skip(index, 'plain', 5000))
      checkQuietListeners(scene, scene.members)
      assert.deepEqual([world.violation, lastCommand(scene)], [null, before])
      assert.ok(scene.members.some(({ listener }) => listener?.position === before))
    },
    { listener: 'stamped', probing: 'probes' },
  ))

test('a proposal that is not delivered in time is committed, and its repeat waits for the first index', () =>
  play((scene, leader, follower) => {
    follower.listener.isDown = true
    const fail = () =>
      scene.result(
        follower.node?.proposeDelivered(command('key'), 3000).then(
          () => assert.fail(),
          (error: ProposalError) => error,
        ),
      )
    const errors = [fail(), fail()]
    const { index, duplicate } = deliver(scene, leader, 'key')
    assert.equal(duplicate, true)
    for (const { code, outcome, committed } of errors)
      assert.deepEqual([code, outcome, committed?.index], ['apply-pending', 'committed', index])
    assert.throws(() => barrier(scene, follower), { code: 'read-timeout' })
    follower.listener.heal()
    assert.deepEqual([deliver(scene, follower, 'key').index, follower.listener.position], [index, index])
    assert.equal(barrier(scene, follower).position, index)
  }))

test('a batch waits for its last command, and tells of a skipped one, as does a repeat', () =>
  play((scene, leader, follower) => {
    for (const { listener } of scene.members as Host[]) listener.isDown = true
    const batch = follower.node?.proposeBatch([command('a'), command('b')], 'delivered', 20_000)
    const answered = batch?.then((lines) => [
      ...lines.map((line) => ('code' in line ? line.code : line.index)),
      follower.listener.position,
    ])
    scene.run(1000)
    const last = lastCommand(scene)
    const { applications } = scene.result(leader.node?.skip(last - 1, 'strict', 5000))
    assert.deepEqual(Object.values(applications), ['waiting', 'waiting', 'waiting'])
    follower.listener.heal()
    assert.deepEqual(scene.result(answered), ['command-skipped', last, last])
    assert.throws(() => deliver(scene, follower, 'a'), { code: 'command-skipped' })
  }))

test('a command in a gap counts as delivered only when the listener has acknowledged that gap', () =>
  play((scene, leader, follower) => {
    follower.listener.isDown = true
    propose(scene, leader)
    scene.run(1000)
    const { index } = propose(scene, leader, 'key')
    for (let count = 0; count < 40; count++) scene.result(scene.write(leader))
    follower.disk.isNearlyFull = true
    scene.until('the command has left the log', () => (follower.node?.status().firstIndex ?? 0) > index)
    follower.listener.heal()
    assert.throws(() => deliver(scene, follower, 'key'), { code: 'apply-pending' })
    assert.throws(() => barrier(scene, follower), { code: 'read-timeout' })
    const next = deliver(scene, follower).index
    assert.deepEqual([deliver(scene, follower, 'key').index, barrier(scene, follower).position], [index, next])
  }))

test('a proposal waits through a 409 that goes back, and is answered by one that goes ahead', () =>
  playWith('stamped', 3, (scene, leader, { node, listener }) => {
    listener.goBack(0)
    const positionAtAnswer = () => node?.proposeDelivered(command(), 10_000).then(() => listener.position)
    assert.deepEqual([scene.result(positionAtAnswer()), listener.database.commands.length], [lastCommand(scene), 2])
    listener.isDown = true
    const waiting = positionAtAnswer()
    scene.run(1000)
    listener.restore(leader.listener.database)
    listener.heal()
    assert.deepEqual([scene.result(waiting), listener.answers.at(-1)?.outcome.type], [lastCommand(scene), 'elsewhere'])
  }))

test('a command that other listeners have taken is not offered for a skip, also after a redelivery', () =>
  playWith('plain', 3, (scene, leader, follower, failing) => {
    failing.listener.isDown = true
    const { index } = deliver(scene, leader)
    scene.run(1000)
    for (const { listener, node } of [leader, follower]) {
      listener.isDown = true
      assert.equal(scene.result(node?.redeliver(0, 5000)).outcome, 'failing')
    }
    restart(scene, follower, 'crash')
    scene.run(20_000)
    const said = JSON.stringify(allProblemsOf(failing.node ?? assert.fail()))
    assert.match(said, new RegExp(`stops at command ${index}`))
    assert.doesNotMatch(said, /raft-sidecar skip/)
    assert.throws(() => scene.result(failing.node?.skip(index, 'strict', 5000)), { code: 'already-applied' })
    const { applications } = scene.result(failing.node?.skip(index, 'plain', 5000))
    assert.deepEqual(applications, { [leader.id]: 'applied', [follower.id]: 'applied', [failing.id]: 'waiting' })
  }))

test('a strict skip is refused while a member is down', () =>
  play((scene, leader, follower, absent) => {
    for (const { listener } of [leader, follower]) listener.isDown = true
    const { index } = deliver(scene, absent)
    absent.crash()
    assert.throws(() => scene.result(leader.node?.skip(index, 'strict', 5000)), { code: 'member-unreachable' })
  }))

/** The disk of a sole voter loses ten commands, which its listener keeps. */
function loseCommands(scene: Scene, host: Host): void {
  const copy = host.disk.image()
  for (let count = 0; count < 10; count++) deliver(scene, host)
  host.losePower()
  host.forget(copy)
  host.start()
  scene.untilManaged()
}

function assertRefused(scene: Scene, host: Host): void {
  assert.throws(() => deliver(scene, host), { code: 'apply-pending' })
  assert.throws(() => barrier(scene, host), { code: 'read-timeout' })
  assert.match(problemsOf(host).join(), /listener-failing: .* a disk went back/)
  host.listener.goBack(1)
  const { index } = propose(scene, host)
  scene.until('the restored database has caught up', () => host.listener.position === index, 60_000)
}

test('a listener that is ahead of the log stays refused after a restart, when the log has passed it', () =>
  playWith('strict', 1, (scene, host) => {
    loseCommands(scene, host)
    propose(scene, host)
    scene.run(5000)
    host.listener.isDown = true
    restart(scene, host, 'crash')
    proposeMany(scene, host)
    host.listener.heal()
    assertRefused(scene, host)
  }))

test('a timestamp shows a position of another history that the log has passed unnoticed', () =>
  playWith('stamped', 1, (scene, host) => {
    loseCommands(scene, host)
    host.listener.isDown = true
    proposeMany(scene, host)
    host.listener.heal()
    assertRefused(scene, host)
  }))

// Seed 309: the node had saved the place of its listener, but not yet its commit index.
for (const kind of ['plain', 'stamped'] as const)
  test(`a fork that replaces the last delivery before a crash does not pass a ${kind} listener in silence`, () =>
    playWith(kind, 3, (scene, copied, witness, lagging) => {
      scene.run(5000)
      const copy = copied.disk.image()
      lagging.crash()
      scene.result(witness.node?.proposeBatch([command(), command(), command()], 'delivered', 5000))
      scene.run(100)
      for (const member of [copied, witness]) member.crash()
      copied.forget(copy)
      copied.listener.goBack(1)
      for (const member of [copied, lagging]) member.start()
      proposeMany(scene, scene.untilManaged())
      witness.start()
      scene.run(20_000)
      if (kind === 'plain') deliver(scene, witness)
      else assertRefused(scene, witness)
    }))

test('with a health check, a dump in a quiet cluster is refilled within three seconds', () =>
  play(
    (scene, leader, follower) => {
      const { index } = propose(scene, leader)
      untilDelivered(scene, index)
      follower.listener.goBack(1)
      scene.until('the database is refilled', () => follower.listener.position === index, 3000)
    },
    { listener: 'stamped', probing: 'probes and a health check' },
  ))

test('a dump that is loaded while the answer to a probe is on its way does not count as confirmed', () =>
  play(
    (scene, _, { listener, node }) => {
      scene.run(2000)
      const { probes, position } = listener
      listener.delayMs = 500
      scene.result(node?.deliveredBarrier(5000, 'read-index'))
      scene.until('a probe has arrived', () => listener.probes > probes)
      listener.goBack(0)
      scene.run(5000)
      assert.ok(listener.position < position)
      listener.checkConfirmed()
      scene.result(node?.deliveredBarrier(5000, 'read-index'))
      scene.until('the database is refilled', () => listener.position === position)
    },
    { listener: 'stamped', probing: 'probes' },
  ))
