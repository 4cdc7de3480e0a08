// Fake ports of a node, which do nothing until the test tells them to.

import { floorVersion } from '../../../src/common/cluster-version.ts'
import type { NodeOptions } from '../../../src/server/node/node.ts'
import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type {
  ApplicationResult,
  BackupCommands,
  BackupFile,
  Clock,
  DeliveryEvents,
  DeliverySource,
  DiskRoom,
  HookReceiver,
  IncomingSnapshot,
  KeptResult,
  Peer,
  SnapshotFile,
  Storage,
  StoredSnapshot,
  Transport,
  TransportEvents,
  Visited,
} from '../../../src/server/node/ports.ts'
import type { Member } from '../../../src/server/raft/configuration.ts'
import type { Entry, EntryId, NodeId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { Recovered, Save } from '../../../src/server/raft/work.ts'
import { testTimings } from '../raft/kit/test-node.ts'
import { FakeShelf } from './fake-shelf.ts'

const mebibyte = 1024 * 1024

/** Settings of a node under test. It takes snapshots only when the test asks for one. */
export const testSettings: Pick<
  NodeOptions,
  'raft' | 'snapshots' | 'limits' | 'discovery' | 'version' | 'release' | 'settings'
> = {
  discovery: { founding: { digest: '00', after: { index: 0, term: 0 } }, addresses: [] },
  version: floorVersion,
  release: '0.4.0',
  settings: { HEARTBEAT_INTERVAL_MS: '300' },
  raft: {
    ...testTimings,
    leaseReads: false,
    maxClockDriftPpm: 500,
    promisedMs: null,
    replaceAfterMs: 60_000,
    maxInFlightMessages: 1,
    maxMessageBytes: 64 * 1024,
    maxUncommittedBytes: mebibyte,
    maxCachedBytes: mebibyte,
    maxLogEntries: 0,
  },
  snapshots: { threshold: 1_000_000, bytesPerSecond: 1024 * mebibyte },
  limits: { maxPendingProposals: 1000, maxPendingBytes: mebibyte, maxStoreBytes: 2 ** 30, maxIdempotencyKeys: 250_000 },
}

export class ManualClock implements Clock {
  nowMs = 0
  /** The wall clock, which the test may set to any time. */
  wallMs = 1_000_000
  #timers: { readonly dueMs: number; readonly run: () => void }[] = []
  #deferred: (() => void)[] = []

  monotonicMs(): number {
    return this.nowMs
  }

  unixMs(): number {
    return this.wallMs
  }

  defer(run: () => void): void {
    this.#deferred.push(run)
  }

  after(delayMs: number, run: () => void): () => void {
    const timer = { dueMs: this.nowMs + delayMs, run }
    this.#timers.push(timer)
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer)
    }
  }

  get timers(): number {
    return this.#timers.length
  }

  /** Runs the callbacks that were deferred until now. Returns false when there was none. */
  turn(): boolean {
    const deferred = this.#deferred.splice(0)
    for (const run of deferred) run()
    return deferred.length > 0
  }

  /** Moves to the next timer that is due by `untilMs` and runs it. Returns false when no such timer is left. */
  advanceToTimer(untilMs: number): boolean {
    const next = this.#timers.filter(({ dueMs }) => dueMs <= untilMs).sort((a, b) => a.dueMs - b.dueMs)[0]
    this.nowMs = Math.max(next?.dueMs ?? untilMs, this.nowMs)
    if (next === undefined) return false
    this.#timers = this.#timers.filter((timer) => timer !== next)
    next.run()
    return true
  }
}

interface Held<T> {
  readonly resolve: (value: T) => void
  readonly reject: (error: Error) => void
}

export interface HeldRead extends Held<readonly Entry[]> {
  readonly from: number
  readonly through: number
}

export class FakeStorage implements Storage {
  readonly savedCommitIndex = Number.POSITIVE_INFINITY
  readonly found = { commitIndex: 0, commitTerm: 0, isUnconfirmed: false }
  readonly note = () => {}
  readonly recovered: Recovered
  readonly entries: readonly Entry[]
  /** Every save that was requested. */
  readonly saves: Save[] = []
  /** Saves in progress, oldest first. Without `holdsSaves`, saves are durable immediately. */
  readonly held: (Held<void> & { readonly id: number })[] = []
  readonly reads: HeldRead[] = []
  holdsSaves = false
  /** When true, reads wait for the test. Otherwise they return the entries that were on the disk at the start. */
  holdsReads = false
  isFull = false
  free: DiskRoom = { freeBytes: 30, totalBytes: 100 }
  /** The snapshots on this disk. */
  readonly shelf: FakeShelf
  readonly compacted: EntryId[] = []
  readonly #journal: string[]

