// Applies committed entries to the store, at commit and after a start. A snapshot provides the state from before the
// log. Reads, delivery and the leader's appends wait for the store. Votes and acknowledgements do not.

import { ApplyError, exitCodes, FatalError, InvalidSnapshotError } from '../../base/errors.ts'
import { assert } from '../../raft/assert.ts'
import type { Entry } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { parseStoreCommand } from '../../store/command.ts'
import { decodeStore } from '../../store/snapshot.ts'
import { Store, type StoreResult } from '../../store/store.ts'
import type { CoreWith } from '../shared/core.ts'
import type { Service } from '../shared/service.ts'
import type { Readers } from './readers.ts'
import type { StoreDigests } from './store-digests.ts'

type Uses = CoreWith<
  'beginning' | 'fail' | 'guard' | 'loadedKept' | 'nextTurn' | 'readLog' | 'schedule' | 'state' | 'store',
  'clock' | 'observer' | 'storage'
>

/** Applying more entries in one turn would block the event loop for longer than 5 ms. */
const maxEntriesInTurn = 1000
/** A small entry can take long, such as new data for a job with 100,000 steps. One batch may bring thousands. */
const maxTurnMs = 50
const maxReadBytes = 256 * 1024

interface Neighbours {
  readonly readers: Readers
  readonly services: readonly Service[]
  readonly digests: StoreDigests
  readonly ownResults: { skipped(index: number): void }
}

