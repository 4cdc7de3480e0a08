// The directory of `snapshot --keep`: which backups go, and when. On the file system of the node's data, backups leave
// a tenth of the disk free. On any other, a backup goes only after a newer one was saved.

import { lstat, readdir, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type BackupReport, type Client, SidecarError } from '../../js/client/client.ts'
import { exitCodes, FatalError, hasCode } from '../../server/base/errors.ts'
import { size } from './status-screen.ts'

/** These names sort by time. The end `.part` marks a download that is in progress, or was killed. */
const dated = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}Z\.snapshot(\.part)?$/
/** A download fails after a minute without data, so it never leaves its file unchanged for this long. */
const abandonedMs = 5 * 60_000
const freeShare = 0.1
const alwaysKept = 2
/** The node closes a download that reads nothing for a minute. */
const pastWait = { everyMs: 200, times: 200 }

export class BackupDirectory {
  readonly #client: Client
  readonly #path: string
  /** Where the new backup goes. */
  readonly file: string
  /** Number of backups that `makeRoom` has deleted. */
  deletedForRoom = 0
  #hasRotated = false
  /** Size of the node's past segments on this disk, as `makeRoom` has found it. */
  #pastBytes = 0

  constructor(client: Client, path: string) {
    this.#client = client
    this.#path = path
    this.file = join(path, `${new Date().toISOString().replaceAll(':', '-')}.snapshot`)
  }

  async deleteAbandoned(): Promise<void> {
    for (const { path, isWhole, stats } of await this.#others())
      if (!isWhole && Date.now() - stats.mtimeMs > abandonedMs) await rm(path, { force: true })
  }

  /**
   * On the data's file system, deletes the oldest backups until this backup and the node's next snapshot fit. If that
   * cannot make room, deletes none and throws. Without `sizeBytes`, the newest backup gives the size.
   */
  async makeRoom(sizeBytes?: number): Promise<void> {
    const data = await this.#client.dataDisk({ timeoutMs: 30_000 }).catch((error: unknown) => {
      // A node before release 0.8 does not say where its data is.
      if (error instanceof SidecarError && error.status === 404) return null
      throw error
    })
    // Other commands start faster without the modules of storage.
    const { fileSystemId } = await import('../../server/sidecar/data-disk.ts')
    if (!data?.fileSystem || data.fileSystem !== (await fileSystemId(this.#path))) return
    this.#pastBytes = data.pastBytes
    // Past segments count as free, because the node deletes them when space runs short.
    const spareBytes = (await this.#spareBytes()) + data.pastBytes
    const backups = (await this.#others()).filter(({ isWhole }) => isWhole)
    let lackingBytes = 2 * (sizeBytes ?? backups.at(-1)?.stats.size ?? 0) - spareBytes
    const oldest: string[] = []
    for (const { path, stats } of backups.slice(0, -alwaysKept)) {
      // Deleting a link frees nothing.
      if (lackingBytes <= 0 || !stats.isFile() || stats.nlink > 1) continue
      oldest.push(path)
      lackingBytes -= stats.blocks * 512
    }
    if (lackingBytes > 0) throw this.#noRoom(lackingBytes)
    for (const path of oldest) await rm(path, { force: true })
    this.deletedForRoom += oldest.length
  }

  /** Slows a download that needs the space of past segments, so that the node deletes them before the disk is full. */
  async *paced(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const bytes of body) {
      for (let waits = 0; this.#pastBytes > 0; waits++) {
        const spareBytes = await this.#spareBytes()
        if (spareBytes >= 0) break
        if (waits === pastWait.times) throw this.#noRoom(-spareBytes)
        await sleep(pastWait.everyMs)
      }
      yield bytes
    }
  }

  /** Call it after the new backup is saved. That one stays, even if the clock went back. */
  async keepNewest(count: number): Promise<void> {
    const others = await this.#others()
    const whole = others.filter(({ isWhole }) => isWhole)
    const kept = new Set(whole.slice(Math.max(0, whole.length - count + 1)))
    this.#hasRotated = kept.size < whole.length
    for (const other of others) if (!kept.has(other)) await rm(other.path, { force: true })
  }

  /** Tells the cluster which backups are left, so that its status promises no restore from a deleted one. */
  async describe(): Promise<Pick<BackupReport, 'kept'>> {
    const { nodeDisk } = await import('../../server/storage/disk/node-disk.ts')
    const { readSnapshotHead } = await import('../../server/storage/snapshots/stored-snapshot.ts')
    const hasDeleted = this.#hasRotated || this.deletedForRoom > 0
    const others = (await this.#others().catch(() => [])).filter(({ isWhole }) => isWhole)
    for (const path of [...others.map((other) => other.path), this.file]) {
      const head = await readSnapshotHead(nodeDisk, path).catch(() => null)
      if (head !== null) return { kept: { oldestIndex: head.metadata.lastIncluded.index, hasDeleted } }
    }
    return {}
  }

  /** Files of other runs, oldest first. For a directory that is missing, the download reports the error. */
  async #others() {
    const names = await readdir(this.#path).catch((error: unknown) => {
      if (hasCode(error, 'ENOENT') || hasCode(error, 'ENOTDIR')) return []
      throw error
    })
    const files = []
    for (const name of names.filter((name) => dated.test(name)).sort()) {
      const path = join(this.#path, name)
      // Another run may have renamed or deleted the file.
      const stats = await lstat(path).catch(() => null)
      if (stats !== null && path !== this.file) files.push({ path, stats, isWhole: !name.endsWith('.part') })
    }
    return files
  }

  /** Free space beyond the share that must stay free. */
  async #spareBytes(): Promise<number> {
    const { bavail, blocks, bsize } = await statfs(this.#path)
    return (bavail - blocks * freeShare) * bsize
  }

  #noRoom(lackingBytes: number): FatalError {
    const problem = "the node's data is on the same disk, and a tenth of it must stay free"
    const advice = `Free at least ${size(lackingBytes)}, or use another disk`
    return new FatalError(exitCodes.ioError, `Cannot save a backup in ${this.#path}: ${problem}. ${advice}`)
  }
}
