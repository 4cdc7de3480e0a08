// The two promises of docs/guarantees.md about a disk that goes back, for one cluster of either simulator.
// First: the history does not fork. Second, beyond the limits of the first: both sides stay, and report the fork.

import type { RaftNode } from '../../../src/server/node/node.ts'
import { decodeConfiguration, nodeName, voterIds } from '../../../src/server/raft/configuration.ts'
import { isUpToDate } from '../../../src/server/raft/entry.ts'
import type { HardState, Save } from '../../../src/server/raft/work.ts'
import { shortestBootMs } from '../../../src/server/sidecar/boot-pause.ts'
import type { DurableStorage } from '../../../src/server/storage/storage.ts'
import { reports } from '../problems.ts'
import type { Owner, World } from '../world/world.ts'
import { Branches } from './branches.ts'
import { type Limit, Loss, type Reach } from './loss.ts'

export interface WatchedProcess {
  readonly id: string
  readonly owner: Owner
  readonly storage: DurableStorage
  readonly node: () => RaftNode | null
  /** Whether the process has run for as long as a node waits after a boot. */
  readonly hasWaited: () => boolean
  /** The disk has gone back since the last start. `evident`: with a boot, or with a torn end. */
  readonly loss: 'evident' | 'no boot' | null
}

/** A read that a former leader has confirmed is answered within its timeout, and one pause of its node. */
const lateReadMs = 2500

export class DiskPromises {
  readonly branches: Branches
  isForked = false
  /** The history has forked beyond a limit, or has shown a sign of that. */
  hasExcusedFork = false
  readonly #world: World
  readonly #running = new Map<string, WatchedProcess>()
  readonly #hardStates = new Map<string, HardState>()
  /** The furthest that each node has ever come. */
  readonly #reaches = new Map<string, Reach>()
  /** Every configuration that a log has held, in the order of their appearance. */
  readonly #configurations = new Map<string, { readonly index: number; readonly voters: number }>()
  readonly #losses: Loss[] = []
  /** A node beyond this limit has acted on its loss. Candidates and leaders through this term may have profited. */
  #exposure: { readonly limit: Limit; readonly term: number } | null = null
  /** Former leaders have just lost their hold on a node. Until this time, a read that they have confirmed may end. */
  #lateReads: { readonly limit: Limit; readonly untilMs: number } | null = null
  /** When the last process of each node ended. */
  readonly #endedMs = new Map<string, number>()
  readonly #shortestBootMs: number

  /** `electionTimeoutMs` is the longest one of any node, in the time of the world. */
  constructor(world: World, electionTimeoutMs: number) {
    this.#world = world
    this.#shortestBootMs = shortestBootMs(electionTimeoutMs)
    this.branches = new Branches(world, (how) => {
      if (this.isForked) return
      this.isForked = true
      world.tell('', `FORKED: ${how}. Limit: ${this.limit}`)
      if (this.limit === null) world.violated('the history does not fork', how)
      else world.reached('history forked')
      this.excuseFork()
    })
  }

  /** The limit that would excuse a fork now, or has excused one. Null: the first promise applies. */
  get limit(): Limit | null {
    return this.#exposure?.limit ?? null
  }

  /** Does nothing while the first promise applies. */
  excuseFork(): void {
    if (this.limit === null) return
    this.hasExcusedFork = true
    this.#world.excuse('fork')
  }

