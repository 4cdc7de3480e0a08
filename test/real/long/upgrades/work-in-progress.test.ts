// Three nodes and their applications move from release 0.12 to this one under load. They have open workflows without a
// version, a machine that is not atomic, and as many failed jobs as that release keeps.

import assert from 'node:assert/strict'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../scripts/harness/until.ts'
import { floorVersion, newestVersion } from '../../../../src/common/cluster-version.ts'
import { type Client, createClient } from '../../../../src/js/client/client.ts'
import { type Age, programOf, whyNoOldRelease } from '../../../tools/upgrades/releases.ts'
import { type ShopRelease, shop } from '../../../tools/upgrades/shop.ts'
import { asHooks, Site } from '../../../tools/upgrades/site.ts'
import { soakTest } from '../../../tools/variants.ts'

const skip = whyNoOldRelease
const patiently = { timeoutMs: 120_000 }
const oldFailures = 10_000
const oldRefusals = 3

/** The steps that each open workflow has run before the upgrade, and those that it must run afterwards. */
const paths = {
  plain: [['charge'], ['ship']],
  renamed: [['charge'], ['ship']],
  invoiced: [['invoice'], ['ship']],
  'card-works-again': [['invoice'], ['ship']],
  parallel: [
    ['charge', 'reserve'],
    ['pack', 'ship'],
  ],
  refunded: [['refund'], []],
} as const

type Workflow = keyof typeof paths
const workflows = Object.keys(paths) as Workflow[]

class Shop {
  readonly site: Site
  readonly #clients: readonly [Client, ...Client[]]
  #deployed: { nodes: Age; library: Age; release: ShopRelease } = { nodes: 'old', library: 'old', release: {} }
  readonly #quickOrders: string[] = []
  readonly #failures: unknown[] = []
  #load: Promise<unknown> | null = null

  constructor(t: TestContext, site: Site) {
    this.site = site
    site.commandOf = (name) => JSON.stringify({ call: 'order', args: name })
    const clients = site.machines.map(({ node }) => createClient({ url: node.apiUrl }))
    this.#clients = clients as [Client, ...Client[]]
    t.after(() => {
      this.#load = null
      return Promise.all(clients.map((client) => client.close()))
    })
  }

