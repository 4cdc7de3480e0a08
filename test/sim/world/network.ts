// The simulated network, behind the `Transport` interface of the node. Two nodes have one connection while one of them
// wants the other. It is up when both ends have accepted each other. Raft messages may be lost, delayed, duplicated and
// reordered. Reports, forwarded proposals and their answers are never duplicated, as with TCP. Snapshot chunks and
// forwarded proposals have a bulk link. Both links have a bandwidth, so a message leaves only after all earlier ones.

import type {
  ForwardedProposals,
  Newcomer,
  PeerMessage,
  SnapshotChunk,
} from '../../../src/server/node/peer-messages.ts'
import type {
  ClusterState,
  Peer,
  Standing,
  Transport,
  TransportEvents,
  Visited,
} from '../../../src/server/node/ports.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { Testimony } from '../../../src/server/raft/fork.ts'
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
  /** Nodes refuse connections of removed nodes. Otherwise these can disturb the cluster. */
  readonly refusesStrangers: boolean
}

/** Reports to the invariants. */
export interface NetworkEvents {
  readonly sent: (owner: Owner, message: PeerMessage) => void
  readonly received: (message: PeerMessage) => void
  /** `by` accepts the node `id` because of its standing. They have not exchanged any messages yet. */
  readonly accepted: (id: NodeId, by: NodeId, standing: Standing) => void
}

/** One process of a node. */
export interface Process {
  readonly id: NodeId
  /** The newest cluster version that the process supports. */
  readonly version: number
  readonly owner: Owner
  /** What it tells a visitor about its cluster. */
  readonly cluster: () => ClusterState | null
}

/** The nodes to which a process wants connections. */
interface Wishes {
  members: ReadonlySet<NodeId>
  /** Accepted nodes that are not among the members. */
  readonly guests: Set<NodeId>
  /** See Transport.setWanted. */
  wanted: ReadonlySet<NodeId> | null
}

interface Endpoint extends Process {
  readonly events: TransportEvents
  readonly wishes: Wishes
  /** Connected nodes that want this one, as their last pings say. */
  readonly callers: Set<NodeId>
  /** The last result of `peers`, while it is valid. */
  peers: readonly Peer[] | null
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
  isConnecting: boolean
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
  /** Key of the connection. */
  readonly pair: string
  lastAtMs: number
  lastOrderedAtMs: number
  lastBulkAtMs: number
  /** When the last chunk has left the sender. */
  bulkFreeAtMs: number
  clogMs: number
  isBlocked: boolean
  bytesPerMs: number
  /** When the last message has left the sender. */
  freeAtMs: number
  /** Epoch of the last connection that has carried a report. */
  reportedEpoch: number
}