  /** Call it before `excuseFork`, when the sign of a fork is a stale read. */
  readWasStale(): void {
    if (this.#lateReads !== null && this.#world.nowMs < this.#lateReads.untilMs) this.#expose(this.#lateReads.limit, 0)
  }

  /** Call it before the node gets the storage. */
  watch(process: WatchedProcess): void {
    const { id, owner, storage } = process
    if (this.#configurations.size === 0)
      this.#configurations.set('', { index: 0, voters: voterIds(storage.identity.foundingConfiguration).length })
    if (process.loss !== null) this.#wentBack(process)
    this.branches.started(id, storage.recovered, storage.found.commitIndex)
    this.#running.set(id, process)
    this.#hardStates.set(id, storage.recovered.hardState)
    owner.whenDead(() => {
      for (const loss of this.#lossesOf(id)) this.#updateLimit(loss)
      this.#running.delete(id)
      this.#endedMs.set(id, this.#world.nowMs)
    })
    storage.save = observed(storage.save.bind(storage), (save) => this.#saves(id, save))
    storage.takeSnapshot = observed(storage.takeSnapshot.bind(storage), (metadata) =>
      this.branches.takesSnapshot(id, metadata),
    )
    storage.note = observed(storage.note.bind(storage), ({ isUnconfirmed, commitTerm }) => {
      if (isUnconfirmed) return
      for (const loss of this.#lossesOf(id)) {
        this.#updateLimit(loss)
        if (!loss.isConfirmed && loss.hasMetFormerLeader && commitTerm < loss.forgotten.term) {
          // That leader cannot know what the node has lost, so the node gets its full vote too early.
          loss.limit ??= 'frozen leader'
          this.#expose(loss.limit, Math.max(this.#reachOf(id).term, loss.forgotten.term))
        }
        loss.isConfirmed = true
      }
    })
  }

  alarmed(message: string): void {
    if (!this.isForked) this.#world.violated('only a fork raises the alarm', message)
  }

  /** Names a voter that is silent about its fork from another voter. All running nodes must reach each other. */
  missingAlarm(): string | null {
    const nodes = [...this.#running.values()].flatMap(({ id, node }) => {
      const running = node()
      return running === null ? [] : [{ id, node: running }]
    })
    for (const one of nodes) {
      const other = nodes.find((each) => this.branches.differ(one.id, each.id) && areVoters(one.node, each.node))
      if (other === undefined) continue
      if (!reports(one.node, 'history-forked')) return `${one.id} does not report its fork from ${other.id}`
      this.#world.reached('fork reported')
    }
    return null
  }

  #wentBack({ id, storage, loss: kind }: WatchedProcess): void {
    this.#world.reached('disk went back')
    const loss = new Loss(id, storage.found.commitIndex, this.#reaches.get(id) ?? nowhere)
    if (kind !== 'evident') loss.limit = kind
    this.#losses.push(loss)
    const isForgotten = (term: number) => storage.recovered.hardState.currentTerm <= term && term < loss.forgotten.term
    for (const { owner, node } of this.#running.values()) {
      const leader = node()?.leader()
      if (!leader?.self || !isForgotten(leader.term)) continue
      this.#updateLimit(loss)
      const limit = loss.limit ?? (this.#missedBoot(owner, id) ? 'frozen leader' : null)
      if (limit === null) continue
      loss.hasMetFormerLeader = true
      loss.formerLeaders.push(
        () => owner.isAlive && node()?.leader()?.self === true && node()?.currentTerm === leader.term,
      )
      // This leader needs no save of the node to confirm a stale read.
      this.#expose(limit, loss.forgotten.term)
    }
  }

  /**
   * Whether the leader has lacked the time to step down while this node was away. A simulated boot can be shorter than
   * a real process allows. For the leader, that is the same as a pause during the rest of a real boot.
   */
  #missedBoot({ isPaused, resumedMs }: Owner, id: string): boolean {
    const endedMs = this.#endedMs.get(id) ?? 0
    return isPaused || resumedMs > endedMs || this.#world.nowMs - endedMs < this.#shortestBootMs
  }

  /** Forgets former leaders when all have stepped down, and the node no longer accepts their late messages. */
  #releaseFormerLeaders(limit: Limit): void {
    for (const { id, forgotten, formerLeaders } of this.#losses) {
      if (formerLeaders.length === 0 || formerLeaders.some((leads) => leads())) continue
      if (this.#running.has(id) && this.#reachOf(id).term < forgotten.term) continue
      formerLeaders.length = 0
      this.#lateReads = { limit, untilMs: this.#world.nowMs + lateReadMs }
    }
  }

  #saves(id: string, save: Save): void {
    if (save.hardState !== null) this.#hardStates.set(id, save.hardState)
    for (const { kind, term, index, payload } of save.entries) {
      if (kind !== 'configuration') continue
      this.#configurations.set(`${term} ${index}`, { index, voters: voterIds(decodeConfiguration(payload)).length })
    }
    if (save.hardState?.votedFor) this.#acts(id, 'vote')
    if (save.entries.length > 0) this.#acts(id, 'append')
    this.branches.saves(id, save)
    const [{ term, end }, before] = [this.#reachOf(id), this.#reaches.get(id) ?? nowhere]
    this.#reaches.set(id, { term: Math.max(term, before.term), end: isUpToDate(end, before.end) ? end : before.end })
    if (this.#exposure === null || this.hasExcusedFork) return
    this.#releaseFormerLeaders(this.#exposure.limit)
    if (this.#losses.every(({ formerLeaders }) => formerLeaders.length === 0) && this.#isDecided(this.#exposure.term)) {
      this.#exposure = null
      this.#world.tell('', 'PROMISED again: no write is lost')
    }
  }

  #acts(id: string, action: 'vote' | 'append'): void {
    for (const loss of this.#lossesOf(id)) {
      const reach = this.#reachOf(id)
      if (!loss.affects(action, reach)) continue
      this.#updateLimit(loss)
      loss.terms.add(reach.term)
      const acting = this.#losses.filter(({ terms }) => terms.has(reach.term))
      const limit = loss.limit ?? (acting.length > 1 ? 'second disk' : null)
      if (limit !== null) this.#expose(limit, Math.max(reach.term, ...acting.map(({ forgotten }) => forgotten.term)))
    }
  }

  #expose(limit: Limit, term: number): void {
    this.#world.excuse(limit)
    this.#exposure = { limit: this.#exposure?.limit ?? limit, term: Math.max(term, this.#exposure?.term ?? 0) }
  }

  /** Whether no node can still win this term, or lead an earlier one. */
  #isDecided(term: number): boolean {
    return [...this.#running.values()].every(({ id, node }) => {
      const { currentTerm, votedFor } = this.#hardStates.get(id) as HardState
      const mayStand = node() === null || (votedFor !== null && nodeName(votedFor) === node()?.id)
      return !mayStand || currentTerm > term || this.#reachOf(id).end.term >= term
    })
  }

