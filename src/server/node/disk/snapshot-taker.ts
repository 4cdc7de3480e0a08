// Decides when this node takes snapshots: after a number of entries or bytes, after an upgrade of the application's
// state, on request, and immediately when the disk is full. It takes one snapshot at a time, and pauses between
// snapshots, so that the disk has time for other work. It also decides which entries the log must keep.

import { FatalError, messageOf, SnapshotError, StorageFullError } from '../../base/errors.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { Entry } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { encodeStore } from '../../store/snapshot.ts'
import type { SnapshotTurn } from '../contract.ts'
import type { Events } from '../members/events.ts'
import type { SnapshotFile } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'
import { type Duty, never } from '../shared/duty.ts'
import { whyNoSnapshotIsTaken } from '../shared/gate.ts'
import { type Uses as BackupUses, hasAllCommands } from './command-backup.ts'
import { compactionTarget, thresholdBytes } from './log-limits.ts'
import { ReusablePart } from './reusable-part.ts'
import type { SnapshotTurns } from './snapshot-turns.ts'
import { viewOf } from './snapshots.ts'

type Uses = CoreWith<
  'beginning' | 'enqueue' | 'fail' | 'gate' | 'kept' | 'nextTurn' | 'raft' | 'state' | 'store',
  'clock' | 'delivery' | 'listener' | 'observer' | 'storage' | 'transport'
> &
  BackupUses

/**
 * A snapshot above this size waits until the log has grown by its size. Otherwise a large store would be written again
 * for a few entries.
 */
const smallBytes = 64 * 1024
/**
 * The pause after a snapshot is this many times as long as the snapshot took. So snapshots take at most a fifth of the
 * time.
 */
const restFactor = 4
/**
 * Parameters of a longer pause after a quick snapshot. Without this pause, a busy node would take several snapshots per
 * second, and lose a quarter of its write throughput. The pause lasts at most `maxMs`. It delays no snapshot while the
 * log grows more slowly than `entriesPerMs`.
 */
const longRest = { factor: 40, maxMs: 2000, entriesPerMs: 2.5 }
/**
 * Longest pause between snapshots. The pause grows with a snapshot's duration, which a suspended machine or a hung
 * application inflates.
 */
const maxRestMs = 60 * 60 * 1000
/**
 * After a failed snapshot, the next attempt waits for new entries: this fraction of the count or size that triggers a
 * snapshot. On a full disk, there may be no new entries, so the attempt waits only for `retryMs`.
 */
const retryShare = 0.1
const retryMs = 1000
/**
 * Delay before a failed snapshot after an application upgrade is retried. It needs no new entries: the cluster may be
 * idle.
 */
const retryAfterUpgradeMs = 15_000
/** Delay before the snapshot for an erasure is retried. `snapshot --erase` waits a little longer before it gives up. */
const retryErasureMs = 3000
/**
 * On a full disk, a snapshot waits only this long for the application's state, because the part that is already written
 * takes up space.
 */
const patienceOnFullDiskMs = 1000
const logPollMs = 10
/** How often a requested snapshot polls for a disk sync in progress before it gives up: half a minute in total. */
const maxSyncPolls = 30_000 / logPollMs

const entryUnsaved = 'this entry is not on disk yet. Try again'

type Cause = 'due' | 'request' | 'backup'

interface Wait {
  readonly sinceMs: number
  readonly giveUp: (error: SnapshotError) => void
}

/** Takes this node's snapshots, one at a time: when they are due, and on request. */
export class SnapshotTaker implements Duty {
  readonly runsOn = 'every node'
  readonly #core: Uses
  readonly #events: Events
  #taking: Promise<SnapshotFile> | null = null
  /** After a failed attempt, the next one waits until the store has applied this index. */
  #notBefore = 0
  /** After a failed attempt, a snapshot is not due by size until `#logBytes` has reached this value. */
  #notBeforeBytes = 0
  #restUntilMs = Number.NEGATIVE_INFINITY
  /** When the pause between snapshots ends early, if the new entries are large enough to trigger a snapshot. */
  #shortRestUntilMs = Number.POSITIVE_INFINITY
  #startedMs = 0
  #requiredIndex = 0
  /** Size of the entries that were applied since the newest snapshot of this node began. */
  #logBytes = 0
  /** When the snapshot began to wait for the application's state, and how to cancel that wait. Otherwise null. */
  #wait: Wait | null = null
  #problem: string | null = null
  readonly #turns: SnapshotTurns
  readonly #reusable: ReusablePart
  /** Whether the application has answered, since this node started, that it has no snapshot hook. */
  #isHookMissing = false

