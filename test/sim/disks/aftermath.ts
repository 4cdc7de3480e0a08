// Beyond the first promise, a loss can end the single history. The committed log of the invariants then stops growing.
// The checks that need this log end, and all others continue. Each node is compared with its own history instead.

import type { NodeEvent } from '../../../src/server/node/ports.ts'
import { type Entry, type EntryId, isCommand } from '../../../src/server/raft/entry.ts'
import { digestOfText, ReferenceStore } from '../invariants/reference-store.ts'
import type { World } from '../world/world.ts'
import type { DiskPromises } from './promises.ts'

/** These fail if a deposed leader completes a read barrier. */
const staleReads: ReadonlySet<string> = new Set(['reads are not stale', 'sessions are extended by a current store'])

/** A loss can break these before any log shows the fork. */
const firstSigns: ReadonlySet<string> = new Set([
  'election safety',
  'leader completeness',
  'log matching',
  ...staleReads,
  'a lease excludes other leaders',
])

/** Two histories break these: writes are lost, and indexes, terms and tokens repeat. */
const broken = [
  ...firstSigns,
  'state machine safety',
  'clients see one register',
  'every node has the same store',
  'committed is durable on a majority',
  'committed entries survive',
  'leadership is told truly',
  'every answer to a key is the first one',
  'one proposal of a key is the first',
  'a key is reused by another body only',
  'a lock has one valid holder',
  'tokens only grow',
  'a session lasts as long as promised',
  'a job has one valid token',
  'work that has succeeded does not run again',
  'a saved step never runs again',
  'each outcome has its own number',
  'no message is lost or taken twice',
  'no key expires early',
  'there is no false alarm',
  'no healthy instance is blamed',
]

/** These look up the committed log, or find an entry by its term and index. */
const withoutReference = [
  'acknowledged is committed',
  'answers reach their proposer',
  'the saved commit index is true',
  'only committed entries are relayed',
  'a confirmed node has lost nothing',
  'a majority confirms each read',
  'snapshots hold what is committed',
  'snapshots hold the configuration',
  'time never goes back',
  'voters change one at a time',
  'changes of the members are answered truly',
  'skipped commands are not delivered',
  'reads are of what the application holds',
  'a command runs under one version',
  'a command waits for its version',
  'quotes are results',
  'nothing leaves an instance that is set aside',
  'the log is kept for listeners',
  'a skipped command stays skipped',
  'a skip reports true states',
]

/** These wait for nodes that may be on the side without a majority. */
const progress = [
  'progress without faults',
  'a connected majority makes progress',
  'logs are compacted',
  'applications get their state back',
  'a dump is refilled without a proposal',
  'changes of the members are completed',
  'the version rises when every application knows it',
  'sessions of dead processes end',
  'a frozen time is reported',
  'every lock is granted',
  'every job runs',
  'every key expires',
  'every due time runs',
]

const ended: ReadonlySet<string> = new Set([...broken, ...withoutReference, ...progress])

export class Aftermath {
  readonly #world: World
  readonly #disks: DiskPromises
  /** The digest of the store after each entry, in any history. */
  readonly #digests = new Map<Entry | undefined, number>()
  /** A store for each history, by the last entry that it has applied. */
  readonly #references = new Map<Entry | undefined, ReferenceStore>()

  constructor(world: World, disks: DiskPromises) {
    this.#world = world
    this.#disks = disks
    world.applies = (invariant) => {
      if (staleReads.has(invariant)) disks.readWasStale()
      if (firstSigns.has(invariant)) disks.excuseFork()
      return !this.hasBegun || !ended.has(invariant)
    }
  }

  get hasBegun(): boolean {
    return this.#disks.hasExcusedFork
  }

  /** Returns none if the node's history lacks `next`, because a request may outlive its sender's disk. */
  commandsBetween(id: string, after: number, next: Entry): readonly Entry[] {
    const { branches } = this.#disks
    if (branches.entryAt(id, next.index)?.term !== next.term) return []
    const length = next.index - after - 1
    return Array.from({ length }, (_, at) => branches.entryAt(id, after + 1 + at) as Entry).filter(isCommand)
  }

  /** The node has acknowledged this command, or has delivered it to its application. */
  checkCommand(id: string, { index, term }: EntryId, payload: Uint8Array): void {
    if (!this.hasBegun) return
    const entry = this.#disks.branches.committedAt(id, index)
    if (entry?.term !== term || Buffer.compare(entry.payload, payload) !== 0)
      this.#violated(`${id} uses a command at ${index}/t${term} that it has not committed`)
  }

  /** A node has reported a comparison of stores. Only stores that have applied different entries may differ. */
  checkComparison({ outcome, index, sentence }: Extract<NodeEvent, { type: 'storesCompared' }>): void {
    const isTrue = outcome === 'equal' || (outcome === 'different' && this.#disks.branches.differAt(index))
    if (!this.hasBegun || !isTrue) this.#world.violated('equal stores have equal digests', sentence)
  }

  /** `text` is the node's store, as in a snapshot at this index. */
  checkStore(id: string, index: number, text: string): void {
    if (!this.hasBegun || index === 0) return
    const last = this.#disks.branches.entryAt(id, index)
    if (last !== undefined && !this.#digests.has(last)) this.#replay(id, index)
    if (this.#digests.get(last) !== digestOfText(text)) this.#violated(`${id} has another store at ${index}`)
  }

  #replay(id: string, through: number): void {
    const entries = Array.from({ length: through }, (_, at) => this.#disks.branches.entryAt(id, at + 1) as Entry)
    const applied = entries.findLastIndex((entry) => this.#references.has(entry))
    const reference = this.#references.get(entries[applied]) ?? new ReferenceStore(this.#world)
    this.#references.delete(entries[applied])
    for (const entry of entries.slice(applied + 1)) {
      reference.apply(entry)
      this.#digests.set(entry, reference.digest)
    }
    this.#references.set(entries.at(-1), reference)
  }

  #violated(message: string): void {
    this.#world.violated('a node follows its own history', message)
  }
}
