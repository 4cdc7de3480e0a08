// What the planners refuse before any change.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { founded, refuses, succeeds } from './model/founded.ts'

test('neither a silent machine nor a missing disk counts as empty, and a machine that answers is not gone', async () => {
  const site = await founded()
  await refuses(site, /n2 is not gone/, { verb: 'recover', gone: ['n2'] })
  site.machine('n2').switchOff()
  await refuses(site, /Cannot look at n2/)
  await refuses(site, /--gone n2/, { verb: 'restore' })
  site.machine('n2').reboot({ isMounted: false })
  await refuses(site, /Mount the disk/)
})

test('the kind of a hold decides whether apply ends it, and one without a kind stays', async () => {
  const site = await founded()
  const n2 = site.machine('n2')
  function hold(command: string, kind?: typeof n2.holdKind): void {
    Object.assign(n2, { hold: command, holdKind: kind })
    n2.stop()
  }
  hold('raft-sidecar cluster apply', 'going-back')
  await refuses(site, /n2 is held by .* Repeat that command/)
  hold('raft-sidecar cluster apply', 'installer')
  await refuses(site, /n2 is held by .* begun with the installer/)
  hold('other words', 'step')
  assert.match((await succeeds(site)).changes, /^n2 release/)
  hold('raft-sidecar cluster restore')
  await refuses(site, /n2 is held by .* Repeat that command/)
})

test('an empty cluster needs --new, and beside backups also --begin-empty', async () => {
  const site = await founded(1)
  site.machine('n1').loseDisk()
  await refuses(site, /there are backups/, { new: true })
  await succeeds(site, { new: true, beginEmpty: true })
  site.replace('n1')
  await refuses(site, /add --new/)
})

test('only recover --from chooses among different clusters', async () => {
  const site = await founded()
  const { data } = site.machine('n3')
  await succeeds(site, { verb: 'restore' })
  site.machine('n3').stop()
  site.machine('n3').data = data
  for (const command of [{}, { verb: 'restore' }, { verb: 'recover' }] as const)
    await refuses(site, /different clusters/, command)
  await succeeds(site, { verb: 'recover', from: 'n1' })
})

test('every command refuses a machine that holds another node', async () => {
  const site = await founded()
  site.draft.entry('n2').ssh = 'host3'
  for (const command of [{}, { verb: 'restore' }] as const) await refuses(site, /holds the node n3/, command)
})

test('a member that is missing from the file blocks apply and restore', async () => {
  const site = await founded()
  site.draft.machines.pop()
  await refuses(site, /n3: \{ removed: true \}/)
  await refuses(site, /n3 would keep the old cluster's data/, { verb: 'restore' })
})

test('apply starts the stopped members, and never recovers a lost majority', async () => {
  const site = await founded()
  site.machine('n1').stop()
  site.replace('n2')
  site.replace('n3')
  assert.deepEqual((await site.run()).steps, ['n1 start'])
  await refuses(site, /no majority.*cluster recover/s)
})

test('a file with which a node would lose its data or its application is refused', async () => {
  const site = await founded()
  const { settings } = site.draft
  for (const [name, value] of Object.entries({ CLUSTER: 'other', DATA_DIR: '/other', MAX_STORE_BYTES: '1048576' })) {
    site.draft.settings = { ...settings, [name]: value }
    await refuses(site, new RegExp(`Cannot (change|lower) ${name}`))
  }
  site.draft.settings = {}
  await refuses(site, /has APP_URL, but the file lacks it or leaves it blank/)
  site.draft.settings = { APP_URL: '' }
  await succeeds(site)
  site.draft.release--
  await refuses(site, /already uses later formats/)
})

test('a limit below the size of the store is refused in every spelling, in the file and on the machines', async () => {
  const site = await founded()
  const { settings } = site.draft
  for (const MAX_STORE_BYTES of ['1MiB', '1Mi', '1mib', '1 MiB', '1024ki', '1048576B']) {
    site.draft.settings = { ...settings, MAX_STORE_BYTES }
    await refuses(site, /Cannot lower MAX_STORE_BYTES of n1 to 1MiB/)
  }
  // The store has outgrown this limit, which may still rise.
  for (const machine of site.world.machines) machine.settings = { ...machine.settings, MAX_STORE_BYTES: '1 mi' }
  site.draft.settings = { ...settings, MAX_STORE_BYTES: '2MiB' }
  await succeeds(site)
})

test('MEMBERS with spaces names the same members', async () => {
  const site = await founded()
  for (const machine of site.world.machines) {
    machine.settings = { ...machine.settings, MEMBERS: 'n3=host3:4000, n2=host2:4000, n1=host1:4000' }
    machine.stop()
  }
  site.draft.machines.splice(1, 1)
  await refuses(site, /The cluster has n2, but the file does not/)
})

test('a restore onto new machines is refused while removed machines still run the cluster', async () => {
  const site = await founded()
  for (const entry of site.draft.machines) entry.isRemoved = true
  site.add(3)
  await refuses(site, /n1, n2, n3 would keep the old cluster's data/, { verb: 'restore', backup: '0' })
})

test('a restore onto a new machine is refused while a removed machine may get the disk with the cluster back', async () => {
  const site = await founded(1)
  const restore = { verb: 'restore', backup: '0' } as const
  site.draft.entry('n1').isRemoved = true
  site.add()
  site.machine('n1').reboot({ isMounted: false })
  await refuses(site, /n1 has no disk at \/data, and could continue the old cluster/, restore)
  await refuses(site, /n1 has no disk at \/data, and could continue an earlier cluster/, { new: true })
  site.machine('n1').reboot()
  await refuses(site, /n1 would keep the old cluster's data/, restore)
  site.machine('n1').switchOff()
  assert.match((await succeeds(site, restore)).changes, /n2 begin/)
})
