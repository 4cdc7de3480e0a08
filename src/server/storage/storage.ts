// The durable half of a node. It opens or founds a data directory, and makes saves durable in the order of the calls.
// At most one write is in progress. Saves that arrive meanwhile share the next one, up to a limit (group commit without
// a timer). After the first disk failure, every pending and later save rejects, and nothing is repeated.

import assert from 'node:assert/strict'
import { type FatalError, StorageFullError } from '../base/errors.ts'
import type {
  BackupCommands,
  BackupFile,
  CommitState,
  DiskRoom,
  FileAccidents,
  IncomingSnapshot,
  KeptCommands,
  PastRange,
  PastRule,
  Run,
  SnapshotFile,
  Storage,
  StoredSnapshot,
} from '../node/ports.ts'
import type { Entry, EntryId } from '../raft/entry.ts'
import type { SnapshotMetadata } from '../raft/snapshot.ts'
import type { Recovered, Save } from '../raft/work.ts'
import { CommitSaver } from './commit-saver.ts'
import { diskFailure } from './damage.ts'
import type { DirectoryOptions, OpenedDirectory } from './directory/open-directory.ts'
import { holdsNothing, openDirectory } from './directory/open-directory.ts'
import { withNewestSnapshot } from './directory/refused-start.ts'
import { type Disk, isDiskFull } from './disk/disk.ts'
import { serialDisk } from './disk/serial-disk.ts'
import { Space } from './disk/space.ts'
import { eraseFiles } from './erasure.ts'
import { Group } from './group.ts'
import type { FileGuard } from './guard/file-guard.ts'
import { Log, maxBatchBytes } from './log/log.ts'
import { PastKeeper } from './log/past-keeper.ts'
import { readPastEntries } from './log/past-reader.ts'
import { isPastName, noRoomName } from './log/past-segments.ts'
import { type TornTail, tornTailOf } from './log/recover-log.ts'
import { logIdentity } from './log/segment.ts'
import { type Identity, type Metafile, metafileFormat } from './small-files/metafile.ts'
import { encodeWithCommands } from './snapshots/command-backup.ts'
import { readKeptCommands } from './snapshots/kept-commands.ts'
import { SnapshotStore } from './snapshots/snapshot-store.ts'

export interface StorageOptions extends DirectoryOptions {
  /** Size of the reserve, a file that is deleted when the disk is full. Default: no reserve. */
  readonly reserveBytes?: number
  /** Size limit of the compacted log segments that stay for `restore --until`. Default: none are kept. */
  readonly pastBytes?: number
  /** Calls `run` once after the delay. The returned function cancels that call. */
  readonly after: (delayMs: number, run: () => void) => () => void
  /** The start cut off the remains of a write that was interrupted or damaged. */
  readonly onTornTail?: (tail: TornTail) => void
  /** The disk is full, or has space again. Called at each change of `isFull`, but not for its first value. */
  readonly onSpace?: (isFull: boolean) => void
  /** Guards the files against other programs. `disk` must be the guard's own. */
  readonly guard?: FileGuard
  /** The disk failed, perhaps while no save waited for it. The process must stop. Called once. */
  readonly onFailure?: (error: FatalError) => void
}

/**
 * Interval of the checks for an idle disk. Once the disk is idle, the metafile stores a second copy of term and vote,
 * and a sole voter saves its commit index.
 */
const idleMs = 50

/**
 * The disk counts as idle after a pause this many times as long as the last write. The factor exceeds three, because a
 * pause within an election can last as long as three writes.
 */
const idleWrites = 4

/** After this many writes, the metafile stores a second copy of term and vote, even if the disk is never idle. */
const writesBeforeSecondCopy = 10

/**
 * Opens or founds the data directory. Rejects with FatalError: `dataError` when the directory is damaged or another
 * node's, `ioError` when the disk fails.
 */
