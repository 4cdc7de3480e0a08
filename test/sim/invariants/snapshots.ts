// Checks that each snapshot holds exactly what is committed through its last entry, on every node that takes, receives
// or restores it. A snapshot counts only when it is durable, and a log may only remove entries that a durable snapshot
// on the same disk holds.

import { isDeepStrictEqual } from 'node:util'
import { crc32 } from 'node:zlib'
import type { SnapshotFile } from '../../../src/server/node/ports.ts'
import { hasDeparted, isMember } from '../../../src/server/raft/configuration.ts'
import type { EntryId, NodeId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { Save } from '../../../src/server/raft/work.ts'
import type { CommittedLog } from './committed-log.ts'
import { meaningOf } from './reference-items.ts'
import { decodeState } from './state-text.ts'
import type { Stores } from './stores.ts'
import type { Truth } from './truth.ts'

/** Content of a file that would survive a power loss. Null: the file itself would not survive. */
export type DurableBytes = Uint8Array | null

/** The parts of a snapshot as text, without the framing of the storage. */
export interface SnapshotParts {
  readonly store: string
  /** Empty when the snapshot holds no state of an application. */
  readonly application: string
}

export interface SnapshotCounts {
  taken: number
  installed: number
  restored: number
  compactions: number
}

export class Snapshots {
  readonly counts: SnapshotCounts = { taken: 0, installed: 0, restored: 0, compactions: 0 }
  readonly #truth: Truth
  readonly #log: CommittedLog
  readonly #stores: Stores
  /** True when the applications offer no snapshots, so that the log is the only copy of their state. */
  readonly #needsWholeLog: boolean

  constructor(truth: Truth, log: CommittedLog, stores: Stores, needsWholeLog: boolean) {
    this.#truth = truth
    this.#log = log
    this.#stores = stores
    this.#needsWholeLog = needsWholeLog
  }

  /** A node took a snapshot of its own state, and considers it durable. */
  taken(id: NodeId, metadata: SnapshotMetadata, parts: SnapshotParts, file: SnapshotFile, durable: DurableBytes): void {
    this.counts.taken++
    const record = this.#truth.record(id)
    const { index } = metadata.lastIncluded
    this.#check(id, 'takes', metadata)
    this.#stores.check(id, 'writes', index, parts.store)
    if (parts.application !== '') this.#checkApplication(id, index, parts.application)
    // A newer snapshot from a leader may have been installed at the same time.
    if (file.lastIncluded.index <= record.snapshot.index) return
    this.#checkFile(id, file, durable)
    record.snapshotIsDurable(file.lastIncluded)
  }

  /** A node has received a snapshot from a leader, and has verified it. */
  received(id: NodeId, metadata: SnapshotMetadata): void {
    this.#check(id, 'received', metadata)
  }

  /** The core of a node asks to replace its log by a snapshot. */
  installIssued(id: NodeId, { snapshot }: Save): void {
    if (snapshot === null) return
    const record = this.#truth.record(id)
    const { index, term } = snapshot.lastIncluded
    this.#check(id, 'installs', snapshot)
    if (index <= record.commitIndex)
      this.#violated(
        'committed entries stay',
        `${id} installs ${index}, and has committed through ${record.commitIndex}`,
      )
    if (record.issued[index] === term)
      this.#violated('entries after a snapshot stay', `${id} installs ${index}, and its log has that entry`)
  }

  /** The save that installs a snapshot is complete. */
  installSaved(id: NodeId, file: SnapshotFile | null, durable: DurableBytes): void {
    this.counts.installed++
    if (file === null) this.#violated('saved is synced', `${id} has installed a snapshot, and has none`)
    else this.#checkFile(id, file, durable)
  }

  /** A node has made the snapshot of a repair its newest one, and its log stays. */
  kept(id: NodeId, file: SnapshotFile | null, durable: DurableBytes): void {
    this.installSaved(id, file, durable)
    if (file !== null) this.#truth.record(id).snapshotIsDurable(file.lastIncluded)
  }

  /** A node allows its disk to remove the entries through this one. */
  compacted(id: NodeId, through: EntryId): void {
    this.counts.compactions++
    const record = this.#truth.record(id)
    if (this.#needsWholeLog)
      this.#violated('the log is the only copy of the state', `${id} compacts entries through ${through.index}`)
    if (through.index > record.snapshot.index) {
      this.#violated(
        'compacted entries are in a snapshot',
        `${id} compacts entries through ${through.index}; its newest durable snapshot holds those through ${record.snapshot.index}`,
      )
    }
    if (record.issued[through.index] !== through.term)
      this.#violated('log matching', `${id} compacts entry ${through.index} of term ${through.term}`)
    record.compactedThrough = Math.max(record.compactedThrough, through.index)
  }

  /** An application has received this state from a snapshot. */
  restored(id: NodeId, position: number, text: string): void {
    this.counts.restored++
    if (!this.#isStateAt(position, text))
      this.#violated('snapshots hold what is committed', `${id} is restored to ${position} with another state`)
  }

  #check(id: NodeId, does: string, metadata: SnapshotMetadata): void {
    const { lastIncluded, timestampMs, clusterTimeMs, configuration } = metadata
    const committed = this.#log.at(lastIncluded.index)
    const name = `a snapshot through ${lastIncluded.index} of term ${lastIncluded.term}`
    if (committed === null || committed.entry.term !== lastIncluded.term) {
      this.#violated('snapshots hold what is committed', `${id} ${does} ${name}, which is not committed`)
      return
    }
    if (timestampMs < committed.entry.timestampMs || clusterTimeMs < committed.entry.clusterTimeMs)
      this.#violated('time never goes back', `${id} ${does} ${name} of ${timestampMs} and ${clusterTimeMs}`)
    const wanted = this.#truth.configurations.of(this.#truth.committedTerms, lastIncluded.index)
    if (!isDeepStrictEqual(configuration.configuration, wanted))
      this.#violated('snapshots hold the configuration', `${id} ${does} ${name} with other members`)
  }

  /**
   * Checks the application's part of a snapshot: its position, the results that delivery keeps, and the state at
   * exactly this index.
   */
  #checkApplication(id: NodeId, index: number, text: string): void {
    if (this.#wasRemovedBeforeSkip(id, index)) return
    const end = text.indexOf('\n\n')
    const [head = '', ...results] = text.slice(0, end).split('\n')
    const { position } = JSON.parse(head) as { readonly position: number }
    const wanted = this.#log.lastTaken(index)
    const name = `${id} takes a snapshot through ${index}`
    if (position !== wanted)
      this.#violated('snapshots hold what is committed', `${name} of an application at ${position}, not at ${wanted}`)
    else if (!this.#isStateAt(position, text.slice(end + 2)))
      this.#violated('snapshots hold what is committed', `${name} of another state than that at ${position}`)
    for (const line of results) {
      const [at, resultJson] = JSON.parse(line) as [number, string]
      const committed = this.#log.at(at)
      if (at <= index && committed?.result === meaningOf(JSON.parse(resultJson))) continue
      this.#violated('snapshots hold what is committed', `${name} with the result ${resultJson} of command ${at}`)
    }
  }

  /** A skip asks only the members. In some histories, the network lets a removed node follow the log all the same. */
  #wasRemovedBeforeSkip(id: NodeId, index: number): boolean {
    const { configurations, committedTerms } = this.#truth
    const membersAt = (at: number) => configurations.of(committedTerms, at)
    if (isMember(membersAt(index), id) || hasDeparted(membersAt(index), id)) return false
    for (let command = 1; command < index; command++) {
      const skippedAt = this.#log.at(command)?.skippedAt ?? null
      if (skippedAt !== null && isMember(membersAt(command), id) && !isMember(membersAt(skippedAt), id))
        return this.#truth.world.excuse('skip after removal')
    }
    return false
  }

  #isStateAt(position: number, text: string): boolean {
    const state = decodeState(text)
    return state?.position === position && state.items.digest === this.#digestAt(position)
  }

  #checkFile(id: NodeId, file: SnapshotFile, durable: DurableBytes): void {
    const { lastIncluded, sizeBytes, checksum } = file
    const isWhole =
      durable !== null && durable.length === sizeBytes && crc32(durable.subarray(0, sizeBytes - 4)) === checksum
    if (!isWhole)
      this.#violated(
        'snapshots are durable',
        `${id} relies on a snapshot through ${lastIncluded.index}, which is not durable`,
      )
  }

  #digestAt(position: number): number {
    return position === 0 ? 0 : (this.#log.at(position)?.digest ?? Number.NaN)
  }

  #violated(invariant: string, message: string): void {
    this.#truth.world.violated(invariant, message)
  }
}
