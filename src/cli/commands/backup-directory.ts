// Manages the directory of `snapshot --keep`, and decides which backups to delete. On the node's own file system, old
// backups may be deleted first to make room. Elsewhere, a backup is deleted only after a newer one is saved. Age comes
// from file names, not log indexes: the backups of another cluster can be older and still have higher indexes.
// Invariant: a cluster that began empty deletes nothing from before its founding, which may be all that is left.
// `--keep` neither counts nor deletes the backups of another cluster that may still run, while the disk has room.

import type { Stats } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { roundedSize } from '../../common/size.ts'
import type { Backup, BackupReport, Client } from '../../js/client/client.ts'
import { exitCodes, FatalError, hasCode } from '../../server/base/errors.ts'
import { timeOfBeginning } from '../../server/raft/beginning.ts'
import type { Listing } from '../../server/recovery/backups/listing.ts'
import { deleteBackupFile } from './backup-disk.ts'
import type { BackupTarget } from './backup-file.ts'

/**
 * Matches the names of backup files, which sort by time. `.part` marks a download that is in progress, or was killed.
 */
const dated = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}Z(\.unconfirmed)?\.snapshot(\.part|\.\d+\.invalid)?$/
/** A `.part` file that is unchanged for this long is abandoned: a live download fails after a minute without data. */
const abandonedMs = 5 * 60_000
/**
 * Share of the disk that backups leave free: `wanted` if possible, and at least `least`. With less than `wanted` free,
 * the node deletes old log segments that it keeps only for restores.
 */
const freeShare = { wanted: 0.2, least: 0.1 }
const alwaysKept = 2
/**
 * Another cluster counts as running for this long after its newest backup. The files cannot tell a drill from a real
 * restore, but after a real restore the old cluster saves no more. Two days also cover a daily timer.
 */
const otherClusterMs = 48 * 60 * 60_000
/**
 * Interval and number of the polls while a download waits for free disk space. The total stays below a minute, after
 * which the node closes an idle download.
 */
const pastWait = { everyMs: 200, times: 200 }

interface FoundFile {
  readonly path: string
  readonly stats: Stats
}

interface DatedFile extends FoundFile {
  readonly kind: 'confirmed' | 'unconfirmed' | 'invalid' | 'part'
}

type DataDisk = Awaited<ReturnType<Client['dataDisk']>>

export class BackupDirectory {
  readonly #client: Client
  readonly path: string
  /** Path of the new backup file. */
  readonly file: string
  /** Number of backups that `makeRoom` has deleted. */
  deletedForRoom = 0
  /** Number of log files that were deleted to make room, and that `takeDeletions` has not yet named. */
  deletedLogs = 0
  #namedBackups = 0
  #hasRotated = false
  /** Number of backups that `keepNewest` has left to another cluster. */
  #leftToOthers = 0
  /** The node's answer about its disk. */
  #data: DataDisk | undefined
  /** Bytes of old log segments on this disk that the node deletes when space runs short. `makeRoom` sets it. */
  #pastBytes = 0

  constructor(client: Client, path: string) {
    this.#client = client
    this.path = path
    this.file = join(path, `${nameOf(new Date())}.snapshot`)
  }

  /**
   * Chooses the file for a backup. A backup that no majority has confirmed is named after the time of its last write.
   * So it sorts by the age of its data, and another download of the same data replaces it.
   */
  targetOf({ unconfirmedAfter }: Backup): BackupTarget {
    if (unconfirmedAfter === null) return { path: this.file, force: false }
    const path = join(this.path, `${nameOf(new Date(unconfirmedAfter))}.unconfirmed.snapshot`)
    return { path, force: true, part: `${this.file}.part` }
  }

  /** Deletes the `.part` files that killed downloads have left. */
  async deleteAbandoned(): Promise<void> {
    for (const { path, kind, stats } of await this.#others())
      if (kind === 'part' && Date.now() - stats.mtimeMs > abandonedMs) await deleteBackupFile(path)
  }

  /**
   * Deletes the oldest log files, and then the oldest backups, until the new backup and the node's next snapshot fit.
   * Backups go only if the directory shares a file system with the node's data. Throws there, and deletes nothing, if
   * there cannot be enough room. `sizeBytes` is the new backup's size, by default that of the newest file.
   */
  async makeRoom(sizeBytes?: number, mayDelete: 'backups' | 'logs' | 'nothing' = 'backups'): Promise<void> {
    this.#data = undefined
    const isShared = await this.#sharesDisk()
    const { listing, spared } = await this.#read()
    const files = (await this.#others(spared)).filter(({ kind }) => kind !== 'part')
    const backupBytes = sizeBytes ?? files.at(-1)?.stats.size ?? 0
    const logs =
      mayDelete === 'nothing' ? [] : await oldestFirst(listing.files.filter(({ path }) => !spared.has(basename(path))))
    if (!isShared) return await this.#deleteLogsFor(backupBytes, logs)
    // Old log segments (`pastBytes`) count as free space, because the node deletes them when space runs short.
    await this.#deleteFor(2 * backupBytes - this.#pastBytes, [
      ...logs,
      ...(mayDelete === 'backups' ? deletableFiles(files) : []),
    ])
  }

