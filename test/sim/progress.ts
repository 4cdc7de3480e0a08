// Checks that a majority makes progress while faults hit the other members. Its voters must have been intact, and
// connected to each other, for the whole time. The check only watches, so it adds no work to a history.

import { quorum, voterIds } from '../../src/server/raft/configuration.ts'
import { encodeSet } from '../../src/server/store/command.ts'
import type { Member } from './member.ts'
import type { Site } from './site.ts'

const invariant = 'a connected majority makes progress'
/** In the longest election timeouts: the old leader gives up, its followers notice that, and some votes are split. */
const timeoutsToLead = 6
/** Each of those elections also waits for several syncs in a row. */
const syncsToLead = 40
/** Time for those elections with the default timeouts, and for the calls that began during them. */
const answeredWithinMs = 20_000

export class Progress {
  readonly #site: Site
  /** The longest election timeout of any node, in the time of the world. */
  readonly #timeoutMs: number
  readonly #boundMs: number
  /** Since when each intact voter has had no fault between itself and each other one. */
  readonly #linkedMs = new Map<Member, Map<Member, number>>()
  readonly #owners = new Map<Member, Member['owner']>()
  /** The end of each voter's durable log, at the last look of a stall. */
  readonly #saved = new Map<Member, number>()
  #lastIndex = 0
  #advanced = { atMs: 0, commitIndex: 0 }
  /** Since when all calls have failed, by kind of call and member. */
  readonly #failingMs = new Map<string, number>()

  constructor(site: Site) {
    const { raft, pace, faults, syncMs } = site.profile
    this.#site = site
    this.#timeoutMs = (raft.electionTimeoutMaxMs / pace) * (faults.has('mixed-settings') ? 5 / 3 : 1)
    this.#boundMs = timeoutsToLead * this.#timeoutMs + syncsToLead * syncMs
  }

