// An upgrade from release 0.12 with each kind of program that the changelog names. With its step, the program works at
// every stage. Without the step, it fails loudly, and the step then brings back every order.
// `KIND=pattern npm test -- upgrades/steps` runs only the kinds whose name matches.

import assert from 'node:assert/strict'
import { describe, type TestContext, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { libraryListener, plainListener } from '../../../tools/upgrades/applications.ts'
import { type Kind, kinds, type Stage } from '../../../tools/upgrades/kinds.ts'
import { whyNoOldRelease } from '../../../tools/upgrades/releases.ts'
import { asListener, Site } from '../../../tools/upgrades/site.ts'

const atFirst: Stage = { nodes: 'old', library: 'old', hasStep: false }

/** The changes of an upgrade, in their order. */
const paths: Readonly<Record<Kind['when'], readonly Partial<Stage>[]>> = {
  'before the nodes': [{ hasStep: true }, { nodes: 'new' }, { library: 'new' }],
  'with the nodes': [{ nodes: 'new', hasStep: true }, { library: 'new' }],
  'with the library': [{ nodes: 'new' }, { library: 'new', hasStep: true }],
}

async function begin(t: TestContext, kind: Kind) {
  const site = await Site.prepare(t, kind.size)
  if (kind.commandOf) site.commandOf = kind.commandOf
  let stage = atFirst
  async function change(changed: Partial<Stage>): Promise<void> {
    stage = { ...stage, ...changed }
    await site.deploy({ ...stage, ...kind.deployment(stage) })
  }
  const use = async () => await kind.use?.(site, stage)
  async function assertWorks(): Promise<void> {
    await site.assertWorks()
    await use()
  }
  await change({})
  await kind.begin?.(site)
  await assertWorks()
  return { site, change, use, assertWorks }
}

/** Waits for the complaint that the user gets. */
async function complaintOf({ site, use }: Awaited<ReturnType<typeof begin>>, { loud }: Kind): Promise<string> {
  const { cluster, machines } = site
  switch (loud.through) {
    case 'the exit of the node':
      assert.ok(Number(await cluster.exit(site.node.id)) > 0)
      return await until('its output', () => loud.says.test(site.node.log.join('')) && site.node.log.join(''))
    case 'the exit of the application': {
      const { application } = machines[0]
      assert.match(await until('the application to end', () => application.surprises[0]), /exit code [1-9]/)
      return await until('its output', () => loud.says.test(application.log.join('')) && application.log.join(''))
    }
    case 'an error':
      await site.assertWorks()
      return await use().then(() => assert.fail('The call has succeeded'), String)
    case 'the status': {
      let shown = ''
      await until('a problem that names the step', async () => {
        if (site.orders.length < 100) await site.tryOrder()
        const statuses = await Promise.all(machines.map(({ node }) => cluster.status(node.id)))
        shown = JSON.stringify(statuses.map((status) => status?.problems))
        return loud.says.test(shown)
      }).catch(() => {})
      return shown
    }
  }
}

describe('an upgrade from release 0.12', { concurrency: 2, skip: whyNoOldRelease }, () => {
  for (const [uses, kind] of Object.entries(kinds).filter(([uses]) => uses.match(process.env.KIND ?? ''))) {
    const skip = kind.whyNot?.() ?? false
    const path = paths[kind.when]

    test(`${uses}: all is well with the step ${kind.when}`, { skip }, async (t) => {
      const { change, assertWorks } = await begin(t, kind)
      for (const changed of path) {
        await change(changed)
        await assertWorks()
      }
    })

    test(`${uses}: without the step, ${kind.loud.through} is loud, and no order is lost`, { skip }, async (t) => {
      const begun = await begin(t, kind)
      await begun.change({ nodes: 'new' })
      if (kind.when === 'with the library') {
        await begun.assertWorks()
        await begun.change({ library: 'new' })
      }
      const complaint = await complaintOf(begun, kind)
      if (process.env.KIND !== undefined) t.diagnostic(complaint)
      assert.match(complaint, kind.loud.says)
      await begun.change({ hasStep: true })
      await kind.repair?.(begun.site)
      await begun.assertWorks()
    })
  }

  // Nothing fails without these steps. The node then does as release 0.12 did.
  test('a listener with a database is probed after APP_WEBHOOK_PROBE=false is deleted, and one command', async (t) => {
    const site = await Site.prepare(t)
    const source = libraryListener()
    const settings = (url: string) => ({ ...asListener(url), APP_WEBHOOK_PROBE: 'false' })
    await site.deploy({ nodes: 'old', library: 'old', source, settings })
    await site.assertWorks()
    const loadDump = await site.dump()
    await site.deploy({ nodes: 'new', library: 'new', source, settings: asListener })
    await site.assertWorks()
    await loadDump()
    await site.run(site.node, 'status', '--wait', '--delivered')
    assert.deepEqual(await site.held(), site.orders)
  })

  test('a listener that knows no probes, and saves `after`, needs no step', async (t) => {
    const site = await Site.prepare(t)
    for (const nodes of ['old', 'new', 'new'] as const) {
      // The second start of the new node has what the first has learnt.
      site.machines[0].started.node = undefined
      await site.deploy({ nodes, library: 'old', source: plainListener(), settings: asListener })
      await site.run(site.node, 'status', '--wait', '--delivered')
      await site.assertWorks()
    }
  })
})
