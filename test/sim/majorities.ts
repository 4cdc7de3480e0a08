// Remembers which faults each running voter has had lately, and finds a majority that was connected for a whole period.
// All times are those of the world.

import { quorum, voterIds } from '../../src/server/raft/configuration.ts'
import type { Member } from './member.ts'
import type { Site } from './site.ts'
import type { Owner } from './world/world.ts'

/** What may keep a running voter from its part. progress.ts notes those that are not faults of a disk. */
export type Hindrance =
  | 'hung disk'
  | 'full disk'
  /** It catches up. */
  | 'behind'
  /** It catches up or waits after a boot, while nothing is committed. */
  | 'returning'
  /** Its disk is full or hangs, and lacks a commit. */
  | 'cannot save commits'
  /** Its disk is full or hangs, and has no commit of the leader's term. */
  | 'cannot join the term'

export interface Demand {
  /** The length of the period, which ends now. */
  readonly forMs: number
  /** The majority may have none of these during the period. */
  readonly without: readonly Hindrance[]
  readonly including?: readonly Member[]
  /** No disk of the majority may have had slower syncs. Default: any speed. */
  readonly syncMs?: number
}

interface Voter {
  /** Since when there has been no fault between this voter and each one, itself included. */
  readonly linkedMs: Map<Member, number>
  readonly hinderedMs: Map<Hindrance, number>
  /** When the disk was last slow, by the duration of its syncs. */
  readonly slowMs: Map<number, number>
}

/** The mean delay of an operation that takes much longer than usual, times the operations that a save needs. */
const tailMs = 3 * 135
/** A sync may wait for the bytes of a new segment, or of the reserve. */
const syncedBytes = 40_000

export class Majorities {
  readonly #site: Site
  readonly #owners = new Map<Member, Owner | null>()
  readonly #voters = new Map<Member, Voter>()

  constructor(site: Site) {
    this.#site = site
  }

  /** The voters that run, and have lost no data. */
  get voters(): readonly Member[] {
    return [...this.#voters.keys()]
  }

  /** The durations of syncs that some voter has had, shortest first. */
  get syncTimesMs(): readonly number[] {
    const slow = [...this.#voters.values()].flatMap(({ slowMs }) => [...slowMs.keys()])
    return [...new Set([this.#site.profile.syncMs, ...slow])].sort((a, b) => a - b)
  }

  look(): void {
    const { world, members } = this.#site
    const running = members.filter((member) => member.owner === this.#owners.get(member) && isRunningVoter(member))
    for (const member of members) {
      this.#owners.set(member, member.owner)
      if (!running.includes(member)) this.#voters.delete(member)
    }
    for (const member of running) {
      const voter = this.#voters.get(member) ?? { linkedMs: new Map(), hinderedMs: new Map(), slowMs: new Map() }
      this.#voters.set(member, voter)
      this.#lookAtDisk(member, voter)
      for (const other of running) {
        if (!this.isLinked(member, other)) voter.linkedMs.delete(other)
        else if (!voter.linkedMs.has(other)) voter.linkedMs.set(other, world.nowMs)
      }
    }
  }

  note(member: Member, hindrance: Hindrance): void {
    this.#voters.get(member)?.hinderedMs.set(hindrance, this.#site.world.nowMs)
  }

  /** Whether the voter has had one of these during the last `forMs`. */
  had(member: Member, hindrances: readonly Hindrance[], forMs: number): boolean {
    const { hinderedMs } = this.#voters.get(member) ?? {}
    const sinceMs = this.#site.world.nowMs - forMs
    return hindrances.some((each) => (hinderedMs?.get(each) ?? Number.NEGATIVE_INFINITY) >= sinceMs)
  }

  isLinked(a: Member, b: Member): boolean {
    const { network } = this.#site
    return a === b || (network.isClear(a.id, b.id) && network.isClear(b.id, a.id))
  }

  /** Voters that meet the demand, and are a quorum of each configuration that may be in force. */
  find({ forMs, without, including = [], syncMs = Number.POSITIVE_INFINITY }: Demand): readonly Member[] | null {
    const { world, invariants } = this.#site
    const configurations = invariants.possibleConfigurations.map(voterIds)
    const lasts = (a: Member, b: Member) =>
      (this.#voters.get(a)?.linkedMs.get(b) ?? Number.POSITIVE_INFINITY) <= world.nowMs - forMs
    const fits = (member: Member, chosen: readonly Member[]) =>
      lasts(member, member) &&
      !this.had(member, without, forMs) &&
      !this.#wasSlower(member, syncMs, forMs) &&
      chosen.every((other) => lasts(other, member))
    const extend = (chosen: readonly Member[], [next, ...rest]: readonly Member[]): readonly Member[] | null => {
      if (configurations.every((ids) => chosen.filter(({ id }) => ids.includes(id)).length >= quorum(ids.length)))
        return chosen
      if (next === undefined) return null
      return (fits(next, chosen) ? extend([...chosen, next], rest) : null) ?? extend(chosen, rest)
    }
    const first = [...new Set(including)]
    const others = this.voters.filter((member) => !first.includes(member))
    return first.every((member) => fits(member, first)) ? extend(first, others) : null
  }

  #lookAtDisk(member: Member, { slowMs }: Voter): void {
    const { world, profile } = this.#site
    const { disk, storage } = member
    if (disk.hungUntilMs > world.nowMs) this.note(member, 'hung disk')
    if ((disk.wasFilled && storage?.isFull) || storage?.accidents?.lost) this.note(member, 'full disk')
    const syncMs = profile.syncMs * disk.slowness + disk.tailChance * tailMs + syncedBytes / disk.bytesPerMs
    if (syncMs > profile.syncMs) slowMs.set(syncMs, world.nowMs)
  }

  /** A sync that began while the disk was slow still ends late. */
  #wasSlower(member: Member, syncMs: number, forMs: number): boolean {
    const sinceMs = this.#site.world.nowMs - forMs
    const slow = [...(this.#voters.get(member)?.slowMs ?? [])]
    return slow.some(([slowerMs, atMs]) => slowerMs > syncMs && atMs + slowerMs > sinceMs)
  }
}

function isRunningVoter({ node, owner, disk, clock, isVoter, hasForgotten, isClosingApi }: Member): boolean {
  if (isClosingApi) return false
  return isVoter && node !== null && !owner?.isPaused && clock.latenessMs === 0 && !disk.hasRotted && !hasForgotten
}
