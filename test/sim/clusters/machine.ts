// One machine: its address, disk, clock and application, and the processes of its node. A process begins like
// src/server/sidecar/sidecar.ts: with an empty directory, it first finds or founds its cluster.

import { isDeepStrictEqual } from 'node:util'
import { newestVersion } from '../../../src/common/cluster-version.ts'
import { exitCodes, FatalError, messageOf } from '../../../src/server/base/errors.ts'
import { ApplicationDelivery } from '../../../src/server/delivery/delivery.ts'
import { CursorSaver } from '../../../src/server/delivery/shared/cursor.ts'
import { answerAsMember } from '../../../src/server/founding/member.ts'
import { createNode, type RaftNode } from '../../../src/server/node/node.ts'
import type { Clock } from '../../../src/server/node/ports.ts'
import { type Configuration, nodeName } from '../../../src/server/raft/configuration.ts'
import { DamageError } from '../../../src/server/storage/damage.ts'
import { beginningOf, isFounded, type WantedIdentity } from '../../../src/server/storage/directory/open-directory.ts'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { KnownPeersFile } from '../../../src/server/storage/small-files/known-peers.ts'
import { openListenerFile } from '../../../src/server/storage/small-files/listener-file.ts'
import { PastFile } from '../../../src/server/storage/small-files/past-file.ts'
import { ResultsFile } from '../../../src/server/storage/small-files/results-file.ts'
import { type DurableStorage, openStorage } from '../../../src/server/storage/storage.ts'
import { watchAlarms } from '../disks/alarms.ts'
import type { WatchedProcess } from '../disks/promises.ts'
import { checkAppending } from '../floor/appending.ts'
import { digestOf } from '../invariants/reference-store.ts'
import { type Probing, type SimHook, WatchedDelivery } from '../listeners/probes.ts'
import { epochMs, MachineClock } from '../world/clock.ts'
import { type DiskImage, SimDisk } from '../world/disk.ts'
import type { Random } from '../world/random.ts'
import { Owner, type World } from '../world/world.ts'
import { Database } from './database.ts'
import { FirstStart } from './first-start.ts'
import { Links } from './links.ts'
import { timing } from './profile.ts'
import { randomId } from './random-id.ts'
import type { Cluster, Truth } from './truth.ts'
import type { Wires } from './wires.ts'

export interface Surroundings {
  readonly world: World
  readonly wires: Wires
  readonly truth: Truth
  readonly hasApplications: boolean
  /** Default: a snapshot after 50 entries, and a log of 20. */
  readonly compaction?: { readonly threshold: number; readonly maxLogEntries: number }
  /** Whether the history has made the node exit with this error. */
  readonly isOnPurpose?: (error: unknown) => boolean
}

export const clusterName = 'simulated'
export const segmentBytes = 16_384
export const maxBatchCommands = 20
/**
 * When the histories begin. A clock before the first release would be wrong, and could not tell where a new cluster
 * begins.
 */
export const todayMs = Date.UTC(2027, 5)

const joinTimeoutMs = 10_000
/** Shorter than the default, so that it often ends while the faults last. */
const bootWaitMs = 8000

interface Life {
  readonly owner: Owner
  readonly clock: Clock
  /** What the operator had set in MEMBERS when the process started. */
  readonly members: Configuration
  delivery: ApplicationDelivery | null
  node: RaftNode | null
}

interface ListenerOfMachine {
  readonly probing: Probing
  readonly isDown: boolean
  hookFor(owner: Owner): SimHook
}

export class Machine {
  readonly name: string
  readonly nodeId: string
  readonly disk: SimDisk
  readonly database: Database | null
  /** What the node delivers to. At most one of them is set. */
  hooks: Pick<Database, 'hooksFor'> | null
  listener: ListenerOfMachine | null = null
  address: string
  /** The machines that its operator names in MEMBERS. */
  means: readonly Machine[] = []
  /** The setting MEMBERS, with the addresses of the time when it was written. */
  #members: Configuration = { members: [] }
  /** Each restored or recovered directory is a new one. */
  directory = '/data1'
  /** The cluster to which the data directory belongs. */
  cluster: Cluster | null = null
  /** Why the node does not start any more. An operator must do something. */
  refusal: string | null = null
  /** Its disk was emptied or set back, so the others may refuse it, or it joins them as another node. */
  hasForgotten = false
  /** The files that a restore or a recovery has replaced, from which an undo recovers. */
  earlier: Pick<Machine, 'directory' | 'cluster'> | null = null
  readonly #around: Surroundings
  readonly #number: number
  readonly #random: Random
  readonly #clock: MachineClock
  #directories = 1
  #loss: WatchedProcess['loss'] = null
  /** A command of the operator that works on the disk. */
  #command: Owner | null = null
  #life: Life | null = null

