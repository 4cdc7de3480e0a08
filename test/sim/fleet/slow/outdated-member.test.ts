import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../src/common/cluster-version.ts'
import { restart } from '../../instances/kit.ts'
import { calmProfile, Scene } from '../../scene.ts'

test('an upgrade does not wait for a member that has left, and the exit of its earlier release is counted', () =>
  Scene.play({ ...calmProfile(4), learners: 1 }, (scene) => {
    const departed = scene.members[3] ?? assert.fail()
    // The others get the next release, which is this one with a higher number.
    for (const member of scene.members.filter((member) => member !== departed)) {
      member.installedVersion = newestVersion + 1
      restart(scene, member, 'crash')
    }
    scene.untilManaged()
    scene.run(6000)
    assert.equal(scene.invariants.model.version, newestVersion)
    void departed.leave()
    scene.until('it has left', () => departed.hasDeparted && !departed.isRunning)
    scene.until('the version has risen', () => scene.invariants.model.version === newestVersion + 1)
    departed.switchOn()
    departed.start()
    scene.until('the node has exited', () => !departed.isRunning)
    assert.ok(scene.world.excuses.has('outdated former member'))
  }))
