// A cluster of Raft cores with fake disks and a clock that only the test moves. The test delivers, drops, duplicates
// and reorders messages. The invariants are checked after every step of every node.

import assert from 'node:assert/strict'
import { voterIds } from '../../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../../src/server/raft/entry.ts'
import type { Received } from '../../../../src/server/raft/messages.ts'
import type { SnapshotMetadata } from '../../../../src/server/raft/snapshot.ts'
import type { RaftOptions } from '../../../../src/server/raft/state.ts'
import { proposal } from '../../../tools/raft/kit/entries.ts'
import { type TestClock, TestNode, type Transfer, testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Random } from '../../../tools/random.ts'
import { Invariants } from './invariants.ts'

export interface ClusterSetup {
  readonly voters: number
  readonly learners?: number
  readonly seed?: number
  readonly options?: Partial<RaftOptions>
  /** Options of single nodes, which override `options`. */
  readonly optionsOf?: Readonly<Record<NodeId, Partial<RaftOptions>>>
  /** Rate of a node's clock. The default is 1, the rate of the cluster's clock. */
  readonly clockRates?: Readonly<Record<NodeId, number>>
  /** The snapshot that a node starts with. */
  readonly snapshots?: Readonly<Record<NodeId, SnapshotMetadata>>
  /** The terms of the entries that a node starts with, after its snapshot. */
  readonly logs?: Readonly<Record<NodeId, readonly number[]>>
  /** Terms of the entries that were committed before the test begins. Snapshots may cover only these. */
  readonly committed?: readonly number[]
  /** The current term that a node starts with. The default is the term of its last entry. */
  readonly currentTerms?: Readonly<Record<NodeId, number>>
}

/** More deliveries than this without time passing mean that the nodes answer each other indefinitely. */
const maxDeliveries = 20_000

export class Cluster {
  readonly clock = { nowMs: 0 }
  readonly nodes = new Map<NodeId, TestNode>()
  readonly invariants: Invariants
  /** Messages that were sent but not delivered yet, oldest first. */
  network: Received[] = []
  /** When true, snapshots arrive only through `arrive`, and not when the network settles. */
  holdSnapshots = false
  readonly #setup: ClusterSetup
  readonly #random: () => number
  readonly #cut = new Set<string>()
  /** When each snapshot transfer last completed. */
  readonly #arrivals = new WeakMap<Transfer, number>()
  #lastReadId = 0
  #lastSequence = 0

  constructor(setup: ClusterSetup) {
    this.#setup = setup
    this.invariants = new Invariants(this.nodes, setup.committed)
    this.#random = new Random(setup.seed ?? 1).next
    for (let n = 1; n <= setup.voters + (setup.learners ?? 0); n++) this.start(`n${n}`)
  }

  /** Starts a new node. Unless it is a founding member, it waits until it is added. */
  start(id: NodeId): void {
    const { voters, learners = 0, options, optionsOf, logs, snapshots, currentTerms, clockRates } = this.#setup
    const log = logs?.[id] ?? []
    const snapshot = snapshots?.[id]
    const founders = Array.from({ length: voters + learners }, (_, i) => `n${i + 1}`)
    const node = new TestNode({
      id,
      voters: founders.slice(0, voters),
      learners: founders.slice(voters),
      log,
      ...(snapshot === undefined ? {} : { snapshot }),
      currentTerm: currentTerms?.[id] ?? log.at(-1) ?? snapshot?.lastIncluded.term ?? 0,
      options: { ...options, ...optionsOf?.[id] },
      random: this.#random,
      clock: clockRates === undefined ? this.clock : new DriftingClock(this.clock, clockRates[id] ?? 1),
      watcher: this.invariants,
    })
    this.nodes.set(id, node)
  }

  /** The voters as the leader knows them. Without a leader, as the first node does. */
  get voters(): readonly NodeId[] {
    const node = this.leader() ?? this.node('n1')
    return voterIds(node.raft.log.configuration.configuration)
  }

  node(id: NodeId): TestNode {
    const node = this.nodes.get(id)
    assert(node !== undefined, `There is no ${id}`)
    return node
  }

  /** The leader of the highest term among those alive. */
  leader(): TestNode | null {
    const leaders = [...this.nodes.values()].filter((node) => node.alive && node.role === 'leader')
    return leaders.sort((a, b) => b.raft.currentTerm - a.raft.currentTerm)[0] ?? null
  }

  advance(ms: number): void {
    this.clock.nowMs += ms
  }

  tick(...ids: readonly NodeId[]): void {
    for (const id of ids) if (this.node(id).alive) this.node(id).tick()
    this.collect()
  }

  tickAll(): void {
    this.tick(...this.nodes.keys())
  }

