// What the model assumes about removed machines that do not answer when a cluster begins on other machines.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { founded, succeeds } from './model/founded.ts'

const restore = { verb: 'restore', backup: '0' } as const

for (const command of [{ new: true }, restore])
  test(`a removed majority that is silent during ${JSON.stringify(command)} is gone, and must stay off`, async () => {
    const site = await founded(1)
    await succeeds(site, restore)
    const n1 = site.machine('n1')
    site.draft.entry('n1').isRemoved = true
    site.add()
    n1.switchOff()
    await succeeds(site, command)
    assert.ok(n1.isGone, 'a random fault could start it again')
    n1.reboot()
    assert.throws(() => site.world.elect(), /a second cluster has a leader/)
  })

test('a removed minority that was silent during a restore may return', async () => {
  const site = await founded()
  const n3 = site.machine('n3')
  site.draft.entry('n3').isRemoved = true
  n3.switchOff()
  for (const id of ['n1', 'n2']) site.replace(id)
  await succeeds(site, restore)
  assert.ok(!n3.isGone)
  n3.reboot()
  site.world.write()
  assert.equal(n3.leader, null)
})
