// Repairs, each case as a short script. The invariants check meanwhile that no wrong state returns.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeState } from '../../invariants/state-text.ts'
import type { Scene } from '../../scene.ts'
import { isFlawed } from '../../world/application.ts'
import {
  command,
  findingOf,
  type Host,
  play,
  propose,
  proposeTelling,
  restart,
  setAside,
  untilApplied,
  untilEvent,
} from '../kit.ts'

const repairOf = ({ invariants }: Scene, { id }: Host) => invariants.model.application.of(id).repair

function assertRepaired(scene: Scene, host: Host): void {
  scene.until('the repair ends', () => repairOf(scene, host)?.state !== 'running')
  const { state, detail } = repairOf(scene, host) ?? {}
  assert.equal(state, 'done', detail ?? '')
  assert.equal(decodeState(host.disk.durableFiles.get(detail ?? '')?.durable.bytes.toString() ?? '')?.flaw, 'shown')
  untilApplied(scene)
  assert.equal(host.app.flaw, undefined)
}

function assertNoFinding(scene: Scene): void {
  proposeTelling(scene, scene.untilManaged())
  scene.run(15_000)
  for (const member of scene.members) assert.equal(findingOf(scene, member), null)
}

test('a repair replaces the state, the snapshot and the kept results, so that no restart brings them back', () =>
  play({ memory: 'none', machine: { digest: true } }, (scene, leader, wrong) => {
    wrong.app.goWrong('hidden')
    propose(scene, wrong)
    scene.result(wrong.node?.takeSnapshot())
    const key = scene.invariants.committed(setAside(scene, wrong))?.entry.key
    restart(scene, wrong, 'stop')
    untilApplied(scene)
    scene.result(leader.node?.repair(wrong.id, null, 20_000))
    assertRepaired(scene, wrong)
    assert.ok(!isFlawed(propose(scene, wrong, key).result))
    for (const how of ['crash', 'stop'] as const) {
      wrong.app.restart()
      restart(scene, wrong, how)
      untilApplied(scene)
      assert.ok(!isFlawed(propose(scene, wrong, key).result))
    }
    assertNoFinding(scene)
    assert.equal(scene.result(leader.node?.compareStates(10_000)).outcome, 'equal')
  }))

const moments: Record<string, (scene: Scene, wrong: Host) => boolean> = {
  'it has begun': (scene, wrong) => repairOf(scene, wrong) !== null,
  'the state is saved': (_, { disk }) => [...disk.durableFiles.keys()].some((path) => /replaced-state-\d+$/.test(path)),
  'the snapshot has arrived': ({ invariants }) => invariants.snapshots.installed > 0,
  'the state is replaced': ({ invariants }) => invariants.snapshots.restored > 0,
}

for (const [moment, hasCome] of Object.entries(moments)) {
  test(`a repair survives a power loss of any member when ${moment}`, async () => {
    for (const victim of [0, 1, 2]) {
      await play({ snapshots: { threshold: 1 } }, (scene, leader, wrong, source) => {
        setAside(scene, wrong)
        leader.node?.repair(wrong.id, source.id, 20_000).catch(() => {})
        untilEvent(scene, () => hasCome(scene, wrong))
        const member = [leader, wrong, source][victim] as Host
        member.losePower()
        scene.run(3000)
        member.start()
        assertRepaired(scene, wrong)
        assertNoFinding(scene)
      })
    }
  })
}

test('an instance that is set aside can be the source, when the majority is wrong', () =>
  play({ machine: { digest: true } }, (scene, leader, right, other) => {
    for (const { app } of [leader, other]) app.goWrong('shown')
    proposeTelling(scene, leader)
    scene.until('the right instance is set aside', () => right.isSetAside)
    for (const wrong of [leader, other]) {
      scene.result(right.node?.repair(wrong.id, right.id, 20_000))
      assertRepaired(scene, wrong)
    }
    assertNoFinding(scene)
  }))

test('a repair ends the stop of a replay', () =>
  play({ memory: 'none' }, (scene, leader, wrong) => {
    proposeTelling(scene, wrong)
    scene.run(2000)
    wrong.app.changeRules(true)
    scene.until('the replay stops', () => wrong.pastDifference?.isStopped === true)
    wrong.app.hasWrongRules = false
    scene.result(leader.node?.repair(wrong.id, null, 20_000))
    assertRepaired(scene, wrong)
    assert.equal(wrong.pastDifference, null)
    assertNoFinding(scene)
  }))

// Delivery saved the state, and then continued from its old position. So an empty application was told that it leads.
test('a node notices at the start of a repair that its application has lost commands', () =>
  play({ memory: 'none' }, (scene, leader, follower, source) => {
    propose(scene, follower)
    leader.node?.repair(follower.id, source.id, 20_000).catch(() => {})
    untilEvent(scene, () => repairOf(scene, follower) !== null)
    source.crash()
    follower.app.restart()
    const { atMs } = follower.app.told
    untilEvent(scene, () => follower.app.told.atMs > atMs)
    untilEvent(
      scene,
      () => follower.app.position > 0 || follower.node?.appliedIndex('application') === scene.invariants.commitIndex,
    )
    assert.ok(follower.app.position > 0)
  }))