export async function openStorage(options: StorageOptions): Promise<DurableStorage> {
  const { disk, directory, segmentBytes, guard } = options
  try {
    const opened = await openDirectory(options).catch((error: unknown) => openWithoutPast(options, error))
    const tornTail = tornTailOf(directory, opened.scanned.torn)
    if (tornTail) options.onTornTail?.(tornTail)
    const failures = { report: (error: unknown): FatalError => diskFailure(`open ${directory}`, error) }
    const failed = (error: unknown) => failures.report(error)
    let giveWay = () => {}
    const background = serialDisk(disk, (error) => isDiskFull(error) && giveWay())
    const reading = guard?.withoutShortReads(serialDisk(disk)) ?? serialDisk(disk)
    const past = new PastKeeper(
      { disk: background, directory, identity: opened.logIdentity, maxBytes: options.pastBytes ?? 0 },
      opened.names,
      opened.scanned.contents.restart,
    )
    const space = await Space.open({
      disk: background,
      directory,
      reserveBytes: options.reserveBytes ?? 0,
      besideBytes: segmentBytes,
      past,
      after: options.after,
      onSpace: (isFull) => options.onSpace?.(isFull),
      onFailure: failed,
    })
    giveWay = () => space.giveWay()
    const log = await Log.open(
      { disk, reading, directory, identity: opened.logIdentity, segmentBytes, space, past, onFailure: failed },
      opened.scanned,
    )
    const { cluster } = opened.metafile.content.identity
    const snapshots = new SnapshotStore(
      {
        disk,
        background,
        reading,
        directory,
        cluster,
        space,
        failed,
        isDestroyed: (path) => guard?.isDestroyed(path) === true,
      },
      opened.snapshots,
    )
    if (opened.isLogSuperseded) {
      log.forgetAll(opened.recovered.base.index)
      await log.beginAfter(opened.recovered.base)
    }
    const storage = new DurableStorage(options, opened, { background, space, past, log, snapshots })
    failures.report = (error) => storage.fail(error)
    if (guard) await guard.start(space)
    log.start()
    space.start()
    return storage
  } catch (error) {
    throw diskFailure(`open the data directory ${directory}`, await withNewestSnapshot(error, disk, directory))
  }
}

/**
 * Deletes the past segments and opens the directory again, if `error` is a full disk. On a copy-on-write file system,
 * even a start needs space.
 */
async function openWithoutPast(options: StorageOptions, error: unknown): Promise<OpenedDirectory> {
  const { disk, directory } = options
  const past = isDiskFull(error) ? (await disk.list(directory).catch(() => [])).filter(isPastName) : []
  if (past.length === 0) throw error
  for (const name of past) await disk.remove(`${directory}/${name}`)
  await disk.syncDirectory(directory)
  try {
    await (await disk.open(`${directory}/${noRoomName}`, 'create')).close()
  } catch (again) {
    if (!isDiskFull(again)) throw again
  }
  return await openDirectory(options)
}

export class DurableStorage implements Storage {
  readonly recovered: Recovered
  readonly found: CommitState
  /** The number and id of this start of the node, as recorded in the metafile. */
  readonly run: Run
  /** How long this node may have guaranteed a leader to elect no other, before this start (raft/lease.ts). */
  readonly promisedMs: number | null
  /** Whether the directory was founded when the storage was opened. */
  readonly isNew: boolean
  /**
   * A disk for other files in the data directory. An operation that hangs here never blocks a thread that the log
   * needs.
   */
  readonly background: Disk
  readonly #options: StorageOptions
  readonly #metafile: Metafile
  readonly #commits: CommitSaver
  readonly #log: Log
  readonly #space: Space
  readonly #past: PastKeeper
  readonly #snapshots: SnapshotStore
  /** Groups of saves that wait for the write in progress, oldest first. Each group becomes one write. */
  #pending: Group[] = []
  /** Whether saves or the second copy of the vote are being written. `#work` resolves when nothing is left to write. */
  #busy = false
  #work: Promise<void> = Promise.resolve()
  #inFlight: Group | null = null
  #erasing: Promise<unknown> | null = null
  #lastSaveId = 0
  #lastIndex: number
  #currentTerm: number
  #failure: FatalError | null = null
  #closing: Promise<void> | null = null
  /** Whether the second copy of the vote, or a sole voter's commit index, must be written once the disk is idle. */
  #hasChores = false
  #isSoleVoter = false
  /** The last entry on the disk. Null during a write, which a full disk may end halfway. */
  #lastWritten: EntryId | null
  #writes = 0
  #writesSinceVote = 0
  /**
   * How often the timer that detects an idle disk found the newest write still in progress, which measures that write's
   * duration. `#idleLooks` counts how often the timer has since found the disk idle.
   */
  #busyLooks = 0
  #idleLooks = 0
  #cancelIdle: (() => void) | null = null

