// Checks that a majority makes progress while faults hit the other members. Its voters must have run, and have been
// connected to each other, for the whole time. Slow disks only get more time. The checks only watch, so they add no
// work to a history.
//
// - While entries wait, some node commits within the time of a few elections.
// - While the leader stays the same, each voter that reaches it learns of commits and answers reads much sooner.

import { voterIds } from '../../src/server/raft/configuration.ts'
import { encodeSet } from '../../src/server/store/command.ts'
import { type Demand, type Hindrance, Majorities } from './majorities.ts'
import type { Member } from './member.ts'
import type { Site } from './site.ts'
import { longestElectionTimeoutMs } from './timeouts.ts'
import { WaitingReads } from './waiting-reads.ts'

const invariant = 'a connected majority makes progress'
/** In the longest election timeouts: the old leader gives up, its followers notice that, and some votes are split. */
const timeoutsToLead = 6
/** The same without an election: connections return, and lost messages are sent again. */
const timeoutsToFollow = 2
/** Each of those steps also waits for several syncs in a row. */
const syncs = 40
/** Time for those elections with the default timeouts, and for the calls that began during them. */
const answeredWithinMs = 20_000

const stuck: readonly Hindrance[] = ['hung disk', 'full disk']

/** The node that leads the newest term. */
interface Lead {
  readonly member: Member
  readonly term: number
  readonly sinceMs: number
}

export class Progress {
  readonly #site: Site
  readonly #reads: WaitingReads
  readonly #majorities: Majorities
  readonly #timeoutMs: number
  readonly #leadWithinMs: number
  readonly #followWithinMs: number
  /** The end of each voter's durable log, at the last look of a stall. */
  readonly #saved = new Map<Member, number>()
  #lastIndex = 0
  #advanced = { atMs: 0, commitIndex: 0 }
  /** When each voter has last learned of a commit, or has known all of them. */
  readonly #learned = new Map<Member, { readonly atMs: number; readonly commitIndex: number }>()
  #lead: Lead | null = null
  /** The newest entry that a leader has let its followers commit early. */
  #told = { term: 0, index: 0 }
  /** The last look at which the leader had not committed that entry. */
  #toldWaitedMs = Number.NEGATIVE_INFINITY
  /** Since when all calls have failed, by kind of call and member. */
  readonly #failingMs = new Map<string, number>()

