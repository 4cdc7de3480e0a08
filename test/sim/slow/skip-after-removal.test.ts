// Seed 709808597, a false alarm of the checker: a removed node applied a command that the members then skipped.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { calmProfile, Scene } from '../scene.ts'
import { rejectedMark } from '../world/application.ts'

const app = {
  memory: 'durable',
  lacksPositionHook: false,
  offersSnapshots: true,
  rejectedShare: 0,
  rejecting: 'all',
} as const

/** Only the application of the removed node would accept the first of two commands. */
function play(refusesStrangers: boolean) {
  const calm = calmProfile(4)
  return Scene.play({ ...calm, learners: 1, app, network: { ...calm.network, refusesStrangers } }, (scene) => {
    const { node } = scene.untilManaged()
    const removed = scene.members[3] ?? assert.fail()
    const propose = (value: string) => {
      const payload = Buffer.from(JSON.stringify({ op: 'set', key: value, value }))
      return node?.propose({ kind: 'json', payload }, 10_000)
    }
    removed.app?.fix()
    scene.run(3000)
    scene.result(node?.changeMembers({ kind: 'remove', name: removed.id }, 5000, false))
    scene.run(2000)
    assert.throws(() => scene.result(propose(rejectedMark)), /has not applied it yet/)
    scene.result(node?.skip(node.status().application?.rejected?.index ?? 0, 'plain', 5000))
    const { index } = scene.result(propose('later'))
    scene.run(3000)
    return { hasLater: removed.app?.position === index, isExcused: scene.world.excuses.has('skip after removal') }
  })
}

test('a removed node that still gets the log may apply a command that is skipped, and continue after it', async () => {
  assert.deepEqual(await play(false), { hasLater: true, isExcused: true })
})

test('a removed node that the members refuse gets neither command', async () => {
  assert.deepEqual(await play(true), { hasLater: false, isExcused: false })
})