  constructor(core: Uses, events: Events, turns: SnapshotTurns) {
    this.#core = core
    this.#events = events
    this.#turns = turns
    this.#reusable = new ReusablePart(core)
  }

  /** Whether this node takes a snapshot or waits to take one. Voters exchange this to take snapshots one at a time. */
  get turn(): SnapshotTurn | null {
    return this.#turns.report(this.#taking !== null)
  }

  /** What a backup of the newest snapshot lacks, as a sentence. Null when it lacks nothing. */
  get lack(): string | null {
    if (!this.#lacksApplicationState || hasAllCommands(this.#core)) return null
    if (!this.#isHookMissing)
      return 'The newest snapshot does not hold the state of the application. The node asks for that state after the next write'
    return 'Snapshots and backups do not hold the state of the application, because it has no snapshot hook, and this node does not have all its commands: add the hook, or back up the application separately'
  }

  /** Whether this node has an application, but the newest snapshot does not hold its state. */
  get #lacksApplicationState(): boolean {
    const { beginning, options } = this.#core
    // The snapshot with which the cluster began may be empty, so a missing state is not reported for it.
    return options.delivery !== null && this.#newestIndex > beginning.index && !this.#hasState
  }

  /**
   * Whether the newest snapshot has the application's state. The first snapshot after a restore may hold only the old
   * cluster's commands.
   */
  get #hasState(): boolean {
    return this.#core.options.storage.hasApplicationState && !this.#hasOnlyCommands
  }

