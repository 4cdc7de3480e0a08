// The logs of one cluster as a tree, in which each elected leader begins a branch. The other invariants assume one
// history. This tree stays true after a fork, when a term may have two leaders and an index two committed entries.

import { crc32 } from 'node:zlib'
import { decodeConfiguration, hasDeparted, isMember } from '../../../src/server/raft/configuration.ts'
import type { Entry, EntryId } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import type { Recovered, Save } from '../../../src/server/raft/work.ts'
import type { World } from '../world/world.ts'

/** The entries of one leader. */
interface Branch {
  readonly term: number
  /** The entry before its first one. Null: the cluster began with these entries. */
  readonly after: Place | null
  readonly entries: Map<number, Entry>
}

interface Place {
  readonly branch: Branch
  readonly index: number
}

interface Log {
  end: Place
  /** The last entry that the node knows to be committed. */
  known: Place
  /** The branches that the node has held, by term. A start finds only the terms. */
  readonly held: Map<number, Branch>
  /** The last branch that this process has begun as a leader. */
  led?: Branch
}

export class Branches {
  readonly #world: World
  readonly #onFork: (how: string) => void
  readonly #all: Branch[] = []
  readonly #logs = new Map<string, Log>()
  /** The branch of each entry and of each snapshot. */
  readonly #origins = new Map<string, Branch>()
  /** The last entry that a node of each term knew to be committed. */
  readonly #commits = new Map<number, Place>()
  /** The commit that each node knew before a restart, and had not saved. */
  readonly #unsaved = new Map<string, Place>()

  constructor(world: World, onFork: (how: string) => void) {
    this.#world = world
    this.#onFork = onFork
  }

