// A script that deletes and replaces the files of running nodes, among all other faults. On a healthy disk, each file
// must be back in the promised time.

import { copyEnding } from '../../../src/server/storage/disk/disk.ts'
import type { Member } from '../member.ts'
import { fleetSeedStep, type Profile } from '../profile.ts'
import type { Site } from '../site.ts'
import type { Accident } from '../world/accidents.ts'
import type { Inode } from '../world/inode.ts'
import { Random } from '../world/random.ts'
import { guardSpeed } from './guarding.ts'

const promisedMs = { written: 5000, other: 60_000 }
/** A node holds 64 segments open, and may create a few more before it notices an accident. */
const maxSegments = 40
const lookEveryMs = 10
/** The checks and the copy of a file take about as long as this many syncs. */
const copySyncs = 20

interface Missing {
  /** The file's number of writes at the accident. */
  readonly sequence: number
  /** Since when the node has had the chance to notice. */
  sinceMs: number
  isWritten: boolean
}

export function losesFiles(seed: number): boolean {
  return seed % fleetSeedStep !== 0 && new Random(seed, 'loses files').chance(0.1)
}

/** Adds the cleaner to some histories. It leaves out damage, which the node may take for a truncation. */
export function withLostFiles(profile: Profile, without: readonly string[]): Profile {
  if (!losesFiles(profile.seed) || without.includes('lost-files')) return profile
  return { ...profile, losesFiles: true, faults: new Set([...profile.faults].filter((kind) => kind !== 'bit-rot')) }
}

export class Cleaner {
  readonly #site: Site
  readonly #random: Random
  readonly #everyMs: number
  readonly #missing = new WeakMap<Accident, Missing>()
  readonly #copies = new Map<Member, number>()

  constructor(site: Site) {
    this.#site = site
    this.#random = site.world.random('cleaner')
    this.#everyMs = this.#random.pick([30, 100, 300])
  }

  start(): void {
    this.#schedule()
    this.#watch()
    for (const member of this.#site.members)
      member.disk.onCreate = (path) => path.endsWith('/reserve.tmp') && this.#strikeAllSoon(member)
  }

  /** Waits until every file is back. */
  complete(): void {
    const { members, world } = this.#site
    const missing = () => members.flatMap(({ disk }) => disk.accidents.paths.filter(isNeeded))[0] ?? null
    this.#site.await('a deleted file comes back', (2 * promisedMs.other) / guardSpeed(world) + 10_000, missing)
  }

  #schedule(): void {
    const { world, members } = this.#site
    const random = this.#random
    world.after(world.nature, random.exponential(this.#everyMs), () => {
      if (this.#site.isHealed) return
      const pattern = random.pick([/\.segment$/, /\.segment$/, /\.snapshot$/, /metafile$/, /\.tmp$/, /./])
      const isOne = random.chance(0.5)
      for (const member of random.chance(0.3) ? members : [random.pick(members)]) this.#strike(member, pattern, isOne)
      this.#schedule()
    })
  }

  /** A node writes its reserve in its first moments, and after a full disk. Other strikes rarely hit that time. */
  #strikeAllSoon(member: Member): void {
    const { world, profile } = this.#site
    if (this.#random.chance(0.5)) return
    world.after(world.nature, this.#random.exponential(profile.syncMs), () => {
      if (!this.#site.isHealed) this.#strike(member, /./, false)
    })
  }

  #strike(member: Member, pattern: RegExp, isOne: boolean): void {
    const { id, disk } = member
    if (member.node === null || member.isStopping) return
    const all = [...disk.files.keys()].filter(
      (path) => isNeeded(path) || /(segment|snapshot|metafile)\..*tmp$|\/reserve/.test(path),
    )
    const segments = all.filter((path) => path.endsWith('.segment')).sort()
    const spared = segments.slice(0, -maxSegments)
    const paths = all.filter((path) => pattern.test(path) && !spared.includes(path) && !disk.accidents.at(path))
    for (const path of isOne ? this.#random.shuffled(paths).slice(0, 1) : paths) {
      const kind = path.endsWith(copyEnding) ? 'deleted' : this.#random.pick(['deleted', 'replaced'] as const)
      this.#site.world.tell(id, `disk  another program has ${kind.toUpperCase()} ${path}`)
      disk.accidents.strike(path, { kind })
      if (kind === 'deleted' && path.endsWith('/reserve.tmp')) this.#site.world.reached('unfinished reserve deleted')
    }
    if (this.#random.chance(0.15)) this.#cutPowerAfterCopy(member)
  }

  /** Other power cuts rarely hit the moment at which a copy has just got its name. */
  #cutPowerAfterCopy(member: Member): void {
    const { world, profile } = this.#site
    const { owner, disk } = member
    disk.afterNextCopy(() =>
      world.after(world.nature, this.#random.exponential(2 * profile.syncMs), () => {
        if (this.#site.isHealed || member.owner !== owner) return
        world.reached('power cut just after a copy')
        member.losePower()
      }),
    )
  }

  #watch(): void {
    const { world, members } = this.#site
    for (const member of members) this.#look(member)
    world.after(world.nature, lookEveryMs, () => this.#watch())
  }

  #look(member: Member): void {
    const { world, profile } = this.#site
    const { id, disk, owner, clock, storage } = member
    const paths = disk.accidents.paths.filter(isNeeded)
    // Files are copied one after the other.
    const hasProgress = disk.copies !== this.#copies.get(member)
    this.#copies.set(member, disk.copies)
    const isHindered = hasProgress || !disk.isHealthy || owner?.isPaused || clock.latenessMs > 0
    for (const path of paths) {
      const inode = disk.file(path) as Inode
      const accident = disk.accidents.at(path) as Accident
      const missing = this.#missing.get(accident) ?? {
        sequence: inode.sequence,
        sinceMs: world.nowMs,
        isWritten: false,
      }
      this.#missing.set(accident, missing)
      // After a failed copy, the node continues within a minute.
      const isWritten = inode.sequence > missing.sequence && !storage?.accidents?.lost
      if (isHindered || isWritten !== missing.isWritten) Object.assign(missing, { sinceMs: world.nowMs, isWritten })
      const withinMs = promisedMs[isWritten ? 'written' : 'other'] / guardSpeed(world) / world.pace
      if (world.nowMs - missing.sinceMs > withinMs + copySyncs * profile.syncMs)
        world.violated('a deleted file comes back', `${id} has not put ${path} back within ${withinMs * world.pace} ms`)
    }
  }
}

export function isNeeded(path: string): boolean {
  return /(\.segment|\.snapshot|\/(metafile|known-peers|delivery-listener|delivery))$/.test(path)
}