  /** Whether the newest snapshot is a restored cluster's first, and holds old commands but no application state. */
  get #hasOnlyCommands(): boolean {
    const { kept, beginning } = this.#core
    return kept?.statePosition === null && this.#newestIndex === beginning.index
  }

  /**
   * Why no snapshot is taken although one is due, as a sentence. Null when none is due, or when the last attempt did
   * not fail.
   */
  get problem(): string | null {
    const { store, options } = this.#core
    const newEntries = store.appliedIndex - this.#newestIndex
    const isDue =
      newEntries >= options.snapshots.threshold || (newEntries > 0 && this.#logBytes >= thresholdBytes(options))
    return isDue ? this.#problem : null
  }

  /** Counts entries that the store has applied. */
  count(entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.#logBytes += entry.record.length
      this.#reusable.applied(entry)
    }
  }

  /** Why the last automatic snapshot has failed. Null after a success. */
  get failure(): string | null {
    return this.#problem
  }

  /** Requests a snapshot through `index`, so that the log files with deleted data can be erased. 0 withdraws that. */
  requireThrough(index: number): void {
    // On a new request, forget the last snapshot failure: the operator may have fixed its cause.
    if (index > this.#requiredIndex) this.#problem = null
    this.#requiredIndex = index
  }

  /** Returns the monotonic time at which the next snapshot may begin, or Infinity while none is due. */
  dueMs(): number {
    const { raft, store } = this.#core
    if (this.#hasLostFile) return never
    if (raft.log.durableIndex < Math.max(store.erasureIndex, this.#requiredIndex)) return never
    if (this.#taking === null && this.#requiredIndex > this.#newestIndex && this.#requiredIndex <= store.appliedIndex)
      return this.#problem === null ? this.#startedMs : Math.max(this.#restUntilMs, this.#startedMs + retryErasureMs)
    if (this.#taking !== null || store.appliedIndex < this.#dueIndex) return never
    return this.#isDueByBytes ? Math.min(this.#restUntilMs, this.#shortRestUntilMs) : this.#restUntilMs
  }

  /** Whether the entries since the last snapshot are large enough in total to trigger the next snapshot. */
  get #isDueByBytes(): boolean {
    return this.#logBytes >= Math.max(thresholdBytes(this.#core.options), this.#notBeforeBytes)
  }

  /** Takes a snapshot when one is due. */
  tick(): void {
    const { storage, clock, observer } = this.#core.options
    const nowMs = clock.monotonicMs()
    if (storage.isFull) this.#cancelSlowSnapshot(nowMs)
    const isDue = nowMs >= this.dueMs()
    if (isDue && !storage.isFull && !this.#turns.ask(nowMs)) return
    this.#turns.leave()
    if (!isDue) return
    this.#begin('due').catch((error: unknown) => {
      const reason = messageOf(error)
      this.#problem = reason
      observer.event({ type: 'snapshotSkipped', reason })
    })
  }

  /** The index that the store must have applied before the next automatic snapshot is due. */
  get #dueIndex(): number {
    const { storage, snapshots, delivery } = this.#core.options
    if (storage.isFull) return this.#newestIndex + 1
    if (this.#isDueAfterUpgrade || this.#isDueByBytes) return this.#newestIndex + 1
    // If the newest snapshot lacks the application's state, take another without waiting for the threshold. A recovered
    // cluster's first snapshot may hold only old commands. It is replaced too once the application has applied past it.
    const isAfterKept = this.#hasOnlyCommands && (delivery?.appliedIndex ?? 0) > this.#newestIndex
    const mayAsk = (this.#lacksApplicationState || isAfterKept) && !this.#isHookMissing && delivery?.blocked === null
    if (mayAsk && this.#applicationDifference() === null) return Math.max(this.#newestIndex + 1, this.#notBefore)
    const isLogSmall = this.#logBytes + smallBytes < (storage.newestSnapshot?.sizeBytes ?? 0)
    return isLogSmall ? Number.POSITIVE_INFINITY : Math.max(this.#newestIndex + snapshots.threshold, this.#notBefore)
  }

  /**
   * Whether an application upgrade makes a snapshot due. Until that snapshot exists, a restarted application replays
   * commands from before the upgrade, and needs its old code for them.
   */
  get #isDueAfterUpgrade(): boolean {
    const { store, options } = this.#core
    const { delivery, clock } = options
    const reported = delivery?.instance.report?.upgradedAt
    // Require a snapshot later than the cluster's first. After `restore --until`, the first snapshot may still hold
    // commands from before the application's upgrade.
    const upgradedAt = reported === undefined ? 0 : Math.max(reported, this.#core.beginning.index + 1)
    if (upgradedAt <= this.#newestIndex || upgradedAt > store.appliedIndex || delivery?.blocked !== null) return false
    return this.#problem === null || clock.monotonicMs() - this.#startedMs >= retryAfterUpgradeMs
  }

  /** Ends the pause between snapshots. Call it when the disk has become full, so that the log can be compacted soon. */
  hurry(): void {
    this.#restUntilMs = Number.NEGATIVE_INFINITY
  }

  /** Takes a snapshot of everything that the store has applied now. Rejects with SnapshotError. */
  async take({ isBackup = false } = {}): Promise<SnapshotFile> {
    const wanted = this.#core.store.appliedIndex
    const { accidents } = this.#core.options.storage
    // The newest snapshot may have been shortened since its last check.
    if (accidents) await accidents.checkAll()
    for (let polls = 0; ;) {
      this.#mustGoOn()
      const { newestSnapshot, isNewestSnapshotDestroyed } = this.#core.options.storage
      if (newestSnapshot !== null && newestSnapshot.lastIncluded.index >= wanted && !isNewestSnapshotDestroyed)
        return newestSnapshot
      // Wait for the snapshot in progress, and then check again: that snapshot may end before the wanted index.
      if (this.#taking !== null) await this.#taking.catch(() => {})
      else if (this.#unsaved !== null && this.#mayWaitForSync(polls++)) await this.#pause()
      else return await this.#begin(isBackup ? 'backup' : 'request')
    }
  }

  /** Resolves when the snapshot in progress has ended. */
  async finished(): Promise<void> {
    await this.#taking?.catch(() => {})
  }

  /**
   * First entry that must stay in the log. Until a snapshot holds the application's state, only the log can rebuild
   * that state.
   */
  get neededFrom(): number {
    return this.#core.options.delivery === null || this.#hasState ? Number.POSITIVE_INFINITY : 1
  }

  /** Metadata for a snapshot through the store's last entry. Throws SnapshotError when none can be taken there. */
  #describe(index: number): SnapshotMetadata {
    const { log } = this.#core.raft
    const term = log.termAt(index)
    const refused = (why: string) => refusal(index, why)
    const difference = this.#applicationDifference()
    if (difference !== null) throw refused(difference)
    if (this.#core.gate.orderedSnapshot !== null) throw refused(whyNoSnapshotIsTaken)
    if (term === null) throw refused('a snapshot from the leader has replaced this entry')
    if (this.#unsaved !== null) throw refused(`${this.#unsaved} is not on disk yet. Try again`)
    const history = log.historyThrough(index)
    // A restore takes this timestamp as the time up to which a backup is complete, so it must not be a later entry's.
    const times = { ...log.lastTimes, timestampMs: this.#core.store.now.timestampMs || log.lastTimes.timestampMs }
    return { lastIncluded: { index, term }, ...times, configuration: log.configurationAt(index), history }
  }

  /** Names what must still be saved before a snapshot may begin. Null when nothing is missing. */
  get #unsaved(): string | null {
    const { log, durableTerm, currentTerm } = this.#core.raft
    if (this.#hasLostFile) return null
    // Wait until the current term is durable, because its leader may have replaced entries that this node had
    // acknowledged. After a crash, this node would otherwise report the older term with a log that ends at the
    // snapshot. Other nodes would conclude that it has lost data.
    if (durableTerm < currentTerm) return `term ${currentTerm}`
    // Wait until the erasure's entry is durable. Otherwise a restart could keep the log file with the data to erase.
    return log.durableIndex < this.#core.store.erasureIndex ? 'the erasure' : null
  }

  /**
   * Whether a snapshot at this index could lose the log while only the log can rebuild the application's state. After a
   * crash, the node discards a log whose durable part ends before the snapshot.
   */
  #wouldReplaceLog(index: number): boolean {
    return this.#core.raft.log.durableIndex < index && this.neededFrom <= index && !this.#hasLostFile
  }

  /**
   * Whether no save completes, because a file is lost. The memory of this node may then be the last copy, so a
   * requested snapshot does not wait for the log. No other snapshot is taken, because that would remove more files.
   */
  get #hasLostFile(): boolean {
    return Boolean(this.#core.options.storage.accidents?.lost)
  }

  /** Whether to keep polling for the log's disk sync: not after `maxSyncPolls` polls, and not on a full disk. */
  #mayWaitForSync(polls: number): boolean {
    return polls < maxSyncPolls && !this.#core.options.storage.isFull
  }

  /** Sleeps until the next poll of the log's durable index. Throws if the node has stopped. */
  async #pause(): Promise<void> {
    await new Promise<void>((resolve) => this.#core.options.clock.after(logPollMs, resolve))
    this.#mustGoOn()
  }

  /** Why the log is not compacted, as a sentence. Null when it is compacted, or need not be. */
  get compactionBlocked(): string | null {
    const { raft, options } = this.#core
    const difference = this.#applicationDifference()
    if (difference !== null) return `No snapshot is taken, because ${difference}`
    if (this.problem !== null) return this.problem
    const { base, lastIndex } = raft.log
    const snapshotIndex = options.storage.newestSnapshot?.lastIncluded.index ?? 0
    if (this.neededFrom > snapshotIndex || compactionTarget(options) <= base.index) return null
    const kept = `the log keeps all ${lastIndex - base.index} entries`
    if (!this.#isHookMissing) return `No snapshot holds the application yet. Until one does, ${kept}`
    return `The application offers no snapshots. So ${kept}, as the only copy of its state`
  }

  /**
   * Returns a sentence if some members have an application and others have none. Otherwise null. No snapshot may be
   * taken then, because the snapshot of a member without an application lacks the application's state.
   */
  #applicationDifference(): string | null {
    const { id, delivery, transport } = this.#core.options
    const other = transport.peers().find(({ hasApplication }) => hasApplication === (delivery === null))
    if (other === undefined) return null
    const [having, lacking] = delivery === null ? [other.id, id] : [id, other.id]
    return `${nodeName(having)} has an application and ${nodeName(lacking)} has none: set APP_URL on every member, or on none`
  }

  get #newestIndex(): number {
    return this.#core.options.storage.newestSnapshot?.lastIncluded.index ?? 0
  }

  /** Cancels a snapshot that has waited too long for the application's state. Called while the disk is full. */
  #cancelSlowSnapshot(nowMs: number): void {
    if (this.#wait === null || nowMs - this.#wait.sinceMs < patienceOnFullDiskMs) return
    // Do not count the wait for the application, which may have lasted hours, as part of the snapshot's duration. The
    // pause before the next snapshot grows with that duration.
    this.#startedMs = nowMs
    const sentence = 'Cannot take a snapshot: the disk is full, and the application has not caught up'
    this.#wait.giveUp(new SnapshotError('storage-full', sentence))
  }

  /** Starts a snapshot, and marks it as in progress until it ends. */
  #begin(cause: Cause): Promise<SnapshotFile> {
    this.#taking = this.#take(cause).finally(() => {
      this.#taking = null
    })
    return this.#taking
  }

  /** Takes one snapshot, reports it, and sets the pause before the next snapshot. */
  async #take(cause: Cause): Promise<SnapshotFile> {
    const { store, options } = this.#core
    const { clock, observer, snapshots } = options
    this.#startedMs = clock.monotonicMs()
    const { appliedIndex } = store
    const logBytes = this.#logBytes
    this.#notBefore = appliedIndex + Math.max(1, Math.ceil(snapshots.threshold * retryShare))
    this.#notBeforeBytes = logBytes + thresholdBytes(options) * retryShare
    this.#shortRestUntilMs = Number.POSITIVE_INFINITY
    try {
      if (appliedIndex === 0)
        throw new SnapshotError('snapshot-failed', `Cannot take a snapshot: ${this.#whyNothing()}`)
      const metadata = this.#describe(appliedIndex)
      if (cause === 'due' && this.#wouldReplaceLog(appliedIndex)) throw refusal(appliedIndex, entryUnsaved)
      const { inputs } = this.#reusable
      const file = await this.#write(metadata, cause === 'backup' && !this.#hasLostFile ? this.#reusable.take() : null)
      this.#reusable.taken(file, inputs)
      const durationMs = clock.monotonicMs() - this.#startedMs
      this.#restUntilMs = clock.monotonicMs() + this.#restMs(durationMs)
      // Shorten the pause for a snapshot that the size of the new entries triggers, or the log would exceed its byte
      // limit. A node without an application skips the pause, because it needs no time to apply commands.
      this.#shortRestUntilMs = clock.monotonicMs() + (options.delivery === null ? 0 : durationMs * restFactor)
      this.#problem = null
      this.#logBytes -= logBytes
      this.#notBeforeBytes = 0
      if (this.#core.state !== 'stopped') {
        this.#events.publish({ type: 'snapshot', snapshot: viewOf(file), installedFrom: null })
        this.#core.enqueue({ type: 'snapshotTaken', snapshot: metadata })
      }
      observer.event({ type: 'snapshotTaken', file, durationMs })
      return file
    } catch (error) {
      const nowMs = clock.monotonicMs()
      this.#restUntilMs = nowMs + Math.min(Math.max((nowMs - this.#startedMs) * restFactor, retryMs), maxRestMs)
      if (error instanceof FatalError) this.#core.fail(error)
      throw asSnapshotError(error)
    }
  }

  /** The pause after a snapshot that took this long. */
  #restMs(durationMs: number): number {
    const { snapshots, storage } = this.#core.options
    const longMs = Math.min(durationMs * longRest.factor, longRest.maxMs, snapshots.threshold / longRest.entriesPerMs)
    return Math.min(Math.max(durationMs * restFactor, storage.isFull ? 0 : longMs), maxRestMs)
  }

  /** Returns a clause that says why the store has applied no entry, so that no snapshot can be taken. */
  #whyNothing(): string {
    if (this.#core.raft.log.lastIndex === 0) return 'the log is empty'
    const reason = 'this node has reached no majority since it started, so it does not know which entries are committed'
    return `${reason}. \`raft-sidecar status\` says what is wrong`
  }

  /**
   * Writes a snapshot: the store immediately, and the application's state once the application has applied the same
   * entry. The wait for the application may be long.
   */
  async #write(metadata: SnapshotMetadata, reused: AsyncIterable<Uint8Array> | null): Promise<SnapshotFile> {
    const { store, options } = this.#core
    const { storage, delivery } = options
    const application = Promise.resolve(reused ?? delivery?.snapshotAt(metadata.lastIncluded.index) ?? null)
    // Prevents an unhandled rejection, because `application` may fail before it is awaited.
    application.catch(() => {})
    const copy = encodeStore(store.copy(), this.#core.nextTurn)
    try {
      return await storage.takeSnapshot(metadata, this.#storePart(copy, metadata), this.#applicationPart(application))
    } catch (error) {
      // Close the application's state, because storage may not have begun to read it.
      application.then((parts) => parts?.[Symbol.asyncIterator]().return?.()).catch(() => {})
      throw error
    }
  }

  /**
   * Yields the store's bytes for a snapshot. If the application or a listener needs the log, it then waits until the
   * log is durable through the snapshot's index. After a crash, the node would discard a log that ends earlier. Waiting
   * before the snapshot would not work: under load, the store is always ahead of a slow disk.
   */
  async *#storePart(
    copy: AsyncIterable<Uint8Array>,
    { lastIncluded }: SnapshotMetadata,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    yield* this.#untilStopped(copy)
    const { raft, store, options } = this.#core
    for (let polls = 0; this.#wouldReplaceLog(lastIncluded.index); polls++) {
      if (!this.#mayWaitForSync(polls)) throw refusal(lastIncluded.index, entryUnsaved)
      await this.#pause()
    }
    if (!options.listener && store.listeners.members.length === 0) return
    while (raft.log.durableIndex < lastIncluded.index && !options.storage.isFull && !this.#hasLostFile)
      await this.#pause()
  }

  /** Waits for the application's state, and yields its bytes for a snapshot. */
  async *#applicationPart(
    application: Promise<AsyncIterable<Uint8Array> | null>,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const { delivery, clock } = this.#core.options
    const givenUp = new Promise<never>((_resolve, reject) => {
      this.#wait = { sinceMs: clock.monotonicMs(), giveUp: reject }
    })
    const part = await Promise.race([application, givenUp]).finally(() => {
      this.#wait = null
    })
    // Fail if the application suddenly offers no state, for example because a proxy or another release has answered.
    // The newest snapshot must stay, because the log may no longer hold the commands that built its state.
    if (part === null && delivery !== null && this.#hasState) {
      const sentence = 'the application no longer offers its state, and the newest snapshot is the only copy of it'
      throw new SnapshotError('snapshot-failed', `Cannot take a snapshot: ${sentence}`)
    }
    this.#isHookMissing = part === null
    yield* this.#untilStopped(part ?? [])
  }

  /** Yields the chunks of `source`, and throws once the node has stopped. */
  async *#untilStopped(
    source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const part of source) {
      this.#mustGoOn()
      yield part
    }
  }

  /** Throws if the node has stopped, which cancels the snapshot in progress. */
  #mustGoOn(): void {
    if (this.#core.state === 'stopped')
      throw new SnapshotError('shutting-down', 'Cannot take a snapshot: this node is shutting down')
  }
}

/** Returns the error that says why no snapshot can be taken through `index`. */
function refusal(index: number, why: string): SnapshotError {
  return new SnapshotError('snapshot-failed', `Cannot take a snapshot through ${index}: ${why}`)
}

/** Wraps any error in a SnapshotError, with the code `storage-full` if the disk is full. */
function asSnapshotError(error: unknown): SnapshotError {
  if (error instanceof SnapshotError) return error
  if (error instanceof StorageFullError) return new SnapshotError('storage-full', error.message, { cause: error })
  const message = messageOf(error).replace(/^(?!Cannot take a snapshot)/, 'Cannot take a snapshot: ')
  return new SnapshotError('snapshot-failed', message, { cause: error })
}
