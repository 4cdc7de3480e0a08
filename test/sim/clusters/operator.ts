// Runs `restore` and `recover` with the production code, as an operator does. Some runs use `--force` although other
// nodes object, because an operator cannot always tell whether the other machines are lost or only unreachable.

import { exitCodes, FatalError, messageOf, SnapshotError } from '../../../src/server/base/errors.ts'
import type { EntryId } from '../../../src/server/raft/entry.ts'
import { beginCluster } from '../../../src/server/recovery/new-cluster.ts'
import { type Asked, considerOthers } from '../../../src/server/recovery/others.ts'
import type { ClusterPlan } from '../../../src/server/recovery/plan.ts'
import { planRecovery } from '../../../src/server/recovery/recover.ts'
import type { NestedDisk } from '../../../src/server/recovery/replace-files.ts'
import { planRestore } from '../../../src/server/recovery/restore.ts'
import { openSurvivor } from '../../../src/server/recovery/survivor.ts'
import { createDurably, type Disk } from '../../../src/server/storage/disk/disk.ts'
import { digestOf } from '../invariants/reference-store.ts'
import type { Random } from '../world/random.ts'
import type { Owner, World } from '../world/world.ts'
import { clusterName, type Machine, segmentBytes, todayMs } from './machine.ts'
import type { Cluster, Inheritance, Truth, WriteReader } from './truth.ts'
import type { Wires } from './wires.ts'

interface Backup {
  readonly bytes: Buffer
  readonly cluster: Cluster
  readonly index: number
}

/** What a new cluster begins with. */
interface Beginning {
  readonly plan: ClusterPlan
  readonly others: EntryId
  /** An index of the abandoned cluster, which the command is not told and must exceed nevertheless. */
  readonly above?: number
  readonly inherited: Omit<Inheritance, 'through'>
}

const nextTurn = async () => {}

export class Operator {
  readonly #world: World
  readonly #wires: Wires
  readonly #truth: Truth
  readonly #random: Random
  #backup: Backup | null = null

  constructor(world: World, wires: Wires, truth: Truth) {
    this.#world = world
    this.#wires = wires
    this.#truth = truth
    this.#random = world.random('operator of clusters')
  }

  async backUp({ node, cluster }: Machine): Promise<void> {
    if (node === null || cluster === null) return
    try {
      const backup = await node.openBackup()
      const bytes = Buffer.alloc(backup.snapshot.sizeBytes)
      await backup.read(bytes, 0)
      await backup.close()
      this.#backup = { bytes, cluster, index: backup.snapshot.index }
    } catch (error) {
      if (!(error instanceof SnapshotError)) throw error
    }
  }