  /** Only `openStorage` may call this constructor. */
  constructor(
    options: StorageOptions,
    opened: OpenedDirectory,
    {
      background,
      space,
      past,
      log,
      snapshots,
    }: { background: Disk; space: Space; past: PastKeeper; log: Log; snapshots: SnapshotStore },
  ) {
    const { metafile, recovered, run, promisedMs, isNew } = opened
    this.#options = options
    this.#metafile = metafile
    // A failed sync of the directory fails the whole storage, because the directory also holds the log's files. The
    // caller might otherwise ignore that failure.
    const syncDirectory = (path: string) =>
      background.syncDirectory(path).catch((error: unknown) => {
        throw isDiskFull(error) ? error : this.fail(error)
      })
    this.background = { ...background, syncDirectory }
    this.#space = space
    this.#past = past
    this.#log = log
    this.#snapshots = snapshots
    this.recovered = recovered
    this.run = run
    this.promisedMs = promisedMs
    this.isNew = isNew
    this.#lastIndex = recovered.lastIndex
    this.#lastWritten = { index: recovered.lastIndex, term: (recovered.termRuns.at(-1) ?? recovered.base).term }
    this.#currentTerm = recovered.hardState.currentTerm
    const { commitIndex, commitTerm, isUnconfirmed } = metafile.content
    this.found = { commitIndex, commitTerm, isUnconfirmed }
    this.#commits = new CommitSaver(metafile, { after: options.after, onFailure: (error) => this.fail(error) })
  }

  /** The stored identity. An existing directory keeps its founding configuration and its incarnation. */
  get identity(): Identity {
    return this.#metafile.content.identity
  }

  get isFull(): boolean {
    return this.#space.isFull
  }

  get accidents(): FileAccidents | null {
    return this.#options.guard ?? null
  }

  get isNewestSnapshotDestroyed(): boolean {
    return this.#snapshots.isNewestDestroyed
  }

