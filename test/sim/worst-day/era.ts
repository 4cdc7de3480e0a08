// What is true of one cluster: the store and the commands that it began with, and the entries that it has committed.
// The next cluster is compared with this record, and never with what the way back itself has computed.

import { type Entry, isCommand } from '../../../src/server/raft/entry.ts'
import type { SnapshotMetadata } from '../../../src/server/raft/snapshot.ts'
import { versionAt } from '../../../src/server/store/application.ts'
import { decodeStore, encodeStore, type StoreCopy } from '../../../src/server/store/snapshot.ts'
import { Store } from '../../../src/server/store/store.ts'
import { digestOf } from '../invariants/reference-store.ts'

/** What an application makes of a command. */
export interface Row {
  readonly index: number
  readonly timestampMs: number
  /** 1 for an application without versions. */
  readonly version: number
  readonly json: string
}

export interface Command extends Row {
  /** A recovery has kept it without knowing that it was committed. */
  readonly isUnsure?: boolean
}

/** Every application rejects this command. */
export const poison = '"poison"'
/** The store throws when a transaction sets this key. */
export const fatalKey = 'fatal!'

const nextTurn = async () => {}

export class Era {
  /** All commands for the application, also the inherited ones and the poison. */
  readonly commands: Command[]
  readonly entries: Entry[] = []
  /** The commands that stop no application: a cluster has skipped them, or a restored dump is past them. */
  readonly passable: Set<number>
  /** The old cluster's entries after the point to which a restore has gone back. */
  givenUp: readonly Entry[] = []
  /** A listener or a watch at this position or later can continue, until a compaction. */
  keptFrom = 0
  /** Whether all commands since the founding are kept. */
  isWhole = true
  /** An erasure of the old cluster was not complete, so the kept commands must go. */
  isErasing = false
  /** The machine on which the operator has begun this cluster. */
  founder = ''
  /** After this entry, the founder knows that it has delivered only commands of this history. */
  ownFrom = Number.POSITIVE_INFINITY
  /** Whether the first snapshot has a state that an application can load. */
  hasState = false
  /** When the command that began this cluster had ended. Its first entries may have an earlier time. */
  beganMs = 0
  /** No client has used this cluster. */
  isDrill = false
  /** The store before the first entry. */
  #first: { readonly index: number; readonly copy: StoreCopy } | null = null
  #firstBytes: Promise<Buffer> | null = null

  constructor(inherited: readonly Command[] = [], passable: ReadonlySet<number> = new Set()) {
    this.passable = new Set(passable)
    this.commands = [...inherited]
  }

  get beginning(): number {
    return this.#first?.index ?? 0
  }

  get lastIndex(): number {
    return this.beginning + this.entries.length
  }

  /** The rows of an application that has everything. */
  get rows(): readonly Command[] {
    return this.commands.filter(({ json }) => json !== poison)
  }

  /** The rows that an application can have got. They end before the first poison that is not passable. */
  get reachableRows(): readonly Command[] {
    const stop = this.commands.find(({ index, json }) => json === poison && !this.passable.has(index))
    return this.rows.filter(({ index }) => stop === undefined || index < stop.index)
  }

  /** The position of an application that has everything through this entry. */
  positionAt(index: number): number {
    return this.rows.findLast((row) => row.index <= index)?.index ?? 0
  }

  /** Whether these are the first rows of this history. */
  beginsWith(rows: readonly Row[]): boolean {
    const own = this.rows
    return rows.every((row, at) => textOf(row) === textOf(own[at]))
  }

  /** Call it before a running node applies an entry. */
  noteStore(store: Store): void {
    this.#first ??= { index: store.appliedIndex, copy: store.copy() }
  }

  /** Call it afterwards. */
  noteEntry(store: Store, entry: Entry): void {
    if (entry.index !== this.lastIndex + 1) return
    this.entries.push(entry)
    for (const { index } of store.skips.skipped) this.passable.add(index)
    if (isCommand(entry)) this.commands.push(rowOf(entry, versionAt(store.application, entry.index)))
  }

  firstStore(): Promise<Buffer> {
    this.#firstBytes ??= bytesOf(this.#first?.copy as StoreCopy)
    return this.#firstBytes
  }

  /** The store and the commands after these entries, which follow the beginning. Call it while no node runs. */
  async after(entries: readonly Entry[]): Promise<{ readonly store: Store; readonly commands: readonly Command[] }> {
    const bytes = await this.firstStore()
    async function* chunks() {
      yield bytes
    }
    const metadata = { lastIncluded: { index: this.beginning, term: Number.MAX_SAFE_INTEGER } } as SnapshotMetadata
    const store = new Store(digestOf, await decodeStore(chunks(), metadata, nextTurn))
    const commands = this.commands.filter(({ index }) => index <= this.beginning)
    for (const entry of entries) {
      // An entry that is left out changes nothing, but keeps its idempotency key.
      store.apply(isFatal(entry) ? emptied(entry) : entry)
      if (isCommand(entry)) commands.push(rowOf(entry, versionAt(store.application, entry.index)))
    }
    return { store, commands }
  }
}

function emptied(entry: Entry): Entry {
  const { index, term, timestampMs, clusterTimeMs, kind, key } = entry
  return { ...entry, index, term, timestampMs, clusterTimeMs, kind, key, payload: new Uint8Array() }
}

export function isFatal({ payload }: Pick<Entry, 'payload'>): boolean {
  return Buffer.from(payload).includes(fatalKey)
}

export function rowOf({ index, timestampMs, payload }: Pick<Entry, 'index' | 'timestampMs' | 'payload'>, version = 1) {
  return { index, timestampMs, version, json: Buffer.from(payload).toString() }
}

export function textOf(row: Row | undefined): string {
  return row === undefined ? 'nothing' : `${row.index} v${row.version} ${row.timestampMs} ${row.json}`
}

export async function bytesOf(copy: StoreCopy): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  for await (const piece of encodeStore(copy, nextTurn)) pieces.push(piece)
  return Buffer.concat(pieces)
}
