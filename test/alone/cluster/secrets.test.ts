// How `cluster apply` creates, rotates and retires secrets.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { failingAt, founded, refuses, succeeds } from './model/founded.ts'
import { Site } from './model/site.ts'

test('--new accepts supplied secrets that were saved during a rotation', async () => {
  const site = new Site()
  site.add(3)
  await succeeds(site, { new: true, supplied: { peer: ['old', 'new'], app: [], tokens: [] } })
  const { peer, app, tokens } = site.machine('n2').secrets
  assert.deepEqual([peer, app.length, tokens.map(({ name }) => name)], [['new'], 1, ['root', 'application']])
})

test('a plain apply finishes an interrupted rotation of the secret, which --retire cannot cut short', async () => {
  const site = await founded()
  await site.run({ rotate: 'secret' }, failingAt('n3 restart'))
  const [, fresh] = site.machine('n2').secrets.peer
  await refuses(site, /has not reached n1, n3/, { retire: 'secret' })
  await succeeds(site)
  for (const { secrets } of site.world.machines) assert.deepEqual(secrets.peer, [fresh])
})

for (const name of ['application', 'APP_SECRET'])
  test(`the old ${name} retires only after all nodes and applications have the new one`, async () => {
    const site = await founded()
    await site.run({ rotate: name }, failingAt('n1'))
    await refuses(site, /has not reached n1/, { retire: name })
    await succeeds(site)
    await refuses(site, /systemctl restart/, { retire: name })
    for (const machine of site.world.machines) machine.restartApplication()
    assert.match((await succeeds(site, { retire: name })).output, /remove the old one/)
  })

test('an application that has missed a whole rotation is told to stop, because a restart would not help', async () => {
  const site = await founded()
  site.draft.entry('n3').isRemoved = true
  await succeeds(site, { rotate: 'APP_SECRET' })
  for (const machine of site.world.machines) machine.restartApplication()
  await succeeds(site, { retire: 'APP_SECRET' })
  site.draft.entry('n3').isRemoved = false
  await refuses(site, /host3 sudo systemctl stop/)
})

test('a rotation that has reached only a joining machine needs one restart of its application', async () => {
  const site = await founded()
  site.add()
  for (const _ of ['interrupted', 'refused']) {
    await site.run({ rotate: 'application' }, failingAt('n4 wait'))
    site.machine('n4').restartApplication()
  }
  await succeeds(site, { rotate: 'application' })
})

test('a machine cannot join without a certificate while the members accept nothing else', async () => {
  const site = await founded()
  site.draft.certificates = 1
  await succeeds(site)
  site.draft.certificates = 0
  site.add()
  await refuses(site, /Cannot add n4 without a certificate/)
})

test('a node that starts with the old secret during a rotation restarts before that secret is dropped', async () => {
  const site = await founded()
  site.machine('n3').stop()
  const betweenStages = () => {
    site.machine('n3').start()
    site.world.elect()
  }
  const { end, steps } = await site.run({ rotate: 'secret' }, { betweenStages })
  assert.equal(end, 'done')
  assert.equal(steps.filter((step) => step === 'n3 restart').length, 2)
})
