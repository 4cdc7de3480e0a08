// The snapshots of a data directory. This class takes, receives and opens snapshots. Besides the newest snapshot, it
// keeps the one that `hold` protects from removal, or otherwise the previous one. A file gets the name of a snapshot
// only when it is verified and durable. After that, its content never changes.

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import { roundedSize } from '../../../common/size.ts'
import { StorageFullError } from '../../base/errors.ts'
import { SteadyWriter } from '../../base/large-files.ts'
import type { IncomingSnapshot, SnapshotFile, StoredSnapshot } from '../../node/ports.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { SnapshotMetadata } from '../../raft/snapshot.ts'
import { DamageError, diskFailure } from '../damage.ts'
import type { Disk, DiskFile } from '../disk/disk.ts'
import { createTemporary, isDiskFull, temporaryEnding } from '../disk/disk.ts'
import { IncomingFile, type IncomingOptions } from './incoming-snapshot.ts'
import type { FirstSnapshot } from './kept-commands.ts'
import { type RecoveredSnapshots, verifyNamed } from './recover-snapshots.ts'
import type { VerifiedSnapshot } from './snapshot-file.ts'
import { hasApplicationState, SnapshotEncoder, SnapshotFileError, snapshotId, snapshotName } from './snapshot-file.ts'
import { OpenSnapshot } from './stored-snapshot.ts'

const kept = 2
/** A snapshot checks the free space each time after it has written this much. */
const checkEveryBytes = 1024 * 1024
const noRoom = new Error('The log needs the rest of the disk')
const incomingPattern = /^received-\d+\.snapshot\.tmp$/

export interface SnapshotStoreOptions extends IncomingOptions {
  readonly disk: Disk
  /** A second handle of the same disk, for reading stored snapshots. */
  readonly reading: Disk
  readonly directory: string
  /** Whether another program has shortened this file. */
  readonly isDestroyed?: (path: string) => boolean
}

interface Held {
  readonly id: EntryId
  verified: VerifiedSnapshot | null
}

/** Whether this is the file of a snapshot that was being received. Such a file was never used. */
export function isIncomingName(name: string): boolean {
  return incomingPattern.test(name)
}

/** Takes, receives, opens and removes the snapshot files of a data directory. */
export class SnapshotStore {
  readonly #options: SnapshotStoreOptions
  /** The snapshots that are kept, in ascending order. */
  #stored: EntryId[]
  #newest: VerifiedSnapshot | null
  #held: Held | null = null
  #incoming: IncomingFile | null = null
  #received = 0
  /** How much of the last snapshot was written before the disk had no more room for it. 0 when it fitted. */
  #lackedAfterBytes = 0
  /** Received snapshots that pending saves will install, in ascending order. */
  readonly #claimed: IncomingFile[] = []
  #taking: Promise<unknown> | null = null
  /** Why the snapshot in progress is no longer needed. Null while it is needed. */
  #obsolete: Error | null = null
  /** Ends the wait for the next piece of the snapshot in progress. That wait may take hours. */
  #interrupt: ((reason: Error) => void) | null = null
  /** The latest rename of a snapshot file. The next rename waits for it, so that renames never overlap. */
  #naming: Promise<unknown> = Promise.resolve()

  constructor(options: SnapshotStoreOptions, recovered: RecoveredSnapshots) {
    this.#options = options
    this.#stored = [...recovered.stored]
    this.#newest = recovered.newest
  }

