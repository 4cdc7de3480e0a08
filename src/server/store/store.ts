// The replicated state that every node keeps: a deterministic function of the committed log. `apply` is the only way to
// change it.

import { since } from '../../common/cluster-version.ts'
import { assert } from '../raft/assert.ts'
import type { Entry } from '../raft/entry.ts'
import { type ApplicationRecord, withCommand } from './application.ts'
import { applyToTables, type TableResult } from './apply-to-tables.ts'
import type { Audit } from './audit/audit.ts'
import { watchEffect } from './audit/effects.ts'
import { signatureOf, unsigned } from './audit/signature.ts'
import type { Backups } from './backups.ts'
import type { Change } from './changes.ts'
import { maxDeletedKeys, parseStoreCommand, type StoreCommand } from './command.ts'
import { limits } from './commands/limits.ts'
import { needsJobTransactions, needsMessages, type TableCommand, versionOf } from './commands/table-command.ts'
import type { Now } from './entry-context.ts'
import { erase } from './erasure.ts'
import { type IdempotencyTable, minKeyLifetimeMs } from './idempotency-table.ts'
import type { Queues } from './jobs/queues.ts'
import { withTrace } from './jobs/traces.ts'
import type { KeyedCommand } from './key-rows.ts'
import type { StoredValue } from './key-values.ts'
import { changeListeners, type ListenerRecord, noteCommand, noteSkip } from './listeners.ts'
import type { Locks } from './locks.ts'
import { hasChecksum, isChecksum, keptDigestOf, meaningOf, numberedDigestOf } from './meaning.ts'
import type { RosterRecord } from './roster.ts'
import { dueOf, type Schedules } from './schedules.ts'
import type { Sessions } from './sessions.ts'
import type { Skips } from './skips.ts'
import { copyOf, type StoreCopy } from './snapshot.ts'
import { Tables } from './tables.ts'
import { isKnownAt } from './transaction-lines.ts'

/** Results are codes and numbers, never sentences, because all releases must produce the same result. */
export type StoreResult =
  | TableResult
  /** The result of `set`. */
  | { readonly ok: true; readonly createdIndex: number; readonly modifiedIndex: number }
  /** The result of `delete`. */
  | { readonly ok: true; readonly existed: boolean }
  /** delete-prefix: the number of deleted keys */
  | { readonly ok: true; readonly deleted: number }
  | { readonly ok: true }
  /** The result of `skip`: the index of the command that is left out of delivery. */
  | { readonly ok: true; readonly skippedIndex: number }
  /** The result of `compare`: the index at which every node computes the digest of its store. */
  | { readonly ok: true; readonly comparedIndex: number }
  /** The refusal of `erase` while an earlier deletion is not complete. */
  | { readonly ok: false; readonly code: 'still-deleting' }
  /** `modifiedIndex` is that of the key, or 0 when the key does not exist. */
  | { readonly ok: false; readonly code: 'condition-failed'; readonly modifiedIndex: number }
  /** delete-prefix: more keys than `maxDeletedKeys` begin with the prefix. */
  | { readonly ok: false; readonly code: 'too-many-matches' }
  /**
   * The refusal of `skip` or `release` for a command that no `hold` has withheld from delivery. Also the refusal of
   * `hold` for a command that is already skipped.
   */
  | { readonly ok: false; readonly code: 'not-held' }
  /**
   * The refusal of an outdated change to the application's record. For example, its application version is already in
   * force, or the records of the instances have changed meanwhile.
   */
  | { readonly ok: false; readonly code: 'outdated' }
  | { readonly ok: false; readonly code: 'invalid-command' }

/** Digest that distinguishes commands: it is equal for commands of equal kind and payload. */
export type Digest = (kind: Entry['kind'], payload: Uint8Array) => string