  constructor(journal: string[], recovered: Recovered, entries: readonly Entry[], store?: string) {
    this.#journal = journal
    this.recovered = recovered
    this.entries = entries
    this.shelf = new FakeShelf(journal)
    if (recovered.snapshot !== null) this.shelf.put(recovered.snapshot, undefined, store)
  }

  async save(save: Save): Promise<void> {
    this.#journal.push(`save ${save.id}`)
    this.saves.push(save)
    if (this.holdsSaves) {
      await new Promise<void>((resolve, reject) => this.held.push({ id: save.id, resolve, reject }))
    }
    if (save.snapshot !== null) this.shelf.install(save.snapshot)
  }

  read(from: number, through: number): Promise<readonly Entry[]> {
    if (!this.holdsReads) return Promise.resolve(this.entries.filter(({ index }) => index >= from && index <= through))
    return new Promise((resolve, reject) => this.reads.push({ from, through, resolve, reject }))
  }

  compact(through: EntryId): void {
    this.#journal.push(`compact ${through.index}`)
    this.compacted.push(through)
  }

  takeSnapshot(
    metadata: SnapshotMetadata,
    store: AsyncIterable<Uint8Array>,
    application: AsyncIterable<Uint8Array>,
  ): Promise<SnapshotFile> {
    return this.shelf.takeSnapshot(metadata, store, application)
  }

  async erase(): Promise<readonly string[]> {
    return []
  }

  async openFirstSnapshot(): Promise<null> {
    return null
  }

  async keptCommands(): Promise<null> {
    return null
  }

  /** Appends the records of the commands to the snapshot's bytes. */
  async withCommands(_stored: StoredSnapshot, { commands }: BackupCommands): Promise<BackupFile> {
    const pieces: Uint8Array[] = [this.shelf.bytes]
    for await (const { record } of commands()) pieces.push(record)
    const bytes = Buffer.concat(pieces)
    return { sizeBytes: bytes.length, read: async (into, position) => bytes.copy(into, 0, position) }
  }

  lastBeyond(): number {
    return 0
  }

  holdSnapshot(): null {
    return null
  }

  openSnapshot(): Promise<StoredSnapshot | null> {
    return this.shelf.openSnapshot()
  }

  get newestSnapshot(): SnapshotFile | null {
    return this.shelf.newestSnapshot
  }

  get hasApplicationState(): boolean {
    return this.shelf.hasApplicationState
  }

  keepSnapshot(): Promise<void> {
    return Promise.reject(new Error('No repair is expected'))
  }

  receiveSnapshot(file: SnapshotFile): Promise<IncomingSnapshot> {
    return this.shelf.receiveSnapshot(file)
  }

  readonly pastBaseIndex = 0
  readonly pastLackedRoom = false

  keepPast(): void {}

  async readPast(): Promise<readonly Entry[]> {
    return []
  }

  async room(): Promise<DiskRoom> {
    return this.free
  }

  async close(): Promise<void> {
    this.#journal.push('close storage')
  }

  /** Completes all saves in progress, and lets later ones complete immediately. */
  releaseSaves(): void {
    this.holdsSaves = false
    for (const { resolve } of this.held.splice(0)) resolve()
  }
}

export class FakeTransport implements Transport {
  readonly disconnected: string[] = []
  events: TransportEvents | null = null
  readonly sent: PeerMessage[] = []
  readonly connected: Set<NodeId>
  members: readonly Member[] = []
  /** Whether the other members have an application. Null means that they have not reported it yet. */
  hasApplication: boolean | null = null
  /** The newest version that both nodes support, by id. */
  readonly versions = new Map<NodeId, number>()
  wanted: ReadonlySet<NodeId> | null = null
  /** What answers at an address. */
  readonly places = new Map<string, Visited | 'hangs'>()
  readonly visits: string[] = []
  /** The ID of every rejected member and the reason. */
  readonly rejected: string[] = []
  readonly #journal: string[]

  constructor(journal: string[], connected: readonly NodeId[]) {
    this.#journal = journal
    this.connected = new Set(connected)
  }