  /**
   * Protects the newest snapshot within these indexes from removal until the next call. Returns its index, or null if
   * there is none. The first call also removes surplus snapshots from before a crash, because it tells which must stay.
   */
  hold(within: { readonly from: number; readonly through: number } | null): number | null {
    const id = within && this.#stored.findLast(({ index }) => within.from <= index && index <= within.through)
    if (id !== this.#held?.id) this.#held = id ? { id, verified: null } : null
    this.#prune()
    return id?.index ?? null
  }

  get newest(): SnapshotFile | null {
    return this.#newest?.file ?? null
  }

  get isNewestDestroyed(): boolean {
    return this.#newest !== null && this.#options.isDestroyed?.(this.#path(this.#newest.file.lastIncluded)) === true
  }

  get hasApplicationState(): boolean {
    return this.#newest !== null && hasApplicationState(this.#newest)
  }

  /** See Storage.takeSnapshot. */
  take(
    metadata: SnapshotMetadata,
    store: AsyncIterable<Uint8Array>,
    application: AsyncIterable<Uint8Array>,
  ): Promise<SnapshotFile> {
    assert(this.#taking === null, 'a snapshot is being taken already')
    this.#obsolete = null
    const source: Source = { failure: null }
    const taking = this.#take(metadata, [this.#pieces(store, source), this.#pieces(application, source)], source)
    this.#taking = taking
      .catch(() => {})
      .finally(() => {
        this.#taking = null
      })
    return taking
  }

  /** Opens the newest snapshot, or with `held` the one that `hold` protects, if any. Null without a snapshot. */
  async open(which: 'held' | 'newest'): Promise<StoredSnapshot | null> {
    while (this.#newest !== null) {
      const held = which === 'held' && this.#held?.id !== this.#stored.at(-1) ? this.#held : null
      const id = held?.id ?? this.#newest.file.lastIncluded
      try {
        const verified = held === null ? this.#newest : await this.#verify(held)
        return await OpenSnapshot.open(this.#options.reading, this.#path(id), verified)
      } catch (error) {
        // The file may be gone only if a newer snapshot has replaced it meanwhile.
        if (this.#stored.some(({ index }) => index === id.index)) throw error
      }
    }
    return null
  }

  /** The snapshot through this index. Null when there is none. */
  find(index: number): FirstSnapshot | null {
    const id = this.#stored.find((each) => each.index === index)
    if (id === undefined) return null
    const found: Held = { id, verified: id === this.#stored.at(-1) ? this.#newest : null }
    const isStored = () => this.#stored.includes(id)
    const open = async () => {
      try {
        return isStored()
          ? await OpenSnapshot.open(this.#options.reading, this.#path(id), await this.#verify(found))
          : null
      } catch (error) {
        if (isStored()) throw diskFailure(`open ${this.#path(id)}`, error)
        return null
      }
    }
    return { isStored, open }
  }

  /**
   * Verifies the older snapshot that `hold` protects, on its first use. A start verifies only the newest snapshot,
   * because the older one is rarely needed.
   */
  async #verify(held: Held): Promise<VerifiedSnapshot> {
    const { reading, directory, cluster } = this.#options
    held.verified ??= await verifyNamed(reading, directory, cluster, held.id).catch((error: unknown) => {
      if (!(error instanceof SnapshotFileError)) throw error
      const remedy =
        'Only members that were absent need it. Let them catch up from the other nodes, move this file away, and start again.'
      throw new DamageError(this.#path(held.id), error.offset, error.problem, remedy)
    })
    return held.verified
  }

  /** See Storage.receiveSnapshot. */
  async receive(file: SnapshotFile): Promise<IncomingSnapshot> {
    const current = this.#incoming
    if (current !== null && isDeepStrictEqual(current.file, file)) return current
    const path = `${this.#options.directory}/received-${++this.#received}.snapshot${temporaryEnding}`
    const incoming = new IncomingFile(this.#options, path, file)
    this.#incoming = incoming
    await current?.giveUp()
    return incoming
  }

  /**
   * Sets the received snapshot aside for `install`. It stays until it is installed, or a later snapshot replaces it.
   */
  claim(lastIncluded: EntryId): void {
    const incoming = this.#incoming
    assert(
      incoming?.verified && isDeepStrictEqual(incoming.file.lastIncluded, lastIncluded),
      `the snapshot through ${lastIncluded.index} must be installed, but it was not received`,
    )
    this.#incoming = null
    this.#claimed.push(incoming)
    this.#abandonTaking("Cannot take a snapshot: the leader's snapshot has replaced the log")
  }

  /** Whether a received snapshot that waits for `install` was taken after an erasure of deleted data. */
  get isErasureClaimed(): boolean {
    return this.#claimed.some(({ followsErasure }) => followsErasure)
  }

  /** Removes the snapshots from before this index, apart from the newest one and the one that `hold` has chosen. */
  async dropBefore(index: number): Promise<void> {
    this.#pruneTo(this.#stored.filter((id) => id.index >= index || id === this.#held?.id).length)
    const incoming = this.#incoming
    if (incoming === null || incoming.file.lastIncluded.index >= index) return
    this.#incoming = null
    await incoming.giveUp()
  }

  /** Whether the file `name` may hold a complete or partial snapshot from before this index. */
  mayPrecede(name: string, index: number): boolean {
    const incoming = this.#incoming
    if (isIncomingName(name)) return !incoming?.path.endsWith(`/${name}`) || incoming.file.lastIncluded.index < index
    return (snapshotId(name.replace(temporaryEnding, ''))?.index ?? index) < index
  }

  /** Makes a received snapshot, which `claim` has set aside, the newest one. Resolves when that is durable. */
  async install(lastIncluded: EntryId): Promise<void> {
    const at = this.#claimed.findIndex(({ file }) => file.lastIncluded.index === lastIncluded.index)
    for (const replaced of this.#claimed.splice(0, at)) await replaced.giveUp()
    const incoming = this.#claimed.shift()
    assert(at >= 0 && incoming?.verified, `the snapshot through ${lastIncluded.index} was not claimed, or was given up`)
    const { verified, path } = incoming
    const { disk, space } = this.#options
    const name = () => this.#name(disk, path, verified)
    await name().catch((error: unknown) => space.retry(error, 0, name))
    space.freed()
  }

  /** Ends all work in progress and closes its files. */
  async close(): Promise<void> {
    this.#abandonTaking('Cannot take a snapshot: the storage was closed')
    await this.#taking
    await this.#incoming?.giveUp()
    for (const incoming of this.#claimed) await incoming.giveUp()
    await this.#naming
  }

  /** Aborts the snapshot that this node is taking, if there is one, with this error message. */
  #abandonTaking(reason: string): void {
    this.#obsolete = new Error(reason)
    this.#interrupt?.(this.#obsolete)
  }

  /** Writes a new snapshot to a temporary file, and renames it. Rejects with StorageFullError if it does not fit. */
  async #take(metadata: SnapshotMetadata, parts: AsyncIterable<Uint8Array>[], source: Source): Promise<SnapshotFile> {
    const { background: disk, cluster, space } = this.#options
    const { lastIncluded } = metadata
    const encoder = new SnapshotEncoder(cluster, metadata)
    const temporary = `${this.#path(lastIncluded)}${temporaryEnding}`
    let writtenBytes = 0
    const written = (bytes: number) => {
      writtenBytes += bytes
    }
    try {
      if (this.#lackedAfterBytes > 0) this.#pruneTo(1)
      await space.lend(Math.max(this.#lackedAfterBytes + 1, this.newest?.sizeBytes ?? 0))
      const fitting = parts.splice(0).map((part) => this.#whileItFits(part, written))
      // If the disk itself has ended the snapshot, its space is needed at once.
      const remove = (path: string) => (source.failure === null ? disk.remove(path) : space.discard(path))
      await createTemporary({ ...disk, remove }, temporary, (file) => writeSnapshot(file, encoder, fitting))
      await this.#name(disk, temporary, encoder.verified)
      this.#lackedAfterBytes = 0
      space.freed()
      return encoder.file
    } catch (error) {
      if (source.failure?.error === error) throw error
      if (error !== noRoom && !isDiskFull(error)) throw this.#options.failed(error)
      await disk.remove(temporary).catch(() => {})
      this.#lackedAfterBytes = writtenBytes
      const attempt = `take a snapshot through entry ${lastIncluded.index}`
      const need = `It needs more than ${roundedSize(writtenBytes)} besides the log. Free some space, for example by moving backups to another disk`
      throw new StorageFullError(`Cannot ${attempt}: the disk is too full for it. ${need}`, { cause: error })
    } finally {
      space.returned()
    }
  }

  /**
   * Passes on the pieces of a snapshot, and throws before the snapshot takes the disk space that the log needs next.
   */
  async *#whileItFits(part: AsyncIterable<Uint8Array>, written: (bytes: number) => void): AsyncGenerator<Uint8Array> {
    let uncheckedBytes = 0
    for await (const piece of part) {
      uncheckedBytes += piece.length
      if (uncheckedBytes >= checkEveryBytes) {
        uncheckedBytes = 0
        if (!(await this.#options.space.hasRoomForSnapshot())) throw noRoom
      }
      written(piece.length)
      yield piece
    }
  }

  /**
   * Yields the bytes of one part of a snapshot (store or application) until the part ends or the snapshot is abandoned.
   * An error from reading the part is recorded in `source`, so that it is not mistaken for a disk error.
   */
  async *#pieces(part: AsyncIterable<Uint8Array>, source: Source): AsyncGenerator<Uint8Array> {
    const iterator = part[Symbol.asyncIterator]()
    try {
      while (true) {
        const next = await new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
          if (this.#obsolete) throw this.#obsolete
          this.#interrupt = reject
          iterator.next().then(resolve, reject)
        }).catch((error: unknown) => {
          source.failure = { error }
          throw error
        })
        if (next.done) return
        yield next.value
      }
    } finally {
      this.#interrupt = null
      // Close the iterator without waiting, because it may hang.
      iterator.return?.().catch(() => {})
    }
  }

  /** Gives the temporary file the name of the snapshot. Resolves when that is durable. */
  #name(disk: Disk, temporary: string, verified: VerifiedSnapshot): Promise<void> {
    const naming = this.#naming.then(async () => {
      const { directory, failed } = this.#options
      const { lastIncluded } = verified.file
      const isStored = this.#stored.some((one) => one.index === lastIncluded.index)
      if (isStored && !this.#options.isDestroyed?.(this.#path(lastIncluded))) {
        // Snapshots through the same entry hold the same state (State Machine Safety, §5.4.3), so the existing one is
        // kept.
        await this.#options.space.discard(temporary)
        return
      }
      await disk.rename(temporary, this.#path(lastIncluded))
      // From here on, even a full disk is fatal, because it is unknown whether the new name is durable.
      await disk.syncDirectory(directory).catch((error: unknown) => {
        throw failed(error)
      })
      if (!isStored) this.#stored = [...this.#stored, lastIncluded].sort((a, b) => a.index - b.index)
      if (this.#stored.at(-1)?.index === lastIncluded.index) this.#newest = verified
      this.#prune()
    })
    this.#naming = naming.catch(() => {})
    return naming
  }

  /** Removes the oldest snapshots until two are left. */
  #prune(): void {
    this.#pruneTo(kept)
  }

  /**
   * Removes the oldest snapshots until `count` are left. Never removes the newest one, or the one `hold` has chosen.
   */
  #pruneTo(count: number): void {
    if (this.#stored.length <= count) return
    const spare = this.#stored.slice(0, -1).filter((id) => id !== this.#held?.id)
    const removed = spare.slice(0, this.#stored.length - count)
    this.#stored = this.#stored.filter((id) => !removed.includes(id))
    for (const old of removed) this.#options.space.remove(snapshotName(old))
  }

  /** Returns the path of the snapshot that ends with this entry. */
  #path(lastIncluded: EntryId): string {
    return `${this.#options.directory}/${snapshotName(lastIncluded)}`
  }
}

/**
 * Writes a whole snapshot from the store and the application's part. Takes each part out of `parts`. Otherwise the
 * captured store would stay in memory until the application has sent its part.
 */
export async function writeSnapshot(
  file: DiskFile,
  encoder: SnapshotEncoder,
  parts: AsyncIterable<Uint8Array>[],
): Promise<void> {
  const writer = new SteadyWriter(file)
  await writer.write(encoder.begin())
  await copy(parts.shift(), (piece) => encoder.addStore(piece), writer)
  await copy(parts.shift(), (piece) => encoder.addApplication(piece), writer)
  for (const chunk of encoder.end()) await writer.write(chunk)
}

/** Encodes one part of a snapshot, the store or the application's state, and writes it to the file. */
async function copy(
  part: AsyncIterable<Uint8Array> | undefined,
  encode: (piece: Uint8Array) => Iterable<Uint8Array>,
  writer: SteadyWriter,
): Promise<void> {
  for await (const piece of part ?? []) for (const chunk of encode(piece)) await writer.write(chunk)
}

/** Where the content of a snapshot comes from. `failure` holds what it threw. */
interface Source {
  failure: { readonly error: unknown } | null
}