  /** These limits count from the state to which the disk went back, until its node is confirmed. */
  #updateLimit(loss: Loss): void {
    if (loss.isConfirmed) return
    const all = [...this.#configurations.values()]
    const sizes = all.slice(all.findLastIndex(({ index }) => index <= loss.commitIndex)).map(({ voters }) => voters)
    if (sizes.includes(1)) loss.limit ??= 'sole voter'
    if (sizes.some((size, at) => size === 2 && sizes[at + 1] === 3)) loss.limit ??= 'two voters become three'
    if (this.#running.get(loss.id)?.hasWaited()) loss.limit ??= 'timeout'
  }

  #lossesOf(id: string): readonly Loss[] {
    return this.#losses.filter((loss) => loss.id === id)
  }

  #reachOf(id: string): Reach {
    return { term: this.#hardStates.get(id)?.currentTerm ?? 0, end: this.branches.lastEntry(id) }
  }
}

const nowhere: Reach = { term: 0, end: { term: 0, index: 0 } }

/** Whether both nodes take both for voters. Other members need not connect to each other. */
function areVoters(...nodes: readonly RaftNode[]): boolean {
  const statuses = nodes.map((node) => node.status())
  return statuses.every(({ configuration }) => statuses.every(({ id }) => voterIds(configuration).includes(id)))
}

function observed<Args extends unknown[], Result>(call: (...args: Args) => Result, see: (first: Args[0]) => void) {
  return (...args: Args): Result => {
    see(args[0])
    return call(...args)
  }
}