  /** Deletes the oldest log files until a new one fits, but none that continues the backup with this index. */
  async makeRoomForLog(sizeBytes: number, backupIndex: number): Promise<void> {
    const isShared = await this.#sharesDisk()
    const hasRoom = async (share: number, bytes: number) => (await this.#spareBytes(isShared ? share : 0)) >= bytes
    // The node deletes its old log segments when space runs short, so they cost no log file.
    if ((await hasRoom(freeShare.wanted, sizeBytes - this.#pastBytes)) && (await hasRoom(freeShare.least, sizeBytes)))
      return
    const { listing, spared } = await this.#read()
    const logs = await oldestFirst(
      listing.files.filter(({ path, last }) => last <= backupIndex && !spared.has(basename(path))),
    )
    await (isShared ? this.#deleteFor(sizeBytes, logs) : this.#deleteLogsFor(sizeBytes, logs))
  }

  /** On the node's disk: deletes the first of these files until `bytes` fit beside the share that stays free. */
  async #deleteFor(bytes: number, dispensable: readonly FoundFile[]): Promise<void> {
    const plan = async (share: number) => filesFor(bytes - (await this.#spareBytes(share)), dispensable)
    const wanted = await plan(freeShare.wanted)
    const { paths, lackingBytes } = wanted.lackingBytes > 0 ? await plan(freeShare.least) : wanted
    if (lackingBytes > 0) throw this.#noRoom(lackingBytes)
    await this.#delete(paths)
  }

  /** On another disk: deletes the first of these log files until `bytes` fit, or none if that would not be enough. */
  async #deleteLogsFor(bytes: number, logs: readonly FoundFile[]): Promise<void> {
    if (logs.length === 0) return
    // A file also needs blocks for its metadata.
    const { paths, lackingBytes } = filesFor(1.01 * bytes + 65_536 - (await this.#spareBytes(0)), logs)
    if (lackingBytes <= 0) await this.#delete(paths)
  }

  async #delete(paths: readonly string[]): Promise<void> {
    for (const path of paths) {
      await deleteBackupFile(path)
      if (path.endsWith('.log')) this.deletedLogs++
      else this.deletedForRoom++
    }
  }

  /** Whether the directory is on the file system of the node's data. */
  async #sharesDisk(): Promise<boolean> {
    this.#data ??= await this.#client.dataDisk({ timeoutMs: 30_000 })
    const { fileSystem, pastBytes } = this.#data
    // Import the storage code only here, so that other commands start faster.
    const { fileSystemId } = await import('../../server/sidecar/data-disk.ts')
    const isShared = !!fileSystem && fileSystem === (await fileSystemId(this.path))
    this.#pastBytes = isShared ? pastBytes : 0
    return isShared
  }

  /** Reads the heads of the backups. `spared` has the names of all files from before this cluster began empty. */
  async #read(): Promise<{ readonly listing: Listing; readonly spared: ReadonlySet<string> }> {
    const { nodeDisk } = await import('../../server/storage/disk/node-disk.ts')
    const { emptyFoundingOf, listBackups } = await import('../../server/recovery/backups/listing.ts')
    const listing = await listBackups(nodeDisk, this.path).catch((error: unknown) => {
      if (hasCode(error, 'ENOENT') || hasCode(error, 'ENOTDIR')) return { backups: [], damaged: [], files: [] }
      throw error
    })
    const { backups, files } = listing
    // A restored node does not know how its source began.
    const own = backups.find(({ path }) => basename(path) === basename(this.file)) ?? backups.at(-1)
    const founding = this.#data?.foundedAfter ?? (own && emptyFoundingOf(own, backups)) ?? 0
    const earlier = [...backups.filter(({ index }) => index < founding), ...files.filter(({ last }) => last < founding)]
    // An invalid or damaged file shows no index, so its name decides.
    const foundedName = nameOf(new Date(timeOfBeginning({ index: founding, term: 0 })))
    const unreadable = (earlier.length > 0 ? await this.#others() : []).filter(
      ({ path, kind }) =>
        kind !== 'part' &&
        basename(path) < foundedName &&
        !backups.some((each) => basename(each.path) === basename(path)),
    )
    return { listing, spared: new Set([...unreadable, ...earlier].map(({ path }) => basename(path))) }
  }

  /** Sentences about what was deleted for room since the last call. */
  takeDeletions(): readonly string[] {
    const [logs, backups] = [this.deletedLogs, this.deletedForRoom - this.#namedBackups]
    this.deletedLogs = 0
    this.#namedBackups = this.deletedForRoom
    return [
      ...(logs > 0 ? [`Deleted ${logs} of the oldest log files, to make room`] : []),
      ...(backups > 0 ? [`Deleted ${backups} of the oldest backups, to leave room for the node's data`] : []),
    ]
  }

  /** Path of the newest backup from before this cluster began empty, or null. */
  async earlierBackup(): Promise<string | null> {
    const newest = [...(await this.#read()).spared].findLast((name) => name.endsWith('.snapshot'))
    return newest === undefined ? null : join(this.path, newest)
  }

  /** Names the backups of other clusters that stay. */
  async warnings(): Promise<readonly string[]> {
    const earlier = await this.earlierBackup()
    if (earlier !== null)
      return [
        `Warning: this cluster began empty, but the directory has backups of an earlier one, up to ${basename(earlier)}. They are never deleted. Restore them if their data was lost by mistake, or else move them away`,
      ]
    if (this.#leftToOthers === 0) return []
    return [
      `Kept ${this.#leftToOthers} more from another cluster, which has saved here within two days. That is normal after a restore. If both clusters run, give each its own directory`,
    ]
  }

  /** Names of the backups of other clusters that may still run. A backup without a history counts as this cluster's. */
  async #ofOtherClusters({ backups }: Listing): Promise<readonly string[]> {
    const { continuesBackup } = await import('../../server/recovery/backups/listing.ts')
    const own = backups.find(({ path }) => basename(path) === basename(this.file))
    // Only a saved backup deletes others, so a disk that has once filled up would stay full.
    if (own === undefined || (await this.#spareBytes(0)) < 2 * (await lstat(this.file)).size) return []
    const others = backups.filter(
      (each) => each.history.length > 0 && !continuesBackup(own, each) && !continuesBackup(each, own),
    )
    const recent = others.filter(({ order }) => order > nameOf(new Date(Date.now() - otherClusterMs)))
    return others
      .filter((each) => recent.some((later) => continuesBackup(later, each)))
      .map(({ path }) => basename(path))
  }

  /**
   * Passes a download on, and pauses it while the disk is nearly full. That gives the node time to delete old log
   * segments.
   */
  async *paced(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const bytes of body) {
      for (let waits = 0; this.#pastBytes > 0; waits++) {
        const spareBytes = await this.#spareBytes(freeShare.least)
        if (spareBytes >= 0) break
        if (waits === pastWait.times) throw this.#noRoom(-spareBytes)
        await sleep(pastWait.everyMs)
      }
      yield bytes
    }
  }

  /**
   * Deletes all but the newest `count` confirmed backups. Call it after a confirmed backup is saved. That backup stays,
   * even if the clock went back. Unconfirmed and invalid files are deleted once they are older than all backups that
   * stay. Log files go with the last backup that needs them.
   */
  async keepNewest(count: number): Promise<void> {
    const { listing, spared } = await this.#read()
    const ofOthers = await this.#ofOtherClusters(listing)
    this.#leftToOthers = ofOthers.length
    const others = await this.#others(new Set([...spared, ...ofOthers]))
    const confirmed = others.filter(({ kind }) => kind === 'confirmed')
    const kept = confirmed.slice(Math.max(0, confirmed.length - count + 1))
    this.#hasRotated = kept.length < confirmed.length
    for (const other of others) {
      const isOlder = other.path < this.file && kept.every(({ path }) => other.path < path)
      const goes = other.kind === 'confirmed' ? !kept.includes(other) : other.kind === 'part' || isOlder
      if (goes) await deleteBackupFile(other.path)
    }
    if (listing.files.length === 0) return
    const { unneededFiles } = await import('../../server/recovery/backups/listing.ts')
    for (const { path } of unneededFiles((await this.#read()).listing))
      if (!spared.has(basename(path))) await deleteBackupFile(path)
  }

  /**
   * Returns the lowest log index of the remaining backups, and whether any were deleted. The caller reports both to the
   * cluster, so that `status` offers no restore from a deleted backup.
   */
  async describe(): Promise<Pick<BackupReport, 'kept'>> {
    const { nodeDisk } = await import('../../server/storage/disk/node-disk.ts')
    const { readSnapshotHead } = await import('../../server/storage/snapshots/stored-snapshot.ts')
    const hasDeleted = this.#hasRotated || this.deletedForRoom > 0
    const others = (await this.#others().catch(() => [])).filter(({ kind }) => kind === 'confirmed')
    let oldestIndex = Number.POSITIVE_INFINITY
    // Find the lowest log index of all backups. The oldest file may be from a cluster with higher indexes, such as
    // a drill. Reporting its high index would make the cluster take all later backups for deleted.
    for (const path of [...others.map((other) => other.path), this.file]) {
      const head = await readSnapshotHead(nodeDisk, path).catch(() => null)
      if (head !== null) oldestIndex = Math.min(oldestIndex, head.metadata.lastIncluded.index)
    }
    return Number.isFinite(oldestIndex) ? { kept: { oldestIndex, hasDeleted } } : {}
  }

  /**
   * Lists the backup files of other runs, oldest first. A missing directory gives an empty list, because the download
   * reports that error.
   */
  async #others(except: ReadonlySet<string> = new Set()): Promise<readonly DatedFile[]> {
    const names = await readdir(this.path).catch((error: unknown) => {
      if (hasCode(error, 'ENOENT') || hasCode(error, 'ENOTDIR')) return []
      throw error
    })
    const files: DatedFile[] = []
    for (const name of names.filter((name) => dated.test(name)).sort()) {
      const path = join(this.path, name)
      // Another run may have renamed or deleted the file.
      const stats = await lstat(path).catch(() => null)
      if (stats !== null && path !== this.file && !except.has(name)) files.push({ path, stats, kind: kindOf(name) })
    }
    return files
  }

  /** Free space beyond the share that must stay free. */
  async #spareBytes(share: number): Promise<number> {
    const { nodeDisk } = await import('../../server/storage/disk/node-disk.ts')
    const { freeBytes, totalBytes } = await nodeDisk.room(this.path)
    return freeBytes - totalBytes * share
  }

  /** Builds the error for a disk that lacks `lackingBytes` for the backup. */
  #noRoom(lackingBytes: number): FatalError {
    const problem = "the node's data is on the same disk, and a tenth of it must stay free"
    const advice = `Free at least ${roundedSize(lackingBytes)}, or use another disk`
    return new FatalError(exitCodes.ioError, `Cannot save a backup in ${this.path}: ${problem}. ${advice}`)
  }
}

/** Formats a time for a file name, without colons. */
function nameOf(time: Date): string {
  return time.toISOString().replaceAll(':', '-')
}

/** Tells from a file name whether the backup is confirmed, unconfirmed, invalid or an unfinished download. */
function kindOf(name: string): DatedFile['kind'] {
  if (name.endsWith('.part')) return 'part'
  if (name.endsWith('.invalid')) return 'invalid'
  return name.endsWith('.unconfirmed.snapshot') ? 'unconfirmed' : 'confirmed'
}

/**
 * The files that may be deleted to free space. Invalid files come first, so that a lasting fault does not replace all
 * good backups.
 */
function deletableFiles(files: readonly DatedFile[]): readonly DatedFile[] {
  const invalid = files.filter(({ kind }) => kind === 'invalid')
  const valid = files.filter(({ kind }) => kind !== 'invalid')
  const kept = [...valid.filter(({ kind }) => kind === 'confirmed').slice(-alwaysKept), valid.at(-1)]
  // Skip links, because deleting one frees no space.
  return [...invalid, ...valid].filter((file) => !kept.includes(file) && file.stats.isFile() && file.stats.nlink === 1)
}

/** The log files whose deletion frees space, by the time at which they were written. */
async function oldestFirst(files: readonly { readonly path: string }[]): Promise<readonly FoundFile[]> {
  const found: FoundFile[] = []
  for (const { path } of files) {
    const stats = await lstat(path).catch(() => null)
    if (stats?.isFile() && stats.nlink === 1) found.push({ path, stats })
  }
  return found.sort((a, b) => a.stats.mtimeMs - b.stats.mtimeMs)
}

/** Picks files from the start of the list until they free `bytes`. Also returns how many bytes are still lacking. */
function filesFor(bytes: number, files: readonly FoundFile[]): { paths: string[]; lackingBytes: number } {
  const paths: string[] = []
  let lackingBytes = bytes
  for (const { path, stats } of files) {
    if (lackingBytes <= 0) break
    paths.push(path)
    lackingBytes -= stats.blocks * 512
  }
  return { paths, lackingBytes }
}
