// Three machines that work at random, and go back to earlier points. What their running stores held at each index is
// recorded, so that a restore is compared with the past itself.

import assert from 'node:assert/strict'
import type { RaftNode } from '../../../src/server/node/node.ts'
import type { Entry } from '../../../src/server/raft/entry.ts'
import { beginCluster } from '../../../src/server/recovery/new-cluster.ts'
import type { NestedDisk } from '../../../src/server/recovery/replace-files.ts'
import { type Point, planUntil, type UntilPlan } from '../../../src/server/recovery/until.ts'
import { createDurably, type Disk, readWhole } from '../../../src/server/storage/disk/disk.ts'
import { versionAt } from '../../../src/server/store/application.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import { encodeStore, type StoreCopy } from '../../../src/server/store/snapshot.ts'
import { Store } from '../../../src/server/store/store.ts'
import { digestOf } from '../invariants/reference-store.ts'
import type { Random } from '../world/random.ts'
import { type Owner, World } from '../world/world.ts'
import { Ledger } from './ledger.ts'
import { clusterName, Machine, segmentBytes, todayMs } from './machine.ts'
import { Truth } from './truth.ts'
import { Wires } from './wires.ts'

export type Host = Machine & { readonly database: Ledger }

const nextTurn = async () => {}
const timeoutMs = 20_000

export class Timeline {
  readonly world: World
  readonly random: Random
  /** The first one keeps its disk, and restores. */
  readonly hosts: readonly [Host, Host, Host]
  /** The backups of all clusters so far. */
  readonly backups: { readonly index: number; readonly bytes: Buffer }[] = []
  readonly entries = new Map<number, Entry>()
  readonly poisoned: number[] = []
  readonly #stores = new Map<number, StoreCopy>()
  readonly #truth: Truth
  #writes = 0

  /** Runs the script in a macrotask, because the world runs the microtasks itself. */
  static play(seed: number, script: (timeline: Timeline) => void): Promise<void> {
    const { apply } = Store.prototype
    const timeline = new Timeline(seed)
    Store.prototype.apply = function (entry) {
      timeline.#record(this, entry)
      return apply.call(this, entry)
    }
    return new Promise((resolve, reject) => {
      setImmediate(() => {
        try {
          timeline.settle()
          resolve(script(timeline))
        } catch (error) {
          reject(error)
        } finally {
          Store.prototype.apply = apply
        }
      })
    })
  }

  private constructor(seed: number) {
    const world = new World(seed, null)
    this.world = world
    this.random = world.random('timeline')
    this.#truth = new Truth(world)
    const around = { world, wires: new Wires(world, world.random('wires')), truth: this.#truth, hasApplications: true }
    const host = (n: number) => Object.assign(new Machine(around, n, `n${n}`), { database: new Ledger(world, `n${n}`) })
    this.hosts = [host(1), host(2), host(3)]
    for (const each of this.hosts) {
      each.means = this.hosts
      each.configure()
    }
  }

  #record(store: Store, entry: Entry): void {
    if (this.entries.has(entry.index) || !this.hosts.some(({ isRunning }) => isRunning)) return
    this.entries.set(entry.index, entry)
    this.#stores.set(entry.index - 1, store.copy())
  }

  get node(): RaftNode {
    return this.hosts[0].node as RaftNode
  }

