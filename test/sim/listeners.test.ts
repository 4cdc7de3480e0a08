// Which part of the log a cluster keeps for its listeners.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findProblems } from '../../src/node/status/diagnosis.ts'
import { propose } from './instances/kit.ts'
import type { Member } from './member.ts'
import { calmProfile, Scene } from './scene.ts'
import type { SimListener } from './world/listener.ts'

type Host = Member & { readonly listener: SimListener }

/** The script gets the leader first. Each listener has a first command. */
function play(script: (scene: Scene, ...hosts: Host[]) => void): Promise<void> {
  const calm = calmProfile(3)
  const short = { raft: { ...calm.raft, maxLogEntries: 2 }, snapshots: { ...calm.snapshots, threshold: 10 } }
  return Scene.play({ ...calm, ...short, listener: 'plain' }, (scene) => {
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
  const settings = { appUrl: null, heapLimitBytes: 2 ** 40, tokenFile: null }
  return findProblems(node?.status() ?? assert.fail(), settings).map(({ name, what }) => `${name}: ${what}`)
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
