// Applies committed entries to the store, at commit and after a start. A snapshot provides the state from before the
// log. Reads, delivery and the leader's appends wait for the store. Votes and acknowledgements do not.

import { ApplyError, exitCodes, FatalError, InvalidSnapshotError } from '../../base/errors.ts'
import { assert } from '../../raft/assert.ts'
import type { Entry } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { parseStoreCommand } from '../../store/command.ts'
import type { ListenerRecord } from '../../store/listeners.ts'
import { decodeStore, findListeners } from '../../store/snapshot.ts'
import { Store, type StoreResult } from '../../store/store.ts'
import type { Tables } from '../../store/tables.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Service } from '../shared/service.ts'
import type { Readers } from './readers.ts'
import type { StoreDigests } from './store-digests.ts'

type Uses = CoreWith<
  | 'beginning'
  | 'fail'
  | 'guard'
  | 'loadedKept'
  | 'nextTurn'
  | 'readLog'
  | 'restoredListeners'
  | 'schedule'
  | 'state'
  | 'store',
  'clock' | 'observer' | 'storage'
>

/** Most entries that are applied in one turn of the event loop. More would block it for longer than 5 ms. */
const maxEntriesInTurn = 1000
/**
 * Time limit for applying entries in one turn of the event loop. Even a small entry can be slow, such as new data for a
 * job with 100,000 steps.
 */
const maxTurnMs = 50
/** Limit for the bytes of work in one turn. The time limit misses what follows the entries, such as sending jobs. */
const maxTurnBytes = 4 * 1024 * 1024
const maxReadBytes = 256 * 1024

interface Neighbours {
  readonly readers: Readers
  readonly services: readonly Service[]
  readonly digests: StoreDigests
  readonly ownResults: { skipped(index: number): void }
}

/**
 * The state in which entries are applied over several event loop turns, because they are many, slow, or only on disk.
 */
interface Reading {
  readonly name: 'reading'
  /** Committed entries that did not fit into one event loop turn. The log may drop them from memory meanwhile. */
  backlog: readonly Entry[]
}

type State =
  /** The store has applied everything that is committed, except for postponed entries. */
  | { readonly name: 'idle' }
  | Reading
  /** The leader's snapshot is being saved and loaded. `hasOldRead`: a read from before the snapshot has not ended. */
  | { readonly name: 'installing'; readonly loaded: Promise<void>; readonly hasOldRead: boolean }
  /** The snapshot is loaded, but a log read from before it is still running. That read's entries are discarded. */
  | { readonly name: 'discarding' }

const successors: Readonly<Record<State['name'], readonly State['name'][]>> = {
  idle: ['reading', 'installing'],
  reading: ['idle', 'installing'],
  installing: ['idle', 'installing', 'discarding'],
  discarding: ['idle', 'installing'],
}

/** Applies committed entries to the store, and loads the store from snapshots. */
export class StoreApplier {
  readonly #core: Uses
  readonly #neighbours: Neighbours
  #state: State = { name: 'idle' }
  /** The index that the store must reach. It does not include the postponed entries. */
  #commitIndex = 0
  /** Committed entries that wait for `applyPostponed`. They can arrive in every state. */
  #postponed: { readonly commitIndex: number; readonly entries: readonly Entry[] } | null = null
  /** Set while the limits of this turn of the event loop are used up. It resolves in the next turn. */
  #pause: Promise<void> | undefined
  readonly #stopped = Promise.withResolvers<void>()
  /** Call it when the node has stopped. It releases the callers of `loaded`. */
  readonly stop = this.#stopped.resolve

  constructor(core: Uses, neighbours: Neighbours) {
    this.#core = core
    this.#neighbours = neighbours
  }

