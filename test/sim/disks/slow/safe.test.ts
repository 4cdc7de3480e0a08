// Histories within the first promise about disks: no acknowledged write is lost, and writes resume.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { batches, damage } from '../../world/rot.ts'
import { play } from '../kit.ts'

for (const size of [1, 2, 3, 5]) {
  test(`a cluster of ${size} elects a leader without the wait, when all machines return from a power cut`, () =>
    play(size, (steps, members) => {
      steps.write('precious', 0)
      for (const member of members) member.losePower()
      steps.start(...members)
      steps.elect(2500)
      steps.assertSafe(members)
    }))
}

test('a bare majority elects a leader when the wait after a boot has ended', () =>
  play(3, (steps, [dead, booted, other]) => {
    steps.write('precious')
    steps.kill(dead)
    booted.losePower()
    steps.start(booted)
    steps.assertNoLeader()
    steps.elect(25_000)
    steps.assertSafe([booted, other])
  }))

test('a node that has caught up after a boot has its full vote again', () =>
  play(3, (steps, [leader, booted, other]) => {
    booted.losePower()
    steps.start(booted)
    steps.write('precious')
    steps.kill(leader, booted)
    steps.start(booted)
    steps.assertSafe([booted, other])
  }))

for (const size of [2, 3, 5]) {
  for (const role of ['leader', 'follower']) {
    test(`a copy of the ${role} of ${size} voters elects no leader with those that have missed a write`, () =>
      play(size, (steps, members) => {
        const copied = members[role === 'leader' ? 0 : 1]
        const lagging = members.slice(Math.floor(size / 2) + 1)
        steps.boot(copied, steps.copyAndWrite(copied, ...lagging))
        steps.start(...lagging)
        steps.assertNoLeader()
        steps.start(...members)
        steps.assertSafe(members.filter((member) => member !== copied))
      }))
  }
}

test('a copy stays unconfirmed after every member has accepted it, and after a restart', () =>
  play(3, (steps, [copied, witness, lagging]) => {
    steps.boot(copied, steps.copyAndWrite(copied, lagging))
    steps.start(witness)
    steps.assertNoLeader()
    steps.kill(witness, copied)
    steps.start(lagging, copied)
    steps.assertNoLeader()
    steps.start(witness)
    steps.assertSafe([copied, witness, lagging])
  }))

for (const [before, after] of [
  [4, 3],
  [3, 4],
] as const) {
  test(`a copy that has forgotten the change from ${before} to ${after} voters elects no leader`, () =>
    play(5, (steps, [leader]) => {
      if (before === 3) steps.limitVoters(3)
      steps.scene.run(5000)
      const { lagging, witnesses } = steps.forgetChange(leader, after, () => steps.limitVoters(before === 3 ? 5 : 3))
      steps.assertNoLeader()
      steps.start(...witnesses)
      steps.scene.run(5000)
      steps.assertSafe([...lagging, ...witnesses])
    }))
}

test('a flipped bit in the newest batch loses no write, also without a boot', () =>
  play(3, (steps, [damaged, witness, lagging]) => {
    steps.kill(lagging)
    steps.write('precious', 0)
    steps.kill(damaged, witness)
    const { disk, id } = damaged
    damage(disk, `/${id}`, batches(disk, `/${id}`).at(-1) ?? assert.fail(), 0)
    steps.start(damaged, lagging)
    steps.assertNoLeader()
    steps.start(witness)
    steps.assertSafe([damaged, witness, lagging])
  }))

test('a node refuses to start without a batch whose commit it has known for a second', () =>
  play(3, (steps, [damaged, ...others]) => {
    steps.write('precious', 1100)
    steps.kill(damaged)
    const { disk, id } = damaged
    damage(disk, `/${id}`, batches(disk, `/${id}`).at(-1) ?? assert.fail(), null)
    steps.start(damaged)
    steps.assertSafe(others)
    assert.ok(damaged.hasRefused)
  }))

test('an upgrade with boots raises no alarm, and a later copy elects no leader', () =>
  play(3, (steps, members) => {
    const { model } = steps.scene.invariants
    for (const member of members) {
      assert.equal(model.version, newestVersion)
      // The next release is this one with a higher number.
      member.installedVersion = newestVersion + 1
      member.losePower()
      steps.start(member)
      steps.write(`upgrade of ${member.id}`, 3000)
    }
    steps.scene.until('the version rises', () => model.version === newestVersion + 1)
    const [copied, witness, lagging] = members
    steps.boot(copied, steps.copyAndWrite(copied, lagging))
    steps.start(lagging)
    steps.assertNoLeader()
    steps.start(witness)
    steps.assertSafe([witness, lagging])
  }))
