// One Raft core with a fake disk, driven by the test. It does the work that the core returns, as the loop of a node
// would, and holds back promises until the save that they depend on is durable. A snapshot transfer is in progress
// until the test completes it or fails it.

import type { IndexedConfiguration } from '../../../../src/server/raft/configuration.ts'
import type { EntryId, NodeId } from '../../../../src/server/raft/entry.ts'
import type { MemberChange, MembershipOutcome, MembershipRefusal } from '../../../../src/server/raft/membership.ts'
import type { InstallSnapshot, Message, Received } from '../../../../src/server/raft/messages.ts'
import { Raft } from '../../../../src/server/raft/raft.ts'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import type { RaftOptions } from '../../../../src/server/raft/state.ts'
import type { Input, Load, ProposalRefusal, ReadOutcome } from '../../../../src/server/raft/work.ts'
import { Random } from '../../random.ts'
import { encodeEntry, founding, logOf, proposal } from './entries.ts'
import { FakeDisk } from './fake-disk.ts'

export interface TestClock {
  nowMs: number
}

/** Gets every action of a node, so that invariants are checked immediately. */
export interface Watcher {
  stepped(node: TestNode): void
  leaving(node: TestNode, message: Message): void
  readAnswered(node: TestNode, outcome: ReadOutcome): void
  restarted(node: TestNode): void
  /** A save or a snapshot became durable, or the log was compacted. */
  diskChanged(node: TestNode): void
}

export interface TestNodeSetup {
  readonly id?: NodeId
  readonly voters?: readonly NodeId[]
  readonly learners?: readonly NodeId[]
  /** The term of every entry on the disk at the start, after the snapshot. */
  readonly log?: readonly number[]
  readonly snapshot?: SnapshotMetadata
  readonly currentTerm?: number
  readonly votedFor?: NodeId | null
  readonly options?: Partial<RaftOptions>
  readonly random?: () => number
  readonly clock?: TestClock
  readonly watcher?: Watcher
}

/** A snapshot that the node sends to a follower. */
export interface Transfer {
  readonly to: NodeId
  /** Term in which the transfer began. */
  readonly term: number
  readonly snapshot: SnapshotMetadata
}

export const testTimings = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000, heartbeatIntervalMs: 300 }

export class TestNode {
  readonly id: NodeId
  readonly clock: TestClock
  readonly disk: FakeDisk
  raft: Raft
  alive = true
  /** When true, saves wait for `completeSave`. */
  holdSaves = false
  isFull = false
  /** Entries from this index on stay in the log. */
  neededFrom = Number.POSITIVE_INFINITY
  /** Messages that left the node, oldest first. */
  sent: Message[] = []
  reads: ReadOutcome[] = []
  membership: MembershipOutcome[] = []
  loads: Load[] = []
  /** The newest transfer to each follower. */
  readonly transfers = new Map<NodeId, Transfer>()
  /** The last entry that was compacted. */
  compactedThrough: EntryId | null = null
  /** The snapshot that is being written. */
  snapshotting: SnapshotMetadata | null = null
  configurations: IndexedConfiguration[] = []
  /** Reasons for the refusal of messages that no correct member can have sent. */
  impossible: string[] = []
  readonly #setup: TestNodeSetup
  /** Options of the core, which a restart can change. */
  #options: Partial<RaftOptions>
  #promises: { readonly after: number; readonly message: Message }[] = []
  #savedId = 0

  constructor(setup: TestNodeSetup = {}) {
    const { id = 'n1', voters = ['n1', 'n2', 'n3'], learners = [], log = [] } = setup
    this.id = id
    this.#setup = setup
    this.#options = setup.options ?? {}
    this.clock = setup.clock ?? { nowMs: 0 }
    const { snapshot = null } = setup
    const { term, index } = snapshot?.lastIncluded ?? { term: 0, index: 0 }
    const hardState = { currentTerm: setup.currentTerm ?? log.at(-1) ?? term, votedFor: setup.votedFor ?? null }
    this.disk = new FakeDisk(hardState, logOf(log, index + 1), founding(voters, learners), snapshot)
    this.raft = this.#start()
  }