  constructor(site: Site, reads = new WaitingReads(site.world)) {
    const { syncMs } = site.profile
    this.#site = site
    this.#reads = reads
    this.#majorities = new Majorities(site)
    this.#timeoutMs = longestElectionTimeoutMs(site.profile)
    this.#leadWithinMs = timeoutsToLead * this.#timeoutMs + syncs * syncMs
    this.#followWithinMs = timeoutsToFollow * this.#timeoutMs + syncs * syncMs
    site.watchers.push({
      sent: (message) => {
        if (message.type === 'AppendEntries' && message.toldIndex && message.term >= this.#told.term)
          this.#told = { term: message.term, index: message.toldIndex }
      },
    })
  }

  /** Looks regularly, until the faults end. */
  watch(): void {
    const { world, isHealed, aftermath } = this.#site
    if (isHealed || aftermath.hasBegun) return
    this.#majorities.look()
    this.#noteLead()
    const stalledMs = this.#stalledMs()
    const waiting = this.#waitingVoters()
    // A status takes long to build, and most pauses are short.
    const isStalled = stalledMs >= this.#timeoutMs && this.#canWrite(this.#timeoutMs)
    if (isStalled || waiting.length > 0) this.#noteWaits(isStalled)
    if (stalledMs >= this.#leadWithinMs)
      this.#demandWrites(`Nothing was committed after ${this.#advanced.commitIndex}`, this.#leadWithinMs, stalledMs)
    for (const member of waiting) this.#checkVoter(member)
    world.after(world.nature, this.#timeoutMs / 10, () => this.watch())
  }

  /** For steady users of the store, with the default timeouts. Each voter of the majority must serve them. */
  answered(member: Member, kind: string, hasFailed: boolean): void {
    const { world, members, isHealed } = this.#site
    const name = `${kind} at ${member.id}`
    const sinceMs = this.#failingMs.get(name) ?? world.nowMs
    this.#failingMs.delete(name)
    if (!hasFailed || isHealed) return
    const isCutOff = members.some((other) => other.node?.leader()?.self && !this.#majorities.isLinked(member, other))
    if (isCutOff && this.#canWrite(0, [member]) && world.excuse('leader out of reach')) return
    this.#failingMs.set(name, sinceMs)
    const failedMs = world.nowMs - sinceMs
    if (failedMs >= answeredWithinMs)
      this.#demandWrites(`All ${name} have failed`, answeredWithinMs, failedMs, [member])
  }

  #noteLead(): void {
    const { world, members } = this.#site
    const leaders = members.filter(({ node }) => node?.leader()?.self)
    const term = Math.max(0, ...leaders.map(({ node }) => node?.currentTerm ?? 0))
    const member = leaders.find(({ node }) => node?.currentTerm === term)
    if (member === undefined) this.#lead = null
    else if (this.#lead?.term !== term) this.#lead = { member, term, sinceMs: world.nowMs }
    if (this.#told.term === term && this.#told.index > (member?.node?.commitIndex ?? 0))
      this.#toldWaitedMs = world.nowMs
  }

  /** How long no node has committed anything, while the leader had entries to commit or there was no leader. */
  #stalledMs(): number {
    const { world, invariants } = this.#site
    const { commitIndex } = invariants
    if (commitIndex !== this.#advanced.commitIndex) this.#advanced = { atMs: world.nowMs, commitIndex }
    const isLong = world.nowMs - this.#advanced.atMs >= this.#timeoutMs
    if (isLong && this.#site.leader?.node?.status().lastIndex === commitIndex) this.#advanced.atMs = world.nowMs
    return world.nowMs - this.#advanced.atMs
  }

  /** The voters at which a commit or a read is late, although they have been in a majority with the same leader. */
  #waitingVoters(): readonly Member[] {
    const { world, invariants } = this.#site
    const forMs = this.#timeoutMs
    return this.#majorities.voters.filter((member) => {
      const commitIndex = member.node?.commitIndex ?? 0
      if (commitIndex >= invariants.commitIndex || commitIndex !== this.#learned.get(member)?.commitIndex)
        this.#learned.set(member, { atMs: world.nowMs, commitIndex })
      const lead = this.#lead
      if (lead === null || Math.max(this.#lagMs(member), this.#readMs(member)) < forMs) return false
      // The leader stops sending entries as soon as it appends the change that takes the vote away.
      if (!invariants.possibleConfigurations.every((each) => voterIds(each).includes(member.id))) return false
      if (this.#majorities.find({ forMs, without: [], including: [member, lead.member] }) !== null) return true
      world.excuse(
        this.#majorities.find({ forMs, without: [], including: [member] }) ? 'leader out of reach' : 'no majority',
      )
      return false
    })
  }

  /** How long the voter has lacked a commit and learned of none, under the present leader. */
  #lagMs(member: Member): number {
    const { nowMs } = this.#site.world
    return nowMs - Math.max(this.#learned.get(member)?.atMs ?? nowMs, this.#lead?.sinceMs ?? nowMs)
  }

  /** How long the oldest read at the voter has waited, under the present leader. */
  #readMs(member: Member): number {
    const { nowMs } = this.#site.world
    return Math.min(this.#reads.longestMs(member), nowMs - (this.#lead?.sinceMs ?? nowMs))
  }

  #checkVoter(member: Member): void {
    const { world } = this.#site
    const leader = this.#lead?.member ?? member
    const forMs = this.#followWithinMs
    const including = [member, leader]
    const saving: Demand = { forMs, including, without: [...stuck, 'behind'] }
    this.#demand(`${member.id} has learned of no commit after ${member.node?.commitIndex}`, this.#lagMs(member), saving)
    const [what, readMs] = [`A read at ${member.id} has waited`, this.#readMs(member)]
    if (readMs < forMs) return
    this.#demand(what, readMs, saving)
    // A voter that cannot save still confirms the leader. But the two ends of a read may have to read their logs.
    const confirming: Demand = { forMs, including, without: ['behind', 'cannot join the term'] }
    const majorities = this.#majorities
    if (majorities.find(saving) !== null || majorities.find(confirming) === null) return
    if (
      majorities.had(member, ['hung disk', 'cannot save commits'], readMs) ||
      majorities.had(leader, ['hung disk'], readMs)
    )
      world.excuse('stuck disk')
    else if (this.#toldWaitedMs >= world.nowMs - readMs) world.excuse('early commit')
    else this.#demand(what, readMs, confirming)
  }

  #canWrite(forMs: number, including: readonly Member[] = []): boolean {
    return this.#majorities.find({ forMs, including, without: [...stuck, 'returning'] }) !== null
  }

  #demandWrites(what: string, forMs: number, waitedMs: number, including: readonly Member[] = []): void {
    const { world } = this.#site
    if (this.#canWrite(forMs, including))
      this.#demand(what, waitedMs, { forMs, including, without: [...stuck, 'returning'] })
    else
      world.excuse(this.#majorities.find({ forMs, including, without: ['returning'] }) ? 'stuck disk' : 'no majority')
  }

  /** The time of the demand is for disks of the usual speed. A majority with slower ones gets more. */
  #demand(what: string, waitedMs: number, demand: Demand): void {
    const { world, profile } = this.#site
    for (const syncMs of this.#majorities.syncTimesMs) {
      const forMs = demand.forMs + syncs * (syncMs - profile.syncMs)
      if (waitedMs < forMs) return
      const ids = this.#majorities.find({ ...demand, forMs, syncMs })?.map(({ id }) => id)
      if (ids !== undefined)
        world.violated(invariant, `${what} for ${forMs * world.pace} ms, although ${ids.join(', ')} were connected`)
    }
  }

  /** A voter does not count while it waits after a boot, or catches up. Both can take longer than any election. */
  #noteWaits(isStalled: boolean): void {
    const { world, members, invariants } = this.#site
    const majorities = this.#majorities
    const led = members.flatMap(({ node }) => (node?.leader()?.self ? [node.status()] : []))
    for (const member of majorities.voters) {
      if (member.node === null) continue
      const { commitIndex, durableIndex, members: described } = member.node.status()
      const hasBooted = described.some(({ self, report }) => self && report?.unconfirmedMs)
      const needsSnapshot = led.some(({ firstIndex }) => commitIndex < firstIndex - 1)
      const isGaining = durableIndex > (this.#saved.get(member) ?? durableIndex) && durableIndex < this.#lastIndex
      const isBehind = needsSnapshot || isGaining
      this.#saved.set(member, durableIndex)
      if (isBehind && world.excuse('returning voter')) majorities.note(member, 'behind')
      if (isStalled && (isBehind || hasBooted) && world.excuse('returning voter')) majorities.note(member, 'returning')
      if (!majorities.had(member, stuck, 0)) continue
      const heldIndex = Math.min(commitIndex, durableIndex)
      if (heldIndex < invariants.commitIndex) majorities.note(member, 'cannot save commits')
      if (invariants.committed(heldIndex)?.entry.term !== this.#lead?.term)
        majorities.note(member, 'cannot join the term')
    }
    this.#lastIndex = Math.max(0, ...led.map(({ lastIndex }) => lastIndex))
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