test('a repair helps an application that refuses the snapshot of its node', async () => {
  for (const namesSource of [true, false])
    await play({ memory: 'none', machine: { digest: true } }, (scene, leader, stuck) => {
      const { index } = propose(scene, stuck)
      stuck.app.goWrong('hidden')
      scene.result(stuck.node?.takeSnapshot())
      stuck.app.refusesFlaws = true
      stuck.app.restart()
      scene.run(5000)
      assert.equal(stuck.app.position, 0)
      assert.equal(scene.result(leader.node?.repair(stuck.id, namesSource ? leader.id : null, 15_000)).state, 'done')
      assert.deepEqual([stuck.app.position, stuck.hasFlawedSnapshot], [index, false])
    })
})

test('a restarted node refuses requests and reports a finding from its snapshot only if that finding still holds', async () => {
  for (const end of ['repair', 'accept', 'none'] as const)
    for (const how of ['stop', 'crash'] as const)
      await play({}, (scene, leader, wrong, other) => {
        const cutOff = (isCut: boolean) => {
          for (const { id } of [leader, other]) scene.network.block(id, wrong.id, isCut)
        }
        setAside(scene, wrong)
        scene.result(wrong.node?.takeSnapshot())
        if (end === 'repair') scene.result(wrong.node?.repair(wrong.id, null, 20_000))
        if (end === 'accept') scene.result(wrong.node?.accept(wrong.id, 20_000))
        cutOff(true)
        restart(scene, wrong, how)
        scene.until('the store has loaded the snapshot', () => wrong.isSetAside)
        const node = wrong.node ?? assert.fail()
        const { findings, repairs } = node.status().machine ?? assert.fail()
        assert.deepEqual([findings, repairs], [[], []])
        const refusal = { code: 'shutting-down', message: /is starting/ }
        assert.throws(() => scene.result(node.propose(command(), 20_000)), refusal)
        assert.throws(() => scene.result(node.proposeBatch([command()], 'applied', 20_000)), refusal)
        const requests = Promise.allSettled([node.readBarrier('application', 20_000, 'read-index')])
        cutOff(false)
        for (const each of scene.result(requests))
          assert.equal(each.status === 'rejected' ? each.reason.code : 'ok', end === 'none' ? 'set-aside' : 'ok')
        assert.equal(node.status().machine?.findings.length, Number(end === 'none'))
        if (end === 'repair') propose(scene, wrong)
        if (end === 'none') assert.throws(() => propose(scene, wrong), { code: 'set-aside' })
      })
})

// Seed 178959913: the first repair blocked the second one until its timeout of 15 minutes.
for (const [moment, hasCome] of Object.entries(moments)) {
  test(`a wrong source can be repaired, and its copy too, if that member goes away when ${moment}`, () =>
    play({}, (scene, leader, wrong, absent) => {
      setAside(scene, wrong)
      leader.node?.repair(absent.id, wrong.id, 1000).catch(() => {})
      untilEvent(scene, () => hasCome(scene, absent))
      absent.crash()
      scene.run(5000)
      assert.equal(scene.result(wrong.node?.repair(wrong.id, leader.id, 20_000)).state, 'done')
      const { state, from } = repairOf(scene, absent) ?? {}
      assert.deepEqual([state, from], ['running', leader.id])
      absent.start()
      scene.until('its repair is done', () => repairOf(scene, absent)?.state === 'done')
      untilApplied(scene)
      for (const host of [wrong, absent]) assert.deepEqual([host.app.flaw, host.hasFlawedSnapshot], [undefined, false])
      assertNoFinding(scene)
    }))
}

test('the repair of an absent member is not changed by an unrelated repair, or by a refused one', () =>
  play({}, (scene, leader, wrong, other) => {
    setAside(scene, wrong)
    leader.node?.repair(wrong.id, leader.id, 1000).catch(() => {})
    untilEvent(scene, () => repairOf(scene, wrong) !== null)
    const before = repairOf(scene, wrong)
    wrong.crash()
    scene.run(5000)
    assert.equal(scene.result(leader.node?.repair(other.id, leader.id, 20_000)).state, 'done')
    assert.throws(() => scene.result(leader.node?.repair(leader.id, wrong.id, 20_000)), /takes no commands/)
    assert.deepEqual(repairOf(scene, wrong), before)
  }))

test('the source of a repair cannot be repaired while the repaired member answers', () =>
  play({}, (scene, leader, wrong, source) => {
    setAside(scene, wrong)
    leader.node?.repair(wrong.id, source.id, 20_000).catch(() => {})
    untilEvent(scene, () => repairOf(scene, wrong) !== null)
    assert.throws(() => scene.result(leader.node?.repair(source.id, leader.id, 20_000)), /takes part in another repair/)
    assertRepaired(scene, wrong)
    assert.equal(repairOf(scene, wrong)?.from, source.id)
  }))