export class StoreApplier {
  readonly #core: Uses
  readonly #neighbours: Neighbours
  #commitIndex = 0
  /** Counts the snapshots that replaced the log. Work from before the latest one is discarded. */
  #generation = 0
  #loading: Promise<void> | null = null
  #isReading = false
  /** Committed entries that were too many for one turn. The log may drop them from memory before their turn comes. */
  #backlog: readonly Entry[] = []
  /** What is committed, and waits for `applyPostponed`. */
  #postponed: { readonly commitIndex: number; readonly entries: readonly Entry[] } | null = null
  /** The node has stopped: releases everything that waits for a snapshot. */
  stop: () => void = () => {}
  readonly #stopped = new Promise<void>((resolve) => {
    this.stop = resolve
  })

  constructor(core: Uses, neighbours: Neighbours) {
    this.#core = core
    this.#neighbours = neighbours
  }

  /** Resolves when no snapshot is being installed or loaded. */
  async loaded(): Promise<void> {
    while (this.#loading !== null && !this.#isStopped)
      await Promise.race([this.#loading, this.#stopped]).catch(() => {})
  }

  /** Loads the store from the newest snapshot. The log must contain all entries after it. */
  async load(): Promise<void> {
    const { storage, digest } = this.#core.options
    const generation = this.#generation
    const stored = await storage.openSnapshot()
    if (stored === null) return
    const { metadata } = stored
    try {
      const contents = await decodeStore(stored.store(), metadata, this.#core.nextTurn)
      const kept = this.#core.beginning.isEmpty || this.#isStopped ? null : await storage.keptCommands()
      if (this.#generation !== generation) return
      this.#core.loadedKept = kept
      this.#core.store = new Store(digest, contents)
      this.#checkVersion()
      this.#tellActions(0)
    } catch (error) {
      throw error instanceof InvalidSnapshotError ? unusable(metadata, error) : error
    } finally {
      await stored.close()
    }
  }

  get hasPostponed(): boolean {
    return this.#postponed !== null
  }

  /** Whether further entries should not be postponed, because they would be too many for one turn. */
  get hasManyPostponed(): boolean {
    return (this.#postponed?.entries.length ?? 0) >= maxEntriesInTurn / 4
  }

  /**
   * Everything through this index is committed. `entries` are the last of these entries, in order. They wait for
   * `applyPostponed`.
   */
  postpone(commitIndex: number, entries: readonly Entry[]): void {
    const before = this.#postponed
    const follows = before !== null && entries[0]?.index === before.commitIndex + 1
    this.#postponed = { commitIndex, entries: follows ? [...before.entries, ...entries] : entries }
  }

  applyPostponed(): void {
    if (this.#postponed === null) return
    const { commitIndex, entries } = this.#postponed
    this.#postponed = null
    this.#commitIndex = commitIndex
    const isNext = this.#loading === null && !this.#isReading && entries[0]?.index === this.#core.store.appliedIndex + 1
    if (isNext && entries.length <= maxEntriesInTurn) {
      // What is left waits for the next turn, because the read would begin with it at once.
      if (!this.#apply(entries)) this.#follow(this.#core.nextTurn())
    } else {
      if (isNext) this.#backlog = entries
      this.#follow()
    }
  }

  /** A snapshot through `index` replaces the log. It is on disk when `durable` resolves. */
  install(index: number, durable: Promise<void>): void {
    this.#commitIndex = index
    this.#generation++
    this.#backlog = []
    this.#postponed = null
    const generation = this.#generation
    const isCurrent = () => this.#generation === generation && !this.#isStopped
    this.#loading = durable.then(async () => {
      if (!isCurrent()) return
      await this.load()
      if (!isCurrent()) return
      this.#loading = null
      this.#core.guard(() => {
        for (const service of this.#neighbours.services) service.storeReplaced?.()
        this.#neighbours.readers.storeInstalled()
      })
      this.#follow()
    })
    this.#loading.catch((error: unknown) => {
      this.#core.fail(error)
    })
  }

  get #isStopped(): boolean {
    return this.#core.state === 'stopped'
  }

  #follow(after?: Promise<void>): void {
    if (this.#isStopped || this.#isReading || this.#loading !== null) return
    if (this.#core.store.appliedIndex >= this.#commitIndex) return
    this.#isReading = true
    this.#read(after).then(
      () => {
        this.#isReading = false
        this.#follow()
      },
      (error: unknown) => {
        this.#core.fail(error)
      },
    )
  }

  async #read(after?: Promise<void>): Promise<void> {
    const generation = this.#generation
    if (after !== undefined) await after
    if (this.#isStopped || this.#generation !== generation) return
    while (this.#core.store.appliedIndex < this.#commitIndex) {
      const from = this.#core.store.appliedIndex + 1
      const through = Math.min(this.#commitIndex, from + maxEntriesInTurn - 1)
      const entries = await (this.#takeBacklog() ?? this.#core.readLog(from, through, maxReadBytes))
      if (this.#isStopped || this.#generation !== generation) return
      // The log is compacted only up to a snapshot, and a snapshot never includes more than the store has applied.
      assert(entries[0]?.index === from, () => `The committed entry ${from} is not in the log`)
      this.#apply(entries)
      // The entries may have brought an earlier deadline, and the next read may take long.
      this.#core.schedule()
      await this.#core.nextTurn()
      if (this.#isStopped || this.#generation !== generation) return
    }
  }

  #takeBacklog(): readonly Entry[] | null {
    const backlog = this.#backlog
    this.#backlog = backlog.slice(maxEntriesInTurn)
    return backlog.length === 0 ? null : backlog.slice(0, maxEntriesInTurn)
  }

  /** A release that is too old may not understand what follows, and its store would differ from the others. */
  #checkVersion(): void {
    const { version } = this.#core.options
    if (this.#core.store.version > version) throw tooOld(this.#core.store.version, version)
  }

  #tellActions(afterIndex: number): void {
    const lines = this.#core.store.audit.endedAfter(afterIndex)
    if (lines.length > 0) this.#core.options.observer.event({ type: 'audit', lines })
  }

  /** Returns false when the time of a turn was too short. The other entries are then in the backlog. */
  #apply(given: readonly Entry[]): boolean {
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
    const results: ReturnType<typeof applyOne>[] = []
    for (const entry of given) {
      results.push(applyOne(entry))
      if (entry.kind === 'store' && options.clock.monotonicMs() > untilMs) break
    }
    const entries = results.length === given.length ? given : given.slice(0, results.length)
    if (entries !== given) this.#backlog = [...given.slice(results.length), ...this.#backlog]
    this.#checkVersion()
    this.#tellActions(before)
    this.#core.guard(() => {
      for (const service of services) service.afterApply(entries)
      readers.storeApplied(entries, results)
    })
    return entries === given
  }
}

function applyTo(store: Store, entry: Entry): StoreResult | null {
  try {
    return store.apply(entry)
  } catch (error) {
    const { index, term, kind } = entry
    throw new ApplyError({ index, term, kind, op: operationOf(entry) }, error)
  }
}

/** The parser accepts only known operations, so the result is never text of a user. */
function operationOf({ kind, payload }: Entry): string | null {
  try {
    return kind === 'store' ? (parseStoreCommand(payload)?.op ?? null) : null
  } catch {
    // The parser itself may be what has failed.
    return null
  }
}

function tooOld(needed: number, supported: number): FatalError {
  const problem = `the cluster uses version ${needed}, and this release supports versions up to ${supported}`
  return new FatalError(exitCodes.dataError, `Cannot run: ${problem}. Install the release of the other members.`)
}

function unusable({ lastIncluded }: SnapshotMetadata, cause: InvalidSnapshotError): FatalError {
  const remedy = 'Let the node join again with `raft-sidecar reset`, or restore a backup with --replace.'
  const message = `Cannot use the snapshot at ${lastIncluded.index}: ${cause.message} ${remedy}`
  return new FatalError(exitCodes.dataError, message, { cause })
}
