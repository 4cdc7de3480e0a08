// The disk operations that the storage needs. The simulator implements the same interface. A failure throws or rejects
// with the system's error, and nothing here retries. A path is the path of a directory and a name, joined with '/'.

import { hasCode } from '../../base/errors.ts'
import type { HeldFile } from '../../base/large-files.ts'
import type { DiskRoom } from '../../node/ports.ts'

export interface Disk {
  /** Creates the directory and its missing parents durably. */
  makeDirectory(path: string): Promise<void>
  /** Names in the directory, sorted. */
  list(directory: string): Promise<string[]>
  /**
   * `read` and `update` (read and write) need an existing file. `create` makes an empty file, or empties an existing
   * one.
   */
  open(path: string, mode: OpenMode): Promise<DiskFile>
  /** Replaces `to` atomically. Durable after `syncDirectory`, like `create` and `remove`. */
  rename(from: string, to: string): Promise<void>
  remove(path: string): Promise<void>
  /** Like `remove`, but a large file keeps its space, and is returned for `finishRemoval` (base/large-files.ts). */
  removeName(path: string): Promise<HeldFile | null>
  syncDirectory(path: string): Promise<void>
  /** Free space for files in the directory, and the size of its disk. A quota may allow less. */
  room(directory: string): Promise<DiskRoom>
}

export type OpenMode = 'read' | 'update' | 'create'

export interface DiskFile {
  size(): Promise<number>
  /** Fills `into` from `position`. Returns fewer bytes only at the end of the file. */
  read(into: Uint8Array, position: number): Promise<number>
  /**
   * Writes all bytes into the page cache before it returns. This takes a few microseconds and avoids a trip through the
   * thread pool. The caller may overwrite `bytes` afterwards. The file grows when necessary.
   */
  write(bytes: Uint8Array, position: number): void
  /** Writes zeros over `from` to `to`, off the caller's thread. */
  zeroFill(from: number, to: number): Promise<void>
  /**
   * fdatasync: resolves when every write that returned before the call is durable, together with the file size that it
   * needs.
   */
  sync(): Promise<void>
  close(): Promise<void>
}

/** A disk on which the node can notice what other programs do to its files (guard/file-guard.ts). */
export interface WatchedDisk extends Disk {
  open(path: string, mode: OpenMode): Promise<WatchedFile>
}

export interface WatchedFile extends DiskFile {
  /** The size of this open file, and whether `path` leads to it. */
  inspect(path: string): Promise<{ readonly sizeBytes: number; readonly hasName: boolean }>
  /**
   * Copies this file durably to `path` before it returns, if `path` no longer leads to it. Returns whether it did so. A
   * file with less than `minBytes` was shortened, and is not copied.
   */
  putBackNow(path: string, minBytes: number): boolean
}

/** A disk that the code can only read. */
export interface ReadOnlyDisk {
  list(directory: string): Promise<string[]>
  open(path: string, mode: 'read'): Promise<ReadOnlyFile>
}

export type ReadOnlyFile = Pick<DiskFile, 'size' | 'read' | 'close'>

/** Whether the disk is full, or a quota is used up. This is not a failure of the disk. */
export function isDiskFull(error: unknown): boolean {
  return hasCode(error, 'ENOSPC') || hasCode(error, 'EDQUOT')
}

/** For a file to remove that another process may have removed already. */
export function unlessMissing(error: unknown): undefined {
  if (!hasCode(error, 'ENOENT')) throw error
}

/** Uses a file, and closes it in any case. */
export async function withFile<File extends Pick<DiskFile, 'close'>, Result>(
  opening: Promise<File>,
  use: (file: File) => Promise<Result>,
): Promise<Result> {
  const file = await opening
  try {
    return await use(file)
  } finally {
    await file.close()
  }
}

export function fileSize(disk: ReadOnlyDisk, path: string): Promise<number> {
  return withFile(disk.open(path, 'read'), (file) => file.size())
}

/** Reads a whole file, into `reuse` if that buffer has its size. */
export function readWhole(disk: ReadOnlyDisk, path: string, reuse: Buffer | null = null): Promise<Buffer> {
  return withFile(disk.open(path, 'read'), async (file) => {
    const size = await file.size()
    const buffer = reuse?.length === size ? reuse : Buffer.allocUnsafeSlow(size)
    return buffer.subarray(0, await file.read(buffer, 0))
  })
}

/**
 * Ending of an incomplete file. The file gets its real name when its content is durable. A start removes the incomplete
 * files that a crash left.
 */
export const temporaryEnding = '.tmp'

/** Ending of the incomplete copy of a file that is being put back. */
export const copyEnding = `.copy${temporaryEnding}`

/** Creates a file that appears under its name complete or not at all, even after a crash. */
export async function createDurably(
  disk: Disk,
  directory: string,
  name: string,
  fill: (file: DiskFile) => void | Promise<void>,
): Promise<void> {
  const temporary = `${directory}/${name}${temporaryEnding}`
  await createTemporary(disk, temporary, fill)
  await disk.rename(temporary, `${directory}/${name}`)
  await disk.syncDirectory(directory)
}

/**
 * Creates a file whose content is durable, but whose name is not yet. After a failure, the file is removed now or at
 * the next start.
 */
export async function createTemporary(
  disk: Disk,
  path: string,
  fill: (file: DiskFile) => void | Promise<void>,
): Promise<void> {
  const file = await disk.open(path, 'create')
  try {
    await fill(file)
    await file.sync()
  } catch (error) {
    const removed = disk
      .remove(path)
      .then(() => file.close())
      .catch(() => {})
    // On a full disk, wait until the space is free. After a disk failure, do not wait: the process must stop, and the
    // next start removes the file.
    if (isDiskFull(error)) await removed
    throw error
  }
  await file.close()
}
