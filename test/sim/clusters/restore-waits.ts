// Waiting for a restored cluster. Old members that start beside it elect no leader, because it may have acknowledged
// writes. A cluster that has continued beside it never waits for it.

import { timeOfBeginning } from '../../../src/server/raft/beginning.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import type { Owner, World } from '../world/world.ts'
import { type Machine, todayMs } from './machine.ts'
import type { Cluster, Truth } from './truth.ts'
import type { Host, Wires } from './wires.ts'

const lookEveryMs = 100
/** Clocks differ by a second, and a restore takes its time before it writes. */
const clockMarginMs = 2500
/** Within this time, a leader has written that it has continued. */
const recordWithinMs = 3000

interface Watched {
  owner: Owner | null
  /** The restored nodes that the machine reaches through MEMBERS. True: its process has reached it from its start. */
  restored: ReadonlyMap<Host, boolean>
  /** Since when it leads beside a later cluster. */
  beside: { readonly digest: string; readonly sinceMs: number } | null
  /** The clusters that it has outlasted as a leader, while its data was that of `cluster`. */
  outlasted: Set<string>
  cluster: Cluster | null
}

export class RestoreWaits {
  readonly #world: World
  readonly #wires: Wires
  readonly #truth: Truth
  readonly #watched: ReadonlyMap<Machine, Watched>
  /** When a node of each cluster last knew a leader. */
  readonly #ledMs = new Map<Cluster, number>()

  constructor(world: World, wires: Wires, truth: Truth, machines: readonly Machine[]) {
    this.#world = world
    this.#wires = wires
    this.#truth = truth
    const unwatched = () => ({
      owner: null,
      restored: new Map(),
      beside: null,
      outlasted: new Set<string>(),
      cluster: null,
    })
    this.#watched = new Map(machines.map((machine) => [machine, unwatched()]))
  }

  start(): void {
    this.#world.after(this.#world.nature, lookEveryMs, () => {
      if (this.#truth.clusters.some(({ isRestored }) => isRestored)) this.#look()
      for (const { node, cluster } of this.#watched.keys())
        if (cluster !== null && node?.leader()) this.#ledMs.set(cluster, this.#world.nowMs)
      this.start()
    })
  }

  #look(): void {
    for (const [machine, watched] of this.#watched) {
      this.#followRestored(machine, watched)
      this.#checkElection(machine, watched)
      this.#checkContinued(machine, watched)
    }
  }

  #followRestored(machine: Machine, watched: Watched): void {
    const { owner, namedAddresses, name } = machine
    const hosts = namedAddresses.flatMap((address) => this.#wires.find(name, address) ?? [])
    const isFromStart = (host: Host) =>
      owner === watched.owner ? watched.restored.get(host) === true : watched.restored.has(host)
    const restored = hosts.filter(({ cluster }) => cluster?.isRestored && cluster !== machine.cluster)
    watched.restored = new Map(restored.map((host) => [host, isFromStart(host)]))
    watched.owner = owner
  }

  #checkElection({ node, cluster, name }: Machine, { restored }: Watched): void {
    if (cluster === null || !node?.leader()?.self) return
    // An old image has the entries of its original.
    const times = [cluster, cluster.copyOf ?? cluster].flatMap((one) => [one.bornMs, this.#ledMs.get(one) ?? 0])
    const continuedMs = Math.max(...times)
    for (const [host, isFromStart] of restored) {
      const there = [...this.#watched.keys()].find((machine) => machine.name === host.machine)
      if (!isFromStart || !there || !host.cluster || host.cluster.bornMs < continuedMs + clockMarginMs) continue
      const [own, last] = [node, there.node].map((each) => each?.cluster()?.last)
      if (!own || !last || last.index < own.index || !this.#isPast(last)) continue
      if (!node.status().configuration.members.some(({ id }) => nodeName(id) === there.nodeId)) continue
      const message = `${name} leads ${cluster.name}, although it has reached ${host.cluster.name} since its start`
      this.#world.violated('old members wait for a restore', message)
    }
  }

  #checkContinued(machine: Machine, watched: Watched): void {
    const { node, cluster, name, hasForgotten } = machine
    const { nowMs } = this.#world
    if (hasForgotten || cluster !== watched.cluster) watched.outlasted.clear()
    watched.cluster = cluster
    const leads = node?.holdsQuorum() ?? false
    const mayWait = watched.outlasted.size > 0 && node?.leader() === null
    const other = leads || mayWait ? node?.status().otherCluster : null
    if (other?.isRestore && watched.outlasted.has(other.digest)) {
      const message = `${name} waits for the cluster of ${other.id}, although it has led ${cluster?.name} beside it`
      this.#world.violated('a cluster that has continued does not wait for a restore', message)
    }
    if (!leads || other?.continues !== 'here' || !this.#isPast(other.after)) watched.beside = null
    else if (watched.beside?.digest !== other.digest) watched.beside = { digest: other.digest, sinceMs: nowMs }
    else if (nowMs - watched.beside.sinceMs > recordWithinMs) watched.outlasted.add(other.digest)
  }

  /** A beginning whose index took a step lies weeks ahead, and tells no time. */
  #isPast(entry: { readonly index: number; readonly term: number }): boolean {
    return timeOfBeginning(entry) < todayMs + this.#world.nowMs
  }
}
