// One production node with the real core and fake ports. Turns, time, saves, messages and applying advance only when
// the test says so. The journal lists everything that left the node, in order.

import assert from 'node:assert/strict'
import { setImmediate as microtasksDone } from 'node:timers/promises'
import { floorVersion } from '../../../src/common/cluster-version.ts'
import type { FatalError } from '../../../src/server/base/errors.ts'
import type { MemberReport } from '../../../src/server/node/contract.ts'
import { createNode, type NodeOptions, type RaftNode } from '../../../src/server/node/node.ts'
import type { MemberReportMessage, PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { NodeEvent, Standing } from '../../../src/server/node/ports.ts'
import { usedForMs } from '../../../src/server/node/reads/reads.ts'
import type { Discovery } from '../../../src/server/node/shared/core.ts'
import type { Configuration } from '../../../src/server/raft/configuration.ts'
import { type Entry, type EntryId, type EntryTimes, isCommand, type NodeId } from '../../../src/server/raft/entry.ts'
import type { AppendEntries } from '../../../src/server/raft/messages.ts'
import type { Recovered } from '../../../src/server/raft/work.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
import type { Store } from '../../../src/server/store/store.ts'
import { appendEntries, encodeEntry, founding, logOf } from '../raft/kit/entries.ts'
import { testTimings } from '../raft/kit/test-node.ts'
import { report } from '../statuses.ts'
import { FakeDelivery, FakeStorage, FakeTransport, ManualClock, testSettings } from './fakes.ts'

export { testTimings }

export const timeoutMs = 5000
/** Origin of the commands that another node proposes. */
export const otherOrigin = 4242
/** A tenth of a heartbeat: how often the node looks at the clock. */
export const tickMs = 30
/** Longer than the delay before a commit is announced, and shorter than the heartbeat interval. */
export const momentMs = 50

export interface KitSetup {
  readonly voters?: readonly NodeId[]
  readonly learners?: readonly NodeId[]
  /** The term of every entry after `base` on the disk at the start. */
  readonly log?: readonly number[]
  /** The commit index that an earlier run has saved. */
  readonly savedCommitIndex?: number
  /** The last entry of the snapshot that is on the disk at the start. */
  readonly snapshot?: EntryId
  /** The entry before the first one of the log. The default is the last entry of the snapshot. */
  readonly base?: EntryId
  readonly hasApplication?: boolean
  readonly beginning?: NodeOptions['beginning']
  /** The newest cluster version that the node supports. */
  readonly version?: number
  /** The cluster version of the store before the first entry, unless `snapshot` is set. The default is the floor. */
  readonly storeVersion?: number
  readonly snapshots?: Partial<NodeOptions['snapshots']>
  readonly raft?: Partial<NodeOptions['raft']>
  readonly limits?: Partial<NodeOptions['limits']>
  /** The store in the snapshot that is on the disk at the start. */
  readonly store?: string
  readonly encodeEntry?: NodeOptions['encodeEntry']
  /** What is known of the peers at the start. */
  readonly knownPeers?: ReadonlyMap<NodeId, Standing>
  readonly run?: number
  readonly discovery?: Discovery
  /** Replaces `voters` and `learners`. */
  readonly configuration?: Configuration
  readonly zone?: string
  /** The names in MEMBERS. */
  readonly namedMembers?: readonly string[]
  readonly compareStoresMs?: number
}

type Sent<T> = Extract<PeerMessage, { readonly type: T }>

export class NodeKit {
  readonly clock = new ManualClock()
  /** `send TYPE to ID`, `save N`, `deliver N`, `close PART`. */
  readonly journal: string[] = []
  readonly storage: FakeStorage
  readonly transport: FakeTransport
  /** Unused by a node without an application. */
  readonly delivery = new FakeDelivery(this.journal)
  readonly events: NodeEvent[] = []
  readonly fatal: FatalError[] = []
  readonly node: RaftNode
  /** AppendEntries that `answer` has seen. */
  #answered = new Set<AppendEntries>()

  constructor(setup: KitSetup = {}) {
    const { log = [] } = setup
    const recovered = recoveredOf(setup)
    this.storage = new FakeStorage(this.journal, recovered, logOf(log, recovered.base.index + 1), setup.store)
    this.storage.found.commitIndex = setup.savedCommitIndex ?? 0
    this.transport = new FakeTransport(
      this.journal,
      recovered.configurations[0]?.configuration.members.map(({ id }) => id) ?? [],
    )
    this.node = createNode({
      incarnation: '0011223344556677',
      joinedIndex: 0,
      ...(setup.beginning && { beginning: setup.beginning }),
      discovery: setup.discovery ?? testSettings.discovery,
      run: { number: setup.run ?? 1, id: '8899aabbccddeeff', former: [] },
      knownPeers: { load: () => setup.knownPeers ?? new Map(), save: async () => {} },
      id: 'n1',
      storage: this.storage,
      transport: this.transport,
      delivery: setup.hasApplication === false ? null : this.delivery,
      digest,
      clock: this.clock,
      random: () => 0.5,
      encodeEntry: setup.encodeEntry ?? encodeEntry,
      observer: { event: (event) => this.events.push(event) },
      raft: { ...testSettings.raft, ...setup.raft },
      snapshots: { ...testSettings.snapshots, ...setup.snapshots },
      // An empty store has no limit, so a leader appends no entry to set one.
      limits: { ...testSettings.limits, maxStoreBytes: Number.MAX_SAFE_INTEGER, ...setup.limits },
      version: setup.version ?? testSettings.version,
      release: testSettings.release,
      settings: testSettings.settings,
      ...(setup.namedMembers && { isPermanent: true, namedMembers: setup.namedMembers }),
      zone: setup.zone ?? null,
      compareStoresMs: setup.compareStoresMs,
      appUrl: 'http://n1.test',
      onFatal: (error) => this.fatal.push(error),
    })
    beginAtVersion(this.node.store, setup.storeVersion ?? floorVersion)
  }

  /** More turns in a row count as an endless loop. */
  maxTurns = 100

  /** Lets promises resolve, without a turn of the node. */
  async microtasks(): Promise<void> {
    await microtasksDone()
  }

  /** Runs turns and promises until only time, a save or a message can cause more work. */
  async settle(): Promise<void> {
    for (let turns = 0; turns < this.maxTurns; turns++) {
      await this.microtasks()
      if (!this.clock.turn()) return
    }
    assert.fail(`The node did not become idle within ${this.maxTurns} turns`)
  }

  /** The result of a promise that needs no time, save or message to settle. */
  async finish<T>(promise: Promise<T>): Promise<T> {
    promise.catch(() => {})
    await this.settle()
    return await promise
  }

  async advance(ms: number): Promise<void> {
    const untilMs = this.clock.nowMs + ms
    await this.settle()
    while (this.clock.advanceToTimer(untilMs)) await this.settle()
  }

  /** Delivers all messages in one turn. */
  async receive(...messages: readonly PeerMessage[]): Promise<void> {
    for (const message of messages) this.transport.events?.received(message)
    await this.settle()
  }

  /** Makes the oldest save in progress durable. */
  async completeSave(): Promise<void> {
    const oldest = this.storage.held.shift()
    assert(oldest !== undefined, 'No save is in progress')
    oldest.resolve()
    await this.settle()
  }

  /** Lets the application apply every command that it may get. The result of a command is its index. */
  async apply(): Promise<void> {
    const { source, events, commitIndex, appliedIndex } = this.delivery
    const read = (await source?.read(appliedIndex + 1, commitIndex, Number.POSITIVE_INFINITY)) ?? []
    const held = read.find(({ index }) => source?.isHeld(index))?.index ?? Number.POSITIVE_INFINITY
    const commands = read.filter((entry) => isCommand(entry) && entry.index < held && !source?.isSkipped(entry.index))
    this.delivery.appliedIndex = Math.min(commitIndex, held - 1)
    for (const { key, index } of commands) {
      if (key !== null) this.delivery.answers.set(index, { type: 'known', json: String(index) })
    }
    events?.applied(
      this.delivery.appliedIndex,
      commands,
      commands.map(({ index }) => `${index}`),
    )
    await this.settle()
  }

  /** Answers the node's question for the commit index of the leader, so that delivery begins. */
  async catchUp(from: NodeId = 'n2', index = this.node.commitIndex): Promise<void> {
    const readId = this.sent('ReadIndexRequest').at(-1)?.readId
    assert(readId !== undefined, 'This node has not asked')
    await this.receive({ type: 'ReadIndexResponse', from, to: 'n1', term: this.node.currentTerm, readId, index })
  }

  /** Lets followers with a matching log accept every AppendEntries, until the node sends no more. */
  async answer(...ids: readonly NodeId[]): Promise<void> {
    for (let rounds = 0; rounds < 100; rounds++) {
      const asked = this.sent('AppendEntries').filter((sent) => ids.includes(sent.to) && !this.#answered.has(sent))
      if (asked.length === 0) return
      for (const sent of asked) {
        this.#answered.add(sent)
        const matchIndex = sent.prev.index + sent.entries.length
        const { to: from, term, round } = sent
        await this.receive(matched({ from, term, round, matchIndex }))
      }
    }
    assert.fail('The node still sends AppendEntries after 100 rounds')
  }

  /** Lets time pass while these followers answer every heartbeat. */
  async advanceAnswered(ms: number, ...ids: readonly NodeId[]): Promise<void> {
    for (const untilMs = this.clock.nowMs + ms; this.clock.nowMs < untilMs;) {
      await this.advance(Math.min(tickMs, untilMs - this.clock.nowMs))
      await this.answer(...ids)
    }
  }

  sent<T extends PeerMessage['type']>(type: T): Sent<T>[] {
    return this.transport.sent.filter((message): message is Sent<T> => message.type === type)
  }

  /** Clears the sent messages, the journal and the events. */
  forget(): void {
    this.transport.sent.length = 0
    this.journal.length = 0
    this.events.length = 0
  }

  get lastIndex(): number {
    return this.node.status().lastIndex
  }
}

/** Raises an empty store to this version, so that a test's log needs no entry for it. */
export function beginAtVersion(store: Store, version: number): void {
  applyBeforeLog(store, encodeStoreCommand({ op: 'version', version }), 0)
}

/** Changes a store that has applied no entry of the log, without using up an index. */
export function applyBeforeLog(store: Store, payload: Uint8Array, timestampMs: number): void {
  const unset = { term: 0, origin: 0, sequence: 0, key: null, traceparent: null, clusterTimeMs: 0 }
  store.apply(encodeEntry({ ...unset, timestampMs, index: 1, kind: 'store', payload }))
  Object.assign(store.now, { index: 0 })
}

/** What the disk holds at the start. */
export function recoveredOf(setup: KitSetup): Recovered {
  const { voters = ['n1', 'n2', 'n3'], learners = [], log = [] } = setup
  const base = setup.base ?? setup.snapshot ?? { term: 0, index: 0 }
  const lastIndex = base.index + log.length
  const configuration = setup.configuration
    ? { index: 0, configuration: setup.configuration }
    : founding(voters, learners)
  return {
    hardState: { currentTerm: log.at(-1) ?? base.term, votedFor: null },
    snapshot:
      setup.snapshot === undefined
        ? null
        : { lastIncluded: setup.snapshot, ...timesAt(setup.snapshot.index), configuration },
    base,
    termRuns: log.flatMap((term, i) => (term === log[i - 1] ? [] : [{ from: base.index + i + 1, term }])),
    lastIndex,
    lastTimes: timesAt(lastIndex),
    configurations: [configuration],
  }
}

function timesAt(index: number): EntryTimes {
  return { timestampMs: index, clusterTimeMs: index }
}

/** A digest that is equal only for equal commands. */
export function digest(kind: Entry['kind'], payload: Uint8Array): string {
  return `${kind}:${Buffer.from(payload).toString('latin1')}`
}

export async function started(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = new NodeKit(setup)
  const start = kit.node.start()
  await kit.settle()
  await start
  return kit
}

/** A leader in the term after the last one of the log. Its no-op is committed, and only `others` have answered. */
export async function leader(setup: KitSetup = {}, others: readonly NodeId[] = ['n2', 'n3']): Promise<NodeKit> {
  const kit = await started(setup)
  await kit.advance(testTimings.electionTimeoutMaxMs)
  if (kit.node.status().role !== 'leader') {
    const term = kit.node.currentTerm + 1
    await kit.receive({ type: 'RequestPreVoteResponse', from: 'n2', to: 'n1', term, voteGranted: true })
    await kit.receive({ type: 'RequestVoteResponse', from: 'n2', to: 'n1', term, voteGranted: true })
  }
  assert.equal(kit.node.status().role, 'leader')
  await kit.answer(...others)
  await kit.advance(momentMs)
  await kit.answer(...others)
  assert.equal(kit.node.status().commitIndex, kit.lastIndex)
  kit.forget()
  return kit
}

/** A follower of n2 in the given term. */
export async function follower(
  setup: KitSetup = {},
  term = (setup.log?.at(-1) ?? setup.snapshot?.term ?? 0) + 1,
): Promise<NodeKit> {
  const kit = await started(setup)
  const { base, lastIndex } = kit.storage.recovered
  await kit.receive(appendEntries({ term, prev: { term: setup.log?.at(-1) ?? base.term, index: lastIndex } }))
  if (setup.hasApplication !== false) await kit.catchUp()
  kit.forget()
  return kit
}

/** A follower of n2 in term 1, without an application. The read with which it has started is long past. */
export async function unusedFollower(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await follower({ ...setup, hasApplication: false }, 1)
  for (let waitedMs = 0; waitedMs <= usedForMs; waitedMs += testTimings.heartbeatIntervalMs) {
    await kit.advance(testTimings.heartbeatIntervalMs)
    await kit.receive(appendEntries({ term: 1 }))
  }
  await kit.catchUp()
  return kit
}

/** The answer of a follower whose log matches that of n1 through `matchIndex`. */
export function matched(fields: {
  readonly from: NodeId
  readonly term: number
  readonly matchIndex: number
  readonly round?: number
  readonly leaseMs?: number
  readonly isStorageFull?: boolean
}) {
  const defaults = { to: 'n1', round: 0, leaseMs: 0, isStorageFull: false } as const
  return { type: 'AppendEntriesResponse', success: true, ...defaults, ...fields } as const
}

/** What a healthy member says about itself. */
export function memberReport(from: NodeId, change: Partial<MemberReport> = {}): MemberReportMessage {
  const { release: version, settings } = testSettings
  const reported = report({ version, settings, roleMs: 0, ...change })
  return { type: 'MemberReport', from, to: 'n1', term: 1, unixMs: 1_000_000, report: reported, progress: [] }
}

export function bytes(length: number): Uint8Array {
  return new Uint8Array(length).fill(0x20)
}

export function command(length = 2): { readonly kind: 'json'; readonly payload: Uint8Array } {
  return { kind: 'json', payload: bytes(length) }
}

/** A message in which a follower forwards one command for each sequence. */
export function forwarded(sequences: readonly number[], options: { from?: string; term?: number; size?: number } = {}) {
  const { from = 'n2', term = 1, size = 2 } = options
  const proposals = sequences.map((sequence) => ({ sequence, key: null, traceparent: null, ...command(size) }))
  return { type: 'ForwardedProposals', from, to: 'n1', term, origin: otherOrigin, proposals } as const
}

/** The only ForwardedProposals message that the node sent. */
export function passedOn(kit: NodeKit) {
  const [message, ...more] = kit.sent('ForwardedProposals')
  assert(message !== undefined && more.length === 0, 'Expected exactly one ForwardedProposals message')
  return message
}
