// The step from old data to the floor, amid the faults that could hold it back.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion, newestVersion, since } from '../../../../src/common/cluster-version.ts'
import { storeCommand } from '../../coordination/stage.ts'
import { restart, untilEvent } from '../../instances/kit.ts'
import type { Member } from '../../member.ts'
import type { Profile } from '../../profile.ts'
import { calmProfile, Scene } from '../../scene.ts'
import { setCommand, versionCommand } from '../old-data.ts'

const oldVersion = since.shortTransactions

/** The keys `a` and `b` are on a majority, so a client may have been told that they are saved. */
const old: Profile = {
  ...calmProfile(3),
  oldData: {
    commands: [versionCommand(oldVersion), ...['a', 'b', 'c'].map(setCommand)],
    missing: [1, 3],
    unsent: [setCommand('d')],
  },
}

function untilFloor(scene: Scene, members: readonly Member[]): void {
  scene.until('the stores have the floor', () =>
    members.every(({ node }) => (node?.store.version ?? 0) >= floorVersion),
  )
  for (const { node } of members) assert.ok(node?.store.get('a') && node.store.get('b'))
}

function termOfFloor({ invariants }: Scene): number | undefined {
  return invariants.committed(invariants.model.indexOfVersion(floorVersion))?.entry.term
}

function assertWrites(scene: Scene, members: readonly Member[]): void {
  for (const member of members) assert.equal(scene.result(scene.write(member)), true, `a write at ${member.id}`)
  for (const member of members) member.lookAtStore()
  scene.run(1)
}

function untilElected(scene: Scene): Member {
  const elected = () => scene.members.find(({ node }) => node?.leader()?.self)
  untilEvent(scene, () => elected() !== undefined)
  return elected() as Member
}

function cutOff({ network, members }: Scene, member: Member, isCut: boolean): void {
  for (const { id } of members.filter((other) => other !== member)) {
    network.block(member.id, id, isCut)
    network.block(id, member.id, isCut)
  }
}

test('writes that arrive before the floor wait for it, on the leader and on the followers', () =>
  Scene.play(old, (scene) => {
    untilElected(scene)
    const writes = Promise.all(scene.members.map((member) => scene.write(member)))
    assert.deepEqual(scene.result(writes), [true, true, true])
    untilFloor(scene, scene.members)
  }))

test("the leader's duties wait while the floor is not committed", () => {
  const expiring = storeCommand({
    op: 'transactions',
    list: [{ changes: [{ op: 'set', key: 'e', json: '1', ttlMs: 100 }] }],
  })
  return Scene.play({ ...old, oldData: { commands: [versionCommand(oldVersion), expiring] } }, (scene) => {
    const leader = untilElected(scene)
    untilEvent(scene, () => leader.node?.store.version === oldVersion)
    for (const { disk } of scene.members) disk.hungUntilMs = scene.world.nowMs + 900
    scene.run(800)
    assert.deepEqual([scene.leader?.id, scene.invariants.model.version], [leader.id, oldVersion])
    assert.ok(leader.node?.store.get('e'))
    scene.until('the key has expired', () => !leader.node?.store.get('e'))
  })
})

for (const absent of ['n1', 'n2', 'n3']) {
  test(`the floor does not wait for the absent member ${absent}, which catches up later`, () =>
    Scene.play(old, (scene) => {
      const late = scene.memberOf(absent) as Member
      const others = scene.members.filter((member) => member !== late)
      late.crash()
      untilFloor(scene, others)
      assertWrites(scene, others)
      late.start()
      untilFloor(scene, scene.members)
      assertWrites(scene, scene.members)
    }))
}

