// The committed log, as the nodes reveal it, and its effects on the store and the applications. Every node commits and
// applies the same entries (state machine safety). Each entry is durable on a majority first, and each command commits
// once.

import { quorum, voterIds } from '../../../src/server/raft/configuration.ts'
import { type Entry, type EntryId, isCommand, isUpToDate, type NodeId } from '../../../src/server/raft/entry.ts'
import type { CommitState } from '../../../src/server/raft/state.ts'
import type { Keys } from './keys.ts'
import type { NodeRecord, Terms } from './node-record.ts'
import { meaningOf, ReferenceItems } from './reference-items.ts'
import type { ReferenceStore } from './reference-store.ts'
import type { Truth } from './truth.ts'

export interface Committed {
  readonly entry: Entry
  /** The term in which it was committed, which may be later than its own. */
  readonly inTerm: number
  /** Index of the last command before this entry. */
  readonly previousCommand: number
  /** Expected result of the store or the application. Null: there is none. */
  result: string | null
  /** Expected result of the store, as JSON text. */
  readonly storeResult: string
  /** Digest of the store after this entry. */
  readonly storeDigest: number
  /** Digest of the application's state after this entry. */
  digest: number
  /** Index of the entry that skips this command, or null. */
  skippedAt: number | null
}

export class CommittedLog {
  readonly #truth: Truth
  readonly #keys: Keys
  readonly #store: ReferenceStore
  readonly #hasApplication: boolean
  readonly #onCommit: () => void
  /** Expected state of every application. */
  #application = new ReferenceItems()
  /** Committed entries by index. Index 0 is before the log. */
  readonly #committed: (Committed | null)[] = [null]
  readonly #indexOfCommand = new Map<string, number>()
  /** How many proposals of a command are in the log, or may still get there. */
  readonly #proposals = new Map<string, number>()
  /** For each line of a batch: the lines after it. */
  readonly #laterLines = new Map<string, readonly string[]>()

  constructor(truth: Truth, keys: Keys, store: ReferenceStore, hasApplication: boolean, onCommit: () => void) {
    this.#truth = truth
    this.#keys = keys
    this.#store = store
    this.#hasApplication = hasApplication
    this.#onCommit = onCommit
  }

  get application(): ReferenceItems {
    return this.#application
  }

  /** One past the last index. */
  get length(): number {
    return this.#committed.length
  }

  at(index: number): Committed | null {
    return this.#committed[index] ?? null
  }

  /** Index of the last command through this entry. */
  lastCommand(index: number): number {
    const committed = this.at(index)
    if (committed === null) return 0
    return isCommand(committed.entry) ? index : committed.previousCommand
  }

  /**
   * Index of the last command through this entry that is not skipped: the position of an application that has caught
   * up.
   */
  lastTaken(index: number): number {
    let last = this.lastCommand(index)
    for (let at = this.at(last); at !== null && at.skippedAt !== null; at = this.at(last)) last = at.previousCommand
    return last
  }