  #start(): Raft {
    const options: RaftOptions = {
      id: this.id,
      recovered: this.disk.recovered(),
      encodeEntry,
      random: this.#setup.random ?? new Random(1).next,
      ...testTimings,
      leaseReads: false,
      maxClockDriftPpm: 500,
      // Only the tests of leases need the wait after a restart.
      promisedMs: null,
      replaceAfterMs: 60_000,
      maxInFlightMessages: 4,
      maxMessageBytes: 64 * 1024,
      maxUncommittedBytes: 1024 * 1024,
      maxLogEntries: 1000,
      maxCachedBytes: 1024 * 1024,
      ...this.#options,
    }
    return new Raft(options, this.clock.nowMs)
  }

  /** With `drain` false the work stays in the core, so that several inputs can share it. */
  step(input: Input, drain = true): void {
    this.raft.step(this.clock.nowMs, input)
    this.#setup.watcher?.stepped(this)
    if (drain) this.drain()
  }

  receive(...messages: readonly Received[]): void {
    for (const message of messages) this.step({ type: 'receive', message })
  }

  tick(afterMs = 0, drain = true): void {
    if (afterMs !== 0) this.clock.nowMs += afterMs
    this.step({ type: 'tick', isFull: this.isFull, neededFrom: this.neededFrom }, drain)
  }

  /** Proposes commands of these sizes in one input. Returns null when they were appended, and otherwise the reason. */
  propose(...payloadBytes: readonly number[]): ProposalRefusal | null {
    const { proposalRefusal } = this.raft
    const proposals = payloadBytes.map((bytes, i) => proposal(i + 1, bytes))
    if (proposalRefusal === null) this.step({ type: 'propose', proposals, unixMs: 0 })
    return proposalRefusal
  }

  /** Returns null when the change was accepted, and the reason otherwise. */
  change(
    change: MemberChange,
    how: { readonly dryRun?: boolean; readonly force?: boolean } = {},
  ): MembershipRefusal | null {
    const outcome = this.raft.changeMembers(this.clock.nowMs, { change, unixMs: 0, ...how })
    this.membership.push(outcome)
    this.#setup.watcher?.stepped(this)
    this.drain()
    return outcome.refused
  }

  drain(): void {
    const work = this.raft.takeWork()
    this.#setup.watcher?.stepped(this)
    for (const { from, reason } of work.impossible) {
      if (this.#setup.watcher !== undefined)
        throw new Error(`${this.id} refused a message of ${from} as impossible: ${reason}`)
      this.impossible.push(reason)
    }
    this.disk.pending.push(...work.saves)
    if (work.compactThrough !== null) this.#compact(work.compactThrough)
    for (const message of work.send) this.#leave(message)
    for (const message of work.sendAfterSave) this.#promises.push({ after: work.requiredSaveId, message })
    for (const outcome of work.reads) this.#setup.watcher?.readAnswered(this, outcome)
    this.reads.push(...work.reads)
    this.loads.push(...work.loads)
    for (const { to, lastIncluded } of work.snapshots) this.#beginTransfer(to, lastIncluded)
    if (work.configuration !== null) this.configurations.push(work.configuration)
    this.#releasePromises()
    if (!this.holdSaves) this.completeSaves()
  }

  /** Returns false when no save is pending. With `report` false the core learns of this save only with a later one. */
  completeSave(report = true): boolean {
    const id = this.disk.completeOldest()
    if (id === null) return false
    this.#setup.watcher?.diskChanged(this)
    if (!report && this.disk.pending.length > 0) return true
    this.#savedId = id
    this.#releasePromises()
    this.step({ type: 'saved', id })
    return true
  }

  completeSaves(): void {
    while (this.completeSave()) {}
  }

  /** Answers the oldest load from the disk. */
  completeLoad(): boolean {
    const load = this.loads.shift()
    if (load === undefined) return false
    const entries = this.disk.read(load.from, load.through, load.maxBytes)
    this.step({ type: 'loaded', to: load.to, from: load.from, entries })
    return true
  }

  /**
   * Begins a snapshot through a committed entry. No snapshot is taken while the current term is not durable.
   */
  beginSnapshot(index = this.raft.commitIndex): void {
    const { log } = this.raft
    const term = log.termAt(index)
    if (term === null) throw new Error(`The log of ${this.id} does not hold ${index}`)
    if (this.raft.durableTerm < this.raft.currentTerm) return
    this.snapshotting = {
      lastIncluded: { term, index },
      ...log.lastTimes,
      configuration: log.configurationAt(index),
    }
  }

  /** Makes the snapshot durable and reports it to the core. */
  completeSnapshot({ drain = true }: { readonly drain?: boolean } = {}): void {
    const snapshot = this.snapshotting
    if (snapshot === null) return
    this.snapshotting = null
    this.disk.takeSnapshot(snapshot)
    this.#setup.watcher?.diskChanged(this)
    this.step({ type: 'snapshotTaken', snapshot }, false)
    this.tick(0, drain)
  }

  takeSnapshot(): void {
    this.beginSnapshot()
    this.completeSnapshot()
  }

  /** The message that completes a transfer. It may arrive more than once, and long after this node was deposed. */
  arrivalAt(to: NodeId): InstallSnapshot | null {
    const transfer = this.transfers.get(to)
    if (transfer === undefined) return null
    return { type: 'InstallSnapshot', from: this.id, to, term: transfer.term, snapshot: transfer.snapshot }
  }

  /** Whether the core still waits for a snapshot to arrive at the follower. */
  isSendingSnapshot(to: NodeId): boolean {
    const { role } = this.raft
    return role.name === 'leader' && role.progress.get(to)?.state === 'snapshot'
  }

  failSnapshot(to: NodeId): void {
    this.transfers.delete(to)
    this.step({ type: 'snapshotFailed', to })
  }

  storage(isFull: boolean): void {
    this.isFull = isFull
    this.tick()
  }

  crash(torn = 0): void {
    this.disk.crash(torn)
    this.alive = false
    this.sent = []
    this.reads = []
    this.loads = []
    this.transfers.clear()
    this.snapshotting = null
    this.#promises = []
    this.#savedId = 0
  }

  restart(changed: Partial<RaftOptions> = {}): void {
    this.#options = { ...this.#options, ...changed }
    this.raft = this.#start()
    this.alive = true
    this.#setup.watcher?.restarted(this)
  }

  /** Messages that left since the last call. */
  takeSent(): Message[] {
    return this.sent.splice(0)
  }

  takeSentOf<T extends Message['type']>(type: T): Extract<Message, { readonly type: T }>[] {
    return this.takeSent().filter((message): message is Extract<Message, { readonly type: T }> => message.type === type)
  }

  get role(): string {
    return this.raft.role.name
  }

  /** The term of every entry in the log, after its base. */
  get terms(): number[] {
    const terms: number[] = []
    for (let index = this.raft.log.base.index + 1; index <= this.raft.log.lastIndex; index++)
      terms.push(this.raft.log.termAt(index) ?? -1)
    return terms
  }

  #beginTransfer(to: NodeId, { term, index }: EntryId): void {
    const snapshot = this.disk.snapshots.find(
      ({ lastIncluded }) => lastIncluded.term === term && lastIncluded.index === index,
    )
    if (snapshot === undefined)
      throw new Error(`${this.id} must send a snapshot through ${term}/${index}, but does not have it`)
    this.transfers.set(to, { to, term: this.raft.currentTerm, snapshot })
  }

  #compact(through: EntryId): void {
    this.compactedThrough = through
    this.disk.compact(through)
    this.#setup.watcher?.diskChanged(this)
  }

  #releasePromises(): void {
    while (this.#promises[0] !== undefined && this.#promises[0].after <= this.#savedId) {
      const promise = this.#promises.shift()
      if (promise !== undefined) this.#leave(promise.message)
    }
  }

  #leave(message: Message): void {
    this.#setup.watcher?.leaving(this, message)
    this.sent.push(message)
  }
}