/** Time-out of a handshake, and of a visit. */
const handshakeTimeoutMs = 60
/** Mean time for which a connection stays open when neither node wants it. */
const lingerMs = 100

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
  /** Lets a script choose the messages that are lost while their connection stays up. */
  isLost: ((message: PeerMessage) => boolean) | null = null
  /** Nodes whose bulk links stay open, but carry nothing, as behind a router that drops large packets. */
  readonly blackHoles = new Set<NodeId>()
  readonly #world: World
  readonly #random: Random
  readonly #options: NetworkOptions
  readonly #events: NetworkEvents
  /** The address with which each node began. */
  readonly #addresses = new Map<NodeId, string>()
  /** The node at each address. A node that has moved also answers at its former addresses. */
  readonly #residents = new Map<string, NodeId>()
  readonly #waiting = new Map<string, Omit<Extract<Visited, { readonly type: 'waiting' }>, 'unixMs'>>()
  readonly #newAddresses = new Map<NodeId, string>()
  readonly #endpoints = new Map<NodeId, Endpoint>()
  readonly #connections = new Map<string, Connection>()
  readonly #onFirstArrival = new WeakMap<SnapshotChunk, () => void>()
  /** By sender and receiver. A key of both would have to be built and hashed for each message. */
  readonly #lanes = new Map<NodeId, Map<NodeId, Lane>>()
  /** Some bulk link is reconnecting until this time. */
  #bulkDownUntilMs = 0

  constructor(world: World, random: Random, options: NetworkOptions, events: NetworkEvents) {
    this.#world = world
    this.#random = random
    this.#options = options
    this.#events = events
  }

  /** Must be called before a node of this id starts. */
  add(id: NodeId, peerAddress: string): void {
    this.#addresses.set(id, peerAddress)
    this.#residents.set(peerAddress, id)
  }

  /** A node with an empty disk can be visited at its address from now on. */
  wait({ peerAddress, name, incarnation }: Newcomer): void {
    this.#waiting.set(peerAddress, { type: 'waiting', name, incarnation, freeBytes: Number.POSITIVE_INFINITY })
  }

  /** The other nodes reach this node at another address from now on. */
  move(id: NodeId, peerAddress: string): void {
    this.#newAddresses.set(id, peerAddress)
    this.#residents.set(peerAddress, id)
    for (const endpoint of this.#endpoints.values()) endpoint.peers = null
  }

  transport(process: Process): Transport {
    const { id, owner } = process
    const wishes: Wishes = { members: new Set(), guests: new Set(), wanted: null }
    return {
      start: async (events) => this.#attach(process, events, wishes),
      send: (message, onLeft) => this.#send(owner, this.#borrowed(message, onLeft)),
      // Every node here runs the production code.
      reject: (from, reason) => this.#world.violated('only possible messages', `${id} rejects ${from}: ${reason}`),
      disconnect: (other) => this.reset(id, other),
      visit: (peerAddress) => this.#visit(process, peerAddress),
      // Members are reached by id.
      dialAt: () => {},
      setMembers: (members) =>
        this.#changeWishes(process, (endpoint) => {
          wishes.members = new Set(members.map((member) => member.id))
          if (endpoint !== null) this.#dropStrangers(endpoint)
        }),
      setWanted: (wanted) =>
        this.#changeWishes(process, () => {
          wishes.wanted = wanted
        }),
      peers: () => this.#peers(process),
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

  /** Whether no fault drops or delays messages in this direction. Delayed messages also hold up the later ones. */
  isClear(from: NodeId, to: NodeId): boolean {
    const { isBlocked, clogMs, bytesPerMs, lastAtMs } = this.#lane(from, to)
    if (this.lossChance > 0 || this.delayChance > 0 || isBlocked || this.blackHoles.has(from)) return false
    return clogMs === 0 && bytesPerMs === this.#options.bytesPerMs && lastAtMs < this.#world.nowMs + handshakeTimeoutMs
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
    this.#bulkDownUntilMs = Math.max(this.#bulkDownUntilMs, connection.bulkDownUntilMs)
    for (const [id, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const endpoint = this.#endpoints.get(id)
      if (endpoint === undefined) continue
      endpoint.peers = null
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
    this.isLost = null
    this.blackHoles.clear()
    for (const lane of [...this.#lanes.values()].flatMap((lanes) => [...lanes.values()])) {
      lane.isBlocked = false
      lane.clogMs = 0
      lane.bytesPerMs = this.#options.bytesPerMs
    }
  }

  #attach(process: Process, events: TransportEvents, wishes: Wishes): void {
    const { id, version, owner, cluster } = process
    this.#endpoints.set(id, {
      id,
      version,
      owner,
      cluster,
      events,
      wishes,
      callers: new Set(),
      peers: null,
      connected: new Map(),
      newsAtMs: new Map(),
      verdicts: new Map(),
      refusals: new Map(),
    })
    for (const other of this.#addresses.keys()) {
      if (other === id) continue
      const key = pairOf(id, other)
      const connection = this.#connections.get(key) ?? {
        isUp: false,
        isConnecting: false,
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

  #endpointOf({ id, owner }: Process): Endpoint | null {
    const endpoint = this.#endpoints.get(id)
    return endpoint?.owner === owner ? endpoint : null
  }

  /** Makes a change, and then opens and closes connections accordingly. */
  #changeWishes(process: Process, change: (endpoint: Endpoint | null) => void): void {
    const endpoint = this.#endpointOf(process)
    const before = [...this.#endpoints.values()].map((other) => [other, wants(endpoint, other.id)] as const)
    change(endpoint)
    if (endpoint === null) return
    endpoint.peers = null
    for (const [other, wanted] of before) if (wants(endpoint, other.id) !== wanted) this.#review(endpoint, other)
  }

  /** The first node has begun or ceased to want the second one. */
  #review(endpoint: Endpoint, other: Endpoint): void {
    const key = pairOf(endpoint.id, other.id)
    const connection = this.#connections.get(key)
    if (connection === undefined) return
    if (!connection.isUp) {
      if (!connection.isConnecting) this.#connect(key, connection, this.#random.between(0.1, 3))
      return
    }
    const { epoch } = connection
    this.#world.after(other.owner, this.#flightMs(), () => {
      if (other.connected.has(endpoint.id)) this.#pinged(other, endpoint.id)
    })
    this.#world.after(this.#world.nature, this.#random.between(0.5, 1.5) * lingerMs, () => {
      if (connection.epoch === epoch && !isNeeded(endpoint, other)) this.#drop(key, connection)
    })
  }

  /** The node learns whether a connected node wants it. */
  #pinged(endpoint: Endpoint, by: NodeId): void {
    if (wants(this.#endpoints.get(by) ?? null, endpoint.id)) endpoint.callers.add(by)
    else endpoint.callers.delete(by)
    endpoint.peers = null
  }

  /** Tries to connect two nodes, while one of them wants the other. Replaces an attempt in progress. */
  #connect(key: string, connection: Connection, delayMs: number): void {
    const attempt = ++connection.attempt
    const isCurrent = () => connection.attempt === attempt
    connection.isConnecting = true
    this.#world.after(this.#world.nature, delayMs, () => {
      if (!isCurrent()) return
      const [a, b] = this.#ends(key)
      // A node that is down connects when it starts.
      if (a === undefined || b === undefined || !isNeeded(a, b)) {
        connection.isConnecting = false
        return
      }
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
        by.peers = shown.peers = null
        // The refusal holds the standing of the node that refuses.
        const standing = by.events.standing()
        this.#world.after(shown.owner, this.#flightMs(), () => shown.events.accusedOfLostData(by.id, standing, refusal))
        this.#connect(key, connection, this.#random.between(20, 60))
        return
      }
      if (--missing > 0) return
      connection.attempt++
      connection.isUp = true
      connection.isConnecting = false
      connection.version = Math.min(a.version, b.version)
      this.#accept(a, b)
      this.#accept(b, a)
      if (!isNeeded(a, b)) this.#review(a, b)
    }
    const show = (shown: Endpoint, by: Endpoint) => {
      this.#world.after(shown.owner, this.#flightMs(), () => {
        if (!isCurrent()) return
        const standing = shown.events.standing()
        const testimony = shown.events.testimony()
        this.#world.after(by.owner, this.#flightMs(), () => {
          if (!isCurrent() || this.#isBlocked(shown.id, by.id)) return
          if (this.#refusesFork(by, shown, testimony)) this.#connect(key, connection, this.#random.between(20, 60))
          else this.#judge(shown, by, standing).then((refusal) => judged(shown, by, refusal), goneWrong)
        })
      })
    }
    show(a, b)
    show(b, a)
    this.#world.after(this.#world.nature, handshakeTimeoutMs, () => {
      if (isCurrent()) this.#connect(key, connection, this.#random.between(0.1, 10))
    })
  }

  #refusesFork(by: Endpoint, shown: Endpoint, testimony: Testimony | undefined): boolean {
    const fork = by.events.testified(shown.id, testimony)
    if (fork === null) return false
    const refusal = `the histories have forked at entry ${fork.index}`
    this.#world.tell(by.id, `net   refuses ${shown.id}: ${refusal}`)
    by.refusals.set(shown.id, refusal)
    shown.refusals.set(by.id, refusal)
    by.peers = shown.peers = null
    this.#call(by, shown.id)
    this.#world.after(shown.owner, this.#flightMs(), () => shown.events.refusedForFork(by.id, fork))
    return true
  }

  #accept(by: Endpoint, { id }: Endpoint): void {
    by.refusals.delete(id)
    by.peers = null
    if (!knows(by, id)) {
      by.wishes.guests.add(id)
      this.#call(by, id)
    }
    this.#notify(by, id, true)
  }

  /** Tells a node where it can visit a caller. */
  #call({ owner, events }: Endpoint, caller: NodeId): void {
    this.#world.soon(owner, () => events.called(this.#newAddresses.get(caller) ?? this.#addresses.get(caller) ?? ''))
  }

  /**
   * A node refuses a node that is not a member, unless that node knows a newer configuration. The refused node learns
   * that it has departed, or was removed.
   */
  #refusesStranger(by: Endpoint, shown: Endpoint): boolean {
    if (knows(by, shown.id) || isAhead(shown, by)) return false
    const { committedIndex, departed = [] } = by.events.configurations()
    const hasDeparted = departed.includes(shown.id)
    if (!hasDeparted && !this.#options.refusesStrangers) return false
    if (this.#refusesFork(by, shown, shown.events.testimony())) return true
    this.#world.tell(by.id, `net   refuses ${shown.id}, which ${hasDeparted ? 'has departed' : 'is not a member'}`)
    if (hasDeparted) this.#call(by, shown.id)
    this.#world.after(shown.owner, this.#flightMs(), () => {
      if (committedIndex <= shown.events.configurations().ownIndex) return
      if (hasDeparted) shown.events.departed()
      else shown.events.removed(by.id)
    })
    return true
  }

  /** The members of this node have changed. */
  #dropStrangers(endpoint: Endpoint): void {
    const { guests, members } = endpoint.wishes
    for (const id of guests) {
      const guest = this.#endpoints.get(id)
      if (members.has(id) || guest === undefined || !isAhead(guest, endpoint)) guests.delete(id)
    }
    const { departed = [] } = endpoint.events.configurations()
    for (const id of endpoint.connected.keys()) {
      const isRefused = this.#options.refusesStrangers || departed.includes(id)
      if (isRefused && !knows(endpoint, id)) this.reset(endpoint.id, id)
    }
  }

  #visit({ id, owner }: Process, peerAddress: string): Promise<Visited> {
    return new Promise((resolve, reject) => {
      let isAnswered = false
      const answer = (visited: Visited) =>
        this.#world.after(owner, this.#flightMs(), () => {
          isAnswered = true
          resolve(visited)
        })
      this.#world.after(owner, handshakeTimeoutMs, () => {
        if (!isAnswered) reject(new Error(`${peerAddress}: it does not answer`))
      })
      if (this.#random.chance(this.lossChance)) return
      const resident = this.#residents.get(peerAddress)
      const waiting = resident === undefined ? this.#waiting.get(peerAddress) : undefined
      if (waiting !== undefined) answer({ ...waiting, unixMs: epochMs + this.#world.trueMs })
      const host = resident === undefined ? undefined : this.#endpoints.get(resident)
      if (host === undefined || this.#isBlocked(id, host.id)) return
      this.#world.after(host.owner, this.#flightMs(), () => {
        this.#call(host, id)
        answer({ type: 'member', id: host.id, founding: onlyFounding, cluster: host.cluster() })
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
      this.#world.tell(endpoint.id, `net   connection to ${about} is ${isUp ? 'up' : 'down'}`)
      endpoint.peers = null
      if (isUp) {
        endpoint.connected.set(about, version)
        this.#pinged(endpoint, about)
        endpoint.events.peerUp(about)
        return
      }
      endpoint.connected.delete(about)
      // The end of a connection that neither node wants is not a loss.
      if (endpoint.callers.delete(about) || wants(endpoint, about)) endpoint.events.peerDown(about)
    })
  }

  /** A chunk's buffer is needed until the chunk first arrives. The receiver gets a copy, as it does from a socket. */
  #borrowed(message: PeerMessage, onLeft?: () => void): PeerMessage {
    if (message.type !== 'SnapshotChunk') return message
    const copy = { ...message, bytes: Buffer.from(message.bytes) }
    this.#onFirstArrival.set(copy, () => {
      this.#onFirstArrival.delete(copy)
      if (!copy.bytes.equals(message.bytes))
        this.#world.violated('bytes stay until they have left', `${message.from} has overwritten a chunk on its way`)
      onLeft?.()
    })
    return copy
  }

  #send(owner: Owner, message: PeerMessage): void {
    const { from, to } = message
    this.#events.sent(owner, message)
    const sender = this.#endpoints.get(from)
    const lane = this.#lane(from, to)
    const connection = this.#connections.get(lane.pair)
    if (sender?.owner !== owner || !sender.connected.has(to) || connection === undefined || !connection.isUp) return
    if (message.type === 'MemberReport' && lane.reportedEpoch !== connection.epoch) {
      // The sender's clock is in the first message of a connection, and TCP keeps the order. So it always arrives
      // before a vote.
      lane.reportedEpoch = connection.epoch
      this.#arrive(message, this.#world.nowMs, () => true)
      return
    }
    if (lane.isBlocked || this.isLost?.(message) || this.#random.chance(this.lossChance)) return
    if (message.type === 'SnapshotChunk' || message.type === 'ForwardedProposals') {
      this.#sendBulk(message, connection, lane)
      return
    }
    const queueEndsMs = this.#world.nowMs + maxQueueMs
    if (lane.freeAtMs >= queueEndsMs) return
    const leavesAtMs = Math.max(lane.freeAtMs, this.#world.nowMs) + sizeOf(message) / lane.bytesPerMs
    lane.freeAtMs = Math.min(leavesAtMs, queueEndsMs)
    const isOrdered = neverRepeated.has(message.type)
    this.#deliver(message, connection, lane, isOrdered)
    if (!isOrdered && this.#random.chance(this.duplicateChance)) this.#deliver(message, connection, lane, false)
  }

  #deliver(message: PeerMessage, connection: Connection, lane: Lane, isOrdered: boolean): void {
    const { latencyMs, jitterMs } = this.#options
    let atMs = lane.freeAtMs + latencyMs + this.#random.exponential(jitterMs) + lane.clogMs
    if (this.#random.chance(this.delayChance)) atMs += this.#random.exponential(80)
    const mayOvertake = this.#random.chance(this.reorderChance) && !isOrdered
    // Some of these messages are very late, so that many others overtake them.
    if (mayOvertake && this.#random.chance(0.3)) atMs += this.#random.exponential(120)
    if (isOrdered) {
      atMs = Math.max(atMs, lane.lastOrderedAtMs)
      lane.lastOrderedAtMs = atMs
    }
    if (!mayOvertake) {
      atMs = Math.max(atMs, lane.lastAtMs)
      lane.lastAtMs = atMs
      if (isOrdered) lane.lastOrderedAtMs = atMs
    }
    const { epoch } = connection
    this.#arrive(message, atMs, () => connection.epoch === epoch)
  }

  /** Sends a message over the bulk link, which never delays the other link. */
  #sendBulk(message: SnapshotChunk | ForwardedProposals, connection: Connection, lane: Lane): void {
    const { nowMs } = this.#world
    if (nowMs < connection.bulkDownUntilMs || this.blackHoles.has(message.from)) return
    // The queue is full, so the message is lost.
    if (lane.bulkFreeAtMs - nowMs > maxBulkQueueMs) return
    const takenMs = bulkBytes(message) / Math.min(this.#options.bulkBytesPerMs, lane.bytesPerMs)
    lane.bulkFreeAtMs = Math.min(Math.max(lane.bulkFreeAtMs, nowMs) + takenMs, nowMs + maxBulkQueueMs)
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
    const copy = 'entries' in message ? { ...message, entries: [...message.entries] } : message
    this.#world.at(receiver.owner, atMs, () => {
      if (!isThere()) return
      if (this.#world.trace.isTold) this.#world.tell(message.to, `recv  ${describeMessage(message)}`)
      if (message.type === 'SnapshotChunk') this.#onFirstArrival.get(message)?.()
      this.#events.received(message)
      receiver.events.received(copy)
    })
  }

  #isUp(a: NodeId, b: NodeId): boolean {
    return this.#connections.get(pairOf(a, b))?.isUp === true
  }

  #peers(process: Process): readonly Peer[] {
    const endpoint = this.#endpointOf(process)
    if (endpoint === null) return []
    if (endpoint.peers !== null) return endpoint.peers
    const { nowMs } = this.#world
    const needed = [...new Set([...endpoint.wishes.members, ...endpoint.wishes.guests, ...endpoint.callers])]
    const peers = needed
      .filter((id) => wants(endpoint, id) || endpoint.callers.has(id))
      .map((id) => {
        const isBulkDown = nowMs < (this.#connections.get(pairOf(endpoint.id, id))?.bulkDownUntilMs ?? 0)
        const connected = endpoint.connected.has(id) && !isBulkDown
        return {
          id,
          address: this.#newAddresses.get(id) ?? null,
          connected,
          appUrl: null,
          hasApplication: null,
          version: endpoint.connected.get(id) ?? null,
          refusal: connected ? null : (endpoint.refusals.get(id) ?? null),
        }
      })
    if (nowMs >= this.#bulkDownUntilMs) endpoint.peers = peers
    return peers
  }

  #lane(from: NodeId, to: NodeId): Lane {
    const lanes = this.#lanes.get(from) ?? new Map<NodeId, Lane>()
    let lane = lanes.get(to)
    if (lane === undefined) {
      lane = {
        pair: pairOf(from, to),
        lastAtMs: 0,
        lastOrderedAtMs: 0,
        lastBulkAtMs: 0,
        bulkFreeAtMs: 0,
        clogMs: 0,
        isBlocked: false,
        bytesPerMs: this.#options.bytesPerMs,
        freeAtMs: 0,
        reportedEpoch: -1,
      }
      this.#lanes.set(from, lanes.set(to, lane))
    }
    return lane
  }
}

