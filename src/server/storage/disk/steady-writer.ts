// Writes a large file from start to end without delaying the log. It writes small pieces and syncs often. Otherwise one
// long sync would hold up the appends.

import type { DiskFile } from './disk.ts'

const writeBytes = 256 * 1024
const unsyncedBytes = 1024 * 1024

export class SteadyWriter {
  readonly #file: DiskFile
  #sizeBytes = 0
  #unsynced = 0

  constructor(file: DiskFile) {
    this.#file = file
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  /** Resolves when the bytes are written and may be overwritten. One call at a time. */
  async write(bytes: Uint8Array): Promise<void> {
    for (let from = 0; from < bytes.length; from += writeBytes) {
      const some = bytes.subarray(from, from + writeBytes)
      this.#file.write(some, this.#sizeBytes)
      this.#sizeBytes += some.length
      this.#unsynced += some.length
      if (this.#unsynced >= unsyncedBytes) await this.sync()
    }
  }

  async sync(): Promise<void> {
    this.#unsynced = 0
    await this.#file.sync()
  }

  close(): Promise<void> {
    return this.#file.close()
  }
}