  get #orders() {
    return this.#clients[0].queue('orders')
  }

  async begin(): Promise<void> {
    await this.site.deploy(this.#deployment)
    await this.assertMachine(1, 0)
    for (let count = 0; count < oldRefusals; count++) await this.refuse()
    await this.assertMachine(1, oldRefusals)
    await this.#clients[0].queue('mails').add(0, { id: 'first' })
    await this.#untilFailed(1)
    await this.#failMails(oldFailures - 1, oldFailures)
    for (const id of workflows) await this.#orders.add(id, { id })
    for (const id of workflows) {
      await until(`${id} to wait`, async () => (await this.#orders.get(id))?.state === 'delayed')
      assert.deepEqual(await this.#stepsOf(id), paths[id][0], id)
    }
    await writeFile(join(this.site.cluster.directory, 'outage-over'), '')
    this.#startLoad()
  }

  get #deployment() {
    // Without snapshots, each instance that starts replays the log of the old release.
    const settings = (url: string) => ({ ...asHooks(url), SNAPSHOT_THRESHOLD: '10000000' })
    return { ...this.#deployed, source: shop(this.#deployed.release), settings }
  }

  /** Changes one machine after the other, and serves more orders after each. */
  async roll(change: { nodes: Age } | { library: Age; release: ShopRelease }): Promise<void> {
    this.#deployed = { ...this.#deployed, ...change }
    for (const machine of this.site.machines) {
      if ('nodes' in change) await this.assertClusterVersion(floorVersion)
      // The file must show what the new instance has replayed.
      else await machine.application.stop().then(() => rm(machine.ordersFile))
      await this.site.deploy(this.#deployment, [machine])
      await this.site.cluster.caughtUp(machine.node.id)
      const goal = this.site.orders.length + 3
      await until('more orders', () => this.site.orders.length >= goal || this.#failures.length > 0)
      assert.deepEqual(this.#failures, [])
    }
  }

  /** A user at each node runs short workflows, and the first also sends commands to the machine. */
  #startLoad(): void {
    const lanes = this.#clients.map(async (client, lane) => {
      const orders = client.queue('orders')
      for (let count = 0; count === 0 || this.#load !== null; count++) {
        const { id } = await orders.add('quick', { id: `quick-${lane}-${count}`, ...patiently })
        this.#quickOrders.push(id)
        await orders.result(id, patiently)
        if (lane === 0) await until('an order to be committed', () => this.site.tryOrder())
      }
    })
    this.#load = Promise.all(lanes.map((lane) => lane.catch((error) => this.#failures.push(error))))
  }

  async endLoad(): Promise<void> {
    const load = this.#load
    this.#load = null
    await load
    assert.deepEqual(this.#failures, [])
    // A step runs again if its process was killed before it was saved.
    const effects = new Set(await this.#effects())
    const missing = this.#quickOrders.filter((id) => !effects.has(`${id} charge`) || !effects.has(`${id} ship`))
    assert.deepEqual(missing, [])
  }

  async refuse(): Promise<void> {
    const { result } = await this.#clients[0].propose<{ error: string }>({ call: 'refuse' }, patiently)
    assert.equal(result.error, 'command-failed')
  }

  /** Every instance reaches this version, with every order so far, and has counted this many refusals. */
  async assertMachine(version: number, refusals: number): Promise<void> {
    const orders = [...this.site.orders]
    for (const { node, ordersFile } of this.site.machines) {
      const state = await until(`the state at ${node.id}`, async () => {
        const found = JSON.parse(await readFile(ordersFile, 'utf8').catch(() => 'null'))
        return found?.version === version && found.orders.length >= orders.length && found.refusals >= refusals && found
      })
      assert.deepEqual([state.orders.slice(0, orders.length), state.refusals], [orders, refusals], node.id)
    }
  }

  async assertClusterVersion(version: number): Promise<void> {
    for (const { node } of this.site.machines)
      await until(
        `version ${version} at ${node.id}`,
        async () => (await this.site.cluster.status(node.id))?.clusterVersion === version,
      )
  }

  untilProblem(name: string) {
    return until(`the problem ${name}`, async () =>
      (await this.site.cluster.status(this.site.node.id))?.problems.find((problem) => problem.name === name),
    )
  }

  async #failMails(count: number, total: number): Promise<void> {
    await this.#clients[0].queue('mails').addMany(Array(count).fill(0), patiently)
    await this.#untilFailed(total)
  }

  async #untilFailed(total: number): Promise<void> {
    const jobs = await until('the mails to fail', async () => {
      const jobs = await (await fetch(`${this.site.node.apiUrl}/v1/queues/mails`)).json()
      return jobs.waiting + jobs.running === 0 && jobs
    })
    assert.equal(jobs.failed, total)
  }

  async assertFailuresStay(): Promise<void> {
    await this.#failMails(500, oldFailures + 500)
    assert.equal((await this.#clients[0].queue('mails').get('first'))?.state, 'failed')
  }

  /** Ends the wait of each open workflow. Returns the reasons of those that are held. The others must finish. */
  async wake(): Promise<Partial<Record<Workflow, string>>> {
    const held: Partial<Record<Workflow, string>> = {}
    for (const id of workflows) {
      await (id === 'invoiced' ? this.#orders.update(id, { delay: 0 }) : this.#orders.send(id, 'go', true))
      const job = await until(`${id} to end, or to be held`, async () => {
        const job = await this.#orders.get(id)
        return (job?.held !== undefined || job?.state === 'done' || job?.state === 'failed') && job
      })
      if (job.held !== undefined) held[id] = job.held.reason
      else assert.equal(job.state, 'done', `${id}: ${job.error}`)
      assert.deepEqual(await this.#stepsOf(id), job.held ? paths[id][0] : paths[id].flat().sort(), id)
    }
    return held
  }

  /** Every workflow ends on its path, every instance has every order once, and the status is good. */
  async assertFinishes(): Promise<void> {
    await this.#orders.send('refunded', 'closed', true)
    for (const id of workflows) {
      // A held job would try again within 30 seconds.
      if ((await this.#orders.get(id))?.held) await this.#orders.update(id, { delay: 0 }).catch(() => {})
      await this.#orders.result(id, patiently)
      assert.deepEqual(await this.#stepsOf(id), paths[id].flat().sort(), id)
    }
    await this.site.assertWorks()
    await this.assertMachine(2, oldRefusals)
    const { instances } = await this.#clients[0].compareInstances(patiently)
    assert.deepEqual([instances.length, new Set(instances.map(({ digest }) => digest)).size], [3, 1])
    const { cluster, machines } = this.site
    assert.deepEqual([...cluster.surprises, ...machines.flatMap(({ application }) => application.surprises)], [])
  }

  async #effects(): Promise<readonly string[]> {
    const files = this.site.machines.map(({ ordersFile }) => readFile(`${ordersFile}.effects`, 'utf8').catch(() => ''))
    return (await Promise.all(files)).join('').split('\n')
  }

  async #stepsOf(id: string): Promise<readonly string[]> {
    return (await this.#effects())
      .flatMap((line) => (line.startsWith(`${id} `) ? line.slice(id.length + 1) : []))
      .sort()
  }
}

async function begin(t: TestContext): Promise<Shop> {
  const begun = new Shop(t, await Site.prepare(t, 3))
  await begun.begin()
  return begun
}

test('an upgrade that follows the changelog keeps the workflows, the state and the failed jobs', {
  skip,
}, async (t) => {
  const shop = await begin(t)
  await shop.roll({ nodes: 'new' })
  await shop.assertClusterVersion(newestVersion)
  await shop.assertFailuresStay()

  await shop.roll({ library: 'new', release: { raisesMachine: true } })
  await shop.assertMachine(2, oldRefusals)
  await shop.refuse()
  const held = await shop.wake()
  assert.deepEqual(Object.keys(held), ['card-works-again', 'refunded'])
  assert.match(String(held['card-works-again']), /reached "card" without calling "go"/)
  assert.match(String(held.refunded), /a branch has reached "pack"/)

  await shop.roll({ library: 'new', release: { raisesMachine: true, repairsWorkflows: true } })
  await shop.endLoad()
  await shop.assertFinishes()
})

soakTest('an upgrade that ignores the changelog is loud, and loses nothing', { skip }, async (t) => {
  const shop = await begin(t)
  const { cluster, node } = shop.site
  await shop.roll({ library: 'new', release: { renamesStep: true } })
  await shop.assertMachine(1, oldRefusals)
  const assertLoud = async () => {
    await until('the step for the machine', async () =>
      /`version: 2`.*`atomic: false`/.test(JSON.stringify((await cluster.status(node.id))?.problems)),
    )
    assert.equal((await fetch(`${node.apiUrl}/readyz`)).status, 503)
  }
  await assertLoud()
  const held = await shop.wake()
  assert.deepEqual(Object.keys(held), ['renamed', 'card-works-again', 'refunded'])
  assert.match(String(held.renamed), /without calling "charge"/)

  await shop.roll({ nodes: 'new' })
  await shop.assertClusterVersion(newestVersion)
  await assertLoud()
  assert.match(String((await shop.untilProblem('jobs-held')).next), /Deploy a corrected handler/)
  await shop.assertFailuresStay()

  await cluster.kill('n3', 'SIGTERM')
  const rolledBack = cluster.start('n3', await programOf('old'))
  assert.equal(await cluster.exit('n3'), 65)
  await until('the reason', () => rolledBack.log.join('').includes('Install the release of the other members'))
  cluster.start('n3')

  await shop.roll({ library: 'new', release: { raisesMachine: true, renamesStep: true, repairsWorkflows: true } })
  await shop.endLoad()
  await shop.assertFinishes()
})
