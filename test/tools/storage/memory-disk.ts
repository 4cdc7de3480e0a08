// A disk in memory that loses data like a real one: a power failure may lose sectors and directory entries that were
// not synced. Each process uses the disk through its own mount. A crash disables the mount, so that leftover work of a
// dead process cannot write.

import type { HeldFile } from '../../../src/server/base/large-files.ts'
import type { DiskRoom } from '../../../src/server/node/ports.ts'
import type { OpenMode, WatchedDisk, WatchedFile } from '../../../src/server/storage/disk/disk.ts'
import { FileContent } from '../../sim/world/file-content.ts'
import { Inode } from '../../sim/world/inode.ts'

export type OperationKind =
  | 'makeDirectory'
  | 'list'
  | 'open'
  | 'rename'
  | 'remove'
  | 'syncDirectory'
  | 'room'
  | 'size'
  | 'read'
  | 'write'
  | 'zeroFill'
  | 'shorten'
  | 'sync'
  | 'close'

export interface Operation {
  readonly kind: OperationKind
  readonly path: string
  /** Position of the first byte. 0 for operations without one. */
  readonly position: number
  readonly bytes: number
}

/** The unsynced data that survives a power failure. */
export interface PowerFailure {
  /** Whether the unsynced sector of 512 bytes at this position reached the disk. */
  keepsSector(path: string, position: number): boolean
  /** How many unsynced changes of the directory reached the disk, oldest first. */
  keepsNames(directory: string, changes: number): number
}

export const losesEverything: PowerFailure = { keepsSector: () => false, keepsNames: () => 0 }
export const losesNothing: PowerFailure = { keepsSector: () => true, keepsNames: (_, changes) => changes }

/** `random` gives fractions from 0 to less than 1. */
export function losesSome(random: () => number): PowerFailure {
  return { keepsSector: () => random() < 0.5, keepsNames: (_, changes) => Math.floor(random() * (changes + 1)) }
}

export class MemoryDisk {
  /** Called before each operation. If it throws, the operation fails with that error and has no effect. */
  before: (operation: Operation) => void = () => {}
  /** Awaited before each asynchronous operation takes effect, so that a test can delay it. */
  turn: (operation: Operation) => Promise<void> = async () => {}
  /** Limit for the size of all files together. A write beyond it is cut short with ENOSPC. */
  capacityBytes = Number.POSITIVE_INFINITY
  /** How many bytes of a write the disk accepts, although it has room for all. Fewer than requested cause ENOSPC. */
  takes: (operation: Operation) => number = ({ bytes }) => bytes
  /** A larger file is freed in steps of this size. */
  stepBytes = Number.POSITIVE_INFINITY
  readonly #directories = new Map<string, Directory>()
  readonly #counts = new Map<OperationKind, number>()
  #boot = 0
  #halted = false

