// What a stuck listener does to the status, to readiness and to leadership.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command, propose, restart } from '../../instances/kit.ts'
import { problemsOf } from '../../problems.ts'
import { calmProfile, Scene } from '../../scene.ts'
import type { Host } from '../operator.ts'

/** The script gets the leader first. Each listener has a first command, for which no caller has waited. */
function play(script: (scene: Scene, ...hosts: Host[]) => void, maxLogEntries = 1000, change = {}): Promise<void> {
  const calm = calmProfile(3)
  const short = { raft: { ...calm.raft, maxLogEntries }, snapshots: { ...calm.snapshots, threshold: 10 } }
  return Scene.play({ ...calm, ...short, listener: 'stamped', ...change }, (scene) => {
    const leader = scene.untilManaged()
    propose(scene, leader)
    scene.run(1000)
    script(scene, ...([leader, ...scene.members.filter((member) => member !== leader)] as Host[]))
  })
}

function statusOf({ node }: Host) {
  return (node ?? assert.fail()).status()
}

function worstOf({ node }: Host) {
  return problemsOf(node ?? assert.fail())[0]
}

function verdictOf(host: Host): string {
  const { severity = 'well', fails = [] } = worstOf(host) ?? {}
  return `${severity}, ${fails.length === 0 ? 'ready' : 'not ready'}`
}

function wait({ node }: Host): void {
  node?.deliveredBarrier(5000).catch(() => {})
}

test('a call on any member makes a failing listener stuck, and it stays so without calls until it recovers', () =>
  play((scene, leader, follower) => {
    leader.listener.isDown = true
    propose(scene, leader)
    scene.run(20_000)
    assert.deepEqual([verdictOf(leader), scene.leader], ['warning, ready', leader])
    wait(follower)
    scene.run(70_000)
    assert.deepEqual([verdictOf(leader), verdictOf(follower)], ['critical, not ready', 'warning, ready'])
    assert.notEqual(scene.leader, leader)

    leader.listener.heal()
    scene.until('it has recovered', () => !statusOf(leader).listener?.isStuck)
    assert.equal(verdictOf(leader), 'warning, ready')
    assert.match(worstOf(leader)?.next ?? '', /The listener has recovered/)
  }))

test('when all listeners are stuck, all nodes stay ready and name the first command, and leadership stays', () =>
  play((scene, ...hosts) => {
    const [leader, follower] = hosts as [Host, Host]
    const { term } = statusOf(leader)
    for (const { listener } of hosts) listener.isDown = true
    const { index } = propose(scene, leader)
    for (let second = 0; second < 25; second++) {
      leader.node?.proposeDelivered(command(), 5000).catch(() => {})
      scene.run(1000)
    }
    for (const host of hosts) {
      assert.equal(verdictOf(host), 'critical, ready')
      assert.match(worstOf(host)?.what ?? '', new RegExp(`stops at command ${index}\\.`))
      assert.ok(problemsOf(host.node ?? assert.fail()).every(({ name }) => name === 'listener-failing'))
    }
    assert.equal(statusOf(leader).term, term)
    scene.result(follower.node?.skip(index, 'strict', 5000))
    assert.match(follower.node?.store.skips.skipOf(index)?.reason ?? '', /^its delivery failed on n\d, n\d and n\d$/)
  }))

test('a refused listener is shown at its own position, and the advice ends with the repair', () =>
  play((scene, leader, follower) => {
    for (let count = 0; count < 40; count++) propose(scene, leader)
    scene.run(12_000)
    follower.listener.goBack(0)
    propose(scene, leader)
    wait(follower)
    scene.run(5000)
    assert.deepEqual([verdictOf(follower), statusOf(follower).listener?.ownPosition], ['critical, not ready', 0])
    assert.match(worstOf(follower)?.what ?? '', /Make that copy while this node runs/)
    scene.run(15_000)
    follower.listener.restore(leader.listener.database)
    scene.run(4000)
    assert.deepEqual([worstOf(follower), statusOf(follower).listener?.ownPosition], [undefined, undefined])
  }, 2))

test('an emptied database makes its node unready before any caller waits, until a copy replaces it', () =>
  play(
    (scene, leader, follower) => {
      for (let count = 0; count < 40; count++) propose(scene, follower)
      scene.run(12_000)
      leader.listener.goBack(0)
      propose(scene, leader)
      scene.run(20_000)
      assert.deepEqual(
        [verdictOf(leader), verdictOf(follower), scene.leader],
        ['warning, not ready', 'warning, ready', leader],
      )
      leader.listener.restore(follower.listener.database)
      scene.run(4000)
      assert.equal(verdictOf(leader), 'well, ready')
    },
    2,
    { isProbeAuto: true, probing: 'probes' },
  ))

// Seed 600593769, a false alarm: the simulator demanded progress of a node that it kept cut off from the leader.
test('a standby that starts without a link to the leader holds its commands back, and all nodes warn', () =>
  Scene.play({ ...calmProfile(4), listener: 'stamped' }, (scene) => {
    const leader = scene.untilManaged()
    scene.run(10_000)
    const standby = scene.members.find(({ isVoter }) => !isVoter) as Host
    const cutOff = (isCut: boolean) => {
      scene.network.block(leader.id, standby.id, isCut)
      scene.network.block(standby.id, leader.id, isCut)
    }
    cutOff(true)
    restart(scene, standby, 'crash')
    const { index } = propose(scene, leader)
    const hasCommand = () => (statusOf(standby).listener?.deliveredIndex ?? 0) >= index
    scene.run(20_000)
    assert.deepEqual([statusOf(standby).commitIndex >= index, hasCommand()], [true, false])
    for (const member of scene.members) assert.notEqual(worstOf(member as Host), undefined, member.id)
    cutOff(false)
    scene.until('the listener has the command', hasCommand)
  }))
