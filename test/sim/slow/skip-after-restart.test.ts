// A proposer has the result of a command that only one instance accepts. A plain skip must not drop that command, even
// if the instance has lost its state since.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { untilApplied } from '../instances/kit.ts'
import type { Member } from '../member.ts'
import { calmProfile, Scene } from '../scene.ts'
import { rejectedMark } from '../world/application.ts'

const app = {
  memory: 'none',
  lacksPositionHook: false,
  offersSnapshots: true,
  rejectedShare: 0,
  rejecting: 'all',
} as const

const losses: Record<string, (member: Member, scene: Scene) => void> = {
  'a deployment': (member) => member.app?.undoFix(),
  'a power cut': (member, scene) => {
    scene.run(1500)
    member.switchOff()
    member.app?.undoFix()
    member.switchOn()
    member.start()
  },
}

for (const [name, lose] of Object.entries(losses)) {
  test(`only a forced skip drops an acknowledged command that its instance has lost in ${name}`, () =>
    Scene.play({ ...calmProfile(3), app }, (scene) => {
      const accepting = scene.untilManaged()
      const other = scene.members.find((member) => member !== accepting)?.node
      assert.ok(accepting.node && accepting.app && other)
      accepting.app.fix()
      scene.run(3000)
      const payload = Buffer.from(JSON.stringify({ op: 'set', key: 'paid', value: rejectedMark }))
      const { index } = scene.result(accepting.node.propose({ kind: 'json', payload }, 10_000))
      assert.notEqual(accepting.app.valueOf('paid'), null)

      lose(accepting, scene)
      scene.run(10_000)
      assert.equal(accepting.node?.status().application?.rejected?.index, index)
      const message = new RegExp(`the application of ${accepting.id} has applied it`)
      assert.throws(() => scene.result(other.skip(index, 'plain', 5000)), { code: 'already-applied', message })

      scene.result(other.skip(index, 'forced', 5000))
      untilApplied(scene)
      assert.deepEqual(
        scene.members.map((member) => member.app?.valueOf('paid')),
        [null, null, null],
      )
    }))
}