  /** Whether the two nodes know different entries to be committed. */
  differ(a: string, b: string): boolean {
    const [one, other] = [this.#log(a).known, this.#log(b).known]
    return !holds(one, other) && !holds(other, one)
  }

  /** Whether two nodes have committed different entries at this index. */
  differAt(index: number): boolean {
    return new Set([...this.#logs.keys()].flatMap((id) => this.committedAt(id, index) ?? [])).size > 1
  }

  /** An entry in the history of this node, even if it has left the log. Equal entries are the same object. */
  entryAt(id: string, index: number): Entry | undefined {
    const end = this.#logs.get(id)?.end
    return end && index <= end.index ? at(end, index).branch.entries.get(index) : undefined
  }

  committedAt(id: string, index: number): Entry | undefined {
    return index <= this.#log(id).known.index ? this.entryAt(id, index) : undefined
  }

  lastEntry(id: string): EntryId {
    const { branch, index } = this.#log(id).end
    return { term: branch.term, index }
  }

  /** The terms of the entries that a snapshot replaces, by index. */
  termsOf(snapshot: SnapshotMetadata): number[] {
    const end = this.#endOf(snapshot)
    return Array.from({ length: end.index + 1 }, (_, index) => at(end, index).branch.term)
  }

  /** Whether the node was removed in a history that has every commit which the node knows. */
  hasRemoved(id: string): boolean {
    const ends = [...this.#commits.values(), ...[...this.#logs.values()].map(({ known }) => known)]
    return ends.some((end) => holds(end, this.#log(id).known) && lacksMember(end, id))
  }

  started(id: string, { base, termRuns, lastIndex, snapshot }: Recovered, commitIndex: number): void {
    const { term } = termRuns.at(-1) ?? base
    if (this.#all.length === 0) this.#all.push({ term, after: null, entries: new Map() })
    const held = this.#logs.get(id)?.held ?? new Map<number, Branch>()
    const branch = snapshot?.lastIncluded.term === term ? this.#endOf(snapshot).branch : (held.get(term) ?? this.#root)
    const end = { branch, index: lastIndex }
    if (this.#logs.has(id) && commitIndex < this.#log(id).known.index) this.#unsaved.set(id, this.#log(id).known)
    this.#logs.set(id, { end, known: at(end, Math.max(commitIndex, snapshot?.lastIncluded.index ?? 0)), held })
  }

  takesSnapshot(id: string, snapshot: SnapshotMetadata): void {
    this.#origins.set(keyOf(snapshot), at(this.#log(id).end, snapshot.lastIncluded.index).branch)
  }

  saves(id: string, { snapshot, entries }: Save): void {
    const log = this.#log(id)
    const unsaved = this.#unsaved.get(id)
    const hadUnsaved = unsaved !== undefined && holds(log.end, unsaved)
    if (snapshot !== null) log.end = this.#endOf(snapshot)
    for (const entry of entries) {
      const { index, term } = entry
      const previous = at(log.end, index - 1)
      log.end = { branch: this.#branchOf(entry, previous, log), index }
      log.held.set(term, log.end.branch)
      if (!holds(log.end, previous))
        this.#world.violated('histories never mix', `${id} appends ${index}/t${term} to the log of another history`)
    }
    if (!holds(log.end, log.known))
      this.#world.violated('a known commit is kept', `${id} replaces ${describe(log.known)}`)
    if (hadUnsaved && !holds(log.end, unsaved)) this.#world.excuse('unsaved commit')
  }

  commits(id: string, index: number, currentTerm: number): void {
    const log = this.#log(id)
    if (index <= log.known.index) return
    log.known = at(log.end, index)
    if (index <= (this.#commits.get(currentTerm)?.index ?? 0)) return
    this.#commits.set(currentTerm, log.known)
    for (const branch of this.#all) this.#checkLeader(branch, log.known, currentTerm)
  }

  #branchOf(entry: Entry, previous: Place, log: Log): Branch {
    const { kind, term, index, origin, record } = entry
    const key = `${term} ${index} ${crc32(record)}`
    const held = previous.branch.entries.get(index)
    if (held !== undefined && Buffer.compare(held.record, record) === 0) return previous.branch
    // Two leaders of one term can make the same entry, if no request has proposed it.
    const isOwn = origin === 0 && log.led === previous.branch && log.led.term === term
    const known = isOwn ? undefined : this.#origins.get(key)
    if (known !== undefined) return known
    const isFirst = kind === 'noop' && term > previous.branch.term
    const branch = isFirst ? this.#elected({ term, after: previous, entries: new Map() }) : previous.branch
    if (isFirst) log.led = branch
    branch.entries.set(index, entry)
    this.#origins.set(key, branch)
    return branch
  }

  #elected(branch: Branch): Branch {
    if (this.#all.some(({ term }) => term === branch.term)) this.#onFork(`term ${branch.term} is used twice`)
    for (const [term, committed] of this.#commits) this.#checkLeader(branch, committed, term)
    this.#all.push(branch)
    return branch
  }

  #checkLeader({ term, after }: Branch, committed: Place, inTerm: number): void {
    if (after !== null && term > inTerm && !holds(after, committed))
      this.#onFork(`the leader of term ${term} lacks ${describe(committed)}`)
  }

  #endOf(snapshot: SnapshotMetadata): Place {
    return { branch: this.#origins.get(keyOf(snapshot)) ?? this.#root, index: snapshot.lastIncluded.index }
  }

  get #root(): Branch {
    return this.#all[0] as Branch
  }

  #log(id: string): Log {
    return this.#logs.get(id) as Log
  }
}

/** The entry at this index, in a log with that end. */
function at({ branch }: Place, index: number): Place {
  return branch.after !== null && index <= branch.after.index ? at(branch.after, index) : { branch, index }
}

function holds(end: Place, { branch, index }: Place): boolean {
  return index <= end.index && at(end, index).branch === branch
}

function lacksMember(end: Place, id: string): boolean {
  for (let { index } = end; index > 0; index--) {
    const entry = at(end, index).branch.entries.get(index)
    if (entry?.kind !== 'configuration') continue
    const configuration = decodeConfiguration(entry.payload)
    return !isMember(configuration, id) && !hasDeparted(configuration, id)
  }
  return false
}

function keyOf({ lastIncluded, timestampMs, clusterTimeMs }: SnapshotMetadata): string {
  return `${lastIncluded.term} ${lastIncluded.index} ${timestampMs} ${clusterTimeMs}`
}

function describe({ branch, index }: Place): string {
  return `the committed entry ${index}/t${branch.term}`
}
