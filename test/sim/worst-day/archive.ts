// `snapshot --with-log` and `--log-only` on every machine, put together from the production code as src/cli/commands/
// does. A power cut may hit any step of a run, and a backup host copies the directory at any moment.

import { messageOf } from '../../../src/server/base/errors.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { listBackups, nameOfTime, unneededFiles } from '../../../src/server/recovery/backups/listing.ts'
import { type SavedLog, saveLog } from '../../../src/server/recovery/backups/save-log.ts'
import { createDurably, type Disk } from '../../../src/server/storage/disk/disk.ts'
import { decodeRecords } from '../../../src/server/storage/log/record.ts'
import type { Owner } from '../world/world.ts'
import type { Day, Host } from './day.ts'
import { type Contents, type Files, Saved } from './saved.ts'
import type { Traffic } from './traffic.ts'

/** The backup directory of each machine. */
export const savedPath = '/saved'

export class Archive {
  readonly saved: Saved
  /** What the backup host has got, oldest first. Each copy has a backup. */
  readonly copies: Files[] = []
  /** The same for each drill, whose machine has its own directory. */
  readonly ofDrills: (readonly Files[])[] = []
  /** Share of the runs that a power cut hits. */
  cutShare = 0.2
  /** `--keep`. */
  keep: number
  readonly #day: Day
  readonly #traffic: Traffic

  constructor(day: Day, traffic: Traffic, saved = new Saved(day)) {
    this.#day = day
    this.#traffic = traffic
    this.saved = saved
    this.keep = day.random.pick([2, 3, 48, 48])
  }

  /** From now on, the timers of the machines fire amid the traffic. */
  startTimers(): void {
    const { random, hosts } = this.#day
    // With a rare timer, the next entries have often left the node's log, and are in its past segments.
    const share = random.pick([0.08, 0.3])
    this.#traffic.afterStep = () => {
      if (random.chance(share / 4)) this.withLog(random.pick(hosts))
      else if (random.chance(share)) this.logOnly(random.pick(hosts))
    }
    this.#traffic.inTrouble = () => {
      for (const host of hosts) if (random.chance(0.5)) this.#run(host, null, false)
    }
  }

  withLog(host: Host): void {
    const day = this.#day
    const backup = this.#traffic.backUp(host)
    const name = `${nameOfTime(new Date(day.unixMs))}.snapshot`
    this.saved.backups.set(name, backup)
    this.#run(host, name, day.random.chance(this.cutShare))
  }

  logOnly(host: Host): void {
    if (this.#run(host, null, this.#day.random.chance(this.cutShare))?.entries === null) this.withLog(host)
  }

  /** The backup host copies the directory of this machine. */
  copy(host: Host): Files {
    const paths = [...host.disk.files].filter(([path]) => path.startsWith(`${savedPath}/`))
    const files = new Map(
      paths.map(([path, { cache }]) => [path.slice(savedPath.length + 1), Buffer.from(cache.bytes)]),
    )
    if (this.saved.contentsOf(files).backups.length > 0) this.copies.push(files)
    return files
  }

  /** Null if a power cut has ended the run. */
  #run(host: Host, newBackup: string | null, isCut: boolean): SavedLog | null {
    const day = this.#day
    const { random, era } = day
    const [owner, node] = [host.owner as Owner, host.node as RaftNode]
    const before = this.saved.contentsOf(this.copy(host))
    // A power cut can bring back a file that an earlier run has deleted.
    const durable = new Set(host.disk.durableFiles.keys())
    const [{ lastIndex }, { erasureIndex }] = [era, node.store]
    if (isCut) host.disk.beforeNextChanges(1 + random.below(6), () => owner.isAlive && host.losePower())
    let names = ''
    function isOver(copy: () => void): boolean {
      const now = [...host.disk.files.keys()].join()
      if (now !== names && random.chance(0.3)) copy()
      names = now
      return !owner.isAlive
    }
    const running = this.#save(host.disk.of(owner), node, newBackup)
    const outcome = day.outcome(running, () => isOver(() => this.copy(host)))
    // What a run has reported must outlast a power cut.
    if (isCut && owner.isAlive) host.losePower()
    host.disk.heal()
    const after = this.saved.contentsOf(this.copy(host))
    const added = after.logs.filter(({ name }) => !before.logs.some((old) => old.name === name))
    for (const { name, first } of added) {
      if (first < erasureIndex && !durable.has(`${savedPath}/${name}`))
        day.fail('no node serves the log before an erasure', name)
      if (first < node.status().firstIndex && !day.story.includes('past log saved')) day.tell('past log saved')
    }
    for (const backup of after.backups)
      if (after.reachOf(backup) < before.reachOf(backup)) day.fail('a backup keeps its log', `${backup.index}`)
    const mayLack = (index: number) =>
      index <= host.wholeFrom ||
      index < node.store.erasureIndex ||
      (index < node.status().firstIndex && (era.isErasing || node.store.erasureIndex > era.beginning))
    if (outcome?.status === 'rejected' && !added.some(({ last }) => mayLack(last)))
      day.fail('saving the log works', messageOf(outcome.reason))
    const result = outcome?.status === 'fulfilled' ? outcome.value : null
    if (result?.isConfirmed) this.#judge(result, after, { isAfterBackup: newBackup !== null, lastIndex, mayLack })
    if (isCut) {
      day.tell(`${host.name} loses power while it saves`)
      this.#traffic.bringBack(host)
    }
    return result
  }

  /** A confirmed run has saved every entry from before its start, unless the node may lack the next one. */
  #judge(
    { entries }: SavedLog,
    { backups, reachOf }: Contents,
    run: { readonly isAfterBackup: boolean; readonly lastIndex: number; readonly mayLack: (index: number) => boolean },
  ): void {
    const day = this.#day
    const continued = (run.isAfterBackup ? backups.slice(0, -1) : backups.slice(-1)).findLast(
      ({ era }) => era === day.era,
    )
    const end = continued === undefined ? null : reachOf(continued)
    if (entries === null ? end !== null && !run.mayLack(end) : (end ?? 0) < run.lastIndex)
      day.fail('a run saves all acknowledged entries', `It reports ${entries}, and reaches ${end} of ${run.lastIndex}`)
  }

  async #save(disk: Disk, node: RaftNode, newBackup: string | null): Promise<SavedLog> {
    const { random } = this.#day
    const backup = newBackup === null ? undefined : this.saved.backups.get(newBackup)
    if (newBackup !== null && backup !== undefined) {
      await createDurably(disk, savedPath, newBackup, (file) => file.write(backup.bytes, 0))
      for (const { path } of (await listBackups(disk, savedPath)).backups.slice(0, -this.keep)) await disk.remove(path)
      for (const { path } of unneededFiles(await listBackups(disk, savedPath))) await disk.remove(path)
    }
    // No history fills a real page, so this cuts the pages short.
    const pageEntries = random.pick([2 + random.below(12), 1000])
    const read = async (from: number, confirms: boolean) => {
      const page = await node.readLogPage(from, confirms)
      const entries = decodeRecords(page.records).slice(0, pageEntries)
      return { ...page, records: Buffer.concat(entries.map(({ record }) => record)) }
    }
    const newPath = newBackup && `${savedPath}/${newBackup}`
    return await saveLog({ disk, directory: savedPath, read, makeRoom: async () => {}, newBackup: newPath })
  }
}