  constructor(around: Surroundings, number: number, nodeId: string) {
    const { world, hasApplications } = around
    this.#around = around
    this.#number = number
    this.name = `m${number}`
    this.nodeId = nodeId
    this.address = `m${number}.example:7400`
    this.#random = world.random(`machine ${this.name}`)
    this.disk = new SimDisk(world, world.random(`disk ${this.name}`), 1, { syncFailed: () => {} })
    this.#clock = new MachineClock(world, world.random(`clock ${this.name}`))
    // Real clocks differ a little. Two clusters that are founded together therefore begin at different indexes.
    this.#clock.wallOffsetMs = todayMs - epochMs + world.random(`offset ${this.name}`).between(0, 1000)
    this.database = hasApplications ? new Database(world) : null
    this.hooks = this.database
  }

  get isRunning(): boolean {
    return this.#life !== null
  }

  get node(): RaftNode | null {
    return this.#life?.node ?? null
  }

  /** What delivery says about the application. Null while there is nothing to say. */
  get delivery(): Pick<ApplicationDelivery, 'answerTo' | 'appliedIndex' | 'blocked'> | null {
    return this.node === null ? null : (this.#life?.delivery ?? null)
  }

  get owner(): Owner | null {
    return this.#life?.owner ?? null
  }

  /** The addresses that the running node was given. Its own count only if another member could dial them. */
  get knownAddresses(): readonly string[] {
    const stored = this.node?.status().configuration.members ?? []
    const isOwn = ({ id }: { readonly id: string }) => nodeName(id) === this.nodeId
    const members = [...(this.#life?.members.members ?? []), ...stored]
    return members.filter((member) => !isOwn(member) || !stored.every(isOwn)).map(({ peerAddress }) => peerAddress)
  }

  /** The addresses in MEMBERS of the running process, or of the next one. */
  get namedAddresses(): readonly string[] {
    const { members } = this.#life?.members ?? this.#members
    return members.filter(({ id }) => id !== this.nodeId).map(({ peerAddress }) => peerAddress)
  }

  /** Writes the current addresses into MEMBERS. They count from the next start on. */
  configure(): void {
    this.#members = {
      members: this.means.map(({ nodeId, address }) => ({ id: nodeId, peerAddress: address, role: 'voter' })),
    }
  }

  /** Whether the running process has another MEMBERS than the next one will have. */
  get isOutdated(): boolean {
    return this.#life !== null && !isDeepStrictEqual(this.#life.members, this.#members)
  }

  /**
   * Stops the node, and keeps it down while a command works on its disk. Returns the process of the command, or null
   * when there is one already.
   */
  reserve(): Owner | null {
    if (this.#command !== null) return null
    this.#command = new Owner(`operator of ${this.name}`, this.#number)
    this.#end('is stopped by its operator')
    this.disk.processCrashed()
    return this.#command
  }

  /** The command has ended, or dies with the machine. */
  release(): void {
    this.#command?.die()
    this.#command = null
  }

  get nextDirectory(): string {
    return `/data${++this.#directories}`
  }

  /** The next process starts with this directory. */
  use(directory: string, cluster: Cluster | null): void {
    const isRestore = cluster?.isRestored && directory !== this.directory && this.#loss === null
    this.earlier = isRestore ? { directory: this.directory, cluster: this.cluster } : null
    this.directory = directory
    this.cluster = cluster
    this.refusal = null
    this.hasForgotten = false
  }

  start(): void {
    if (this.#life !== null || this.#command !== null || this.refusal !== null) return
    const owner = new Owner(this.name, this.#number)
    const life: Life = { owner, clock: this.#clock.of(owner), members: this.#members, delivery: null, node: null }
    this.#life = life
    this.#tell(`starts at ${this.address}`)
    this.#start(life).catch((error: unknown) => this.#died(life, error))
  }

  crash(): void {
    this.#end('is killed')
    this.disk.processCrashed()
  }

  losePower(): void {
    this.release()
    this.#end('loses power')
    this.disk.powerLost()
  }

  setBack(image: DiskImage, boots: boolean): void {
    this.release()
    if (boots) this.losePower()
    else this.crash()
    this.disk.setBack(image)
    this.#loss = boots ? 'evident' : 'no boot'
  }

  /** Empties the data directory, for example because the machine is a container without a volume. */
  loseDisk(): void {
    this.release()
    this.#end('loses its disk')
    this.disk.setBack(new Map())
    this.cluster = null
    this.earlier = null
    this.refusal = null
    this.#loss = null
  }

  describe(): string {
    if (this.node === null) return `${this.name} ${this.isRunning ? 'is starting' : `is down (${this.refusal})`}`
    const { role, term, commitIndex, lastIndex, members } = this.node.status()
    const reached = members.filter(({ reachable }) => reachable).map(({ id }) => id)
    return `${this.name} (${this.nodeId}) is ${role} in term ${term} of ${this.cluster?.name}, committed ${commitIndex} of ${lastIndex}, reaches ${reached.join(', ') || 'none'}`
  }

  #end(how: string): void {
    if (this.#life === null) return
    this.#tell(how)
    const { owner } = this.#life
    this.#life = null
    owner.die()
  }

  #tell(what: string): void {
    this.#around.world.tell(this.name, what)
  }

  #died(life: Life, error: unknown): void {
    if (!life.owner.isAlive) return
    this.#end(`exits: ${messageOf(error)}`)
    this.disk.processCrashed()
    if (this.#around.isOnPurpose?.(error)) return
    // No fault of these histories damages a disk.
    if (!(error instanceof FatalError) || error.exitCode === exitCodes.software || error instanceof DamageError) {
      const cause = error instanceof Error ? (error.cause ?? error) : error
      this.#around.world.violated(
        'nodes exit only for a reason',
        `${this.name}: ${cause instanceof Error ? cause.stack : String(cause)}`,
      )
    } else this.refusal = error.message
  }

  async #start(life: Life): Promise<void> {
    const { owner, clock, members } = life
    const { world, wires, truth, compaction = { threshold: 50, maxLogEntries: 20 } } = this.#around
    const { nodeId, name: machine, address, directory } = this
    const disk = this.disk.of(owner)
    const random = () => this.#random.next()
    const place = { machine, owner, address }
    const firstStart = (await isFounded(disk, directory))
      ? null
      : await FirstStart.run({ world, wires, truth, place, disk, directory, name: nodeId, members, clock, random })
    if (firstStart !== null) {
      this.cluster = firstStart.cluster
      this.hasForgotten = false
    }
    const known: WantedIdentity = { cluster: clusterName, nodeId, newIncarnation: '', foundingConfiguration: null }
    const storage = await openStorage({
      disk,
      directory,
      identity: firstStart?.identity ?? known,
      newRunId: this.randomId(),
      bootId: this.disk.bootId,
      leaseMs: 0,
      segmentBytes,
      reserveBytes: 0,
      pastBytes: 2 ** 30,
      after: clock.after,
      onFailure: (error) => this.#died(life, error),
    })
    const disks = this.cluster?.disks
    const hasWaited = () => clock.monotonicMs() >= bootWaitMs
    disks?.watch({ id: machine, owner, storage, node: () => life.node, hasWaited, loss: this.#loss })
    this.#loss = null
    const thenTellCommitIndex = (turn: () => void) => () => {
      turn()
      // The node passes appended entries to the storage one microtask later.
      queueMicrotask(() => owner.isAlive && disks?.branches.commits(machine, node.commitIndex, node.currentTerm))
    }
    firstStart?.announce(storage.identity)
    if (this.hooks !== null) life.delivery = await this.#deliveryTo(this.hooks, life, storage)
    const listener = this.listener && (await this.#deliveryToListener(this.listener, life))
    const { identity } = storage
    const links = new Links({
      ...{
        world,
        wires,
        random: this.#random,
        machine,
        owner,
        address,
        cluster: this.cluster,
        version: newestVersion,
      },
      identity: {
        id: identity.nodeId,
        cluster: clusterName,
        foundingDigest: identity.foundingDigest,
        appUrl: null,
        hasApplication: this.hooks !== null,
      },
      answer: answerAsMember(
        identity,
        () => node.cluster(),
        (newcomer) => node.join(newcomer, joinTimeoutMs),
      ),
    })
    const node: RaftNode = createNode({
      id: identity.nodeId,
      version: newestVersion,
      release: '0',
      settings: {},
      storage,
      transport: watchAlarms(links, (peer) => truth.alarmed(this.cluster, `${machine} refuses ${peer}`)),
      delivery: life.delivery,
      listener,
      past:
        life.delivery && (await PastFile.open({ disk, directory, incarnation: identity.incarnation, warn: () => {} })),
      digest: digestOf,
      clock: { ...clock, defer: (turn) => clock.defer(thenTellCommitIndex(turn)) },
      random,
      encodeEntry: (fields) => {
        checkAppending(world, node, fields)
        return encodeEntry(fields)
      },
      knownPeers: await KnownPeersFile.open(disk, directory),
      incarnation: identity.incarnation,
      joinedIndex: identity.joinedIndex,
      beginning: beginningOf(identity),
      discovery: {
        founding: { digest: identity.foundingDigest, after: identity.after },
        addresses: members.members.filter(({ id }) => id !== nodeId).map(({ peerAddress }) => peerAddress),
        founders: [...identity.foundingConfiguration.members, ...members.members].map(({ id }) => nodeName(id)),
      },
      run: storage.run,
      observer: {
        event: (event) => {
          if (event.type === 'role') this.#tell(`role  ${event.role} in term ${event.term}: ${event.reason}`)
          if (event.type === 'instancesCompared')
            world.violated('there is no false alarm', `${machine} says: ${event.sentence}`)
        },
      },
      raft: {
        promisedMs: storage.promisedMs,
        ...timing,
        bootWaitMs,
        leaseReads: false,
        maxClockDriftPpm: 500,
        replaceAfterMs: 30 * timing.electionTimeoutMaxMs,
        maxInFlightMessages: 64,
        maxMessageBytes: 65_536,
        maxUncommittedBytes: 1_000_000,
        maxCachedBytes: 1_000_000,
        maxLogEntries: compaction.maxLogEntries,
      },
      snapshots: { threshold: compaction.threshold, bytesPerSecond: 100_000_000 },
      limits: {
        maxPendingProposals: 1000,
        maxPendingBytes: 1_000_000,
        maxStoreBytes: 2 ** 30,
        maxIdempotencyKeys: 1000,
      },
      appUrl: null,
      onFatal: (error) => this.#died(life, error),
    })
    firstStart?.close()
    await node.start()
    life.node = node
  }

  randomId(): string {
    return randomId(() => this.#random.next())
  }

  async #deliveryToListener(listener: ListenerOfMachine, life: Life): Promise<WatchedDelivery> {
    return new WatchedDelivery({
      world: this.#around.world,
      name: this.name,
      probing: listener.probing,
      isDown: () => listener.isDown,
      healthEveryMs: 1000,
      hook: listener.hookFor(life.owner),
      place: await openListenerFile(this.disk.of(life.owner), this.directory),
      clock: life.clock,
      random: () => this.#random.next(),
      maxBatchCommands,
      maxBatchBytes: 100_000,
      logger: { info: () => {}, warn: () => {} },
      onFatal: (error) => this.#died(life, error),
    })
  }

  async #deliveryTo(
    database: Pick<Database, 'hooksFor'>,
    life: Life,
    storage: DurableStorage,
  ): Promise<ApplicationDelivery> {
    const { clock, owner } = life
    const { directory } = this
    const disk = this.disk.of(owner)
    const logger = { info: () => {}, warn: () => {} }
    const { incarnation } = storage.identity
    const resultStore = await ResultsFile.open({ disk, directory, incarnation, warn: () => {} })
    const cursor = await Cursor.open(disk, directory)
    return new ApplicationDelivery({
      hooks: database.hooksFor(owner),
      resultStore,
      highest: new CursorSaver(cursor.highest, clock, logger),
      suspicion: cursor.suspicion,
      positionHook: cursor.positionHook,
      trust: cursor.trust,
      clock,
      random: () => this.#random.next(),
      maxBatchCommands,
      maxBatchBytes: 100_000,
      logger,
      gate: null,
      replacedStates: { save: () => Promise.reject(new Error('no repair is expected')) },
      onRefilled: () => {},
      onFatal: (error) => this.#died(life, error),
    })
  }
}
