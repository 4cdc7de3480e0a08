// The two promises of docs/guarantees.md about a disk that goes back, for one cluster of either simulator.
// First: the history does not fork. Second, beyond the limits of the first: both sides stay, and report the fork.

import type { RaftNode } from '../../../src/node/node.ts'
import { decodeConfiguration, voterIds } from '../../../src/raft/configuration.ts'
import type { DurableStorage } from '../../../src/storage/storage.ts'
import { reports } from '../problems.ts'
import type { Owner, World } from '../world/world.ts'
import { Branches } from './branches.ts'

/** The limits of the first promise. With an earlier release, the second one ends too. */
export type Limit =
  | 'no boot'
  | 'timeout'
  | 'sole voter'
  | 'two voters become three'
  | 'frozen leader'
  | 'second disk'
  | 'earlier release'

export interface WatchedProcess {
  readonly id: string
  readonly owner: Owner
  readonly storage: DurableStorage
  readonly node: () => RaftNode | null
  /** Whether the process has run for as long as a node waits after a boot. */
  readonly hasWaited: () => boolean
  /** The disk has gone back since the last start. `evident`: with a boot, or with a torn end. */
  readonly loss: 'evident' | 'no boot' | 'earlier release' | null
}

export class DiskPromises {
  readonly branches: Branches
  isForked = false
  readonly #world: World
  readonly #running = new Map<string, WatchedProcess>()
  /** The highest term that each node has saved. */
  readonly #terms = new Map<string, number>()
  /** Every configuration that a log has held, in the order of their appearance. */
  readonly #configurations = new Map<string, { readonly index: number; readonly voters: number }>()
  #loss: { readonly id: string; readonly commitIndex: number; hasCaughtUp: boolean } | null = null
  #limit: Limit | null = null

  constructor(world: World) {
    this.#world = world
    this.branches = new Branches(world, (how) => {
      if (this.isForked) return
      this.isForked = true
      world.tell('', `FORKED: ${how}. Limit: ${this.limit}`)
      if (this.limit === null) world.violated('the history does not fork', how)
      else world.reached('history forked')
    })
  }

  /** The first limit that this history has passed. Null: the first promise applies. */
  get limit(): Limit | null {
    this.#updateLimit()
    return this.#limit
  }

  /** Call it before the node gets the storage. */
  watch(process: WatchedProcess): void {
    const { id, owner, storage } = process
    if (this.#configurations.size === 0)
      this.#configurations.set('', { index: 0, voters: voterIds(storage.identity.foundingConfiguration).length })
    if (process.loss !== null) this.#wentBack(process)
    this.branches.started(id, storage.recovered, storage.found.commitIndex)
    this.#running.set(id, process)
    owner.whenDead(() => {
      this.#updateLimit()
      this.#running.delete(id)
    })
    storage.save = observed(storage.save.bind(storage), (save) => {
      if (save.hardState !== null) this.#terms.set(id, save.hardState.currentTerm)
      for (const { kind, term, index, payload } of save.entries) {
        if (kind !== 'configuration') continue
        this.#configurations.set(`${term} ${index}`, { index, voters: voterIds(decodeConfiguration(payload)).length })
      }
      this.branches.saves(id, save)
    })
    storage.takeSnapshot = observed(storage.takeSnapshot.bind(storage), (metadata) =>
      this.branches.takesSnapshot(id, metadata),
    )
    storage.note = observed(storage.note.bind(storage), ({ isUnconfirmed }) => {
      if (isUnconfirmed || this.#loss?.id !== id) return
      this.#updateLimit()
      this.#loss.hasCaughtUp = true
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

  #wentBack({ id, storage, loss }: WatchedProcess): void {
    this.#world.reached('disk went back')
    if (this.#loss !== null) this.#limit ??= 'second disk'
    if (loss === 'no boot') this.#limit ??= loss
    if (loss === 'earlier release') this.#limit = loss
    this.#loss = { id, commitIndex: storage.found.commitIndex, hasCaughtUp: false }
    const isForgotten = (term: number) =>
      storage.recovered.hardState.currentTerm <= term && term < (this.#terms.get(id) ?? 0)
    for (const { node } of this.#running.values()) {
      const leader = node()?.leader()
      if (leader?.self && isForgotten(leader.term)) this.#limit ??= 'frozen leader'
    }
  }

  /** These limits count from the state to which the disk went back, until its node has caught up. */
  #updateLimit(): void {
    if (this.#loss === null || this.#loss.hasCaughtUp) return
    const { id, commitIndex } = this.#loss
    const all = [...this.#configurations.values()]
    const sizes = all.slice(all.findLastIndex(({ index }) => index <= commitIndex)).map(({ voters }) => voters)
    if (sizes.includes(1)) this.#limit ??= 'sole voter'
    if (sizes.some((size, at) => size === 2 && sizes[at + 1] === 3)) this.#limit ??= 'two voters become three'
    if (this.#running.get(id)?.hasWaited()) this.#limit ??= 'timeout'
  }
}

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