test('the next leader raises the store when the first one dies between its no-op and the floor', () =>
  Scene.play(old, (scene) => {
    const first = untilElected(scene)
    const others = scene.members.filter((member) => member !== first)
    const term = first.node?.currentTerm
    const { invariants } = scene
    scene.watchers.push({
      committed: () => invariants.committed(invariants.commitIndex)?.entry.term === term && cutOff(scene, first, true),
    })
    untilEvent(scene, () => first.node?.store.version === oldVersion)
    first.losePower()
    untilFloor(scene, others)
    assert.notEqual(termOfFloor(scene), term)
    assertWrites(scene, others)
    cutOff(scene, first, false)
    first.start()
    untilFloor(scene, scene.members)
  }))

test('a node that leads again appends the floor again, after other leaders have replaced its entry', () =>
  Scene.play(old, (scene) => {
    const { invariants, members } = scene
    const leaders: Member[] = []
    const hasRepeated = () => new Set(leaders).size < leaders.length
    // Each new leader is cut off as soon as its no-op is committed, and the one before it returns.
    scene.watchers.push({
      committed: () => {
        const { kind, term } = invariants.committed(invariants.commitIndex)?.entry ?? {}
        const leader = members.find(({ node }) => node?.leader()?.self && node.currentTerm === term)
        if (kind !== 'noop' || leader === undefined || hasRepeated()) return
        leaders.push(leader)
        for (const member of members) cutOff(scene, member, false)
        if (!hasRepeated()) cutOff(scene, leader, true)
      },
    })
    untilEvent(scene, hasRepeated)
    assert.equal(invariants.model.version, oldVersion)
    const term = leaders.at(-1)?.node?.currentTerm
    untilFloor(scene, members)
    assert.equal(termOfFloor(scene), term)
  }))

test('a leader appends the floor after a transfer of its leadership has failed', () =>
  Scene.play(old, (scene) => {
    const leader = untilElected(scene)
    const term = leader.node?.currentTerm
    const [target, other] = scene.members.filter((member) => member !== leader) as [Member, Member]
    const transfer = leader.node?.transferLeadership(target.id, 5000)
    target.disk.hungUntilMs = scene.world.nowMs + 10_000
    assert.throws(() => scene.result(transfer), { name: 'TransferError' })
    untilFloor(scene, [leader, other])
    assert.equal(termOfFloor(scene), term)
  }))

test('the floor is reached while every disk is full', () =>
  Scene.play({ ...old, reserveBytes: 100_000 }, (scene) => {
    const { members, invariants } = scene
    // The old data has no reserve, so only the segments that exist have room.
    for (const { disk } of members) disk.fillUp(0, false)
    const areFull = () => members.map(({ storage }) => storage?.isFull)
    untilElected(scene)
    assert.deepEqual(areFull(), [true, true, true])
    untilFloor(scene, members)
    scene.until('the log says that the disk is full', () => invariants.model.isDiskFull)
    assert.equal(scene.result(scene.write(scene.leader as Member)), false)
    for (const { disk } of members) disk.makeRoom()
    scene.until('the disks have room', () => !areFull().includes(true) && !invariants.model.isDiskFull)
    assertWrites(scene, members)
  }))

// The next release is this one with a higher number, so no snapshot may be sent.
test('a rollout of the next release can be rolled back, and raises the version only after its last node', () =>
  Scene.play(calmProfile(3), (scene) => {
    const [first, second, third] = scene.members as [Member, Member, Member]
    const install = (version: number, ...members: Member[]) => {
      for (const member of members) {
        member.installedVersion = version
        restart(scene, member, 'crash')
      }
    }
    const assertWorks = (version: number) => {
      for (const leader of scene.members) {
        scene.result(scene.untilManaged().node?.transferLeadership(leader.id, 5000))
        scene.run(2000)
        assertWrites(scene, scene.members)
        assert.equal(scene.invariants.model.version, version)
      }
    }
    assertWorks(newestVersion)
    install(newestVersion + 1, first, second)
    assertWorks(newestVersion)
    install(newestVersion, first)
    install(newestVersion + 1, third)
    assertWorks(newestVersion)
    install(newestVersion + 1, first)
    assertWorks(newestVersion + 1)
  }))
