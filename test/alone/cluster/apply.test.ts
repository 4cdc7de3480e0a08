// What `cluster apply` does to members and settings, and in which order.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { failingAt, founded, refuses, succeeds } from './model/founded.ts'
import { fatalZone } from './model/machine.ts'
import { Site } from './model/site.ts'

test('apply starts, adds, removes and restarts, with the leader last, and then has nothing to do', async () => {
  const site = await founded(5)
  site.machine('n2').stop()
  site.draft.entry('n3').isRemoved = true
  site.add()
  assert.equal(
    (await succeeds(site)).changes,
    'n2 start, n6 start, n1 remove, n3 turn-off, n4 restart, n5 restart, n1 restart',
  )
  assert.deepEqual((await succeeds(site)).steps, [])
})

test('a fatal setting stops only one node, however often apply is repeated', async () => {
  const site = await founded(5)
  site.draft.settings.ZONE = fatalZone
  assert.deepEqual((await site.run()).steps, ['n2 restart'])
  assert.deepEqual((await site.run()).steps, ['n2 start'])
  delete site.draft.settings.ZONE
  assert.match((await succeeds(site)).output, /ZONE: fatal -> \(default\)/)
})

test('an upgrade takes a backup, continues where it has stopped, and spares a machine with its own package', async () => {
  const site = await founded()
  site.draft.entry('n1').release = site.draft.release++
  assert.equal((await site.run({}, failingAt('n3 restart'))).steps[0], 'n1 back-up')
  assert.equal((await succeeds(site)).changes, 'n3 restart')
})

test('a machine can go back to its earlier package only until the cluster has the later version', async () => {
  const site = await founded()
  const earlier = site.draft.release
  site.draft.entry('n1').release = earlier
  site.draft.release += 2
  await succeeds(site)
  site.draft.entry('n2').release = earlier
  assert.equal((await succeeds(site)).changes, 'n2 restart')
  for (const entry of site.draft.machines) delete entry.release
  await succeeds(site)
  site.draft.entry('n2').release = earlier
  await refuses(site, /Cannot give n2 release .*: the cluster already uses later formats/)
})

test('a new cluster is not founded with a machine of an earlier cluster version', async () => {
  const site = new Site()
  site.add(3)
  site.draft.entry('n3').release = site.draft.release - 2
  await refuses(site, /needs one release. Remove the `package` of n3/, { new: true })
})

test('the next `apply` finishes a --restart, and skips the nodes that have restarted', async () => {
  for (const restart of [true, false]) {
    const site = await founded()
    await site.run({ restart: true }, failingAt('n3 restart'))
    assert.match((await succeeds(site, { restart })).changes, /^n3 restart, n1 restart, n1 end/)
  }
})

test('a restart waits for the application only if it answered before', async () => {
  const site = await founded()
  site.machine('n2').application = null
  await site.run({ restart: true }, failingAt('n3 wait'))
  assert.equal(site.machine('n3').awaited, 'application')
})

test('an empty machine replaces a member, gets its secrets, and takes a backup once its hooks answer', async () => {
  const site = await founded()
  const { secrets } = site.machine('n1')
  site.replace('n1')
  assert.match((await succeeds(site)).output, /REPLACES the lost n1/)
  assert.deepEqual(site.machine('n1').secrets, secrets)
  site.machine('n1').restartApplication()
  assert.deepEqual((await succeeds(site)).steps, ['n1 back-up'])
})

test('a removed node keeps its data until it returns, and a kill leaves no hold that blocks apply', async () => {
  const site = await founded()
  site.draft.entry('n3').isRemoved = true
  await succeeds(site)
  assert(site.machine('n3').data)
  site.draft.entry('n3').isRemoved = false
  await site.run({}, { kills: () => true })
  assert.match((await succeeds(site)).changes, /^n3 roll-back, n3 release, n3 set-aside, n3 start/)
})

test('a cluster that was set up by hand loses no setting, and gets APP_SECRET, but no tokens', async () => {
  const site = await founded()
  site.disown()
  site.draft.settings = {}
  await refuses(site, /settings:\n {2}APP_URL: "http:\/\/app"/)
  site.draft.settings.APP_URL = 'http://app'
  assert.match((await succeeds(site)).output, /Restart your application afterwards/)
  const { tokens, app } = site.machine('n1').secrets
  assert.deepEqual([tokens, app.length], [[], 1])
  for (const id of ['n1', 'n2', 'n3']) assert.deepEqual(site.machine(id).process?.secrets.app, app)
  assert.equal((await succeeds(site)).changes, '')
})

test('a cluster that was set up by hand without an application is adopted without a restart', async () => {
  const site = await founded()
  site.draft.settings = { APP_URL: 'none' }
  await succeeds(site)
  site.disown()
  assert.equal((await succeeds(site)).changes, 'n1 keep, n2 keep, n3 keep')
  assert.deepEqual(site.machine('n1').secrets.app, [])
})

test('a node whose hooks leave the file gets APP_URL=none, and keeps it', async () => {
  const site = await founded()
  site.draft.settings = { APP_URL: '' }
  assert.match((await succeeds(site)).output, /APP_URL: http:\/\/app -> none/)
  site.draft.settings = {}
  assert.equal((await succeeds(site)).changes, '')
  site.draft.settings = { APP_WEBHOOK_URL: 'http://app' }
  await succeeds(site)
  assert.equal(site.machine('n1').process?.settings.APP_URL, 'none')
})

test("the plan says which part of a listener's URL changes, and shows neither its path nor its query", async () => {
  const site = await founded(1)
  site.draft.settings = { APP_URL: '' }
  await succeeds(site)
  for (const [url, line] of [
    ['http://app:80/key1', '(default) -> http://app:80/***'],
    ['http://app:80/key2', 'http://app:80/*** gets another path'],
    ['http://app:80/key2?key3', 'http://app:80/*** gets another query'],
    ['http://app:81/key2?key3', 'http://app:80/*** -> http://app:81/***'],
    ['http://app:82/key4', 'http://app:81/*** -> http://app:82/***, with another path and query'],
  ] as const) {
    site.draft.settings.APP_WEBHOOK_URL = url
    const { output } = await succeeds(site)
    assert.ok(output.includes(`APP_WEBHOOK_URL: ${line}\n`), output)
    assert.doesNotMatch(output, /key\d/)
  }
})