/** These histories have only one cluster: see clusters/. */
export const onlyFounding = { digest: '', after: { term: 0, index: 0 }, founders: {} }

const neverRepeated: ReadonlySet<PeerMessage['type']> = new Set([
  'ForwardRefused',
  'ForwardRepeated',
  'MemberReport',
  'RelayedReports',
])

function knows({ wishes }: Endpoint, id: NodeId): boolean {
  return wishes.members.has(id) || wishes.guests.has(id)
}

function wants(endpoint: Endpoint | null, id: NodeId): boolean {
  return endpoint !== null && id !== endpoint.id && knows(endpoint, id) && (endpoint.wishes.wanted?.has(id) ?? true)
}

function isNeeded(a: Endpoint, b: Endpoint): boolean {
  return wants(a, b.id) || wants(b, a.id)
}

/** Whether the first node is in a configuration that the second one does not know yet. */
function isAhead(one: Endpoint, other: Endpoint): boolean {
  return one.events.configurations().ownIndex > other.events.configurations().committedIndex
}

function bulkBytes(message: SnapshotChunk | ForwardedProposals): number {
  if (message.type === 'SnapshotChunk') return message.bytes.length
  return message.proposals.reduce((sum, { payload }) => sum + payload.length, 0)
}

function sizeOf(message: PeerMessage): number {
  let bytes = headerBytes
  if ('entries' in message) for (const { record } of message.entries) bytes += record.length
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
    case 'FetchEntries':
      return `${head} after ${message.commitIndex}, last ${message.lastEntry.index}/t${message.lastEntry.term}`
    case 'CommittedEntries': {
      const { prev, entries, leader, sendsSnapshot } = message
      return `${head} ${sendsSnapshot ? 'a snapshot follows' : `${entries.length} after ${prev.index}`}, leader ${leader}`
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
