// What reads beside each node: its application, a follower of the log, and a watch of the keys. Each keeps only the
// number of its position, also when the node belongs to another cluster later. None of them may miss a write without
// being told.

import { CompactedError, ReadError } from '../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { World } from '../world/world.ts'
import type { Machine } from './machine.ts'
import type { Cluster, Truth, WriteReader } from './truth.ts'

const lookEveryMs = 500

export class Readers {
  readonly #world: World
  readonly #truth: Truth
  readonly #machine: Machine
  /** The follower has every command after `since`, through `after`. */
  #follower = { since: 0, after: 0, writes: new Set<string>() }
  /** The watch has every change of the keys through this index. Null: it has nothing yet. */
  #watch: { readonly through: number; readonly writes: Set<string> } | null = null

  constructor(world: World, truth: Truth, machine: Machine) {
    this.#world = world
    this.#truth = truth
    this.#machine = machine
  }

  start(): void {
    this.#world.after(this.#world.nature, lookEveryMs, () => {
      const { node, cluster } = this.#machine
      if (cluster?.copyOf) this.#forget()
      else if (node !== null && cluster !== null) {
        this.#lookAtApplication(cluster)
        this.#watchKeys(node, cluster)
        void this.#follow(node, cluster)
      }
      this.start()
    })
  }

  /** An old disk image also holds the old state of the application and of the other readers, so they begin again. */
  #forget(): void {
    this.#machine.database?.reset()
    this.#follower = { since: 0, after: 0, writes: new Set() }
    this.#watch = null
  }

  #lookAtApplication(cluster: Cluster): void {
    const { database, delivery } = this.#machine
    if (database === null || delivery === null || delivery.blocked !== null) return
    if (delivery.appliedIndex === 0 || delivery.appliedIndex !== database.position) return
    this.#check('The application', cluster, 'application', database.position, 0, database.writes)
  }

  #watchKeys({ store }: RaftNode, cluster: Cluster): void {
    const { appliedIndex } = store
    const { through, writes } = this.#watch ?? { through: 0, writes: new Set<string>() }
    const changes = this.#watch === null || through > appliedIndex ? null : store.changesAfter(through)
    const items = changes === null ? [...store.list('', null)] : changes.flatMap(({ item }) => item ?? [])
    const known = new Set([...(changes === null ? [] : writes), ...items.map(({ key }) => key)])
    this.#watch = { through: appliedIndex, writes: known }
    this.#check('The watch', cluster, 'store', appliedIndex, 0, known)
  }

  async #follow(node: RaftNode, cluster: Cluster): Promise<void> {
    const follower = this.#follower
    try {
      if (follower.after > node.appliedIndex('store')) {
        // Like `GET /v1/commands`: a position after the end of the log is from another cluster, once a majority has
        // confirmed the end.
        await node.readBarrier('store', lookEveryMs)
        if (follower !== this.#follower || this.#machine.node !== node) return
        if (follower.after > node.appliedIndex('store')) this.#continueFrom(node.status().firstIndex)
        return
      }
      const { commands, through } = await node.readCommitted(follower.after, 100, 100_000)
      if (follower !== this.#follower || this.#machine.node !== node) return
      for (const { payload } of commands) follower.writes.add(JSON.parse(Buffer.from(payload).toString()) as string)
      follower.after = Math.max(follower.after, through)
      this.#check('The follower', cluster, 'application', follower.after, follower.since, follower.writes)
    } catch (error) {
      if (error instanceof CompactedError) this.#continueFrom(error.firstIndex)
      else if (!(error instanceof ReadError)) throw error
    }
  }

  /** The follower was told that it lacks commands. It continues with what the log holds. */
  #continueFrom(firstIndex: number): void {
    const since = firstIndex - 1
    this.#follower = { since, after: since, writes: new Set() }
  }

  #check(
    what: string,
    cluster: Cluster,
    reader: WriteReader,
    through: number,
    since: number,
    has: Set<string> | ReadonlySet<string>,
  ): void {
    const missing = this.#truth.missing(cluster.writesOf(reader, through, since), has)
    if (missing === null || cluster.disks.isForked) return
    const message = `${what} beside ${this.#machine.name} is at ${through} in ${cluster.name}, and was never told that it lacks ${missing}`
    this.#world.violated('nothing is missed silently', message)
  }
}
