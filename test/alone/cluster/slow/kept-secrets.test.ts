// Which secrets travel, through which machines, and whether the refusal for sudo's log names exactly those machines.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { carriesSecrets, withKeepWords } from '../../../../src/cli/cluster/kept-secrets.ts'
import type { MachineAction } from '../../../../src/cli/cluster/plan/plan.ts'
import { refuses, succeeds } from '../model/founded.ts'
import { reportOf } from '../model/report.ts'
import { type Command, Site } from '../model/site.ts'
import { Wire } from '../model/wire.ts'

const all = ['n1', 'n2', 'n3']
const nothing = { machines: [], secrets: [] }

async function foundedWithSecrets(): Promise<Site> {
  const site = new Site()
  site.add(3)
  site.draft.settings = { APP_WEBHOOK_URL: 'https://app/hush-path?hush-query' }
  site.draft.afterBackup = 'hush-script'
  await succeeds(site, { new: true })
  await succeeds(site)
  site.wire = new Wire()
  site.logged = [...all, 'n4']
  return site
}

/** Runs the command, and repeats it with --allow-sudo-log if it is refused. */
async function travelled(site: Site, command: Command = {}) {
  const wire = site.wire as Wire
  const { end, message, steps } = await site.run(command)
  assert.equal(steps.length === 0, end === 'refused')
  assert.doesNotMatch(wire.log, /hush/)
  if (end !== 'done') await succeeds(site, { ...command, allowSudoLog: true })
  const { exposed, log } = wire
  const machines = [...exposed].sort()
  assert.deepEqual(message.match(/(?<=sudo LOGS on )\w+/g) ?? [], machines)
  return { machines, secrets: [...new Set(log.match(/hush-[\w-]+/g))].sort() }
}

function heldBy({ world }: Site) {
  return world.machines.map(({ secrets, handedToken, afterBackup, settings }) => ({
    secrets,
    handedToken,
    afterBackup,
    url: settings.APP_WEBHOOK_URL,
  }))
}

test('an upgrade, a changed setting, a restart and a restore send no secret, and every machine keeps its own', async () => {
  const site = await foundedWithSecrets()
  site.draft.certificates = 1
  await succeeds(site, { allowSudoLog: true })
  const before = heldBy(site)
  site.draft.release++
  assert.deepEqual(await travelled(site), nothing)
  site.draft.settings.ZONE = 'a'
  assert.deepEqual(await travelled(site), nothing)
  assert.deepEqual(await travelled(site, { restart: true }), nothing)
  site.draft.settings.ZONE = 'b'
  assert.deepEqual(await travelled(site, { verb: 'restore' }), nothing)
  assert.deepEqual(heldBy(site), before)
})

test('a declined plan sends no secret', async () => {
  const site = await foundedWithSecrets()
  assert.equal((await site.run({ rotate: 'secret', allowSudoLog: true, declines: true })).questions, 1)
  assert.doesNotMatch(String(site.wire?.log), /hush/)
})

test('a restore stops no node if sudo would log the secrets for a new machine', async () => {
  const site = await foundedWithSecrets()
  site.replace('n3')
  site.logged = ['n3']
  await refuses(site, /sudo LOGS on n3/, { verb: 'restore' })
  await refuses(site, /sudo LOGS on n3/, { verb: 'restore', backup: 'copies' })
})

test('a backup travels through a sudo that logs only if the operator allows it, and a repeat sends none', async () => {
  const site = await foundedWithSecrets()
  const restore = { verb: 'restore', backup: 'copies' } as const
  assert.match((await succeeds(site, { ...restore, dryRun: true })).output, /would refuse.*sudo LOGS on n1/s)
  await refuses(site, /sudo LOGS on n1\n.*--allow-sudo-log\.\nNothing was changed\.$/, restore)
  assert.match((await succeeds(site, { ...restore, allowSudoLog: true })).changes, /begin/)
  site.world.write()
  site.world.copy()
  assert.match((await succeeds(site, restore)).output, /NOT gone back/)
})

test('a rotation sends only the new secret, and retiring the old one sends none', async () => {
  const site = await foundedWithSecrets()
  for (const name of ['secret', 'application', 'APP_SECRET']) {
    // The first run is refused.
    const fresh = `hush-${name}-${site.outcomes.length + 1}`
    assert.deepEqual(await travelled(site, { rotate: name }), { machines: all, secrets: [fresh] })
    if (name !== 'secret') assert.deepEqual(await travelled(site, { retire: name }), nothing)
    for (const { secrets } of heldBy(site))
      assert.deepEqual(JSON.stringify(secrets).match(RegExp(`hush-${name}-\\d+`, 'g')), [fresh])
  }
})

test('a new machine gets the secrets from one other machine', async () => {
  const site = await foundedWithSecrets()
  site.add()
  assert.deepEqual((await travelled(site)).machines, ['n1', 'n4'])
  assert.deepEqual(heldBy(site)[3], heldBy(site)[0])
})

test("a listener's URL travels only in its new parts, and a script that has left the file is removed", async () => {
  const site = await foundedWithSecrets()
  const url = 'https://other/hush-path?hush-new'
  site.draft.settings.APP_WEBHOOK_URL = url
  site.draft.afterBackup = null
  assert.deepEqual(await travelled(site), { machines: all, secrets: ['hush-new'] })
  for (const held of heldBy(site)) assert.deepEqual([held.url, held.afterBackup], [url, null])
})

test('a new certificate counts as a secret only if its file holds a key', async () => {
  const site = await foundedWithSecrets()
  const { settings, secrets, installed } = site.machine('n1')
  const report = reportOf(site.world, site.machine('n1'), { readsOld: false, dials: null })
  const carries = (TLS_CERT: string) => {
    const setup = { package: installed, settings, secrets: { ...secrets, files: { TLS_CERT } }, afterBackup: null }
    return carriesSecrets(withKeepWords({ type: 'set-up', setup } as MachineAction, { report }))
  }
  const texts = ['public', 'public\n-----BEGIN EC PRIVATE KEY-----\nhush', `public\n<hidden:${'0'.repeat(64)}>`]
  assert.deepEqual(texts.map(carries), [false, true, true])
})

test('a step changes nothing if a secret that it should keep has gone since the report', async () => {
  const site = await foundedWithSecrets()
  site.draft.settings.ZONE = 'a'
  const betweenStages = () => {
    for (const machine of site.world.machines) machine.afterBackup = null
  }
  await assert.rejects(site.run({}, { betweenStages }), /have changed while the command ran: afterBackup is gone/)
  for (const { settings } of site.world.machines) assert.equal(settings.ZONE, undefined)
})
