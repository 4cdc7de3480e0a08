// Seed 57974933 fails "there is no false alarm", because a replay after such a skip has another digest. A skip asks
// what the instances hold now, and not what they have answered. See "State machines" in docs/reference/limits.md.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { untilApplied } from '../instances/kit.ts'
import { calmProfile, Scene } from '../scene.ts'
import { rejectedMark } from '../world/application.ts'

const app = { memory: 'none', hidesPosition: false, offersSnapshots: true, rejectedShare: 0, rejecting: 'all' } as const

test('known failure: a skip drops an acknowledged command that its instance has lost in a restart', () =>
  Scene.play({ ...calmProfile(3), app }, (scene) => {
    const leader = scene.untilManaged()
    const { node, app: accepting } = leader
    assert.ok(node && accepting)
    accepting.fix()
    scene.run(3000)
    const payload = Buffer.from(JSON.stringify({ op: 'set', key: 'paid', value: rejectedMark }))
    const { index } = scene.result(node.propose({ kind: 'json', payload }, 10_000))
    assert.notEqual(accepting.valueOf('paid'), null)
    assert.throws(() => scene.result(node.skip(index, 'plain', 5000)), { code: 'already-applied' })

    accepting.restart()
    scene.result(node.skip(index, 'plain', 5000))
    untilApplied(scene)
    assert.deepEqual(
      scene.members.map((member) => member.app?.valueOf('paid')),
      [null, null, null],
    )
  }))