  /** Resolves when no snapshot is being installed or loaded. */
  async loaded(): Promise<void> {
    while (this.#state.name === 'installing' && !this.#isStopped)
      await Promise.race([this.#state.loaded, this.#stopped.promise]).catch(() => {})
  }

  async #readRestoredListeners(): Promise<ListenerRecord | null> {
    const first = await this.#core.options.storage.openFirstSnapshot()
    return first && (await findListeners(first.store()).finally(() => first.close()))
  }

  /**
   * Loads the store from the newest snapshot. The log must contain all entries after it. `isReplaced` says whether a
   * newer snapshot has arrived meanwhile, which cannot happen before the node runs. `decoded` is the store of a
   * snapshot that this node has just received.
   */
  async load(isReplaced = () => false, decoded: Tables | null = null): Promise<void> {
    const { storage, digest } = this.#core.options
    const stored = await storage.openSnapshot()
    if (stored === null) return
    const { metadata } = stored
    try {
      const isDecoded = decoded?.now.index === metadata.lastIncluded.index
      const contents = isDecoded ? decoded : await decodeStore(stored.store(), metadata, this.#core.nextTurn)
      const kept = this.#core.beginning.isEmpty || this.#isStopped ? null : await storage.keptCommands()
      const needsRecord = kept === null && !this.#core.beginning.isEmpty && contents.listeners.members.length > 0
      if (metadata.lastIncluded.index === this.#core.beginning.index)
        this.#core.restoredListeners = { ...contents.listeners }
      else if (needsRecord && !this.#isStopped) this.#core.restoredListeners ??= await this.#readRestoredListeners()
      if (isReplaced()) return
      this.#core.loadedKept = kept
      this.#core.store = new Store(digest, contents)
      this.#checkVersion()
      this.#reportAuditLines(0)
    } catch (error) {
      throw error instanceof InvalidSnapshotError ? unusable(metadata, error) : error
    } finally {
      await stored.close()
    }
  }

  /** Whether committed entries wait for `applyPostponed` to apply them to the store. */
  get hasPostponed(): boolean {
    return this.#postponed !== null
  }

  /** Whether so many entries wait for `applyPostponed` that no more should be added: they must fit into one turn. */
  get hasManyPostponed(): boolean {
    return (this.#postponed?.entries.length ?? 0) >= maxEntriesInTurn / 4
  }

  /** Queues committed entries for `applyPostponed`. `entries` are the last entries through `commitIndex`, in order. */
  postpone(commitIndex: number, entries: readonly Entry[]): void {
    const before = this.#postponed
    const follows = before !== null && entries[0]?.index === before.commitIndex + 1
    this.#postponed = { commitIndex, entries: follows ? [...before.entries, ...entries] : entries }
  }

  /** Applies the postponed entries now if they are next and fit into this turn. Otherwise they follow later. */
  applyPostponed(): void {
    if (this.#postponed === null) return
    const { commitIndex, entries } = this.#postponed
    this.#postponed = null
    this.#commitIndex = commitIndex
    if (this.#state.name !== 'idle') return
    if (entries[0]?.index !== this.#core.store.appliedIndex + 1) this.#readIfBehind()
    else if (entries.length > maxEntriesInTurn || this.#pause !== undefined) this.#readIfBehind(entries)
    else {
      const left = this.#apply(entries)
      if (left.length > 0) this.#readIfBehind(left)
    }
  }

  /** Loads the store from the leader's snapshot through `index`, once `durable` says that the snapshot is on disk. */
  install(index: number, durable: Promise<void>, decoded: Tables | null = null): void {
    this.#commitIndex = index
    this.#postponed = null
    const isReplaced = () => this.#state.name !== 'installing' || this.#state.loaded !== loaded
    const loaded: Promise<void> = durable.then(async () => {
      if (isReplaced() || this.#isStopped) return
      await this.load(isReplaced, decoded)
      if (isReplaced() || this.#isStopped) return
      this.#become({ name: this.#hasRead ? 'discarding' : 'idle' })
      this.#core.guard(() => {
        for (const service of this.#neighbours.services) service.storeReplaced?.()
        this.#neighbours.readers.storeInstalled()
      })
      this.#readIfBehind()
    })
    loaded.catch((error: unknown) => this.#core.fail(error))
    this.#become({ name: 'installing', loaded, hasOldRead: this.#hasRead })
  }

  /** Changes the applier's state, and asserts that the transition is allowed. */
  #become(next: State): void {
    const { name } = this.#state
    assert(successors[name].includes(next.name), () => `The store's applier cannot go from ${name} to ${next.name}`)
    this.#state = next
  }

  /** Whether `#read` is running. It never runs twice at the same time. */
  get #hasRead(): boolean {
    return this.#state.name === 'installing' ? this.#state.hasOldRead : this.#state.name !== 'idle'
  }

  get #isStopped(): boolean {
    return this.#core.state === 'stopped'
  }

  /** Starts applying entries if the store is behind. `backlog`: the next entries, if known. */
  #readIfBehind(backlog: readonly Entry[] = []): void {
    if (this.#isStopped || this.#state.name !== 'idle') return
    if (this.#core.store.appliedIndex >= this.#commitIndex) return
    const reading: Reading = { name: 'reading', backlog }
    this.#become(reading)
    this.#read(reading).then(
      () => this.#core.guard(() => this.#readEnded()),
      (error: unknown) => this.#core.fail(error),
    )
  }

  /** Leaves the reading state after `#read` has ended, and reads again if the store is still behind. */
  #readEnded(): void {
    this.#become(this.#state.name === 'installing' ? { ...this.#state, hasOldRead: false } : { name: 'idle' })
    this.#readIfBehind()
  }

  /** Applies entries until the store has reached the commit index, a snapshot arrives, or the node stops. */
  async #read(reading: Reading): Promise<void> {
    const isCurrent = () => this.#state === reading && !this.#isStopped
    if (this.#pause !== undefined) await this.#pause
    while (isCurrent() && this.#core.store.appliedIndex < this.#commitIndex) {
      const from = this.#core.store.appliedIndex + 1
      const through = Math.min(this.#commitIndex, from + maxEntriesInTurn - 1)
      const entries = await (takeBacklog(reading) ?? this.#core.readLog(from, through, maxReadBytes))
      if (!isCurrent()) return
      // The log is compacted only up to a snapshot, and a snapshot never includes more than the store has applied.
      assert(entries[0]?.index === from, () => `The committed entry ${from} is not in the log`)
      const left = this.#apply(entries)
      if (left.length > 0) reading.backlog = [...left, ...reading.backlog]
      // Wake the node's loop now: the applied entries may have added an earlier deadline, and the next log read may be
      // slow.
      this.#core.schedule()
      await (this.#pause ?? this.#core.nextTurn())
    }
  }

  /**
   * Throws if the cluster version is newer than this release supports, because this node's store would then diverge.
   */
  #checkVersion(): void {
    const { version } = this.#core.options
    if (this.#core.store.version > version) throw tooOld(this.#core.store.version, version)
  }

  /** Passes the store's audit lines that were completed after this index to the observer. */
  #reportAuditLines(afterIndex: number): void {
    const lines = this.#core.store.audit.endedAfter(afterIndex)
    if (lines.length > 0) this.#core.options.observer.event({ type: 'audit', lines })
  }

  /** Applies entries until the time or the bytes of one turn are used up. Returns the entries that are left. */
  #apply(given: readonly Entry[]): readonly Entry[] {
    const { store, options } = this.#core
    const { readers, services, digests, ownResults } = this.#neighbours
    for (const service of services) service.beforeApply?.(given)
    const before = store.appliedIndex
    const applyOne = (entry: Entry) => {
      const result = applyTo(store, entry)
      digests.applied(entry, result)
      if (result !== null && 'skippedIndex' in result) ownResults.skipped(result.skippedIndex)
      return result
    }
    const untilMs = options.clock.monotonicMs() + maxTurnMs
    const untilBytes = store.queues.workBytes + maxTurnBytes
    const results: ReturnType<typeof applyOne>[] = []
    for (const entry of given) {
      results.push(applyOne(entry))
      if (entry.kind !== 'store') continue
      if (store.queues.workBytes < untilBytes && options.clock.monotonicMs() <= untilMs) continue
      this.#pause = this.#core.nextTurn().then(() => {
        this.#pause = undefined
      })
      break
    }
    const entries = results.length === given.length ? given : given.slice(0, results.length)
    this.#checkVersion()
    this.#reportAuditLines(before)
    this.#core.guard(() => {
      for (const service of services) service.afterApply(entries)
      readers.storeApplied(entries, results)
    })
    return given.slice(entries.length)
  }
}

/** Removes and returns the entries for one turn. Null when the backlog is empty. */
function takeBacklog(reading: Reading): readonly Entry[] | null {
  const { backlog } = reading
  reading.backlog = backlog.slice(maxEntriesInTurn)
  return backlog.length === 0 ? null : backlog.slice(0, maxEntriesInTurn)
}

/** Applies the entry to the store. Wraps any exception in a fatal ApplyError that identifies the entry. */
function applyTo(store: Store, entry: Entry): StoreResult | null {
  try {
    return store.apply(entry)
  } catch (error) {
    const { index, term, kind } = entry
    throw new ApplyError({ index, term, kind, op: operationOf(entry) }, error)
  }
}

/** Returns the entry's store operation, or null. Only known operations parse, so the result never holds user text. */
function operationOf({ kind, payload }: Entry): string | null {
  try {
    return kind === 'store' ? (parseStoreCommand(payload)?.op ?? null) : null
  } catch {
    // The parser itself may be what has failed.
    return null
  }
}

/** Returns the fatal error for a release that does not support the cluster version. */
function tooOld(needed: number, supported: number): FatalError {
  const problem = `the cluster uses version ${needed}, and this release supports versions up to ${supported}`
  return new FatalError(exitCodes.dataError, `Cannot run: ${problem}. Install the release of the other members.`)
}

/** Returns the fatal error for a snapshot from which the store cannot be loaded. */
function unusable({ lastIncluded }: SnapshotMetadata, cause: InvalidSnapshotError): FatalError {
  const remedy = 'Let the node join again with `raft-sidecar reset`, or restore a backup with --replace.'
  const message = `Cannot use the snapshot at ${lastIncluded.index}: ${cause.message} ${remedy}`
  return new FatalError(exitCodes.dataError, message, { cause })
}