  /** Returns the free space and the size of the disk. */
  room(): Promise<DiskRoom> {
    return this.background.room(this.#options.directory)
  }

  /** Sets which compacted entries stay on the disk for `restore --until`, and deletes the others in the background. */
  keepPast(rule: PastRule): void {
    if (this.#failure || this.#closing) return
    this.#past.follow(rule).catch((error: unknown) => isDiskFull(error) || this.fail(error))
  }

  /** The index after which the disk still has every entry, including compacted entries. */
  get pastBaseIndex(): number {
    return Math.min(this.#past.baseIndex ?? Number.POSITIVE_INFINITY, this.#log.baseIndex)
  }

  readPast(range: PastRange): Promise<readonly Entry[]> {
    this.#checkOpen('read the past log')
    const { cluster, incarnation } = this.identity
    const identity = logIdentity(cluster, incarnation)
    return readPastEntries({ disk: this.background, directory: this.#options.directory, identity }, range)
  }

  /** Whether the entries just before `pastBaseIndex` were deleted because the disk was short of space. */
  get pastLackedRoom(): boolean {
    return this.#past.lackedRoom
  }

  /** Size of the compacted segments with entries after the newest backup, which `restore --until` needs most. */
  get neededPastBytes(): number {
    return this.#past.neededBytes
  }

  save(save: Save): Promise<void> {
    if (save.id !== this.#lastSaveId + 1) assert.fail(`save ${save.id} follows save ${this.#lastSaveId}`)
    this.#lastSaveId = save.id
    if (this.#failure) return Promise.reject(this.#failure)
    if (this.#closing) return Promise.reject(new Error('Cannot save: the storage was closed'))
    this.#currentTerm = save.hardState?.currentTerm ?? this.#currentTerm
    if (save.snapshot) this.#replaceLog(save.snapshot)
    const first = save.entries[0]
    if (first !== undefined) {
      const { term, index } = save.entries.at(-1) as Entry
      if (term > this.#currentTerm)
        assert.fail(`entry ${index} is of term ${term}, the node in term ${this.#currentTerm}`)
      if (first.index > this.#lastIndex + 1) assert.fail(`entry ${first.index} would follow entry ${this.#lastIndex}`)
      if (first.index <= this.#log.baseIndex) assert.fail(`entry ${first.index} would replace what is in the snapshot`)
      if (first.index <= this.#lastIndex) this.#log.forget(first.index)
      this.#lastIndex = first.index + save.entries.length - 1
    }
    let group = this.#pending.at(-1)
    if (group === undefined || !group.hasRoomFor(save, maxBatchBytes)) {
      group = new Group()
      this.#pending.push(group)
    }
    const durable = group.add(save)
    this.#start()
    return durable
  }

  get savedCommitIndex(): number {
    return Math.max(this.#commits.savedIndex, this.newestSnapshot?.lastIncluded.index ?? 0)
  }

  /** Saves the commit state within a second. A sole voter also saves it as soon as the disk is idle. */
  note(state: CommitState, isSoleVoter: boolean): void {
    this.#isSoleVoter = isSoleVoter
    this.#commits.note(state)
  }

  read(from: number, through: number, maxBytes: number): Promise<readonly Entry[]> {
    return this.#log.read(from, through, maxBytes).catch((error: unknown) => {
      const failure = diskFailure(`read entries ${from} to ${through}`, error)
      if (this.#options.guard) return this.#options.guard.hangIfLost(failure)
      throw failure
    })
  }

  /** Adds up durable entries' sizes backwards from `index`. Returns the index where the sum exceeds `bytes`, or 0. */
  lastBeyond(index: number, bytes: number): number {
    return this.#log.lastBeyond(index, bytes)
  }

  compact(through: EntryId): void {
    if (this.#failure || this.#closing || through.index <= this.#log.baseIndex) return
    const newest = this.#snapshots.newest?.lastIncluded.index ?? 0
    assert(through.index <= newest, `cannot remove entry ${through.index}: the newest snapshot ends with ${newest}`)
    this.#log.compact(through)
  }

  /** Removes the files that may hold deleted data from before `index`. See Storage.erase in node/ports.ts. */
  async erase(index: number, forgetAnswers: () => Promise<void>, entry = index): Promise<readonly string[] | null> {
    const isOpen = () => !this.#failure && !this.#closing
    if (!isOpen() || this.#log.releasedThrough < index) return null
    const { directory } = this.#options
    const files = { disk: this.background, directory, space: this.#space, snapshots: this.#snapshots, isOpen }
    const erasing = eraseFiles(files, { index, entry }, forgetAnswers).catch((error: unknown) => {
      if (isDiskFull(error)) return null
      throw this.fail(error)
    })
    this.#erasing = erasing.catch(() => {})
    return await erasing
  }

  async takeSnapshot(
    metadata: SnapshotMetadata,
    store: AsyncIterable<Uint8Array>,
    application: AsyncIterable<Uint8Array>,
  ): Promise<SnapshotFile> {
    this.#checkOpen('take a snapshot')
    const { index, term } = metadata.lastIncluded
    assert(
      index <= this.#lastIndex && term <= this.#currentTerm,
      `a snapshot through ${index} is past ${this.#lastIndex}`,
    )
    return this.#snapshots.take(metadata, store, application)
  }

  /** Opens the newest snapshot, or with `held` the one that `holdSnapshot` protects. The caller must close it. */
  async openSnapshot(which: 'held' | 'newest' = 'newest'): Promise<StoredSnapshot | null> {
    this.#checkOpen('open a snapshot')
    return this.#snapshots.open(which).catch((error: unknown) => {
      throw diskFailure(`open the ${which} snapshot`, error)
    })
  }

  /** Returns a reader for the old cluster's commands in a restored cluster's first snapshot. Null without any. */
  async keptCommands(): Promise<KeptCommands | null> {
    this.#checkOpen('read the kept commands')
    const first = this.#snapshots.find(this.identity.after.index)
    return first && (await readKeptCommands(first))
  }

  async openFirstSnapshot(): Promise<StoredSnapshot | null> {
    this.#checkOpen('open the first snapshot')
    return (await this.#snapshots.find(this.identity.after.index)?.open()) ?? null
  }

  withCommands(stored: StoredSnapshot, commands: BackupCommands): Promise<BackupFile> {
    return encodeWithCommands(this.identity.cluster, stored, commands)
  }

  /** Protects the newest snapshot within these indexes from removal until the next call. Returns its index or null. */
  holdSnapshot(within: { readonly from: number; readonly through: number } | null): number | null {
    return this.#failure || this.#closing ? null : this.#snapshots.hold(within)
  }

  get newestSnapshot(): SnapshotFile | null {
    return this.#snapshots.newest
  }

  get hasApplicationState(): boolean {
    return this.#snapshots.hasApplicationState && !holdsNothing(this.identity, this.newestSnapshot)
  }

  async receiveSnapshot(file: SnapshotFile): Promise<IncomingSnapshot> {
    this.#checkOpen('receive a snapshot')
    return this.#snapshots.receive(file)
  }

  /** Makes the received snapshot the newest one without changing the log, to repair the application's state. */
  async keepSnapshot(lastIncluded: EntryId): Promise<void> {
    this.#checkOpen('keep a snapshot')
    assert(lastIncluded.index <= this.#lastIndex, `a snapshot through ${lastIncluded.index} is past ${this.#lastIndex}`)
    this.#snapshots.claim(lastIncluded)
    await this.#snapshots.install(lastIncluded).catch((error: unknown) => {
      throw error instanceof StorageFullError ? error : this.fail(error)
    })
  }

  /**
   * Finishes the write in progress, and saves where the log ends. Otherwise the next start could take damage to its end
   * for a torn write. Saves that wait for disk space are rejected.
   */
  close(): Promise<void> {
    const { guard } = this.#options
    this.#closing ??= guard ? this.#closeGuarded(guard) : this.#close()
    return this.#closing
  }

  /** Marks the storage as failed for good: rejects all saves and calls `onFailure`. Returns the first failure. */
  fail(cause: unknown): FatalError {
    if (this.#failure) return this.#failure
    const failure = diskFailure(`write to the data directory ${this.#options.directory}`, cause)
    this.#failure = failure
    this.#cancelIdle?.()
    this.#cancelIdle = null
    this.#commits.stop()
    this.#rejectAll(failure)
    void this.#space.close()
    this.#options.onFailure?.(failure)
    return failure
  }

  /** Throws if the storage has failed or is closing. `attempt` names the operation for the error message. */
  #checkOpen(attempt: string): void {
    if (this.#failure) throw this.#failure
    if (this.#closing) throw new Error(`Cannot ${attempt}: the storage was closed`)
  }

  /** With this save, the received snapshot replaces everything in the log. Reads of the old entries end now. */
  #replaceLog({ lastIncluded }: SnapshotMetadata): void {
    const { index, term } = lastIncluded
    assert(term <= this.#currentTerm, `the snapshot through ${index} is of term ${term}, past ${this.#currentTerm}`)
    this.#snapshots.claim(lastIncluded)
    this.#log.forgetAll(index)
    this.#lastIndex = index
  }

  /** Fails the storage for good, unless the error is only a full disk during `close`. Rejects all saves either way. */
  #handleWriteError(error: unknown): void {
    if (!(this.#closing && error instanceof StorageFullError)) {
      this.fail(error)
      return
    }
    // The disk is only full, not broken. The storage closes, so no save waits for space any longer.
    this.#rejectAll(error)
    this.#inFlight = null
    this.#pending = []
  }

  /** Rejects the saves that are being written, and all saves that wait. */
  #rejectAll(error: Error): void {
    this.#inFlight?.reject(error)
    for (const group of this.#pending) group.reject(error)
  }

  /** Starts to write the pending saves, unless a write is already in progress. */
  #start(): void {
    if (this.#busy) return
    this.#busy = true
    this.#work = this.#commitPending()
  }

  /**
   * Writes the pending saves until none is left, and never rejects. `#busy` is cleared synchronously after the last
   * check of `#pending`, so no save is missed.
   */
  async #commitPending(): Promise<void> {
    try {
      while (!this.#failure) {
        const group = this.#pending.shift()
        if (group === undefined) break
        await this.#commit(group)
      }
    } catch (error) {
      this.#handleWriteError(error)
    }
    this.#busy = false
  }

  /** Makes one group of saves durable: first term and vote, then a received snapshot, then the entries. */
  async #commit(group: Group): Promise<void> {
    this.#inFlight = group
    this.#hasChores ||= this.#isSoleVoter || group.hardState !== null
    this.#busyLooks = 0
    this.#watchForIdleness()
    const { hardState } = group
    const last = group.entries.at(-1) ?? group.snapshot?.lastIncluded ?? this.#lastWritten
    this.#lastWritten = null
    if (hardState) {
      await this.#whenRoom(() => this.#metafile.save(hardState))
      this.#writesSinceVote = 0
    }
    if (group.snapshot) {
      // A snapshot from after an erasure needs a new segment before it is installed. Otherwise a start after a crash
      // would begin the new log in the old segment, which holds erased data.
      if (this.#snapshots.isErasureClaimed) await this.#log.beginSegment()
      await this.#snapshots.install(group.snapshot.lastIncluded)
      await this.#log.beginAfter(group.snapshot.lastIncluded)
    }
    await this.#log.append(group.entries, () =>
      this.#pending.reduce((lowest, { replacesFrom }) => Math.min(lowest, replacesFrom), Number.POSITIVE_INFINITY),
    )
    // If the storage has failed during the write, `fail` has already rejected this group's saves.
    if (this.#failure) return
    this.#inFlight = null
    this.#lastWritten = last && { index: last.index, term: last.term }
    this.#writes++
    group.resolve()
    if (++this.#writesSinceVote === writesBeforeSecondCopy) await this.#whenRoom(() => this.#metafile.double())
  }

  /**
   * Runs a write of the metafile, and retries it until the disk has space. The metafile is already allocated, so only a
   * copy-on-write file system can lack space for it.
   */
  async #whenRoom(write: () => Promise<void>): Promise<void> {
    await write().catch((error: unknown) => this.#space.retry(error, metafileFormat.slotBytes, write))
  }

  /**
   * Starts the timer that detects an idle disk. The timer checks whether the count of writes has changed, so writes
   * need not restart the timer.
   */
  #watchForIdleness(): void {
    if (this.#cancelIdle || !this.#hasChores || this.#closing || this.#failure) return
    const writes = this.#writes
    this.#cancelIdle = this.#options.after(idleMs, () => {
      this.#cancelIdle = null
      if (this.#busy) this.#busyLooks++
      this.#idleLooks = this.#busy || this.#writes !== writes ? 0 : this.#idleLooks + 1
      // The writes of `#doChores` would delay the next save, so they wait until the disk is idle.
      if (this.#idleLooks > idleWrites * this.#busyLooks) this.#work = this.#doChores()
      else this.#watchForIdleness()
    })
  }

  /** Does the writes that wait for an idle disk, then the saves that arrived meanwhile. Never rejects. */
  async #doChores(): Promise<void> {
    this.#busy = true
    this.#hasChores = false
    await this.#whenRoom(() => this.#metafile.double()).catch((error: unknown) => this.#handleWriteError(error))
    if (this.#isSoleVoter) void this.#commits.saveNow()
    await this.#commitPending()
  }

  /** Records an orderly stop in the log and in the metafile. Never rejects. */
  async #endRun(): Promise<void> {
    const state = this.#commits.stop()
    // End the log with an empty batch too. It shows that the entries before it were durable, even if the metafile
    // cannot be written.
    if (this.#lastIndex > 0) await this.#log.mark().catch((error: unknown) => this.#handleWriteError(error))
    if (this.#failure) return
    await this.#metafile.endRun(state, this.#lastWritten).catch((error: unknown) => {
      if (!isDiskFull(error)) this.fail(error)
    })
  }

  /** Puts deleted files back before they are closed. Once a file is lost, no write ends, so nothing is waited for. */
  async #closeGuarded(guard: FileGuard): Promise<void> {
    try {
      await Promise.race([this.#close(), guard.untilLost()])
      await guard.checkAll()
    } finally {
      await guard.close()
    }
  }

  /** Waits for the work in progress, records an orderly stop unless the storage has failed, and closes all files. */
  async #close(): Promise<void> {
    this.#cancelIdle?.()
    await this.#space.close()
    await this.#work
    if (!this.#failure) await this.#endRun()
    try {
      if (this.#erasing) await this.#erasing
      await this.#snapshots.close()
      await this.#space.removed()
      await this.#past.settled()
      await this.#log.close()
      await this.#metafile.close()
    } catch (error) {
      throw diskFailure(`close the data directory ${this.#options.directory}`, error)
    }
  }
}
