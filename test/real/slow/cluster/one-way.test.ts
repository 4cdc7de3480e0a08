// A follower of an idle cluster loses its traffic in one direction. No connection closes and no write fails, so the
// nodes must notice the missing messages.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Stage } from '../../../tools/cluster/scenarios/stage.ts'
import { orInSoak } from '../../../tools/variants.ts'

for (const kind of orInSoak(['mute'] as const, ['mute', 'deaf'] as const)) {
  test(`every node reports a follower that is ${kind}, and so does that follower`, async (t) => {
    const stage = await Stage.start({ hasRelays: true })
    t.after(() => stage.close())
    const allAreWell = () => stage.allShow('that all is well', ({ diagnosis }) => diagnosis.startsWith('All is well'))
    await allAreWell()
    const [, victim] = await stage.ranked()
    stage.cutOff(victim, kind)
    await stage.problem(victim.id, 'no-leader')
    for (const { id } of stage.nodes.filter((node) => node !== victim)) {
      const lack = `${id} does not reach ${victim.id}.`
      await stage.shows(id, lack, ({ diagnosis }) => diagnosis.startsWith(lack))
    }
    stage.network.heal()
    await allAreWell()
    assert.deepEqual(stage.processes.surprises, [])
  })
}
