// Runs today's nodes on the files of a recording, and compares what they hold with its manifest.

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { ClusterProcesses } from '../../../scripts/harness/processes.ts'
import { until } from '../../../scripts/harness/until.ts'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import { type Client, createClient } from '../../../src/js/client/client.ts'
import { createHooks } from '../../../src/js/client/hooks.ts'
import { type Instance, orderHandler, orderResults, startInstance } from './application.ts'
import { unpack } from './archive.ts'
import { archiveOf, type Contents, type ListedRelease, type Manifest, unacknowledgedKey } from './recording.ts'

/** The recording comes from another boot. Two nodes would otherwise wait half a minute for the vote of the third. */
const settings = { BOOT_WAIT_MS: '0', COMPARE_STORES_MS: '200' }

interface Parts {
  readonly nodes: ClusterProcesses
  readonly manifest: Manifest
  readonly instances: readonly Instance[]
  readonly clients: ReadonlyMap<string, Client>
}

export class RecordedCluster {
  /** Its nodes have new addresses, and the recorded data directories. */
  readonly nodes: ClusterProcesses
  readonly manifest: Manifest
  readonly #instances: Parts['instances']
  readonly #clients: Parts['clients']

  private constructor({ nodes, manifest, instances, clients }: Parts) {
    this.nodes = nodes
    this.manifest = manifest
    this.#instances = instances
    this.#clients = clients
  }

  /** Starts an empty instance of the application for each node, but no node. */
  static async unpack(t: TestContext, release: ListedRelease, size = 3): Promise<RecordedCluster> {
    const instances = await Promise.all(Array.from({ length: size }, () => startInstance(createHooks)))
    const env = (_: string, at: number) => ({ ...settings, APP_URL: instances[at]?.url ?? '' })
    const nodes = await ClusterProcesses.prepare({ size, env })
    const clients = new Map(nodes.sidecars.map(({ id, apiUrl }) => [id, createClient({ url: apiUrl, onError() {} })]))
    t.after(async () => {
      await Promise.all([...clients.values()].map((client) => client.close()))
      await nodes.close().finally(() => instances.map((instance) => instance.close()))
    })
    await unpack(archiveOf(release), nodes.directory)
    const manifest = JSON.parse(await readFile(join(nodes.directory, 'manifest.json'), 'utf8'))
    return new RecordedCluster({ nodes, manifest, instances, clients })
  }

  client(id: string): Client {
    return this.#clients.get(id) ?? assert.fail(`There is no node ${id}`)
  }

  async start(...ids: readonly string[]): Promise<void> {
    for (const id of ids) this.nodes.start(id)
    await this.nodes.serve()
  }

  /** Checks the store of each running node, and its application. */
  async assertHolds({ commands, keys, openJobs, doneJobs, schedules, workflows }: Contents): Promise<void> {
    for (const [at, { id, child }] of this.nodes.sidecars.entries()) {
      if (child === null) continue
      await until(`${id} to reach the floor`, async () => {
        return ((await this.nodes.status(id))?.clusterVersion ?? 0) >= floorVersion
      })
      await this.nodes.caughtUp(id)
      const raft = this.client(id)
      const mails = raft.queue('mails')
      const jobs = await collect(mails.list())
      const found = {
        commands: this.#instances[at]?.commands,
        keys: await byName(raft.kv.list(), ({ key, value }) => key !== unacknowledgedKey && [key, value]),
        openJobs: await byName(jobs, ({ id, state, data }) => !endedStates.includes(state) && [id, data]),
        schedules: await byName(raft.schedules(), ({ name, cron }) => [name, cron]),
        workflows: (await collect(raft.queue('orders').list())).map((order) => order.id).sort(),
      }
      assert.deepEqual(found, { commands, keys, openJobs, schedules, workflows: workflows.toSorted() }, `on ${id}`)
      // A done job is kept only for an hour, so it may be gone.
      for (const job of jobs.filter(({ state }) => endedStates.includes(state)))
        assert.deepEqual([job.state, job.result], ['done', doneJobs[job.id]], `the job ${job.id} on ${id}`)
    }
    assert.deepEqual(this.nodes.surprises, [])
  }

  /** Each open workflow ends on the path that it had taken, and runs no saved step again. */
  async finishWorkflows(id: string, { workflows }: Contents): Promise<void> {
    if (workflows.length === 0) return
    const raft = this.client(id)
    const orders = raft.queue('orders')
    await orders.update('asleep', { delay: 0 })
    // This payment comes too late to change the path.
    if (workflows.includes('reminded')) await orders.send('reminded', 'paid', 'payment today')
    const workers = [orders.work(orderHandler('today'), { onError() {} }), raft.queue('parts').work(() => 'part today')]
    for (const order of workflows) assert.deepEqual(await orders.result(order), orderResults[order], order)
    await Promise.all(workers.map((worker) => worker.stop()))
  }

  /** Makes a write, and waits until all nodes have compared the checksums of their stores after it. */
  async assertEqualStores(): Promise<void> {
    const { id } = await this.nodes.leader()
    const { modifiedIndex } = await this.client(id).kv.set('written today', true)
    await until('equal checksums on all nodes', async () => {
      const comparison = (await this.nodes.status(id))?.store.comparison
      assert.equal(comparison?.difference ?? null, null)
      return (
        (comparison?.equalIndex ?? 0) >= modifiedIndex && comparison?.agreeing.length === this.nodes.sidecars.length
      )
    })
    assert.deepEqual(this.nodes.surprises, [])
  }
}

const endedStates: readonly string[] = ['done', 'failed', 'cancelled']

async function collect<T>(items: AsyncIterable<T> | Iterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

/** Returns an object with a field for each item, unless `fieldOf` returns false. */
async function byName<T>(items: AsyncIterable<T> | Iterable<T>, fieldOf: (item: T) => [string, unknown] | false) {
  return Object.fromEntries((await collect(items)).map(fieldOf).filter((field) => field !== false))
}