  advanced(id: NodeId, commitIndex: number): void {
    const record = this.#truth.record(id)
    if (commitIndex === record.commitIndex) return
    if (commitIndex < record.commitIndex)
      this.#truth.world.violated('commitIndex rises', `${id} goes from ${record.commitIndex} to ${commitIndex}`)
    if (commitIndex > record.lastIndex) {
      this.#truth.world.violated(
        'state machine safety',
        `${id} commits ${commitIndex}, past its last entry ${record.lastIndex}`,
      )
      return
    }
    const { currentTerm } = record.issuedHardState
    const isNews = commitIndex >= this.#committed.length
    const last = record.issued[commitIndex] ?? 0
    const isEarly = isNews && record.leads !== currentTerm && (this.#truth.leaders.get(last) ?? id) !== id
    if (isEarly) this.#truth.world.reached('follower committed early')
    // A follower may have received the next configuration later in the same turn.
    const countedThrough = isEarly ? commitIndex : record.lastIndex
    for (let index = record.commitIndex + 1; index <= commitIndex; index++) {
      const term = record.issued[index] ?? 0
      const known = this.#committed[index]
      if (known === undefined) this.#commit(record, { index, term }, countedThrough)
      else if (known?.entry.term !== term) {
        this.#truth.world.violated(
          'state machine safety',
          `${id} commits entry ${index} of term ${term}, another node did of term ${known?.entry.term}`,
        )
      }
      if (this.#truth.world.violation !== null) return
    }
    if (isNews && record.leads === currentTerm && last !== currentTerm) {
      this.#truth.world.violated(
        'older terms never commit by counting',
        `${id} leads term ${currentTerm} and commits entry ${commitIndex} of term ${last}`,
      )
    }
    record.commitIndex = commitIndex
  }

  savesCommit(id: NodeId, { commitIndex, commitTerm }: CommitState): void {
    if (commitIndex === 0) return
    const { world } = this.#truth
    const { durable, durableHardState } = this.#truth.record(id)
    const violated = (why: string) =>
      world.violated('the saved commit index is true', `${id} saves ${commitIndex}/t${commitTerm}, ${why}`)
    const isCommitted = () => this.at(commitIndex)?.entry.term === commitTerm
    if (durable[commitIndex] !== commitTerm) violated('which is not durable')
    if (durableHardState.currentTerm < commitTerm) violated('before that term is durable')
    // A leader reports its commit index only at the end of its turn.
    if (!isCommitted()) world.soon(world.nature, () => isCommitted() || violated('which is not committed'))
  }

  #commit(record: NodeRecord, { index, term }: EntryId, countedThrough: number): void {
    const entry = this.#truth.registry.get({ term, index })
    if (entry === undefined) {
      this.#truth.world.violated(
        'state machine safety',
        `${record.id} commits entry ${index} of term ${term}, which no log has shown before`,
      )
      return
    }
    this.#checkHolders(record, entry, countedThrough)
    for (const other of this.#truth.records.values()) {
      if (other.leads > record.issuedHardState.currentTerm && other.issued[index] !== term) {
        this.#truth.world.violated(
          'leader completeness',
          `${record.id} commits entry ${index} of term ${term}, which ${other.id}, leader of term ${other.leads}, lacks`,
        )
      }
    }
    for (const lease of this.#truth.leases()) {
      if (lease.id === record.id || lease.index >= index) continue
      this.#truth.world.violated(
        'reads are not stale',
        `${record.id} commits entry ${index}, and ${lease.id} would read by lease at ${lease.index}`,
      )
    }
    this.#keys.committed(entry)
    const answer = this.#store.apply(entry)
    const committed: Committed = {
      entry,
      inTerm: record.issuedHardState.currentTerm,
      previousCommand: this.lastCommand(index - 1),
      result: answer === null ? null : meaningOf(answer),
      storeResult: JSON.stringify(answer),
      storeDigest: this.#store.digest,
      digest: 0,
      skippedAt: null,
    }
    this.#committed[index] = committed
    this.#apply(committed)
    this.#commitProposal(entry)
    if (typeof answer?.skippedIndex === 'number') this.#commitSkip(answer.skippedIndex, index)
    this.#truth.committedTerms[index] = term
    this.#truth.world.trace.mix(index)
    this.#truth.world.trace.mix(term)
    if (this.#truth.world.trace.isTold && entry.kind === 'store')
      this.#truth.world.tell(
        '',
        `COMMITTED ${index} ${Buffer.from(entry.payload)
          .toString()
          .replaceAll(/[\r\n]/g, ' ')
          .slice(0, 1000)}`,
      )
    this.#onCommit()
  }

  /** The node that commits an entry counts the voters of its last configuration through `countedThrough`. */
  #checkHolders(record: NodeRecord, { term, index }: EntryId, countedThrough: number): void {
    const { world, records, configurations } = this.#truth
    const name = `${record.id} commits entry ${index} of term ${term}`
    const voters = voterIds(configurations.of(record.issued, countedThrough))
    const holders = voters.filter((id) => {
      const { promised, durable } = this.#truth.record(id)
      return durable[index] === term || promised?.[index] === term
    })
    if (holders.length < quorum(voters.length)) {
      const names = holders.join(', ') || 'none of the voters'
      world.violated('committed is durable on a majority', `${name}, durable on ${names}`)
    }
    // Each node counts the voters of its own latest configuration. For a node that has lost data, see disks/.
    for (const { id, durable, promised } of records.values()) {
      if (durable[index] === term || promised !== null) continue
      const electors = voterIds(configurations.of(durable))
      const supporters = electors.filter((elector) => {
        const other = records.get(elector)
        return other !== undefined && other.promised === null && isUpToDate(endOf(durable), endOf(other.durable))
      })
      if (supporters.length >= quorum(electors.length))
        world.violated(
          'committed entries survive',
          `${name}, and ${supporters.join(', ')} could elect ${id} without it`,
        )
    }
  }

  #apply(committed: Committed): void {
    const { entry, skippedAt } = committed
    if (isCommand(entry)) {
      const isTaken = this.#hasApplication && skippedAt === null
      const answer = isTaken ? this.#application.apply(entry.kind, entry.payload, entry.index) : null
      committed.result = meaningOf(answer)
    }
    committed.digest = this.#application.digest
  }

  /** No application may have applied the skipped command. So the expected states are computed again without it. */
  #commitSkip(index: number, at: number): void {
    const skipped = this.at(index)
    if (skipped === null || skipped.skippedAt !== null) return
    skipped.skippedAt = at
    if (this.#truth.world.trace.isTold) this.#truth.world.tell('', `SKIPPED is the command at ${index}`)
    this.#application = new ReferenceItems()
    for (const each of this.#committed) if (each !== null) this.#apply(each)
  }

  #commitProposal(entry: Entry): void {
    const command = commandKey(entry.payload)
    const proposals = this.#proposals.get(command)
    // Nodes also propose store commands of their own, and may repeat them.
    if (proposals === undefined) return
    const earlier = this.#indexOfCommand.get(command)
    // A command with a key may commit again after the key has expired: see Keys.
    if (earlier !== undefined && entry.key !== null) this.#truth.world.excuse('expired key')
    else if (earlier !== undefined) {
      this.#truth.world.violated(
        'a proposal commits once',
        `entry ${entry.index} is the command of entry ${earlier} again: ${command}`,
      )
    }
    const overtaker = this.#laterLines.get(command)?.find((later) => this.#indexOfCommand.has(later))
    if (earlier === undefined && overtaker !== undefined) {
      this.#truth.world.violated(
        'the lines of a batch keep their order',
        `entry ${entry.index} is ${command}, but the later line ${overtaker} is entry ${this.#indexOfCommand.get(overtaker)}`,
      )
    }
    this.#indexOfCommand.set(command, entry.index)
    if (proposals === 0) {
      this.#truth.world.violated(
        'not_applied is final',
        `entry ${entry.index} is committed, and its proposer was told that it never entered the log: ${command}`,
      )
    }
  }

  /** The application has applied these entries. `results` is null when its answer was lost. */
  applied(id: NodeId, appliedIndex: number, entries: readonly Entry[], results: readonly unknown[] | null): void {
    if (appliedIndex > this.#truth.record(id).commitIndex) {
      this.#truth.world.violated(
        'state machine safety',
        `${id} applied ${appliedIndex}, and has committed through ${this.#truth.record(id).commitIndex}`,
      )
    }
    entries.forEach((entry, at) => {
      const committed = this.at(entry.index)
      const result = results?.[at]
      if (committed === null || committed.entry.term !== entry.term || !isSameRecord(committed.entry, entry)) {
        this.#truth.world.violated(
          'state machine safety',
          `${id} applied entry ${entry.index} of term ${entry.term}, which is not the committed one`,
        )
      } else if (results !== null && committed.skippedAt === null && meaningOf(result) !== committed.result) {
        this.#truth.world.violated(
          'state machine safety',
          `${id} got ${meaningOf(result)} for entry ${entry.index}, not ${committed.result}`,
        )
      }
    })
  }

  /** A client proposes the command, for the first time or again. */
  proposed(command: string): void {
    this.#proposals.set(command, (this.#proposals.get(command) ?? 0) + 1)
  }

  /** These commands are only ever proposed as the lines of one batch. Those that commit must do so in this order. */
  batched(commands: readonly string[]): void {
    for (const [at, command] of commands.entries()) this.#laterLines.set(command, commands.slice(at + 1))
  }

  /**
   * A proposer is told that its proposal never entered the log. Without another proposal of the command, it must never
   * commit.
   */
  refused(id: NodeId, command: string): void {
    const others = (this.#proposals.get(command) ?? 0) - 1
    this.#proposals.set(command, others)
    const index = this.#indexOfCommand.get(command)
    if (others > 0 || index === undefined) return
    this.#truth.world.violated(
      'not_applied is final',
      `${id} tells the proposer of ${command} that it never entered the log; it is entry ${index}`,
    )
  }
}

function endOf(terms: Terms): EntryId {
  return { term: terms.at(-1) ?? 0, index: terms.length - 1 }
}

function isSameRecord(a: Entry, b: Entry): boolean {
  return a.record === b.record || Buffer.compare(a.record, b.record) === 0
}

/** Identifies a command by its first 80 bytes, which differ between all commands of the clients. */
export function commandKey(payload: Uint8Array): string {
  return Buffer.from(payload.buffer, payload.byteOffset, Math.min(payload.length, 80)).toString('latin1')
}
