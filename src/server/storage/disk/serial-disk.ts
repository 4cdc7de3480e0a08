// A disk for slow work. Node has four threads for all disk operations and name look-ups, and an operation that hangs
// keeps its thread. Work on a serial disk uses one thread at most, so the sync of the log always finds a free one.

import type { Disk, DiskFile, OpenMode } from './disk.ts'

/**
 * A view of the disk that runs its asynchronous operations, and those of its files, one after the other. `onError` sees
 * each error before the caller does.
 */
export function serialDisk(disk: Disk, onError: (error: unknown) => void = () => {}): Disk {
  let last: Promise<unknown> = Promise.resolve()
  const inTurn: Turn = (operation) => {
    const result = last.then(operation)
    last = result.catch(onError)
    return result
  }
  return {
    makeDirectory: (path) => inTurn(() => disk.makeDirectory(path)),
    list: (directory) => inTurn(() => disk.list(directory)),
    room: (directory) => inTurn(() => disk.room(directory)),
    open: (path, mode: OpenMode) => inTurn(async () => new SerialFile(await disk.open(path, mode), inTurn, onError)),
    rename: (from, to) => inTurn(() => disk.rename(from, to)),
    remove: (path) => inTurn(() => disk.remove(path)),
    async removeName(path) {
      const file = await inTurn(() => disk.removeName(path))
      return (
        file && {
          ...file,
          isInUse: () => inTurn(() => file.isInUse()),
          shorten: (sizeBytes) => inTurn(() => file.shorten(sizeBytes)),
          close: () => inTurn(() => file.close()),
        }
      )
    },
    syncDirectory: (path) => inTurn(() => disk.syncDirectory(path)),
  }
}

type Turn = <T>(operation: () => Promise<T>) => Promise<T>

class SerialFile implements DiskFile {
  readonly #file: DiskFile
  readonly #inTurn: Turn
  readonly #onError: (error: unknown) => void

  constructor(file: DiskFile, inTurn: Turn, onError: (error: unknown) => void) {
    this.#file = file
    this.#inTurn = inTurn
    this.#onError = onError
  }

  size(): Promise<number> {
    return this.#inTurn(() => this.#file.size())
  }

  read(into: Uint8Array, position: number): Promise<number> {
    return this.#inTurn(() => this.#file.read(into, position))
  }

  write(bytes: Uint8Array, position: number): void {
    try {
      this.#file.write(bytes, position)
    } catch (error) {
      this.#onError(error)
      throw error
    }
  }

  zeroFill(from: number, to: number): Promise<void> {
    return this.#inTurn(() => this.#file.zeroFill(from, to))
  }

  sync(): Promise<void> {
    return this.#inTurn(() => this.#file.sync())
  }

  close(): Promise<void> {
    return this.#inTurn(() => this.#file.close())
  }
}
