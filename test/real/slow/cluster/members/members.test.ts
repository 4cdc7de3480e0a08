// Members change while clients write through the client library. No acknowledged write is lost, and only clients of a
// removed node see an error.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { ClusterProcesses, type SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { type Client, createClient, type SidecarError } from '../../../../../src/js/client/client.ts'
import { exitCodes } from '../../../../../src/server/base/errors.ts'
import { type Acknowledged, missingOn } from '../../../../tools/cluster/workload.ts'
import { soakTest } from '../../../../tools/variants.ts'

/** One client per running node writes distinct keys, one at a time. */
class Load {
  readonly acknowledged: Acknowledged[] = []
  readonly errors: string[] = []
  readonly #cluster: ClusterProcesses
  readonly #clients = new Map<string, Client>()
  readonly #running: Promise<void>[] = []
  #isStopped = false

  constructor(cluster: ClusterProcesses) {
    this.#cluster = cluster
  }

  /** Begins to write through a node, until the node is `left`. */
  join(id: string): void {
    const client = createClient({ url: this.#cluster.get(id).apiUrl })
    this.#clients.set(id, client)
    this.#running.push(this.#write(id, client))
  }

  /** The node is about to be removed. The outcome of its last write is not known. */
  async leave(id: string): Promise<void> {
    const client = this.#clients.get(id)
    this.#clients.delete(id)
    await client?.close()
  }

  async #write(id: string, client: Client): Promise<void> {
    for (let value = 0; !this.#isStopped && !this.#cluster.isClosed; value++) {
      const key = `${id}/${this.#running.length}/${value}`
      try {
        const { modifiedIndex: index } = await client.kv.set(key, value, { timeoutMs: 60_000 })
        this.acknowledged.push({ key, value, index })
      } catch (error) {
        if (this.#clients.get(id) === client) this.errors.push(`${key}: ${error}`)
        return
      }
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }

  /** Waits for `more` acknowledged writes from now on. */
  async acknowledges(more: number): Promise<void> {
    const goal = this.acknowledged.length + more
    await until(`${more} more acknowledged writes, after ${this.errors}`, () => this.acknowledged.length >= goal)
  }

  /** Checks that no client saw an error, and that every running node has every acknowledged write. */
  async finish(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#running)
    for (const id of [...this.#clients.keys()]) await this.leave(id)
    assert.deepEqual(this.errors, [])
    for (const { id, child } of this.#cluster.sidecars) {
      if (child === null) continue
      await this.#cluster.caughtUp(id)
      assert.deepEqual(await missingOn(this.#cluster, id, this.acknowledged, 'local'), [], `on ${id}`)
    }
    assert.deepEqual(this.#cluster.surprises, [])
  }
}

let cluster: ClusterProcesses
let load: Load

function voters(...ids: readonly string[]): Promise<unknown> {
  return until(`the voters ${ids} on every running node`, async () => {
    const running = cluster.sidecars.filter(({ child }) => child !== null)
    const states = await Promise.all(running.map(({ id }) => cluster.status(id)))
    return states.every((status) => {
      const named = status?.members.filter(({ role }) => role === 'voter').map(({ id }) => id)
      return named?.sort().join() === [...ids].sort().join()
    })
  })
}

function otherThan(id: string): SidecarProcess {
  return cluster.sidecars.find((each) => each.id !== id && each.child !== null) ?? assert.fail('No other node runs')
}

async function ask<T>({ apiUrl }: SidecarProcess, request: (client: Client) => Promise<T>): Promise<T> {
  const client = createClient({ url: apiUrl })
  try {
    return await request(client)
  } finally {
    await client.close()
  }
}

describe('the members of a cluster', () => {
  before(async () => {
    cluster = await ClusterProcesses.start({ size: 5, founders: 3 })
    await cluster.serve()
    load = new Load(cluster)
    for (const id of ['n1', 'n2', 'n3']) load.join(id)
  })
  after(() => cluster.close())

  it('change from 3 to 5 to 3 under load, with the leader removed twice', async () => {
    await load.acknowledges(10)
    for (const id of ['n4', 'n5']) cluster.start(id)
    await voters('n1', 'n2', 'n3', 'n4', 'n5')
    for (const id of ['n4', 'n5']) load.join(id)
    await load.acknowledges(10)
    for (let removals = 0; removals < 2; removals++) {
      const leader = await cluster.leader()
      const { id } = leader
      await load.leave(id)
      // Any node takes the request, also the one that is removed.
      const asked = removals === 0 ? otherThan(id) : leader
      // The process may end before the answer arrives.
      const exited = cluster.exit(id)
      const { members } = await ask(asked, (client) => client.removeMember(id))
      assert.equal(members.length, 4 - removals)
      assert.equal(await exited, exitCodes.removed)
      await load.acknowledges(10)
    }
  })

  soakTest('are all replaced one after another by machines with the same names and empty disks', async () => {
    const ids = cluster.sidecars.filter(({ child }) => child !== null).map(({ id }) => id)
    assert.equal(ids.length, 3)
    for (const id of ids) {
      await load.acknowledges(10)
      await load.leave(id)
      await cluster.kill(id)
      await rm(cluster.get(id).dataDir, { recursive: true })
      cluster.start(id)
      const { peerAddress } = cluster.get(id)
      const { tolerance } = await ask(otherThan(id), (client) =>
        until(`the new ${id} to be added`, () =>
          // Without force, the cluster waits for a minute, because the lost machine may return.
          client.addMember(peerAddress, { force: true }).catch((error: SidecarError) => {
            // The new machine is still starting.
            assert.equal(error.code, 'cannot-join')
            return null
          }),
        ),
      )
      assert.deepEqual(tolerance, { before: 0, during: 0, after: 1 })
      await voters(...ids)
      load.join(id)
    }
    await load.acknowledges(10)
    await load.finish()
  })
})