  /** Looks regularly, until the faults end. */
  watch(): void {
    const { world, isHealed, aftermath } = this.#site
    if (isHealed || aftermath.hasBegun) return
    this.#noteFaults()
    this.#checkCommits()
    world.after(world.nature, this.#timeoutMs / 10, () => this.watch())
  }

  /** For steady users of the store, with the default timeouts. Each voter of the majority must serve them. */
  answered(member: Member, kind: string, hasFailed: boolean): void {
    const { world, members, isHealed } = this.#site
    const name = `${kind} at ${member.id}`
    const sinceMs = this.#failingMs.get(name) ?? world.nowMs
    this.#failingMs.delete(name)
    if (!hasFailed || isHealed) return
    const isCutOff = members.some((other) => other.node?.leader()?.self && !this.#isLinked(member, other))
    if (isCutOff && this.#majority(0, member) !== null && world.excuse('leader out of reach')) return
    this.#failingMs.set(name, sinceMs)
    if (world.nowMs - sinceMs >= answeredWithinMs) this.#demand(`All ${name} have failed`, answeredWithinMs, member)
  }

  #checkCommits(): void {
    const { world, invariants, leader } = this.#site
    const { commitIndex } = invariants
    if (commitIndex !== this.#advanced.commitIndex) this.#advanced = { atMs: world.nowMs, commitIndex }
    const stalledMs = world.nowMs - this.#advanced.atMs
    // A status takes long to build, and most pauses are short.
    if (stalledMs < this.#timeoutMs) return
    if (leader?.node?.status().lastIndex === commitIndex) {
      this.#advanced.atMs = world.nowMs
      return
    }
    if (this.#majority(this.#timeoutMs) !== null) this.#noteWaits()
    if (stalledMs >= this.#boundMs) this.#demand(`Nothing was committed after ${commitIndex}`, this.#boundMs)
  }

  #demand(what: string, forMs: number, member?: Member): void {
    const { world } = this.#site
    const ids = this.#majority(forMs, member)?.map(({ id }) => id)
    if (ids === undefined) world.excuse('no majority')
    else world.violated(invariant, `${what} for ${forMs * world.pace} ms, although ${ids.join(', ')} had no fault`)
  }

  #noteFaults(): void {
    const { world, members } = this.#site
    const intact = members.filter((member) => member.owner === this.#owners.get(member) && this.#isIntact(member))
    for (const member of members) {
      this.#owners.set(member, member.owner)
      if (!intact.includes(member)) this.#linkedMs.delete(member)
    }
    for (const member of intact) {
      const links = this.#linkedMs.get(member) ?? new Map<Member, number>()
      this.#linkedMs.set(member, links)
      for (const other of intact) {
        if (!this.#isLinked(member, other)) links.delete(other)
        else if (!links.has(other)) links.set(other, world.nowMs)
      }
    }
  }

  /** A voter does not count while it waits after a boot, or catches up. Both can take longer than any election. */
  #noteWaits(): void {
    const { world, members } = this.#site
    const led = members.flatMap(({ node }) => (node?.leader()?.self ? [node.status()] : []))
    for (const member of this.#linkedMs.keys()) {
      if (member.node === null) continue
      const { commitIndex, durableIndex, members: described } = member.node.status()
      const hasBooted = described.some(({ self, report }) => self && report?.unconfirmedMs)
      const needsSnapshot = led.some(({ firstIndex }) => commitIndex < firstIndex - 1)
      const isGaining = durableIndex > (this.#saved.get(member) ?? durableIndex) && durableIndex < this.#lastIndex
      this.#saved.set(member, durableIndex)
      if ((hasBooted || needsSnapshot || isGaining) && world.excuse('returning voter')) this.#linkedMs.delete(member)
    }
    this.#lastIndex = Math.max(0, ...led.map(({ lastIndex }) => lastIndex))
  }

  #isIntact({ node, owner, disk, clock, storage, isVoter, hasForgotten }: Member): boolean {
    const runs = node !== null && !owner?.isPaused && clock.latenessMs === 0
    const isSlow = disk.slowness > 1 || disk.tailChance > 0 || disk.bytesPerMs < Number.POSITIVE_INFINITY
    const isStuck = disk.hungUntilMs > this.#site.world.nowMs || (disk.wasFilled && storage?.isFull)
    return isVoter && runs && !isSlow && !isStuck && !disk.hasRotted && !hasForgotten
  }

  #isLinked(a: Member, b: Member): boolean {
    const { network } = this.#site
    return a === b || (network.isClear(a.id, b.id) && network.isClear(b.id, a.id))
  }

  /** Voters that have had no fault for this long, and are a quorum of each configuration that may be in force. */
  #majority(forMs: number, including?: Member): readonly Member[] | null {
    const { world, invariants } = this.#site
    const configurations = invariants.possibleConfigurations.map(voterIds)
    const lasts = (a: Member, b: Member) =>
      (this.#linkedMs.get(a)?.get(b) ?? Number.POSITIVE_INFINITY) <= world.nowMs - forMs
    const extend = (chosen: readonly Member[], [next, ...rest]: readonly Member[]): readonly Member[] | null => {
      if (configurations.every((ids) => chosen.filter(({ id }) => ids.includes(id)).length >= quorum(ids.length)))
        return chosen
      if (next === undefined) return null
      const fits = chosen.every((member) => lasts(member, next))
      return (fits ? extend([...chosen, next], rest) : null) ?? extend(chosen, rest)
    }
    const others = [...this.#linkedMs.keys()].filter((member) => member !== including && lasts(member, member))
    if (including === undefined) return extend([], others)
    return lasts(including, including) ? extend([including], others) : null
  }
}

/** Repeats a write to the store and a read at this member, until both are answered or it is excused. */
export async function probeStore({ world, invariants }: Site, member: Member, isExcused: () => boolean): Promise<void> {
  const timeoutMs = 1000 * world.pace
  for (let attempt = 1; !isExcused(); attempt++) {
    await new Promise<void>((resolve) => world.after(world.nature, 20, resolve))
    const { node, owner, id } = member
    if (node === null) continue
    const payload = encodeSet('probe', Buffer.from(`"${id} ${attempt}"`), null)
    const command = { kind: 'store', key: null, payload } as const
    invariants.proposed(command)
    const calls = Promise.allSettled([node.propose(command, timeoutMs), node.readBarrier('store', timeoutMs)])
    const death = new Promise<null>((resolve) => owner?.whenDead(() => resolve(null)))
    if ((await Promise.race([calls, death]))?.every(({ status }) => status === 'fulfilled')) return
  }
}