  /** The machine becomes the only member of a new cluster with the state of the newest backup. */
  async restore(machine: Machine, isForced = false): Promise<void> {
    const backup = this.#backup
    if (backup === null) return
    await this.#begin(machine, 'restored', async (disk, owner) => {
      await createDurably(disk, '/backup', 'file', (file) => file.write(backup.bytes, 0))
      const plan = await planRestore(disk, '/backup/file', nextTurn)
      const others = await this.#agree(machine, owner, plan.last, isForced)
      if (others === null) return null
      const { cluster, index } = backup
      const held = (reader: WriteReader) => cluster.writesOf(reader, index)
      return { plan, others, inherited: { store: held('store'), application: held('application') } }
    })
  }

  /** The machine becomes the only member of a new cluster with everything that is on its disk. */
  recover(machine: Machine, isForced = false): Promise<void> {
    return this.#recoverFrom(machine, machine, isForced)
  }

  /** Recovers from the files that the machine's last restore or recovery has replaced. Fencing tokens must rise. */
  async undo(machine: Machine, isForced = false): Promise<void> {
    const { earlier, cluster: abandoned } = machine
    if (earlier === null || abandoned === null) return
    const highest = Math.max(0, ...abandoned.acknowledged.values().map(({ index }) => index))
    await this.#recoverFrom(machine, earlier, isForced, highest)
  }

  async #recoverFrom(
    machine: Machine,
    { cluster, directory }: Pick<Machine, 'cluster' | 'directory'>,
    isForced: boolean,
    above = 0,
  ): Promise<void> {
    if (cluster === null) return
    await this.#begin(machine, 'recovered', async (disk, owner) => {
      const survivor = await openSurvivor(disk, directory)
      const others = await this.#agree(machine, owner, survivor.last, isForced)
      if (others === null) return null
      const plan = await planRecovery(survivor, { digest: digestOf, nextTurn, onProgress: () => {} })
      const from = survivor.snapshot?.metadata.lastIncluded.index ?? 0
      const texts = new Map<number, string>()
      for await (const { index, payload } of survivor.entriesAfter(from))
        texts.set(index, Buffer.from(payload).toString())
      const held = (reader: WriteReader) => {
        const writes = new Set(cluster.writesOf(reader, from))
        for (const [write, { index, reader: of }] of cluster.acknowledged)
          if (of === reader && texts.get(index)?.includes(`"${write}"`)) writes.add(write)
        return writes
      }
      return { plan, others, above, inherited: { store: held('store'), application: held('application') } }
    })
  }

  /** Asks the other machines first. Returns the last entry that is known, or null when the operator gives up. */
  async #agree(machine: Machine, owner: Owner, last: EntryId, isForced: boolean): Promise<EntryId | null> {
    const others = machine.means.filter((other) => other !== machine).map(({ address }) => address)
    const asked = new Map(
      await Promise.all(others.map(async (address) => [address, await this.#ask(machine, owner, address)] as const)),
    )
    const { objections, last: latest } = considerOthers(last, asked)
    if (objections.length > 0) this.#world.tell(machine.name, `others object: ${objections.join(' ')}`)
    return objections.length === 0 || isForced || this.#random.chance(0.3) ? latest : null
  }

  async #ask({ name: machine, nodeId, address }: Machine, owner: Owner, other: string): Promise<Asked> {
    const introduction = { cluster: clusterName, name: nodeId, incarnation: '0'.repeat(16), peerAddress: address }
    return await this.#wires.introduce({ machine, owner }, other, { ...introduction, wantsToJoin: false }).then(
      ({ answer }) => answer,
      (error: unknown) => ({ type: 'silent', why: messageOf(error) }),
    )
  }

  async #begin(
    machine: Machine,
    how: string,
    prepare: (disk: Disk, owner: Owner) => Promise<Beginning | null>,
  ): Promise<void> {
    const owner = machine.reserve()
    if (owner === null) return
    const disk = machine.disk.of(owner)
    try {
      const beginning = await prepare(disk, owner)
      if (beginning === null) return
      const directory = machine.nextDirectory
      const { nodeId: name, address: peerAddress } = machine
      const identity = { cluster: clusterName, name, peerAddress, incarnation: machine.randomId() }
      const held = { disk: disk as Disk as NestedDisk, directory, mayGoOn: () => {} }
      const after = await beginCluster(beginning.plan, {
        held,
        identity,
        segmentBytes,
        others: beginning.others,
        oldName: null,
        // As with --replace, the command sees the machine's current files.
        sources: beginning.above ? [machine.directory] : [],
        queues: 'keep',
        unixMs: todayMs + this.#world.nowMs,
        random: this.#random.between(0, 1),
      })
      if (after.index < (beginning.above ?? 0))
        this.#world.violated(
          'fencing tokens rise',
          `${machine.name} begins at ${after.index}, below ${beginning.above}`,
        )
      const { store, application } = beginning.inherited
      const writes = [...(machine.cluster?.acknowledged.keys() ?? [])]
      if (writes.some((write) => !store.has(write) && !application.has(write))) this.#world.excuse('lost by a restore')
      machine.use(
        directory,
        this.#truth.begin(`${how} on ${machine.name}`, { store, application, through: after.index }),
      )
    } catch (error) {
      if (!(error instanceof FatalError) || error.exitCode === exitCodes.software) throw error
      this.#world.tell(machine.name, error.message)
    }
    machine.release()
  }
}
