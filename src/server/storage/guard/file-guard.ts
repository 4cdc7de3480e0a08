// Guards the files that a start needs against other programs: the segments, the snapshots, the metafile and a few side
// files. The node holds them open, so a file that a cleaning script deletes or replaces still exists, and is copied
// back. Invariant: no sync of the log or the metafile completes while a file is lost, or is copied while in use.
//
// A shortened file cannot be copied back. The node then acts as if its disk hung, and does not exit, because its memory
// may be the last copy of the data. The node's own renames and removals pass through `disk`, and take turns with the
// checks of that file. So they are never taken for an accident.

import { hasCode, messageOf } from '../../base/errors.ts'
import type { FileAccidents, LostFile } from '../../node/ports.ts'
import {
  type Disk,
  type DiskFile,
  isDiskFull,
  type OpenMode,
  temporaryEnding,
  unlessMissing,
  type WatchedDisk,
} from '../disk/disk.ts'
import type { Space } from '../disk/space.ts'
import { segmentNumber } from '../log/segment.ts'
import { cursorName } from '../small-files/cursor.ts'
import { knownPeersName } from '../small-files/known-peers.ts'
import { listenerName } from '../small-files/listener-file.ts'
import { metafileName } from '../small-files/metafile.ts'
import { snapshotId } from '../snapshots/snapshot-file.ts'
import { isIncomingName } from '../snapshots/snapshot-store.ts'
import { GuardedFile, ShortenedError } from './guarded-file.ts'

const checkWrittenMs = 2000
const checkAllMs = 30_000
/** How long the status names a file that was put back. */
const warnMs = 24 * 60 * 60 * 1000
/** Beyond this many segments, the older ones are not held open. Their loss is noticed, but cannot be repaired. */
const maxHeldSegments = 64
/** The share of the file descriptors that held segments may use. The listeners of the API take five eighths. */
const descriptorShare = 1 / 8
/**
 * A script that deletes files may also delete the incomplete copy, several times in a row. Giving up stops all writes
 * until the next check of all files, so only a script that never ends should reach this limit.
 */
const maxCopyAttempts = 20

/** These hold no acknowledged write. But a start refuses each of them if it is empty, as after logrotate. */
const sideFiles = [cursorName, listenerName, knownPeersName]

export interface GuardOptions {
  readonly disk: WatchedDisk
  readonly directory: string
  readonly after: (delayMs: number, run: () => void) => () => void
  /** Whether this process still has the lock of the directory. Otherwise the files there belong to another process. */
  readonly isOwner: () => boolean
  /** The number of files that this process may have open. Default: no limit. */
  readonly openFileLimit?: () => number
  readonly onPutBack: (path: string) => void
  readonly onLost: (path: string, why: string) => void
  /** Just before an exit, this file could not be checked or copied. */
  readonly onLostAtExit: (path: string, why: string) => void
}

interface Entry {
  path: string
  /** Null for an old segment of a very long log, of which only `sizeBytes` is known. */
  file: GuardedFile | null
  sizeBytes: number
  loss: LostFile['cause'] | null
  /** The node itself is moving this file away, so a missing name is not an accident. */
  isLeaving?: true
  /** The latest operation on this file. The next one waits for it. */
  turn: Promise<unknown>
  /** The check that has not begun yet. */
  queuedCheck: Promise<void> | null
}

export class FileGuard implements FileAccidents {
  /** The disk through which the storage must reach the data directory. */
  readonly disk: Disk
  putBack: string | null = null
  readonly #options: GuardOptions
  readonly #entries = new Map<string, Entry>()
  /** Entries that were shortened stay here, even when their files are gone. */
  readonly #lost = new Set<Entry>()
  readonly #cancelTimers = new Map<'written' | 'all' | 'warning', () => void>()
  /** The number of files with a writer that are being copied. */
  #copies = 0
  #writtenChecks = 0
  #space: Pick<Space, 'noRoomFor' | 'freed'> | undefined
  #waiting: (() => void)[] = []
  #state: 'opening' | 'guarding' | 'closed' = 'opening'

