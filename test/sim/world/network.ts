// The simulated network, behind the `Transport` interface of the node. Each pair of nodes has one connection, which is
// up when both ends have accepted each other. Raft messages may be lost, delayed, duplicated and reordered. Forwarded
// proposals and their answers are never duplicated, as with TCP. Snapshot chunks and forwarded proposals have a bulk
// link. Both links have a bandwidth, so a message leaves only after all earlier ones.

import type { ForwardedProposals, Newcomer, PeerMessage, SnapshotChunk } from '../../../src/node/peer-messages.ts'
import type { Peer, Standing, Transport, TransportEvents, Visited } from '../../../src/node/ports.ts'
import type { NodeId } from '../../../src/raft/entry.ts'
import { epochMs } from './clock.ts'
import type { Random } from './random.ts'
import type { Owner, World } from './world.ts'

export interface NetworkOptions {
  readonly latencyMs: number
  readonly jitterMs: number
  /** Bandwidth of the bulk link. */
  readonly bulkBytesPerMs: number
  /** Bandwidth of the link for everything else, while no fault narrows it. */
  readonly bytesPerMs: number
  /** Nodes refuse connections of other nodes that are not members. Otherwise removed nodes can disturb the cluster. */
  readonly refusesStrangers: boolean
}

/** Reports to the invariants. */
export interface NetworkEvents {
  readonly sent: (owner: Owner, message: PeerMessage) => void
  readonly received: (message: PeerMessage) => void
  /** `by` accepts the node `id` because of its standing. They have not exchanged any messages yet. */
  readonly accepted: (id: NodeId, by: NodeId, standing: Standing) => void
}

interface Endpoint {
  readonly id: NodeId
  /** The newest cluster version that the process supports. */
  readonly version: number
  readonly owner: Owner
  readonly events: TransportEvents
  /** The members that this node knows. */
  readonly members: ReadonlySet<NodeId>
  /** Nodes that this node considers connected, with the newest cluster version that both support. */
  readonly connected: Map<NodeId, number>
  /** Time at which the last `peerUp` or `peerDown` of each connection arrives, which keeps these events in order. */
  readonly newsAtMs: Map<NodeId, number>
  /**
   * Decision about the newest process of each other node. A refusal is a sentence that says which data the other node
   * has lost.
   */
  readonly verdicts: Map<NodeId, { readonly owner: Owner; readonly refusal: Promise<string | null> }>
  /** Reasons why this node and another one refuse each other's connections. */
  readonly refusals: Map<NodeId, string>
}

interface Connection {
  isUp: boolean
  /** The newest cluster version that both nodes supported when they last connected. */
  version: number
  /** Number of drops. A drop loses everything that was sent before it. */
  epoch: number
  /** Number of the last attempt to connect. Earlier attempts are ignored. */
  attempt: number
  /** Like `epoch`, for the bulk link. */
  bulkEpoch: number
  /** The bulk link is reconnecting until this time. */
  bulkDownUntilMs: number
}

interface Lane {
  lastAtMs: number
  lastForwardedAtMs: number
  lastBulkAtMs: number
  /** When the last chunk has left the sender. */
  bulkFreeAtMs: number
  clogMs: number
  isBlocked: boolean
  bytesPerMs: number
  /** When the last message has left the sender. */
  freeAtMs: number
}

/** Time-out of a handshake. */
const handshakeTimeoutMs = 60

/** Limit of the bulk queue, as the time that it takes to send it. */
const maxBulkQueueMs = 2000
/** The same for the queue of other messages. A single message may exceed it. */
const maxQueueMs = 1000
/** Size of a message without its entries. */
const headerBytes = 64

export class Network {
  lossChance = 0
  delayChance = 0
  duplicateChance = 0
  reorderChance = 0
  readonly #world: World
  readonly #random: Random
  readonly #options: NetworkOptions
  readonly #events: NetworkEvents
  readonly #ids = new Set<NodeId>()
  readonly #waiting = new Map<string, Omit<Extract<Visited, { readonly type: 'waiting' }>, 'unixMs'>>()
  readonly #newAddresses = new Map<NodeId, string>()
  readonly #endpoints = new Map<NodeId, Endpoint>()
  readonly #connections = new Map<string, Connection>()
  readonly #lanes = new Map<string, Lane>()

