// What is true about every cluster of a history: with which writes it began, and which ones it has acknowledged.

import { DiskPromises } from '../disks/promises.ts'
import type { World } from '../world/world.ts'
import { timing } from './profile.ts'

export type WriteReader = 'store' | 'application'

/** The data with which a cluster began. */
export interface Inheritance extends Readonly<Record<WriteReader, ReadonlySet<string>>> {
  /** Readers of the new log have all of it when they have read through this index. */
  readonly through: number
}

interface Acknowledged {
  readonly index: number
  readonly reader: WriteReader
}

export class Cluster {
  /** For messages. */
  readonly name: string
  readonly bornMs: number
  readonly disks: DiskPromises
  readonly inherited: Inheritance
  /**
   * Null, or the cluster of which this is an old disk image that runs alone. Its indexes repeat those of the original.
   */
  readonly copyOf: Cluster | null
  readonly acknowledged = new Map<string, Acknowledged>()
  /** When the latest write that it acknowledged began. */
  acceptedMs = Number.NEGATIVE_INFINITY

  constructor(name: string, world: World, inherited: Inheritance = nothing, copyOf: Cluster | null = null) {
    this.name = name
    this.bornMs = world.nowMs
    // A node of the original may follow the image, if it knows of no commit that the image lacks.
    this.disks = copyOf?.disks ?? new DiskPromises(world, timing.electionTimeoutMaxMs)
    this.inherited = inherited
    this.copyOf = copyOf
  }

  /** Whether `restore` or `recover` began it. */
  get isRestored(): boolean {
    return this.inherited !== nothing
  }

  /** The writes that a reader has when it has read everything after one index, through another. */
  writesOf(reader: WriteReader, through = Number.POSITIVE_INFINITY, after = 0): ReadonlySet<string> {
    const writes = new Set(after === 0 && through >= this.inherited.through ? this.inherited[reader] : [])
    for (const [write, { index, reader: of }] of this.acknowledged)
      if (of === reader && index > after && index <= through) writes.add(write)
    return writes
  }
}

const nothing: Inheritance = { store: new Set(), application: new Set(), through: 0 }

export class Truth {
  readonly world: World
  readonly clusters: Cluster[] = []
  readonly #byDigest = new Map<string, Cluster>()

  constructor(world: World) {
    this.world = world
  }

  /** The cluster with this founding, which several nodes may report. */
  founded(digest: string, how: string, inherited?: Inheritance): Cluster {
    const known = this.#byDigest.get(digest)
    if (known !== undefined) return known
    const cluster = this.begin(how, inherited)
    this.#byDigest.set(digest, cluster)
    return cluster
  }

  begin(how: string, inherited?: Inheritance, copyOf: Cluster | null = null): Cluster {
    const name = `cluster ${this.clusters.length + 1} (${how})`
    const cluster = new Cluster(name, this.world, inherited, copyOf)
    this.clusters.push(cluster)
    this.world.tell('', `BEGUN is ${name}`)
    return cluster
  }

  acknowledged(cluster: Cluster, write: string, reader: WriteReader, index: number, beganMs: number): void {
    cluster.acceptedMs = Math.max(cluster.acceptedMs, beganMs)
    cluster.acknowledged.set(write, { index, reader })
  }

  /** A node of this cluster has found a fork. An old image that runs alone is one. */
  alarmed(cluster: Cluster | null, message: string): void {
    if (cluster?.copyOf || this.clusters.some(({ copyOf }) => copyOf !== null && copyOf === cluster)) return
    cluster?.disks.alarmed(message)
  }

  /** Names some writes that are missing, or returns null. */
  missing(wanted: ReadonlySet<string>, has: { has(write: string): boolean }): string | null {
    const missing = [...wanted].filter((write) => !has.has(write))
    if (missing.length === 0) return null
    return `${missing.length} of ${wanted.size} writes, such as ${missing.slice(0, 3).join(', ')}`
  }
}
