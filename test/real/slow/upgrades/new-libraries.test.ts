// Users upgrade their nodes first. But a library of this checkout that meets a node of release 0.12 must still be
// right, or fail loudly.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient } from '../../../../src/js/client/client.ts'
import { recipe } from '../../../tools/apps/recipes/comments-service.ts'
import { startPostgresql, whyNoPostgresql } from '../../../tools/apps/recipes/postgresql-server.ts'
import { whyNoGo, whyNoPython } from '../../../tools/apps/service-process.ts'
import { go, pythons, typescript } from '../../../tools/languages/languages.ts'
import { Driver, type Fields } from '../../../tools/languages/protocol.ts'
import { assertHas } from '../../../tools/languages/scene.ts'
import {
  hooksInGo,
  hooksInJavaScript,
  hooksInPython,
  libraryListener,
  plainListener,
} from '../../../tools/upgrades/applications.ts'
import { whyNoOldRelease } from '../../../tools/upgrades/releases.ts'
import { asHooks, asListener, Site } from '../../../tools/upgrades/site.ts'

const skip = whyNoOldRelease
const ages = { nodes: 'old', library: 'new' } as const

for (const [language, source, whyNot] of [
  ['JavaScript', hooksInJavaScript(), false],
  ['Python', hooksInPython(), whyNoPython()],
  ['Go', hooksInGo(), whyNoGo()],
] as const)
  test(`hooks in ${language} accept each request of a node of release 0.12`, {
    skip: skip || whyNot,
  }, async (t) => {
    const site = await Site.prepare(t)
    const deployment = { ...ages, source, settings: asHooks }
    await site.deploy(deployment)
    await site.assertWorks()
    await until('the leadership', () => site.machines[0].application.log.join('').includes('acquired'))
    // The hooks accept the id of a request for a snapshot only once.
    for (const name of ['first', 'second']) {
      await site.run(site.node, 'snapshot', join(site.cluster.directory, name))
      await site.assertWorks()
    }
    await site.machines[0].application.stop()
    await site.deploy(deployment)
    await site.assertWorks()
    const raft = createClient({ url: site.node.apiUrl })
    t.after(() => raft.close())
    const { instances } = await raft.compareInstances({ timeoutMs: 60_000 })
    assert.equal(typeof instances[0]?.digest, 'number', JSON.stringify(instances))
  })

test('a listener with the library gets its commands back after a probe of release 0.12', { skip }, async (t) => {
  const site = await Site.prepare(t)
  const settings = (url: string) => ({ ...asListener(url), APP_WEBHOOK_PROBE: 'true' })
  await site.deploy({ ...ages, source: libraryListener(), settings })
  await site.assertWorks()
  const loadDump = await site.dump()
  await site.assertWorks()
  await loadDump()
  await site.run(site.node, 'status', '--wait', '--delivered')
  assert.deepEqual(await site.held(), site.orders)
})

for (const language of [typescript, ...pythons, go])
  test(`the barrier and skip of ${language.name} keep their meaning on a node of release 0.12`, {
    skip: skip || language.whyNot(),
  }, async (t) => {
    const site = await Site.prepare(t)
    const deployment = { ...ages, source: plainListener(), settings: asListener }
    await site.deploy(deployment)
    const driver = new Driver(await language.prepare(site.cluster.directory), { ...language.env })
    t.after(() => driver.signal('SIGKILL'))
    await driver.call('connect', { url: site.node.apiUrl })
    const index = await until('an order', () => site.tryOrder())
    assertHas(await driver.call('barrier', { wait: 'delivered' }), { position: index })

    // That release takes a skip without `strict` for one that is not strict.
    await assert.rejects(driver.call('skip', { index }), { code: 'already-applied' })
    await driver.call('skip', { index, strict: false })

    await site.machines[0].application.stop()
    const later = await until('an order', () => site.tryOrder())
    assert.ok(Number((await driver.call<Fields>('barrier', { wait: 'applied' })).index) >= later)
    await assert.rejects(driver.call('barrier', { wait: 'delivered', timeout: 500 }))
  })

// That node answers a plain barrier at once, so the read could be stale.
test('comments.mjs refuses to read beside a node of release 0.12', { skip: skip || whyNoPostgresql }, async (t) => {
  const { env } = await startPostgresql(t)
  const site = await Site.prepare(t)
  const text = `Object.assign(process.env, ${JSON.stringify(env)})\n${recipe}`
  const deployment = { ...ages, source: { language: 'javascript', text }, settings: asListener } as const
  await site.deploy(deployment)
  await site.run(site.node, 'status', '--wait', '--delivered')
  const url = `http://127.0.0.1:${site.machines[0].port}/comments/home`
  const read = async () => (await until('an answer', () => fetch(url).catch(() => null))).status
  assert.equal(await read(), 503)
  await site.deploy({ ...deployment, nodes: 'new' })
  await site.run(site.node, 'status', '--wait', '--delivered')
  assert.equal(await read(), 200)
})