/** The part of the store that readers use. */
export interface StoreView {
  readonly appliedIndex: number
  readonly now: Now
  readonly version: number
  /** Number of keys. */
  readonly size: number
  /** Approximate memory of keys, jobs and schedules, and its limit. */
  readonly sizeBytes: number
  readonly maxBytes: number
  readonly sessions: Pick<Sessions, 'size' | 'get' | 'all' | 'runsSuspect'>
  readonly locks: Pick<Locks, 'size' | 'heldCount' | 'holderOf' | 'from'>
  readonly queues: Pick<Queues, 'get' | 'all' | 'childOf'> & {
    readonly room: Pick<Queues['room'], 'inheritedBytes' | 'lead' | 'refused' | 'evictions'>
    readonly families: Pick<
      Queues['families'],
      'get' | 'openIn' | 'openAt' | 'countAt' | 'linksFrom' | 'linkAt' | 'riskyChildrenOf' | 'hasDeletedChild'
    >
  }
  readonly schedules: Pick<Schedules, 'size' | 'get' | 'all'>
  readonly audit: Pick<Audit, 'lines' | 'endedAfter'>
  get(key: string): StoredValue | null
  /**
   * Items whose keys begin with the prefix, in key order, starting after the key `after`. Use the result within one
   * turn of the event loop.
   */
  list(prefix: string, after: string | null): Iterable<StoredValue>
  /**
   * Changes of keys after this index, in order. Null when some of them are forgotten. The reader must then begin with
   * the current items.
   */
  changesAfter(index: number): readonly Change[] | null
  /** Whether this idempotency key is a numbered one, whatever the store's version. See numbered-keys.ts. */
  isNumbered(key: string): boolean
}

const done: StoreResult = { ok: true }
const deleted: StoreResult = { ok: true, existed: true }
const nothingDeleted: StoreResult = { ok: true, existed: false }
const tooManyMatches: StoreResult = { ok: false, code: 'too-many-matches' }
const notHeld: StoreResult = { ok: false, code: 'not-held' }
const outdated: StoreResult = { ok: false, code: 'outdated' }
const full: StoreResult = { ok: false, code: 'store-full' }
const invalid: StoreResult = { ok: false, code: 'invalid-command' }

/** The replicated state of one node: keys, jobs, locks, sessions and schedules. Only `apply` changes it. */
export class Store implements StoreView {
  readonly idempotencyKeys: IdempotencyTable
  readonly skips: Skips
  readonly sessions: Sessions
  readonly locks: Locks
  readonly queues: Queues
  readonly schedules: Schedules
  readonly now: Now
  readonly #digest: Digest
  readonly #tables: Tables

  /** `tables` is null for the empty store before the first entry. */
  constructor(digest: Digest, tables: Tables | null) {
    this.#digest = digest
    this.#tables = tables ?? new Tables(0)
    this.idempotencyKeys = this.#tables.idempotencyKeys
    this.skips = this.#tables.skips
    this.sessions = this.#tables.sessions
    this.locks = this.#tables.locks
    this.queues = this.#tables.queues
    this.schedules = this.#tables.schedules
    this.now = this.#tables.now
  }

  get appliedIndex(): number {
    return this.#tables.now.index
  }

  get size(): number {
    return this.#tables.values.size
  }

  // The following getters pass on members of `Tables`. See tables.ts.

  get version(): number {
    return this.#tables.version
  }

  get maxKeys(): number {
    return this.#tables.maxKeys
  }

  get maxBytes(): number {
    return this.#tables.maxBytes
  }

  get sizeBytes(): number {
    return this.#tables.sizeBytes
  }

  /** Whether the store has used up even the reserve above its limit, so that finishes that need room are refused. */
  get isBeyondReserve(): boolean {
    return this.#tables.isBeyondReserve
  }

  get isDiskFull(): boolean {
    return this.#tables.isDiskFull
  }