  /** The lines of the store, as the cluster had it at this index. */
  storeAt(index: number): readonly string[] {
    const read = async () => {
      let text = ''
      for await (const piece of encodeStore(this.#stores.get(index) as StoreCopy, nextTurn)) text += Buffer.from(piece)
      return text.split('\n').sort()
    }
    return this.result(read())
  }

  run(forMs: number): void {
    this.world.run(this.world.nowMs + forMs, () => false)
  }

  until(what: string, isTrue: () => boolean): void {
    // A long wait looks less often, because a status is expensive.
    for (const fromMs = this.world.nowMs; !isTrue(); this.run(5 + (this.world.nowMs - fromMs) / 10)) {
      assert.equal(this.world.violation, null)
      if (this.world.nowMs > fromMs + 120_000)
        assert.fail(`Not true: ${what}. ${this.hosts.map((host) => `${host.describe()}: ${host.delivery?.blocked}`)}`)
    }
  }

  result<T>(request: Promise<T>): T {
    const outcomes: PromiseSettledResult<T>[] = []
    void Promise.allSettled([request]).then((settled) => outcomes.push(...settled))
    // Microtasks run only after an event.
    this.world.soon(this.world.nature, () => {})
    this.until('the request is answered', () => outcomes.length > 0)
    const outcome = outcomes[0] as PromiseSettledResult<T>
    if (outcome.status === 'rejected') throw outcome.reason
    return outcome.value
  }

  /** Starts all nodes, and waits until they vote and their applications have everything. */
  settle(): void {
    for (const host of this.hosts) host.start()
    const isWell = ({ node, delivery }: Host) =>
      node?.leader() &&
      delivery?.blocked === null &&
      delivery.appliedIndex === this.node.status().lastIndex &&
      node.status().configuration.members.filter(({ role }) => role === 'voter').length === 3
    this.until('all are well', () => this.hosts.every(isWell) && this.node.store.version > 0)
  }

  propose(key = `write-${++this.#writes}`) {
    return this.result(this.node.propose({ kind: 'json', key, payload: Buffer.from(`"${key}"`) }, timeoutMs))
  }

  /** Takes a regular backup, and returns its index. */
  backUp(): number {
    const outcome = { kind: 'saved', index: 1, sizeBytes: 1, isComplete: true } as const
    this.#change({ op: 'backup', member: 'n1', maxAgeMs: 3_600_000, outcome })
    const backup = this.result(this.node.openBackup())
    const { index, sizeBytes } = backup.snapshot
    const bytes = Buffer.alloc(sizeBytes)
    this.result(backup.read(bytes, 0).then(() => backup.close()))
    this.backups.push({ index, bytes })
    return index
  }

  /** Writes commands, keys and jobs. Each of the rarer events happens once meanwhile. */
  work(): void {
    const { random, hosts } = this
    const session = `worker-${++this.#writes}`
    const rare = [
      () => this.backUp(),
      () => this.skip(),
      () => this.upgrade(),
      () => random.pick(hosts).losePower(),
      () => this.#replace(random.pick(hosts.slice(1))),
      () => {
        this.result(this.node.sessions.open(session, null, timeoutMs))
        this.#change({ op: 'work', queue: 'mails', session, slots: 2 })
      },
    ]
    for (const event of random.shuffled(rare)) {
      event()
      this.settle()
      for (let count = random.below(25); count > 0; count--) {
        const json = `"${'.'.repeat(random.below(4000))}"`
        const key = `k${random.below(8)}`
        const change = random.pick([
          { op: 'add', queue: 'mails', json: `${count}` },
          { op: 'set', key, json },
          { op: 'set', key, json, ttlMs: 1000 },
          { op: 'delete', key },
        ] as const)
        if (random.chance(0.5)) this.#change({ op: 'transactions', list: [{ changes: [change] }] })
        this.propose()
      }
    }
  }

  #change(command: Parameters<typeof encodeStoreCommand>[0]): void {
    const { result } = this.result(
      this.node.propose({ kind: 'store', payload: encodeStoreCommand(command) }, timeoutMs),
    )
    assert.match(JSON.stringify(result), /"ok":true/)
  }

  #replace(host: Host): void {
    if (host.node?.leader()?.self) this.result(host.node.transferLeadership('n1', timeoutMs))
    this.settle()
    this.result(this.node.changeMembers({ kind: 'remove', name: host.nodeId }, timeoutMs, false))
    host.loseDisk()
    this.propose()
  }

  skip(): void {
    const { index } = this.result(
      this.node.proposeCommitted({ kind: 'json', payload: Buffer.from('"poison"') }, timeoutMs),
    )
    this.until('the command is rejected', () => this.hosts.every(({ delivery }) => delivery?.blocked))
    this.result(this.node.skip(index, 'plain', timeoutMs))
    this.poisoned.push(index)
  }

  upgrade(): void {
    for (const { database } of this.hosts) database.release++
    const { release } = this.hosts[0].database
    this.until('the version rises', () => versionAt(this.node.store.application, this.node.commitIndex) === release)
  }

  /** Kills all nodes. Returns the last index to which they can go back. */
  stop(): number {
    const { index } = this.propose()
    this.run(3000)
    this.settle()
    for (const host of this.hosts) host.crash()
    return index - 1
  }

  /** Restores the first machine, and empties the other nodes. The applications keep their states. */
  goBack(point: Point): UntilPlan & { readonly beginning: number } {
    const [host, ...others] = this.hosts
    try {
      const restored = this.result(this.#restore(host, host.disk.of(host.reserve() as Owner), point))
      for (const other of others) other.loseDisk()
      return restored
    } finally {
      host.release()
    }
  }

  async #restore(host: Host, disk: Disk, point: Point) {
    for (const { index, bytes } of this.backups)
      await createDurably(disk, '/backups', `${index}`, (file) => file.write(bytes, 0))
    const backups = this.random.shuffled(this.backups).map(({ index }) => `/backups/${index}`)
    const plan = await planUntil({
      disk,
      backups,
      directory: host.directory,
      point,
      digest: digestOf,
      nextTurn,
      onProgress: () => {},
    })
    const directory = host.nextDirectory
    const identity = {
      cluster: clusterName,
      name: host.nodeId,
      peerAddress: host.address,
      incarnation: host.randomId(),
    }
    const held = { disk: disk as NestedDisk, directory, mayGoOn: () => {} }
    const after = await beginCluster(plan, {
      ...{ held, identity, segmentBytes, others: plan.last, oldName: null, isPaused: false },
      ...{ unixMs: todayMs + this.world.nowMs, random: 0 },
    })
    host.use(directory, this.#truth.begin('gone back'))
    return { ...plan, beginning: after.index }
  }

  /** An operator copies the snapshot with which the restored directory begins. */
  copyFirstSnapshot(index: number): void {
    const [host] = this.hosts
    const disk = host.disk.of(host.reserve() as Owner)
    const name = this.result(disk.list(host.directory)).find((each) => each.endsWith('.snapshot'))
    this.backups.push({ index, bytes: this.result(readWhole(disk, `${host.directory}/${name}`, null)) })
    host.release()
  }
}