  async start(events: TransportEvents): Promise<void> {
    this.events = events
  }

  send(message: PeerMessage): void {
    this.#journal.push(`send ${message.type} to ${message.to}`)
    this.sent.push(message)
  }

  visit(peerAddress: string): Promise<Visited> {
    this.visits.push(peerAddress)
    const answer = this.places.get(peerAddress)
    if (answer === 'hangs') return new Promise(() => {})
    return answer === undefined ? Promise.reject(new Error('No node answers')) : Promise.resolve(answer)
  }

  dialAt(id: NodeId, peerAddress: string): void {
    this.#journal.push(`dial ${id} at ${peerAddress}`)
  }

  reject(id: NodeId, reason: string): void {
    this.rejected.push(`${id}: ${reason}`)
  }

  setWanted(ids: ReadonlySet<NodeId> | null): void {
    this.wanted = ids
  }

  disconnect(id: string): void {
    this.disconnected.push(id)
  }

  setMembers(members: readonly Member[]): void {
    this.members = members
  }

  peers(): readonly Peer[] {
    return this.members
      .filter(({ id }) => id !== 'n1')
      .map(({ id }) => {
        const { hasApplication } = this
        return {
          id,
          address: null,
          connected: this.connected.has(id),
          appUrl: `http://${id}.test`,
          hasApplication,
          version: this.versions.get(id) ?? floorVersion,
          refusal: null,
        }
      })
  }

  async close(): Promise<void> {
    this.#journal.push('close transport')
  }
}

export class FakeDelivery implements HookReceiver {
  stopsAt: number | null = null
  hasSeen = false
  isRunning = false
  position = 0
  appliedIndex = 0
  unanswered: HookReceiver['unanswered'] = null
  blocked: string | null = null
  warning: string | null = null
  rejected: { readonly index: number; readonly reason: string } | null = null
  instance: HookReceiver['instance'] = {
    machine: null,
    machineProblem: null,
    knownVersion: 1,
    digest: null,
    repair: null,
  }
  source: DeliverySource | null = null
  events: DeliveryEvents | null = null
  commitIndex = 0
  /** The known results of commands with an idempotency key, by index. */
  readonly answers = new Map<number, ApplicationResult>()
  /** The promise that `confirm` returns. */
  confirm: () => Promise<void> = async () => {}
  stateOfCommand: HookReceiver['stateOfCommand'] = async (index) => (index <= this.appliedIndex ? 'applied' : 'waiting')
  /** The state that the application returns for a snapshot. */
  state: () => Promise<AsyncIterable<Uint8Array> | null> = async () => this.stateOf(['state'])
  /** Number of returned states that were neither read to the end nor closed. */
  openStates = 0
  readonly #journal: string[]

  constructor(journal: string[]) {
    this.#journal = journal
  }

  start(source: DeliverySource, events: DeliveryEvents): void {
    this.source = source
    this.events = events
  }

  commit(index: number): void {
    this.#journal.push(`deliver ${index}`)
    this.commitIndex = index
  }

  answerTo(index: number): ApplicationResult {
    return this.answers.get(index) ?? { type: 'unknown' }
  }

  learn(results: readonly KeptResult[]): boolean {
    const fresh = results.filter(({ index }) => !this.answers.has(index))
    for (const { index, resultJson } of fresh) this.answers.set(index, { type: 'known', json: resultJson })
    return fresh.length > 0
  }

  snapshotAt(index: number): Promise<AsyncIterable<Uint8Array> | null> {
    this.#journal.push(`state at ${index}`)
    return this.state()
  }

  installed(): void {
    this.#journal.push('installed')
  }

  /** A state that returns its parts one by one, and counts as open until it is read to the end or closed. */
  stateOf(parts: Iterable<string> | AsyncIterable<string>): AsyncIterableIterator<Uint8Array> {
    this.openStates += 1
    const close = () => {
      if (isOpen) this.openStates -= 1
      isOpen = false
    }
    let isOpen = true
    const source = (async function* () {
      yield* parts
    })()
    return {
      async next() {
        const step = await source.next()
        if (step.done !== true) return { done: false, value: Buffer.from(step.value) }
        close()
        return { done: true, value: undefined }
      },
      async return() {
        close()
        return { done: true, value: undefined }
      },
      [Symbol.asyncIterator]() {
        return this
      },
    }
  }

  async close(): Promise<void> {
    this.#journal.push('close delivery')
  }
}