  /** Approximate memory of the keys, and of the schedules. The memory of jobs is reported by each queue. */
  get bytesOf(): { readonly keys: number; readonly schedules: number } {
    return { keys: this.#tables.values.memory.bytes, schedules: this.#tables.schedules.memory.bytes }
  }

  get audit(): Audit {
    return this.#tables.audit
  }

  get backups(): Backups {
    return this.#tables.backups
  }

  /** The application's versions, and the records of its instances that differ or are being repaired. */
  get application(): ApplicationRecord {
    return this.#tables.application
  }

  get listeners(): ListenerRecord {
    return this.#tables.listeners
  }

  get roster(): RosterRecord {
    return this.#tables.roster
  }

  get erasureIndex(): number {
    return this.#tables.erasureIndex
  }

  /** Whether cluster time must keep advancing, because something in the store ends at a cluster time. */
  get countsTime(): boolean {
    return this.#tables.countsTime
  }

  /** Whether the store has timed work to do at this time, such as expiring a key or starting a delayed job. */
  isDue(time: Omit<Now, 'index'>): boolean {
    return this.#tables.isDue(time)
  }

  // Keys

  get(key: string): StoredValue | null {
    return this.#tables.get(key)
  }

  *list(prefix: string, after: string | null): Iterable<StoredValue> {
    for (const item of this.#tables.values.list(prefix, after)) if (this.#tables.isAlive(item)) yield item
  }

  changesAfter(index: number): readonly Change[] | null {
    return this.#tables.changes.after(index)
  }

  // Idempotency keys

  /** The first command with this key. Null when the key is free or retired. */
  find(key: string): KeyedCommand | null {
    // A numbered key from before cluster version `since.numberedKeys` is in the table of ordinary keys.
    return this.#tables.numberedKeys.find(key) ?? this.idempotencyKeys.find(key)
  }

  isNumbered(key: string): boolean {
    return this.#tables.numberedKeys.isNumbered(key)
  }

  /** Whether the client has declared that it will not repeat the request with this numbered key. */
  isRetired(key: string): boolean {
    return this.#tables.numberedKeys.isRetired(key)
  }

  /** Whether the repeat means the same as the first command with its key. See meaning.ts. */
  isSame(repeat: Pick<Entry, 'kind' | 'payload'>, first: KeyedCommand): boolean {
    const { kind, payload } = repeat
    if (first.digest === kind) return true
    if (isChecksum(first.digest)) return hasChecksum(repeat, first.digest)
    // A repeat may be signed although the store is still below the floor.
    if (this.#digest(kind, kind === 'store' ? unsigned(payload) : payload) === first.digest) return true
    return kind === 'store' && this.#digest(kind, meaningOf(payload, parseStoreCommand(payload))) === first.digest
  }

  #digestOf(kind: Entry['kind'], payload: Uint8Array): string {
    return this.#digest(kind, kind === 'store' && this.version >= since.audit ? unsigned(payload) : payload)
  }

  /**
   * Returns the cluster time until which a table of idempotency keys is full, because even its oldest key is too young
   * to expire. Null if the table has room. `isNumbered` chooses the table of numbered keys or of ordinary keys.
   */
  fullOfKeysUntilMs(isNumbered: boolean): number | null {
    const { idempotencyKeys, numberedKeys, maxKeys } = this.#tables
    const ofNumbered = numberedKeys.weight < maxKeys ? undefined : numberedKeys.oldestMs
    const oldestMs = isNumbered ? ofNumbered : idempotencyKeys.blockingSinceMs(maxKeys, this.version)
    if (oldestMs === undefined) return null
    return this.now.clusterTimeMs - oldestMs < minKeyLifetimeMs ? oldestMs + minKeyLifetimeMs : null
  }

  /**
   * Cluster time at which the oldest idempotency key of a full table was used. It shows how long keys are still
   * remembered. Null when both key tables are below `maxKeys`.
   */
  get crowdedKeysSinceMs(): number | null {
    const { idempotencyKeys, numberedKeys, maxKeys } = this.#tables
    const count = this.version >= since.forgottenResults ? idempotencyKeys.size : idempotencyKeys.weight
    const ordinary = count < maxKeys ? undefined : idempotencyKeys.oldest?.clusterTimeMs
    const numbered = numberedKeys.weight < maxKeys ? undefined : numberedKeys.oldestMs
    return (ordinary ?? numbered) === undefined ? null : Math.max(ordinary ?? 0, numbered ?? 0)
  }

  /** No command before this log index still has an idempotency key. Always 0 while there are numbered keys. */
  get oldestKeyIndex(): number {
    return this.#tables.numberedKeys.weight > 0
      ? 0
      : (this.idempotencyKeys.oldest?.id.index ?? Number.POSITIVE_INFINITY)
  }

  /** Returns the log indexes of the commands whose idempotency keys the store still has. */
  keyedIndexes(): ReadonlySet<number> {
    const indexes = this.idempotencyKeys.indexes()
    for (const { commands } of this.#tables.numberedKeys.all()) for (const { id } of commands) indexes.add(id.index)
    return indexes
  }

  // Entries

  /** Applies the next committed entry. Returns null when the entry is not a change of the store. */
  apply(entry: Entry): StoreResult | null {
    const { index, kind, clusterTimeMs } = entry
    const { now, numberedKeys } = this.#tables
    assert(index === now.index + 1, () => `Entry ${index} does not follow ${now.index}`)
    now.index = index
    // Time must never go back, even if a faulty leader wrote the entry.
    now.clusterTimeMs = Math.max(now.clusterTimeMs, clusterTimeMs)
    // Snapshots of earlier cluster versions lack the timestamp. Tracking it at those versions would make a node that
    // loaded a snapshot differ from the others.
    if (this.version >= since.storeTimestamp)
      now.timestampMs = Math.min(Math.max(now.timestampMs, entry.timestampMs), limits.unixMs)
    this.#tables.noteRefusals()
    const isReadable = kind === 'store' && isKnownAt(entry.payload, this.version)
    const command = isReadable ? parseStoreCommand(entry.payload) : null
    const result = kind === 'store' ? this.#executeAndRecord(command, entry) : null
    if ((kind === 'json' || kind === 'bytes') && this.version >= since.listeners)
      noteCommand(this.#tables.listeners, index)
    const due = kind === 'json' ? dueOf(entry) : null
    if (due !== null) this.schedules.advance(due)
    else if (kind !== 'noop' && kind !== 'configuration') this.#remember(entry, command, result)
    this.idempotencyKeys.expire(now.clusterTimeMs, this.maxKeys, this.version)
    numberedKeys.expire(now.clusterTimeMs, this.maxKeys)
    return result
  }

  /** Copy of the current store. It can be read while the store changes. */
  copy(): StoreCopy {
    return copyOf(this.#tables)
  }

  /** Saves the entry's idempotency key, if it has one, with its digest and result. */
  #remember(entry: Entry, command: StoreCommand | null, result: StoreResult | null): void {
    const { key } = entry
    if (key === null) return
    const { index, term, timestampMs, clusterTimeMs } = entry
    const isNumbered = this.version >= since.numberedKeys && this.isNumbered(key)
    const table = isNumbered ? this.#tables.numberedKeys : this.idempotencyKeys
    table.add({
      key,
      id: { term, index },
      timestampMs,
      clusterTimeMs,
      digest: this.#digestToKeep(entry, command, isNumbered),
      resultJson: result === null ? null : JSON.stringify(result),
    })
  }

  #digestToKeep(entry: Entry, command: StoreCommand | null, isNumbered: boolean): string {
    const { kind, payload } = entry
    const isByMeaning = this.version >= since.comparedMeanings
    if (isNumbered) return isByMeaning ? numberedDigestOf(entry, command) : kind
    const compared = isByMeaning && kind === 'store' ? meaningOf(payload, command) : payload
    return keptDigestOf(command) ?? this.#digestOf(kind, compared)
  }

  /** Executes a store command, and adds it to the audit record if it names its caller. */
  #executeAndRecord(command: StoreCommand | null, entry: Entry): StoreResult {
    if (command === null) return invalid
    const signature = this.version >= since.audit ? signatureOf(entry.payload) : null
    if (signature === null) return this.#execute(command, entry)
    const effectOf = watchEffect(this, command)
    const result = this.#execute(command, entry)
    this.audit.record(signature, effectOf(result), this.now)
    return result
  }

  #execute(command: StoreCommand, entry: Entry): StoreResult {
    const tables = this.#tables
    switch (command.op) {
      // `set` and `delete` are transactions with one change, in the short form that every version understands.
      case 'set': {
        const { key, valueJson, ifModifiedIndex } = command
        const failure = this.#checkCondition(key, ifModifiedIndex)
        if (failure !== null) return failure
        if (!tables.hasRoom(tables.values.growthOf(key, valueJson, tables.version))) return full
        const { createdIndex, modifiedIndex } = tables.set(key, valueJson)
        return { ok: true, createdIndex, modifiedIndex }
      }
      case 'delete':
        return (
          this.#checkCondition(command.key, command.ifModifiedIndex) ??
          (tables.delete(command.key) ? deleted : nothingDeleted)
        )
      case 'delete-prefix':
        return this.#deletePrefix(command.prefix)
      case 'hold':
        if (command.index >= entry.index) return invalid
        if (this.skips.skipOf(command.index) !== null) return notHeld
        this.skips.hold({
          index: command.index,
          at: { term: entry.term, index: entry.index },
          clusterTimeMs: entry.clusterTimeMs,
        })
        return done
      case 'release':
        return this.skips.release(command.index) ? done : notHeld
      case 'skip':
        if (this.skips.holdOf(command.index)?.at.index !== command.heldAt) return notHeld
        this.skips.skip({ index: command.index, reason: command.reason })
        if (command.after !== undefined && tables.version >= since.skippedEnds)
          noteSkip(tables.listeners, { index: command.index, after: command.after })
        return { ok: true, skippedIndex: command.index }
      case 'limit':
        tables.maxKeys = command.maxKeys
        return done
      case 'compare':
        return tables.version < since.storeComparison ? invalid : { ok: true, comparedIndex: entry.index }
      case 'erase':
        if (tables.version < since.erasures) return invalid
        return erase(tables) ? done : { ok: false, code: 'still-deleting' }
      case 'version':
        tables.raiseVersion(command.version)
        return done
      case 'listeners':
        if (tables.version < since.listeners || command.lastCommand >= entry.index) return invalid
        changeListeners(tables.listeners, command, { index: entry.index, version: tables.version })
        return done
      case 'roster':
        if (tables.version < since.keptMembers) return invalid
        tables.roster = { permanent: command.permanent, lostListeners: command.lostListeners }
        return done
      case 'application-version':
      case 'instances':
      case 'repair':
      case 'copy-instance':
      case 'compare-instances': {
        if (tables.version < (command.op === 'copy-instance' ? since.inheritedFindings : since.instances))
          return invalid
        const changed = withCommand(tables.application, command, tables.now)
        tables.application = changed ?? tables.application
        return changed === null ? outdated : done
      }
      default:
        if (tables.version < since.jobTransactions && needsJobTransactions(command)) return invalid
        if (tables.version < since.messages && needsMessages(command)) return invalid
        return tables.version < versionOf(command) ? invalid : applyToTables(tables, this.#traced(command, entry))
    }
  }

  /**
   * Adds the request's trace context to the command. Clients with numbered keys add the context to their jobs
   * themselves, because one of their requests may mix several traces.
   */
  #traced(command: TableCommand, { key, traceparent }: Entry): TableCommand {
    if (traceparent === null || this.version < since.jobTraces || (key !== null && this.isNumbered(key))) return command
    return withTrace(command, traceparent)
  }

  #deletePrefix(prefix: string): StoreResult {
    const keys: string[] = []
    for (const { key } of this.list(prefix, null)) {
      if (keys.length === maxDeletedKeys) return tooManyMatches
      keys.push(key)
    }
    for (const key of keys) this.#tables.delete(key)
    return { ok: true, deleted: keys.length }
  }

  /** Returns null when the condition holds. */
  #checkCondition(key: string, ifModifiedIndex: number | null): StoreResult | null {
    if (ifModifiedIndex === null) return null
    const modifiedIndex = this.get(key)?.modifiedIndex ?? 0
    return modifiedIndex === ifModifiedIndex ? null : { ok: false, code: 'condition-failed', modifiedIndex }
  }
}
