// Early commit under faults: what a follower has committed counts everywhere, and stuck writes do not stop reads.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freeAfterMs } from '../../../../src/server/node/services/sessions/local-session.ts'
import { encodeSet } from '../../../../src/server/store/command.ts'
import { Steps } from '../../disks/kit.ts'
import type { Member } from '../../member.ts'
import type { Scene } from '../../scene.ts'
import { nodeOf, send, timeoutMs } from '../../year/kit.ts'
import { type Cast, openSession, play, steadyProfile } from '../kit.ts'

const three = steadyProfile(3)
const { heartbeatIntervalMs } = three.raft

type Fault = (scene: Scene, member: Member) => void

const kill: Fault = (_, member) => member.crash()
const silence: Fault = ({ world }, { owner }) => world.pause(owner ?? assert.fail())
/** Other programs also take whatever the node frees. */
const fill: Fault = (_, { disk }) =>
  disk.fillUp(-[...disk.files.values()].reduce((sum, { cache }) => sum + cache.size, 0), true)
const hang: Fault = ({ world }, { disk }) => {
  disk.hungUntilMs = world.nowMs + 600_000
}

test('reads and locks continue when a node is killed, and then the disk of another fails', async () => {
  for (const breakDisk of [fill, hang])
    await assertOnlyWritesStop((scene, { A, B }) => {
      kill(scene, B)
      scene.run(10)
      breakDisk(scene, A)
    })
})

test('reads and locks continue when a node falls silent, and then the disk of another fails', async () => {
  for (const breakDisk of [fill, hang])
    await assertOnlyWritesStop((scene, { A, B }) => {
      silence(scene, B)
      scene.run(2 * heartbeatIntervalMs)
      breakDisk(scene, A)
    })
})

test('reads and locks continue when a disk fails, and then another node', async () => {
  for (const breakDisk of [fill, hang])
    for (const end of [kill, silence])
      await assertOnlyWritesStop((scene, { L, A, B }) => {
        breakDisk(scene, A)
        assert.ok(scene.result(scene.write(L)))
        scene.run(heartbeatIntervalMs)
        end(scene, B)
      })
})

/** L and A each hold a lock. After the faults, no follower can save an entry. */
function assertOnlyWritesStop(strike: (scene: Scene, cast: Cast) => void): Promise<void> {
  return play(three, (scene, cast) => {
    const { L, A } = cast
    const streams = [L, A].map((member) => {
      const { session, events } = openSession(scene, member, member.id)
      send(scene, member, { op: 'lock', lock: member.id, claim: 'c', session, waits: false })
      return events
    })
    strike(scene, cast)
    assert.equal(scene.result(scene.write(L)), false)
    scene.run(freeAfterMs)
    for (const member of [L, A]) scene.result(nodeOf(member).readBarrier('store', 100))
    for (const events of streams)
      assert.deepEqual(
        events.map(({ type }) => type).filter((type) => type !== 'alive'),
        ['synced', 'held'],
      )
  })
}

test('when both followers fail at once, reads wait with the writes until one of them recovers', () =>
  play(three, (scene, { L, A, B }) => {
    silence(scene, B)
    fill(scene, A)
    assert.equal(scene.result(scene.write(L)), false)
    assert.throws(() => scene.result(nodeOf(L).readBarrier('store', 1000)), { code: 'read-timeout' })
    A.disk.makeRoom()
    scene.result(nodeOf(L).readBarrier('store', timeoutMs))
  }))

/** A commits the key `precious`. The leader does not hear of that, and B does not get the entry. */
function commitUnnoticed(scene: Scene, { L, A, B }: Cast): void {
  scene.network.block(A.id, L.id, true)
  scene.network.block(L.id, B.id, true)
  void nodeOf(L).propose({ kind: 'store', payload: encodeSet('precious', Buffer.from('1'), null) }, timeoutMs)
  scene.until('only the follower has committed', () => nodeOf(A).commitIndex > nodeOf(L).commitIndex)
}

test('a read through one follower sees what only the other follower has committed', () =>
  play(three, (scene, cast) => {
    commitUnnoticed(scene, cast)
    scene.network.heal()
    const { commitIndex } = nodeOf(cast.A)
    assert.ok(scene.result(nodeOf(cast.B).readBarrier('store', timeoutMs)) >= commitIndex)
  }))

test('a follower whose disk goes back is confirmed only when it again holds what it had committed early', () =>
  play(three, (scene, cast) => {
    const { L, A } = cast
    const steps = new Steps(scene)
    const copy = A.disk.image()
    commitUnnoticed(scene, cast)
    steps.boot(A, copy)
    scene.network.block(A.id, L.id, false)
    scene.until('the leader has the key', () => Boolean(nodeOf(L).store.get('precious')))
    scene.network.heal()
    steps.assertSafe(scene.members)
  }))
