// Knowledge about the whole cluster that the invariants share.

import { type Configuration, voterIds } from '../../../src/server/raft/configuration.ts'
import type { Entry, NodeId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import { epochMs, maxRate } from '../world/clock.ts'
import type { World } from '../world/world.ts'
import { Configurations } from './configurations.ts'
import { EntryRegistry } from './entry-registry.ts'
import { NodeRecord, type Terms } from './node-record.ts'

/** A node that would answer a read by lease, at this index. */
export interface Lease {
  readonly id: NodeId
  readonly term: number
  readonly index: number
}

/** A leader has appended a configuration. */
export interface Change {
  readonly leader: NodeId
  readonly term: number
  readonly before: Configuration
  readonly after: Configuration
}

/** Clocks without the fault `wrong-clock` differ by less than this. */
const maxSkewMs = 120_000

export class Truth {
  readonly world: World
  readonly configurations: Configurations
  /** Every node that has ever started. */
  readonly records = new Map<NodeId, NodeRecord>()
  readonly registry = new EntryRegistry()
  /** Terms of the committed log, by index. */
  readonly committedTerms: Terms = [0]
  /** Leader of each term. */
  readonly leaders = new Map<number, NodeId>()
  /** Highest term in which a node was a candidate. */
  highestTerm = 0
  onChange: (change: Change) => void = () => {}
  /** Returns the terms in the history of a snapshot. Null while there is only one history. */
  forkedTerms: (snapshot: SnapshotMetadata) => Terms | null = () => null
  /** Returns the leases that nodes hold now. */
  readonly leases: () => readonly Lease[]

  constructor(world: World, founding: Configuration, leases: () => readonly Lease[] = () => []) {
    this.world = world
    this.configurations = new Configurations(founding)
    this.leases = leases
  }

  record(id: NodeId): NodeRecord {
    let record = this.records.get(id)
    if (record === undefined) {
      record = new NodeRecord(id, (snapshot) =>
        snapshot === null
          ? [0]
          : (this.forkedTerms(snapshot) ?? this.committedTerms.slice(0, snapshot.lastIncluded.index + 1)),
      )
      this.records.set(id, record)
    }
    return record
  }

  /** `by` has this entry in its log, after an entry of the term `prevTerm`. */
  see(entry: Entry, prevTerm: number, by: NodeId): void {
    const problem = this.registry.see(entry, prevTerm)
    if (problem !== null)
      this.world.violated(problem.includes('in time') ? 'time never goes back' : 'log matching', `${by}: ${problem}`)
    const configuration = this.configurations.see(entry)
    if (configuration !== null) this.#appended(by, entry, configuration)
    this.#checkTimes(entry)
  }

  /** Any majority of one configuration must share a voter with any majority of the next one. */
  #appended(leader: NodeId, { index, term }: Entry, after: Configuration): void {
    const before = this.configurations.of(this.record(leader).issued, index - 1)
    const [old, next] = [voterIds(before), voterIds(after)]
    const changed = [...old.filter((id) => !next.includes(id)), ...next.filter((id) => !old.includes(id))]
    if (changed.length > 1 || new Set(next).size < next.length)
      this.world.violated('voters change one at a time', `${leader} appends ${next} at ${index}, after ${old}`)
    this.onChange({ leader, term, before, after })
  }

  /**
   * A single wrong wall clock must not change timestamps, and cluster time must not run faster than the fastest clock.
   */
  #checkTimes({ index, timestampMs, clusterTimeMs }: Entry): void {
    const { trueMs, suspendedMs } = this.world
    if (clusterTimeMs > (trueMs - suspendedMs) * maxRate + suspendedMs)
      this.world.violated('cluster time is elapsed time', `entry ${index} is of ${clusterTimeMs}, at ${trueMs}`)
    const aheadMs = timestampMs - epochMs - trueMs
    if (aheadMs <= maxSkewMs) return
    if (this.configurations.fewestVoters <= 1) this.world.excuse('time ahead')
    else this.world.violated('one clock does not move timestamps', `entry ${index} is ${aheadMs} ms in the future`)
  }
}