  constructor(world: World, random: Random, options: NetworkOptions, events: NetworkEvents) {
    this.#world = world
    this.#random = random
    this.#options = options
    this.#events = events
  }

  /** Must be called before a node of this id starts. */
  add(id: NodeId): void {
    this.#ids.add(id)
  }

  /** A node with an empty disk can be visited at its address from now on. */
  wait({ peerAddress, name, incarnation }: Newcomer): void {
    this.#waiting.set(peerAddress, { type: 'waiting', name, incarnation, freeBytes: Number.POSITIVE_INFINITY })
  }

  /** The other nodes reach this node at another address from now on. */
  move(id: NodeId, peerAddress: string): void {
    this.#newAddresses.set(id, peerAddress)
  }

  transport(id: NodeId, owner: Owner, version: number): Transport {
    const known = new Set<NodeId>()
    return {
      start: async (events) => this.#attach(id, owner, version, events, known),
      send: (message) => this.#send(owner, message),
      // Every node here runs the production code.
      reject: (from, reason) => this.#world.violated('only possible messages', `${id} rejects ${from}: ${reason}`),
      visit: (peerAddress) => this.#visit(owner, peerAddress),
      // Members are reached by id.
      dialAt: () => {},
      setMembers: (members) => {
        known.clear()
        for (const member of members) known.add(member.id)
        this.#dropStrangers(id)
      },
      setWanted: () => {},
      peers: () => this.#peers(id, owner),
      close: async () => this.detach(id, owner, 0),
    }
  }