  constructor(options: GuardOptions) {
    this.#options = options
    const { disk } = options
    this.disk = {
      ...disk,
      list: (directory) => this.#list(directory),
      open: (path, mode) => this.#open(path, mode),
      rename: (from, to) => this.#rename(from, to),
      remove: async (path) => void (await this.#remove(path, () => disk.remove(path))),
      removeName: async (path) => (await this.#remove(path, () => disk.removeName(path))) ?? null,
    }
  }

  /** The first shortened file, or otherwise the first one that could not be put back. */
  get lost(): LostFile | null {
    if (this.#lost.size === 0) return null
    const entries = [...this.#lost]
    const { path, loss } = entries.find(({ loss }) => loss === 'destroyed') ?? (entries[0] as Entry)
    return { path, cause: loss ?? 'destroyed' }
  }

  isDestroyed(path: string): boolean {
    return this.#entries.get(path)?.loss === 'destroyed'
  }

  /** Holds the files that the start of the node has not opened, and begins the regular checks. */
  async start(space: Pick<Space, 'noRoomFor' | 'freed'>): Promise<void> {
    const { disk, directory } = this.#options
    this.#space = space
    for (const name of await disk.list(directory)) {
      const path = `${directory}/${name}`
      if (isNeeded(name) && !this.#entries.has(path)) await this.#hold(path)
    }
    this.#state = 'guarding'
    this.#repeat('written', checkWrittenMs, () => this.#checkWritten())
    this.#repeat('all', checkAllMs, () => this.checkAll())
  }

  /** Resolves when every file has been checked, and put back if necessary. Never rejects. */
  checkAll(): Promise<void> {
    return this.#checkEach(() => true)
  }

  /** Resolves once a file is lost. */
  async untilLost(): Promise<void> {
    while (this.#lost.size === 0) await this.#nextChange()
  }

  /**
   * Returns a view of `disk` on which a read of a shortened file never ends. An error would stop the process. `disk`
   * must not run its operations in turn with those of other views.
   */
  withoutShortReads(disk: Disk): Disk {
    const open = async (path: string, mode: OpenMode): Promise<DiskFile> => {
      const file = await disk.open(path, mode)
      return {
        size: () => file.size(),
        read: (into, position) => file.read(into, position).catch((error: unknown) => this.hangIfLost(error)),
        write: (bytes, position) => file.write(bytes, position),
        zeroFill: (from, to) => file.zeroFill(from, to),
        sync: () => file.sync(),
        close: () => file.close(),
      }
    }
    return { ...disk, open }
  }

  /** Rejects with the error of a read, but not while a file is lost, which may explain it. */
  async hangIfLost(error: unknown): Promise<never> {
    await this.checkAll()
    while (this.#lost.size > 0) await this.#nextChange()
    throw error
  }

  /**
   * Puts all deleted files back before it returns, because they end with the process. Call it just before an exit for
   * a fatal error. Never throws.
   */
  putBackBeforeExit(): void {
    const { isOwner, onPutBack, onLostAtExit } = this.#options
    for (const entry of this.#entries.values()) {
      if (!this.#isGuarded(entry) || entry.isLeaving || entry.loss === 'destroyed') continue
      try {
        if (isOwner() && entry.file?.putBackNow(entry.path)) onPutBack(entry.path)
      } catch (error) {
        onLostAtExit(entry.path, messageOf(error))
      }
    }
  }

  /** Ends the checks, and closes the files. */
  async close(): Promise<void> {
    this.#state = 'closed'
    for (const cancel of this.#cancelTimers.values()) cancel()
    for (const entry of [...this.#entries.values()]) await this.#inTurn(entry, () => this.#forget(entry))
  }

  /** Includes the files that will come back. Otherwise the past segments before a deleted one would seem useless. */
  async #list(directory: string): Promise<string[]> {
    const names = await this.#options.disk.list(directory)
    if (directory !== this.#options.directory) return names
    const held = [...this.#entries.keys()].map((path) => this.#nameOf(path)).filter(isNeeded)
    return [...new Set([...names, ...held])].sort()
  }

  async #open(path: string, mode: OpenMode): Promise<DiskFile> {
    const { disk } = this.#options
    const name = this.#nameOf(path)
    const isNew = mode === 'create' && isIncomplete(name)
    // After the start, a needed name without an entry is being removed. Holding that file would bring it back.
    const isHeld = this.#entries.has(path) || (this.#state === 'opening' && isNeeded(name))
    if (this.#state === 'closed' || !(isNew || isHeld)) return await disk.open(path, mode)
    if (isNew) {
      await this.#remove(path, async () => {})
      // A new file is held before it gets its name, because it may lose either name at any time.
      const file = GuardedFile.ofNew(await disk.open(path, mode))
      this.#add(path, file)
      return file.writer(() => null)
    }
    const entry = this.#entries.get(path) ?? (await this.#hold(path))
    if (entry.file === null && mode !== 'read') entry.file = await this.#openExisting(path)
    void this.#check(entry)
    if (entry.file === null) return await disk.open(path, mode)
    return mode === 'read' ? entry.file.reader() : entry.file.writer(() => this.#barrier(name))
  }

  async #rename(from: string, to: string): Promise<void> {
    const { disk } = this.#options
    const entry = this.#entries.get(from)
    if (entry === undefined) return await disk.rename(from, to)
    await this.#inTurn(entry, async () => {
      if (!isNeeded(this.#nameOf(to))) {
        // A compacted segment stays for `restore --until`, so the name must have the right content.
        await this.#repair(entry)
        entry.isLeaving = true
        await disk.rename(from, to).finally(() => delete entry.isLeaving)
        return await this.#forget(entry)
      }
      const replaced = this.#entries.get(to)
      await disk.rename(from, to).catch(unlessMissing)
      this.#entries.delete(from)
      entry.path = to
      this.#entries.set(to, entry)
      await replaced?.file?.release()
      await this.#repair(entry)
    })
    await this.#limitDescriptors()
  }

  /** The node no longer needs this file, so it does not matter if another program has removed it first. */
  async #remove<T>(path: string, remove: () => Promise<T>): Promise<T | undefined> {
    const entry = this.#entries.get(path)
    if (entry === undefined) return await remove()
    return await this.#inTurn(entry, async () => {
      await this.#forget(entry)
      return await remove().catch(unlessMissing)
    })
  }

  async #hold(path: string): Promise<Entry> {
    const file = await this.#openExisting(path)
    const known = this.#entries.get(path)
    if (known !== undefined) await file.release()
    const entry = known ?? this.#add(path, file)
    await this.#limitDescriptors()
    return entry
  }

  async #openExisting(path: string): Promise<GuardedFile> {
    const mode = snapshotId(this.#nameOf(path)) === null ? 'update' : 'read'
    return await GuardedFile.ofExisting(await this.#options.disk.open(path, mode))
  }

  #add(path: string, file: GuardedFile): Entry {
    const entry = { path, file, sizeBytes: 0, loss: null, turn: Promise.resolve(), queuedCheck: null }
    this.#entries.set(path, entry)
    return entry
  }

  async #forget(entry: Entry): Promise<void> {
    if (this.#entries.get(entry.path) !== entry) return
    this.#entries.delete(entry.path)
    // At a stop, the file is still needed, so the syncs that wait for it must never complete.
    if (entry.loss === 'not-copied' && this.#state !== 'closed') this.#setLoss(entry, null)
    await entry.file?.release()
  }

  async #limitDescriptors(): Promise<void> {
    const isHeldSegment = ({ path, file }: Entry) => file !== null && segmentNumber(this.#nameOf(path)) !== null
    const held = [...this.#entries.values()].filter(isHeldSegment).sort((a, b) => (a.path < b.path ? -1 : 1))
    const limit = this.#options.openFileLimit?.() ?? Number.POSITIVE_INFINITY
    for (const entry of held.slice(0, -Math.min(maxHeldSegments, Math.ceil(descriptorShare * limit))))
      await this.#inTurn(entry, async () => {
        await this.#repair(entry)
        const { file } = entry
        if (file === null || file.hasWriter || entry.loss !== null || !this.#isGuarded(entry)) return
        Object.assign(entry, { file: null, sizeBytes: file.sizeBytes })
        await file.release()
      })
  }

  #repeat(name: 'written' | 'all', everyMs: number, check: () => Promise<void>): void {
    if (this.#state !== 'guarding') return
    const run = () => void check().then(() => this.#repeat(name, everyMs, check))
    this.#cancelTimers.set(name, this.#options.after(everyMs, run))
  }

  /**
   * Checks the files that were written since their last check. The open segment and the metafile of an idle node are
   * checked only every second time, because each check wakes a thread, which is a noticeable part of such a node's
   * work.
   */
  #checkWritten(): Promise<void> {
    const includesIdle = this.#writtenChecks++ % 2 === 0
    return this.#checkEach(({ path, file, loss }) => {
      if (file === null || loss !== null) return false
      return file.isWrittenSinceLook || (includesIdle && file.hasWriter && !sideFiles.includes(this.#nameOf(path)))
    })
  }

  /** One file after the other, because each operation takes one of Node's four threads. */
  async #checkEach(isChosen: (entry: Entry) => boolean): Promise<void> {
    for (const entry of [...this.#entries.values()]) if (isChosen(entry)) await this.#check(entry)
  }

  #check(entry: Entry): Promise<void> {
    entry.queuedCheck ??= this.#inTurn(entry, () => {
      entry.queuedCheck = null
      return this.#repair(entry)
    })
    return entry.queuedCheck
  }

  /** Checks one file, and puts it back if necessary. Call it in the file's turn. Never rejects. */
  async #repair(entry: Entry): Promise<void> {
    if (this.#state !== 'guarding' || !this.#isGuarded(entry) || entry.loss === 'destroyed') return
    const wasLost = entry.loss !== null
    // A check that fails proves nothing. If the disk is broken, the next write finds out. But NFS answers ESTALE for
    // a file that another client has deleted.
    const finding = await this.#look(entry).catch((error) => (hasCode(error, 'ESTALE') ? 'nameless' : 'in place'))
    // An operator may have moved a lost file back. It is copied all the same, because that name may not be durable.
    if (finding === 'in place' && !wasLost) return
    if (finding === 'shortened' || entry.file === null) this.#setLoss(entry, 'destroyed', 'It cannot be copied back')
    else await this.#putBack(entry, entry.file)
    // A script rarely hits only one file.
    if (!wasLost) void this.#checkEach((other) => other !== entry && other.loss === null)
  }

  async #look({ path, file, sizeBytes }: Entry): ReturnType<GuardedFile['look']> {
    if (file !== null) return await file.look(path)
    const named = await this.#options.disk.open(path, 'read').catch(unlessMissing)
    if (named === undefined) return 'nameless'
    return (await named.size().finally(() => named.close())) < sizeBytes ? 'shortened' : 'in place'
  }

  async #putBack(entry: Entry, file: GuardedFile): Promise<void> {
    const { disk, directory, isOwner, after, onPutBack } = this.#options
    const holdsSyncs = Number(file.hasWriter || segmentNumber(this.#nameOf(entry.path)) !== null)
    const wasLost = entry.loss !== null
    this.#copies += holdsSyncs
    try {
      for (let attempt = 1, isBack = false; !isBack; attempt++) {
        if (!isOwner()) throw new Error('This process no longer has the lock of the directory')
        isBack = await file.putBack(disk, directory, entry.path).then(
          () => true,
          (error: unknown) => (hasCode(error, 'ENOENT') && attempt < maxCopyAttempts ? false : Promise.reject(error)),
        )
      }
      this.#setLoss(entry, null)
      if (wasLost) this.#space?.freed()
      this.putBack = entry.path
      this.#cancelTimers.get('warning')?.()
      const endWarning = () => {
        this.putBack = null
      }
      if (this.#state === 'guarding') this.#cancelTimers.set('warning', after(warnMs, endWarning))
      onPutBack(entry.path)
    } catch (error) {
      this.#setLoss(entry, error instanceof ShortenedError ? 'destroyed' : 'not-copied', messageOf(error))
      // The reserve is deleted on a disk whose syncs wait for this copy, so the copy ends first.
      if (isDiskFull(error)) void this.#makeRoom(entry, file.sizeBytes, wasLost)
    } finally {
      this.#copies -= holdsSyncs
      this.#changed()
    }
  }

  /** Frees the past segments and the reserve. After the first failure, it tries the copy again at once. */
  async #makeRoom(entry: Entry, bytes: number, wasLost: boolean): Promise<void> {
    await this.#space?.noRoomFor(bytes)
    if (!wasLost) await this.#check(entry)
  }

  #setLoss(entry: Entry, loss: Entry['loss'], why = ''): void {
    if (loss === entry.loss) return
    entry.loss = loss
    if (loss === null) this.#lost.delete(entry)
    else {
      this.#lost.add(entry)
      this.#options.onLost(entry.path, why)
    }
    this.#changed()
  }

  /**
   * Returns what a sync of this file must wait for, or null if it may begin. A side file does not wait for a lost file,
   * because its sync would block the serial disk on which a backup is written.
   */
  #barrier(name: string): Promise<void> | null {
    return this.#copies > 0 || (this.#lost.size > 0 && !sideFiles.includes(name)) ? this.#nextChange() : null
  }

  #nextChange(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  #changed(): void {
    for (const wake of this.#waiting.splice(0)) wake()
  }

  #isGuarded(entry: Entry): boolean {
    return this.#entries.get(entry.path) === entry && isNeeded(this.#nameOf(entry.path))
  }

  #inTurn<T>(entry: Entry, operation: () => Promise<T>): Promise<T> {
    const result = entry.turn.then(operation)
    entry.turn = result.catch(() => {})
    return result
  }

  /** A file outside the data directory has a name that is never guarded. */
  #nameOf(path: string): string {
    const prefix = `${this.#options.directory}/`
    return path.startsWith(prefix) ? path.slice(prefix.length) : ''
  }
}

function isNeeded(name: string): boolean {
  return name === metafileName || sideFiles.includes(name) || segmentNumber(name) !== null || snapshotId(name) !== null
}

/** Whether a file with this name will get a needed name once it is complete. */
function isIncomplete(name: string): boolean {
  return isIncomingName(name) || (name.endsWith(temporaryEnding) && isNeeded(name.slice(0, -temporaryEnding.length)))
}
