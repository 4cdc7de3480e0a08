// An operator transfers the leadership to a voter that is far behind.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../scripts/harness/test-seed.ts'
import type { Member } from '../member.ts'
import { calmProfile, Scene } from '../scene.ts'

/** Switches a follower off, and writes until it is behind. */
function withVoterBehind(scene: Scene) {
  const leader = scene.untilManaged()
  const behind = scene.members.find((member) => member !== leader) as Member
  behind.switchOff()
  for (let count = 0; count < 20; count++) scene.result(scene.write(leader))
  scene.run(1000)
  return { leader, behind }
}

function assertWritesGoOn(scene: Scene, leader: Member, forMs: number): void {
  for (let passedMs = 0; passedMs < forMs; passedMs += 200) {
    const before = leader.node?.status().commitIndex ?? 0
    void scene.write(leader)
    scene.run(200)
    assert.ok((leader.node?.status().commitIndex ?? 0) > before, `writes have paused after ${passedMs} ms`)
  }
}

test('a transfer waits for its voter to catch up, and writes go on meanwhile', () =>
  Scene.play({ ...calmProfile(3), seed: testSeed }, (scene) => {
    const { leader, behind } = withVoterBehind(scene)
    const transfer = leader.node?.transferLeadership(behind.id, 60_000)
    assertWritesGoOn(scene, leader, 5000)
    behind.switchOn()
    behind.start()
    assert.equal(scene.result(transfer)?.id, behind.id)
  }))

test('a transfer to a voter that stays behind fails with the lag, and never begins afterwards', () =>
  Scene.play({ ...calmProfile(3), seed: testSeed }, (scene) => {
    const { leader, behind } = withVoterBehind(scene)
    const failure = leader.node?.transferLeadership(behind.id, 3000).catch((error) => error)
    assertWritesGoOn(scene, leader, 4000)
    const { code, message } = scene.result(failure)
    assert.equal(code, 'transfer-failed')
    assert.match(message, new RegExp(`${behind.id} .*its log lacks \\d+ entries`))
    behind.switchOn()
    behind.start()
    scene.run(10_000)
    assert.equal(scene.leader, leader)
  }))

test('a waiting transfer never begins after its caller has left', () =>
  Scene.play({ ...calmProfile(3), seed: testSeed }, (scene) => {
    const { leader, behind } = withVoterBehind(scene)
    const caller = new AbortController()
    const failure = leader.node?.transferLeadership(behind.id, 20_000, caller.signal).catch((error) => error)
    scene.run(1000)
    caller.abort()
    behind.switchOn()
    behind.start()
    scene.run(20_000)
    assert.deepEqual([scene.result(failure).code, scene.leader], ['transfer-failed', leader])
  }))

test('after a transfer in an idle cluster, the new leader counts no earlier lag for any member', () =>
  Scene.play({ ...calmProfile(3), seed: testSeed }, (scene) => {
    const leader = scene.untilManaged()
    scene.run(60_000)
    const transfer = leader.node?.transferLeadership(null, 5000)
    let longestLagMs = 0
    for (let passedMs = 0; passedMs < 500; passedMs++) {
      scene.run(1)
      for (const { lagMs } of scene.leader?.node?.status().members ?? [])
        longestLagMs = Math.max(longestLagMs, lagMs ?? 0)
    }
    assert.notEqual(scene.result(transfer)?.id, leader.id)
    assert.ok(longestLagMs < 5000, `${longestLagMs} ms`)
  }))