  /** Removes a process that has ended. The other nodes notice it after `noticeAfterMs`. */
  detach(id: NodeId, owner: Owner, noticeAfterMs: number): void {
    if (this.#endpoints.get(id)?.owner !== owner) return
    this.#endpoints.delete(id)
    for (const [key, connection] of this.#connections) {
      if (!connection.isUp || !key.split('|').includes(id)) continue
      const { epoch } = connection
      this.#world.after(this.#world.nature, noticeAfterMs, () => {
        if (connection.isUp && connection.epoch === epoch) this.#drop(key, connection)
      })
    }
  }

  /** Blocks or unblocks one direction. */
  block(from: NodeId, to: NodeId, isBlocked: boolean): void {
    this.#lane(from, to).isBlocked = isBlocked
  }

  clog(from: NodeId, to: NodeId, delayMs: number): void {
    this.#lane(from, to).clogMs = delayMs
  }

  /** Limits the bandwidth of one direction. Infinity restores the normal bandwidth. */
  narrow(from: NodeId, to: NodeId, bytesPerMs: number): void {
    this.#lane(from, to).bytesPerMs = Math.min(bytesPerMs, this.#options.bytesPerMs)
  }

  reset(a: NodeId, b: NodeId): void {
    const key = pairOf(a, b)
    const connection = this.#connections.get(key)
    if (connection?.isUp) this.#drop(key, connection)
  }

  /** Drops the bulk link, with everything on it. Both nodes are told when it is up again. */
  resetBulk(a: NodeId, b: NodeId): void {
    const connection = this.#connections.get(pairOf(a, b))
    if (connection === undefined) return
    const bulkEpoch = ++connection.bulkEpoch
    connection.bulkDownUntilMs = this.#world.nowMs + this.#random.between(0.5, 30)
    for (const [id, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const endpoint = this.#endpoints.get(id)
      if (endpoint === undefined) continue
      this.#world.at(endpoint.owner, connection.bulkDownUntilMs, () => {
        if (connection.bulkEpoch === bulkEpoch && endpoint.connected.has(other)) endpoint.events.peerUp(other)
      })
    }
  }

  /** Tells one node that a connection was lost, although it was not. */
  hint(at: NodeId, about: NodeId): void {
    const endpoint = this.#endpoints.get(at)
    if (endpoint === undefined || !this.#isUp(at, about)) return
    this.#notify(endpoint, about, false)
    this.#notify(endpoint, about, true)
  }

  heal(): void {
    this.lossChance = 0
    this.delayChance = 0
    this.duplicateChance = 0
    this.reorderChance = 0
    for (const lane of this.#lanes.values()) {
      lane.isBlocked = false
      lane.clogMs = 0
      lane.bytesPerMs = this.#options.bytesPerMs
    }
  }

  #attach(id: NodeId, owner: Owner, version: number, events: TransportEvents, members: ReadonlySet<NodeId>): void {
    this.#endpoints.set(id, {
      id,
      version,
      owner,
      events,
      members,
      connected: new Map(),
      newsAtMs: new Map(),
      verdicts: new Map(),
      refusals: new Map(),
    })
    for (const other of this.#ids) {
      if (other === id) continue
      const key = pairOf(id, other)
      const connection = this.#connections.get(key) ?? {
        isUp: false,
        version,
        epoch: 0,
        attempt: 0,
        bulkEpoch: 0,
        bulkDownUntilMs: 0,
      }
      this.#connections.set(key, connection)
      // The other node may not have noticed yet that the previous process of this node has ended.
      if (connection.isUp) this.#drop(key, connection)
      else this.#connect(key, connection, this.#random.between(0.1, 3))
    }
  }

  /** Tries to connect two nodes. Replaces an attempt in progress. */
  #connect(key: string, connection: Connection, delayMs: number): void {
    const attempt = ++connection.attempt
    const isCurrent = () => connection.attempt === attempt
    this.#world.after(this.#world.nature, delayMs, () => {
      const [a, b] = this.#ends(key)
      // A node that is down connects when it starts.
      if (!isCurrent() || a === undefined || b === undefined) return
      if (this.#isBlocked(a.id, b.id)) this.#connect(key, connection, this.#random.between(5, 30))
      else this.#shakeHands(key, connection, [a, b], isCurrent)
    })
  }

  /** Both nodes send their standing, and each decides whether it accepts the other. */
  #shakeHands(
    key: string,
    connection: Connection,
    ends: readonly [Endpoint, Endpoint],
    isCurrent: () => boolean,
  ): void {
    const [a, b] = ends
    let missing = 2
    if (this.#refusesStranger(a, b) || this.#refusesStranger(b, a)) {
      this.#connect(key, connection, this.#random.between(20, 60))
      return
    }
    const judged = (shown: Endpoint, by: Endpoint, refusal: string | null) => {
      if (!isCurrent() || !shown.owner.isAlive) return
      if (refusal !== null) {
        this.#world.tell(by.id, `net   refuses ${shown.id}: ${refusal}`)
        by.refusals.set(shown.id, refusal)
        shown.refusals.set(by.id, refusal)
        // The refusal holds the standing of the node that refuses.
        const standing = by.events.standing()
        this.#world.after(shown.owner, this.#flightMs(), () => shown.events.accusedOfLostData(by.id, standing, refusal))
        this.#connect(key, connection, this.#random.between(20, 60))
        return
      }
      if (--missing > 0) return
      connection.attempt++
      connection.isUp = true
      connection.version = Math.min(a.version, b.version)
      a.refusals.delete(b.id)
      b.refusals.delete(a.id)
      this.#notify(a, b.id, true)
      this.#notify(b, a.id, true)
    }
    const show = (shown: Endpoint, by: Endpoint) => {
      this.#world.after(shown.owner, this.#flightMs(), () => {
        if (!isCurrent()) return
        const standing = shown.events.standing()
        this.#world.after(by.owner, this.#flightMs(), () => {
          if (!isCurrent() || this.#isBlocked(shown.id, by.id)) return
          this.#judge(shown, by, standing).then((refusal) => judged(shown, by, refusal), goneWrong)
        })
      })
    }
    show(a, b)
    show(b, a)
    this.#world.after(this.#world.nature, handshakeTimeoutMs, () => {
      if (isCurrent()) this.#connect(key, connection, this.#random.between(0.1, 10))
    })
  }

  /**
   * A node refuses a node that is not a member, unless that node knows a newer configuration. A removed node learns of
   * its removal.
   */
  #refusesStranger(by: Endpoint, shown: Endpoint): boolean {
    if (!this.#options.refusesStrangers || by.members.has(shown.id)) return false
    const { committedIndex } = by.events.configurations()
    if (shown.events.configurations().ownIndex > committedIndex) return false
    this.#world.tell(by.id, `net   refuses ${shown.id}, which is not a member`)
    this.#world.after(shown.owner, this.#flightMs(), () => {
      if (committedIndex > shown.events.configurations().ownIndex) shown.events.removed(by.id)
    })
    return true
  }

  #dropStrangers(id: NodeId): void {
    const endpoint = this.#endpoints.get(id)
    if (endpoint === undefined) return
    for (const other of endpoint.connected.keys()) {
      const stranger = this.#endpoints.get(other)
      if (stranger !== undefined && this.#refusesStranger(endpoint, stranger)) this.reset(id, other)
    }
  }

  #visit(owner: Owner, peerAddress: string): Promise<Visited> {
    return new Promise((resolve, reject) => {
      this.#world.after(owner, this.#flightMs() + this.#flightMs(), () => {
        const visited = this.#waiting.get(peerAddress)
        const unixMs = epochMs + this.#world.trueMs
        if (visited === undefined || this.#random.chance(this.lossChance)) reject(new Error('it does not answer'))
        else resolve({ ...visited, unixMs })
      })
    })
  }

  /**
   * Judges a process until it is accepted. Its later standing may be older than its acknowledgements, but a running
   * process loses no data.
   */
  #judge({ id, owner }: Endpoint, by: Endpoint, standing: Standing): Promise<string | null> {
    const known = by.verdicts.get(id)
    if (known?.owner === owner) return known.refusal
    const refusal = by.events.greeted(id, standing)
    const verdict = { owner, refusal }
    by.verdicts.set(id, verdict)
    refusal.then((sentence) => {
      if (sentence === null) this.#events.accepted(id, by.id, standing)
      else if (by.verdicts.get(id) === verdict) by.verdicts.delete(id)
    }, goneWrong)
    return refusal
  }

  #flightMs(): number {
    return this.#options.latencyMs + this.#random.exponential(this.#options.jitterMs)
  }

  #isBlocked(a: NodeId, b: NodeId): boolean {
    return this.#lane(a, b).isBlocked || this.#lane(b, a).isBlocked
  }

  #drop(key: string, connection: Connection): void {
    connection.isUp = false
    connection.epoch++
    connection.bulkEpoch++
    const [a, b] = this.#ends(key)
    const [first, second] = key.split('|') as [NodeId, NodeId]
    if (a !== undefined) this.#notify(a, second, false)
    if (b !== undefined) this.#notify(b, first, false)
    this.#connect(key, connection, this.#random.between(0.5, 20))
  }

  #ends(key: string): [Endpoint | undefined, Endpoint | undefined] {
    const [first, second] = key.split('|') as [NodeId, NodeId]
    return [this.#endpoints.get(first), this.#endpoints.get(second)]
  }

  #notify(endpoint: Endpoint, about: NodeId, isUp: boolean): void {
    const atMs = Math.max(this.#world.nowMs + this.#random.between(0.01, 1), endpoint.newsAtMs.get(about) ?? 0)
    endpoint.newsAtMs.set(about, atMs)
    const version = this.#connections.get(pairOf(endpoint.id, about))?.version ?? endpoint.version
    this.#world.at(endpoint.owner, atMs, () => {
      if (endpoint.connected.has(about) === isUp) return
      if (isUp) endpoint.connected.set(about, version)
      else endpoint.connected.delete(about)
      this.#world.tell(endpoint.id, `net   connection to ${about} is ${isUp ? 'up' : 'down'}`)
      if (isUp) endpoint.events.peerUp(about)
      else endpoint.events.peerDown(about)
    })
  }

  #send(owner: Owner, message: PeerMessage): void {
    const { from, to } = message
    this.#events.sent(owner, message)
    const sender = this.#endpoints.get(from)
    const connection = this.#connections.get(pairOf(from, to))
    if (sender?.owner !== owner || !sender.connected.has(to) || connection === undefined || !connection.isUp) return
    if (message.type === 'MemberReport') {
      // The sender's clock is in the first message of a connection, and TCP keeps the order. So it always arrives
      // before a vote.
      this.#arrive(message, this.#world.nowMs, () => true)
      return
    }
    const lane = this.#lane(from, to)
    if (lane.isBlocked || this.#random.chance(this.lossChance)) return
    if (message.type === 'SnapshotChunk' || message.type === 'ForwardedProposals') {
      this.#sendBulk(message, connection, lane)
      return
    }
    const queueEndsMs = this.#world.nowMs + maxQueueMs
    if (lane.freeAtMs >= queueEndsMs) return
    const leavesAtMs = Math.max(lane.freeAtMs, this.#world.nowMs) + sizeOf(message) / lane.bytesPerMs
    lane.freeAtMs = Math.min(leavesAtMs, queueEndsMs)
    const isForwarded = forwarding.has(message.type)
    this.#deliver(message, connection, lane, isForwarded)
    if (!isForwarded && this.#random.chance(this.duplicateChance)) this.#deliver(message, connection, lane, false)
  }

  #deliver(message: PeerMessage, connection: Connection, lane: Lane, isForwarded: boolean): void {
    const { latencyMs, jitterMs } = this.#options
    let atMs = lane.freeAtMs + latencyMs + this.#random.exponential(jitterMs) + lane.clogMs
    if (this.#random.chance(this.delayChance)) atMs += this.#random.exponential(80)
    const mayOvertake = this.#random.chance(this.reorderChance) && !isForwarded
    // Some of these messages are very late, so that many others overtake them.
    if (mayOvertake && this.#random.chance(0.3)) atMs += this.#random.exponential(120)
    if (isForwarded) {
      atMs = Math.max(atMs, lane.lastForwardedAtMs)
      lane.lastForwardedAtMs = atMs
    }
    if (!mayOvertake) {
      atMs = Math.max(atMs, lane.lastAtMs)
      lane.lastAtMs = atMs
      if (isForwarded) lane.lastForwardedAtMs = atMs
    }
    const { epoch } = connection
    this.#arrive(message, atMs, () => connection.epoch === epoch)
  }

  /** Sends a message over the bulk link, which never delays the other link. */
  #sendBulk(message: SnapshotChunk | ForwardedProposals, connection: Connection, lane: Lane): void {
    const { nowMs } = this.#world
    if (nowMs < connection.bulkDownUntilMs) return
    // The queue is full, so the message is lost.
    if (lane.bulkFreeAtMs - nowMs > maxBulkQueueMs) return
    const takenMs = bulkBytes(message) / Math.min(this.#options.bulkBytesPerMs, lane.bytesPerMs)
    lane.bulkFreeAtMs = Math.min(Math.max(lane.bulkFreeAtMs, nowMs) + takenMs, nowMs + maxBulkQueueMs)
    // The bytes need no copy, because the sender reads each chunk into a new buffer.
    this.#deliverBulk(message, connection, lane)
    const mayRepeat = message.type === 'SnapshotChunk'
    if (mayRepeat && this.#random.chance(this.duplicateChance)) this.#deliverBulk(message, connection, lane)
  }

  #deliverBulk(message: SnapshotChunk | ForwardedProposals, connection: Connection, lane: Lane): void {
    let atMs = lane.bulkFreeAtMs + this.#flightMs() + lane.clogMs
    if (this.#random.chance(this.delayChance)) atMs += this.#random.exponential(80)
    if (!this.#random.chance(this.reorderChance)) {
      atMs = Math.max(atMs, lane.lastBulkAtMs)
      lane.lastBulkAtMs = atMs
    }
    const { bulkEpoch } = connection
    this.#arrive(message, atMs, () => connection.bulkEpoch === bulkEpoch)
  }

  #arrive(message: PeerMessage, atMs: number, isThere: () => boolean): void {
    const receiver = this.#endpoints.get(message.to)
    if (receiver === undefined) return
    // The receiver gets its own array, as if it had decoded a frame. The records need no copy, because their bytes
    // never change.
    const copy = message.type === 'AppendEntries' ? { ...message, entries: [...message.entries] } : message
    this.#world.at(receiver.owner, atMs, () => {
      if (!isThere()) return
      if (this.#world.trace.isTold) this.#world.tell(message.to, `recv  ${describeMessage(message)}`)
      this.#events.received(message)
      receiver.events.received(copy)
    })
  }

  #isUp(a: NodeId, b: NodeId): boolean {
    return this.#connections.get(pairOf(a, b))?.isUp === true
  }

  #peers(id: NodeId, owner: Owner): readonly Peer[] {
    const endpoint = this.#endpoints.get(id)
    return [...this.#ids]
      .filter((other) => other !== id)
      .map((other) => {
        const isBulkDown = this.#world.nowMs < (this.#connections.get(pairOf(id, other))?.bulkDownUntilMs ?? 0)
        const connected = endpoint?.owner === owner && endpoint.connected.has(other) && !isBulkDown
        return {
          id: other,
          address: this.#newAddresses.get(other) ?? null,
          connected,
          appUrl: null,
          hasApplication: null,
          version: endpoint?.connected.get(other) ?? null,
          refusal: connected ? null : (endpoint?.refusals.get(other) ?? null),
        }
      })
  }

  #lane(from: NodeId, to: NodeId): Lane {
    const key = `${from}>${to}`
    let lane = this.#lanes.get(key)
    if (lane === undefined) {
      lane = {
        lastAtMs: 0,
        lastForwardedAtMs: 0,
        lastBulkAtMs: 0,
        bulkFreeAtMs: 0,
        clogMs: 0,
        isBlocked: false,
        bytesPerMs: this.#options.bytesPerMs,
        freeAtMs: 0,
      }
      this.#lanes.set(key, lane)
    }
    return lane
  }
}