  propose(id: NodeId, commands = 1, forwardedBy?: NodeId): void {
    const proposals = Array.from({ length: commands }, () => proposal(++this.#lastSequence))
    if (this.node(id).raft.proposalRefusal !== null) return
    this.node(id).step({
      type: 'propose',
      proposals,
      unixMs: this.clock.nowMs,
      ...(forwardedBy === undefined ? {} : { forwardedBy }),
    })
    this.collect()
  }

  /** Returns the readId. */
  read(id: NodeId): number {
    const readId = ++this.#lastReadId
    this.invariants.readBegins(readId)
    this.node(id).step({ type: 'readIndex', readId })
    this.collect()
    return readId
  }

  /** Moves the messages that the nodes sent into the network. */
  collect(): void {
    for (const node of this.nodes.values()) this.network.push(...node.takeSent())
  }

  /** A message over a cut link, or to a node that is down, is lost. */
  deliver(message: Received, drain = true): void {
    const to = this.node(message.to)
    if (!to.alive || this.#cut.has(link(message.from, message.to))) return
    to.step({ type: 'receive', message }, drain)
    this.collect()
  }

  /** Removes the first matching message from the network. */
  take<T extends Received['type']>(type: T, from: NodeId, to: NodeId): Extract<Received, { readonly type: T }> {
    const at = this.network.findIndex((message) => message.type === type && message.from === from && message.to === to)
    const [message] = at < 0 ? [] : this.network.splice(at, 1)
    assert(message !== undefined, `The network holds no ${type} from ${from} to ${to}`)
    return message as Extract<Received, { readonly type: T }>
  }

  /** Delivers all messages and the answers to them in order, until the network is empty. */
  settle(): void {
    this.collect()
    let deliveries = 0
    for (;;) {
      const message = this.network.shift()
      if (message !== undefined) this.deliver(message)
      else if (!this.#completeLoad() && !this.#arrive() && !this.#announceCommit()) return
      this.collect()
      deliveries++
      assert(
        deliveries < maxDeliveries,
        `The nodes still send messages after ${maxDeliveries} deliveries: ${JSON.stringify(message)}`,
      )
    }
  }

  #completeLoad(): boolean {
    return [...this.nodes.values()].some((node) => node.alive && node.completeLoad())
  }

  /**
   * Completes a snapshot transfer that a leader waits for. Like a real node, it repeats a lost arrival a heartbeat
   * later.
   */
  #arrive(): boolean {
    if (this.holdSnapshots) return false
    for (const node of this.nodes.values()) {
      for (const [to, transfer] of node.transfers) {
        const lastMs = this.#arrivals.get(transfer) ?? Number.NEGATIVE_INFINITY
        const isDue = this.clock.nowMs - lastMs >= testTimings.heartbeatIntervalMs
        if (!isDue || !node.alive || !node.isSendingSnapshot(to)) continue
        this.#arrivals.set(transfer, this.clock.nowMs)
        this.arrive(node.id, to)
        return true
      }
    }
    return false
  }

  /** Completes a snapshot transfer: an InstallSnapshot message for the follower enters the network. */
  arrive(from: NodeId, to: NodeId): void {
    const message = this.node(from).arrivalAt(to)
    assert(message !== null, `${from} sends no snapshot to ${to}`)
    this.network.push(message)
  }

  /**
   * Announces commits, as the loop of a node does shortly after a commit. Returns whether the network holds a message.
   */
  #announceCommit(): boolean {
    for (const node of this.nodes.values()) if (node.alive && node.role === 'leader') node.tick()
    this.collect()
    return this.network.length > 0
  }

  /** Lets time pass in small steps. After each step every node ticks and every message is delivered. */
  run(ms: number): void {
    for (let passed = 0; passed < ms; passed += 50) {
      this.advance(50)
      this.tickAll()
      this.settle()
    }
  }

  /** Makes this node the leader: all election timeouts pass, and this node ticks first. */
  elect(id: NodeId): void {
    this.advance(testTimings.electionTimeoutMaxMs + 1)
    for (const node of this.nodes.values()) if (node.alive && node.role === 'leader') this.tick(node.id)
    this.advance(testTimings.electionTimeoutMaxMs)
    this.tick(id)
    this.settle()
    assert.equal(this.node(id).role, 'leader', `${id} did not win: ${this.node(id).raft.roleReason}`)
  }

  /** Sends a heartbeat, so that every node learns the commit index. */
  heartbeat(): void {
    this.advance(testTimings.heartbeatIntervalMs)
    const leader = this.leader()
    if (leader !== null) this.tick(leader.id)
    this.settle()
  }

  cut(from: NodeId, to: NodeId): void {
    this.#cut.add(link(from, to))
  }

  isolate(...ids: readonly NodeId[]): void {
    for (const id of ids) {
      for (const other of this.nodes.keys()) {
        if (ids.includes(other)) continue
        this.cut(id, other)
        this.cut(other, id)
      }
    }
  }

  heal(): void {
    this.#cut.clear()
  }

  crash(id: NodeId, torn = 0): void {
    this.node(id).crash(torn)
  }

  restart(id: NodeId, changed: Partial<RaftOptions> = {}): void {
    this.node(id).restart(changed)
  }
}

/** The clock of one node, which runs at its own rate. */
class DriftingClock {
  readonly #true: TestClock
  readonly #rate: number

  constructor(trueClock: TestClock, rate: number) {
    this.#true = trueClock
    this.#rate = rate
  }

  get nowMs(): number {
    return this.#true.nowMs * this.#rate
  }
}

function link(from: NodeId, to: NodeId): string {
  return `${from}>${to}`
}