  /** The disk for a process that starts now. */
  mount(): WatchedDisk {
    return new Mount(this, this.#boot)
  }

  /** Number of operations of this kind that have begun. */
  count(kind: OperationKind): number {
    return this.#counts.get(kind) ?? 0
  }

  /** Makes every operation fail without effect until `killProcesses` or `failPower`. */
  halt(): void {
    this.#halted = true
  }

  /** Halts the disk before the operation that follows this many others. */
  haltAfter(operations: number): void {
    let left = operations
    this.before = () => {
      if (left-- === 0) this.halt()
    }
  }

  get isHalted(): boolean {
    return this.#halted
  }

  /** Kills all processes. The page cache survives. */
  killProcesses(): void {
    this.#boot++
    this.#halted = false
  }

  failPower(failure: PowerFailure): void {
    this.killProcesses()
    const files = new Map<Inode, string>()
    for (const [path, directory] of this.#directories) {
      for (const [name, inode] of [...directory.durable, ...directory.live]) files.set(inode, `${path}/${name}`)
    }
    for (const [inode, path] of files) inode.loseSectors((position) => failure.keepsSector(path, position))
    for (const [path, directory] of this.#directories) {
      directory.failPower(failure.keepsNames(path, directory.changes.length))
    }
  }

  /** The content of every file as processes see it, by path. */
  files(): Map<string, Buffer> {
    const files = new Map<string, Buffer>()
    for (const [path, directory] of this.#directories) {
      for (const [name, inode] of directory.live) files.set(`${path}/${name}`, Buffer.from(inode.cache.bytes))
    }
    return files
  }

  get freeBytes(): number {
    let used = 0
    for (const directory of this.#directories.values())
      for (const { cache } of directory.live.values()) used += cache.size
    return Math.max(this.capacityBytes - used, 0)
  }

  /** A disk that holds these files, durably. */
  static holding(files: ReadonlyMap<string, Uint8Array>): MemoryDisk {
    const disk = new MemoryDisk()
    for (const [path, bytes] of files) disk.put(path, bytes)
    return disk
  }

  /** A disk with the same files, and the same data that is not synced yet. No process uses it. */
  copy(): MemoryDisk {
    const disk = new MemoryDisk()
    const copies = new Map<Inode, Inode>()
    const copyOf = (inode: Inode) => {
      const copy = copies.get(inode) ?? inode.copy()
      copies.set(inode, copy)
      return copy
    }
    for (const [path, directory] of this.#directories) disk.#directories.set(path, directory.copy(copyOf))
    return disk
  }

  /**
   * Replaces or creates a file durably, without an operation of a process. The caller must not change the bytes
   * afterwards.
   */
  put(path: string, bytes: Uint8Array): void {
    const [directory, name] = split(path)
    const inode = Inode.of(new FileContent(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)).copy())
    const entries = this.createDirectory(directory)
    entries.live.set(name, inode)
    entries.durable.set(name, inode)
  }

  /** Removes a file durably, without an operation of a process. */
  take(path: string): void {
    const [directory, name] = split(path)
    this.#directories.get(directory)?.live.delete(name)
    this.#directories.get(directory)?.durable.delete(name)
  }

  /** Shortens a file, without an operation of a process. */
  shorten(path: string, sizeBytes: number): void {
    const [directory, name] = split(path)
    this.#directories.get(directory)?.live.get(name)?.shorten(sizeBytes)
  }

  /** Flips one bit of a file, in the page cache and on the disk. */
  rot(path: string, offset: number, bit: number): void {
    const [directory, name] = split(path)
    this.#directories.get(directory)?.live.get(name)?.rot(offset, bit)
  }

  // For the mounts.

  /** Whether the process that started with this boot can still use the disk. */
  isRunning(boot: number): boolean {
    return !this.#halted && boot === this.#boot
  }

  check(operation: Operation, boot: number): void {
    if (!this.isRunning(boot)) throw systemError('EIO', 'the machine stopped', operation.path)
    this.#counts.set(operation.kind, this.count(operation.kind) + 1)
    this.before(operation)
    // `before` may have halted the disk.
    if (!this.isRunning(boot)) throw systemError('EIO', 'the machine stopped', operation.path)
  }

  /** How many bytes of a write fit on the disk. `growth` is the number of bytes by which the file would grow. */
  room(operation: Operation, growth: number): number {
    const short = Math.max(growth - this.freeBytes, 0)
    return Math.min(operation.bytes - short, this.takes(operation))
  }

  async wait(operation: Operation, boot: number): Promise<void> {
    this.check(operation, boot)
    await this.turn(operation)
    if (!this.isRunning(boot)) throw systemError('EIO', 'the machine stopped', operation.path)
  }

  directory(path: string): Directory {
    const directory = this.#directories.get(path)
    if (!directory) throw systemError('ENOENT', 'no such directory', path)
    return directory
  }

  createDirectory(path: string): Directory {
    const directory = this.#directories.get(path) ?? new Directory()
    this.#directories.set(path, directory)
    return directory
  }
}

class Mount implements WatchedDisk {
  readonly #files = new WeakMap<Inode, MountedFile[]>()
  readonly #machine: MemoryDisk
  readonly #boot: number

  constructor(machine: MemoryDisk, boot: number) {
    this.#machine = machine
    this.#boot = boot
  }

  async makeDirectory(path: string): Promise<void> {
    await this.#wait('makeDirectory', path)
    this.#machine.createDirectory(path)
  }

  async list(directory: string): Promise<string[]> {
    await this.#wait('list', directory)
    return [...this.#machine.directory(directory).live.keys()].sort()
  }

  async open(path: string, mode: OpenMode): Promise<WatchedFile> {
    await this.#wait('open', path)
    const [directory, name] = split(path)
    const names = this.#machine.directory(directory)
    if (mode === 'create') names.change({ set: [name, new Inode()] })
    const inode = names.live.get(name)
    if (!inode) throw systemError('ENOENT', 'no such file', path)
    const file = new MountedFile(this.#machine, this.#boot, path, inode, mode !== 'read')
    this.#files.set(inode, [...this.#openFilesOf(inode), file])
    return file
  }

  #openFilesOf(inode: Inode): MountedFile[] {
    return this.#files.get(inode)?.filter(({ isOpen }) => isOpen) ?? []
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#wait('rename', from)
    const [directory, name] = split(from)
    const [target, newName] = split(to)
    if (directory !== target) throw new Error(`Cannot move ${from} into another directory, ${target}`)
    const names = this.#machine.directory(directory)
    const inode = names.live.get(name)
    if (!inode) throw systemError('ENOENT', 'no such file', from)
    names.change({ remove: name, set: [newName, inode] })
  }

  async remove(path: string): Promise<void> {
    await this.#wait('remove', path)
    const [directory, name] = split(path)
    const names = this.#machine.directory(directory)
    if (!names.live.has(name)) throw systemError('ENOENT', 'no such file', path)
    names.change({ remove: name })
  }

  async removeName(path: string): Promise<HeldFile | null> {
    const [directory, name] = split(path)
    const inode = this.#machine.directory(directory).live.get(name)
    await this.remove(path)
    const { stepBytes } = this.#machine
    if (inode === undefined || inode.cache.size <= stepBytes) return null
    return {
      sizeBytes: inode.cache.size,
      stepBytes,
      isInUse: async () => this.#openFilesOf(inode).length > 0,
      shorten: async (position) => {
        await this.#machine.wait({ kind: 'shorten', path, position, bytes: inode.cache.size - position }, this.#boot)
        inode.shorten(position)
      },
      close: () => this.#wait('close', path),
    }
  }

  async syncDirectory(path: string): Promise<void> {
    const changes = this.#machine.directory(path).changes.length
    await this.#wait('syncDirectory', path)
    this.#machine.directory(path).sync(changes)
  }

  async room(directory: string): Promise<DiskRoom> {
    await this.#wait('room', directory)
    const { freeBytes, capacityBytes: totalBytes } = this.#machine
    return { freeBytes, totalBytes }
  }

  #wait(kind: OperationKind, path: string): Promise<void> {
    return this.#machine.wait({ kind, path, position: 0, bytes: 0 }, this.#boot)
  }
}

class MountedFile implements WatchedFile {
  readonly #machine: MemoryDisk
  readonly #boot: number
  readonly #path: string
  readonly #inode: Inode
  readonly #writable: boolean
  #open = true

  constructor(machine: MemoryDisk, boot: number, path: string, inode: Inode, writable: boolean) {
    this.#machine = machine
    this.#boot = boot
    this.#path = path
    this.#inode = inode
    this.#writable = writable
  }

  get isOpen(): boolean {
    return this.#open
  }

  async size(): Promise<number> {
    await this.#wait('size')
    return this.#inode.cache.size
  }

  async inspect(path: string): ReturnType<WatchedFile['inspect']> {
    await this.#wait('size')
    const [directory, name] = split(path)
    const hasName = this.#machine.directory(directory).live.get(name) === this.#inode
    return { sizeBytes: this.#inode.cache.size, hasName }
  }

  putBackNow(path: string, minBytes: number): boolean {
    const [directory, name] = split(path)
    const { cache } = this.#inode
    if (cache.size < minBytes || this.#machine.directory(directory).live.get(name) === this.#inode) return false
    const bytes = Buffer.alloc(cache.size)
    cache.read(bytes, 0)
    this.#machine.put(path, bytes)
    return true
  }

  async read(into: Uint8Array, position: number): Promise<number> {
    await this.#wait('read', position, into.length)
    return this.#inode.cache.read(into, position)
  }

  write(bytes: Uint8Array, position: number): void {
    const operation = this.#operation('write', position, bytes.length)
    this.#machine.check(operation, this.#boot)
    this.#put(operation, bytes)
  }

  async zeroFill(from: number, to: number): Promise<void> {
    await this.#wait('zeroFill', from, to - from)
    if (to > from) this.#put(this.#operation('zeroFill', from, to - from), null)
  }

  async sync(): Promise<void> {
    const covered = this.#inode.sequence
    try {
      await this.#wait('sync')
    } catch (error) {
      // After a crash, the data is still in the page cache or was lost with it. Only a sync that fails on a running
      // machine drops it.
      if (this.#machine.isRunning(this.#boot)) this.#inode.failFlush(() => false, covered)
      throw error
    }
    this.#inode.flush(covered)
  }

  async close(): Promise<void> {
    await this.#wait('close')
    this.#open = false
  }

  /** Null: zeros. */
  #put(operation: Operation, content: Uint8Array | null): void {
    const { position, bytes } = operation
    const room = this.#machine.room(operation, Math.max(position + bytes - this.#inode.cache.size, 0))
    if (room > 0) this.#inode.write(content?.subarray(0, room) ?? null, position, room)
    if (room < bytes) throw systemError('ENOSPC', 'no space left', this.#path)
  }

  #wait(kind: OperationKind, position = 0, bytes = 0): Promise<void> {
    return this.#machine.wait(this.#operation(kind, position, bytes), this.#boot)
  }

  #operation(kind: OperationKind, position: number, bytes: number): Operation {
    if (!this.#open) throw systemError('EBADF', 'the file was closed', this.#path)
    if (!this.#writable && (kind === 'write' || kind === 'zeroFill')) {
      throw systemError('EBADF', 'the file was opened for reading', this.#path)
    }
    return { kind, path: this.#path, position, bytes }
  }
}

type NameChange = { readonly remove?: string; readonly set?: readonly [name: string, inode: Inode] }

class Directory {
  live = new Map<string, Inode>()
  durable = new Map<string, Inode>()
  changes: NameChange[] = []

  copy(copyOf: (inode: Inode) => Inode): Directory {
    const copied = ([name, inode]: readonly [string, Inode]) => [name, copyOf(inode)] as const
    const copy = new Directory()
    copy.live = new Map([...this.live].map(copied))
    copy.durable = new Map([...this.durable].map(copied))
    copy.changes = this.changes.map(({ set, ...change }) =>
      set === undefined ? change : { set: copied(set), ...change },
    )
    return copy
  }

  change(change: NameChange): void {
    apply(this.live, change)
    this.changes.push(change)
  }

  sync(changes: number): void {
    for (const change of this.changes.splice(0, changes)) apply(this.durable, change)
  }

  failPower(kept: number): void {
    this.sync(kept)
    this.changes = []
    this.live = new Map(this.durable)
  }
}

function apply(names: Map<string, Inode>, change: NameChange): void {
  if (change.remove !== undefined) names.delete(change.remove)
  if (change.set !== undefined) names.set(change.set[0], change.set[1])
}

function split(path: string): [directory: string, name: string] {
  const slash = path.lastIndexOf('/')
  return [path.slice(0, slash), path.slice(slash + 1)]
}

export function systemError(code: string, problem: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${problem}, ${path}`), { code })
}