const forwarding: ReadonlySet<PeerMessage['type']> = new Set(['ForwardRefused', 'ForwardRepeated'])

function bulkBytes(message: SnapshotChunk | ForwardedProposals): number {
  if (message.type === 'SnapshotChunk') return message.bytes.length
  return message.proposals.reduce((sum, { payload }) => sum + payload.length, 0)
}

function sizeOf(message: PeerMessage): number {
  let bytes = headerBytes
  if (message.type === 'AppendEntries') for (const { record } of message.entries) bytes += record.length
  return bytes
}

/** Ignores that a node could not save what it knows about a member, because this node is about to exit. */
function goneWrong(): void {}

function pairOf(a: NodeId, b: NodeId): string {
  return a < b ? `${a}|${b}` : `${b}|${a}`
}

export function describeMessage(message: PeerMessage): string {
  const { type, from, to, term } = message
  const head = `${from}→${to} ${type} t${term}`
  switch (message.type) {
    case 'AppendEntries': {
      const { prev, entries, leaderCommit, round } = message
      const last = entries.at(-1)
      const range = last === undefined ? 'empty' : `${entries[0]?.index}…${last.index}`
      return `${head} prev ${prev.index}/t${prev.term} ${range} commit ${leaderCommit} round ${round}`
    }
    case 'AppendEntriesResponse':
      return message.success
        ? `${head} matches ${message.matchIndex} round ${message.round}`
        : `${head} refuses ${message.rejectedIndex}, hint ${message.hint.index}/t${message.hint.term} round ${message.round}`
    case 'RequestVote':
    case 'RequestPreVote':
      return `${head} last ${message.lastEntry.index}/t${message.lastEntry.term}`
    case 'RequestVoteResponse':
    case 'RequestPreVoteResponse':
      return `${head} ${message.voteGranted ? 'granted' : 'refused'}`
    case 'ReadIndexRequest':
      return `${head} read ${message.readId}`
    case 'ReadIndexResponse':
      return `${head} read ${message.readId} at ${message.index}`
    case 'ForwardedProposals':
      return `${head} ${message.proposals.map(({ sequence }) => sequence).join(',')}`
    case 'ForwardRefused':
      return `${head} ${message.sequences.join(',')} ${message.reason}`
    case 'ForwardRepeated':
      return `${head} ${message.repeats.map(({ sequence, first }) => `${sequence} at ${first?.index ?? 'another'}`).join(', ')}`
    case 'ResultsRequest':
      return `${head} of ${message.indexes.join(',')}`
    case 'ResultsResponse':
      return `${head} of ${message.results.map(({ index }) => index).join(',')}`
    case 'SnapshotOffer':
      return `${head} through ${message.file.lastIncluded.index}/t${message.file.lastIncluded.term}, ${message.file.sizeBytes} bytes`
    case 'SnapshotChunk':
      return `${head} through ${message.lastIncluded.index} ${message.offset}+${message.bytes.length}`
    case 'SnapshotAck':
      return `${head} through ${message.lastIncluded.index} at ${message.offset}`
    default:
      return head
  }
}
