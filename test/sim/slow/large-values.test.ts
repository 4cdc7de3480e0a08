// The log's limits in bytes, with the real sizes for each entry. No script reaches a limit in entries.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { restart, untilApplied } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import type { AppProfile, Profile } from '../profile.ts'
import { calmProfile, Scene } from '../scene.ts'

const valueBytes = 150_000
const threshold = 40
const maxLogEntries = 60
/** One more value arrives while a snapshot is written. */
const maxValues = Math.ceil((threshold * 16_384 + maxLogEntries * 8192) / valueBytes) + 1
const app: AppProfile = {
  memory: 'durable',
  lacksPositionHook: false,
  offersSnapshots: true,
  rejectedShare: 0,
  rejecting: 'all',
}

function play(profile: Partial<Profile>, script: (scene: Scene, leader: Member, follower: Member) => void) {
  const calm = calmProfile(3)
  const limits = { raft: { ...calm.raft, maxLogEntries }, snapshots: { ...calm.snapshots, threshold } }
  return Scene.play({ ...calm, ...limits, segmentBytes: 400_000, ...profile }, (scene) => {
    const leader = scene.untilManaged()
    scene.run(5000)
    script(scene, leader, scene.members.find((member) => member !== leader) as Member)
    assert.ok(scene.invariants.commitIndex < threshold, 'The count of entries has caused a snapshot')
  })
}

/** Proposes commands that leave the state small. */
function write(scene: Scene, count: number, afterEach = () => {}): void {
  for (let written = 0; written < count; written++) {
    const payload = Buffer.from('{"op":"set","key":"a","value":1}'.padEnd(valueBytes))
    scene.result(scene.untilManaged().node?.proposeCommitted({ kind: 'json', key: null, payload }, 5000))
    scene.run(1500)
    afterEach()
  }
}

function assertShortLogs({ members, invariants }: Scene): void {
  for (const { id, node } of members) {
    if (node === null) continue
    const { firstIndex, lastIndex, compactionBlocked } = node.status()
    let values = 0
    for (let index = firstIndex; index <= lastIndex; index++)
      if (invariants.committed(index)?.entry.kind === 'json') values++
    assert.ok(values <= maxValues, `${id} keeps ${values} values`)
    assert.equal(compactionBlocked, null)
  }
}

for (const [what, profile] of Object.entries({ 'no application': {}, 'an application': { app } })) {
  test(`with ${what}, the logs stay short across restarts, and an absent follower catches up`, () =>
    play(profile, (scene, leader, follower) => {
      follower.crash()
      if (leader.app) leader.app.delayMs = 20
      // No process lives long enough to receive the bytes for a snapshot.
      for (let round = 0; round < 5; round++) {
        write(scene, 3, () => assertShortLogs(scene))
        for (const member of scene.members) if (member !== follower) restart(scene, member, 'crash')
      }
      follower.start()
      write(scene, 1)
      untilApplied(scene)
      assertShortLogs(scene)
    }))
}

test('large commands stay for an absent listener, and the status says so', () =>
  play({ listener: 'strict' }, (scene, leader, follower) => {
    follower.crash()
    write(scene, 15)
    assert.match(leader.node?.status().compactionBlocked ?? '', new RegExp(`for the listener of ${follower.id}`))
    follower.start()
    untilApplied(scene)
    scene.run(10_000)
    assert.equal(follower.node?.status().listener?.missedAgoMs, null)
    assertShortLogs(scene)
  }))

test('large commands stay for an application without snapshots, and the status says so', () =>
  play({ app: { ...app, offersSnapshots: false } }, (scene, leader) => {
    write(scene, 12)
    assert.equal(leader.node?.status().firstIndex, 1)
    assert.match(leader.node?.status().compactionBlocked ?? '', /offers no snapshots/)
  }))
