// The part of a history in which about 20 machines come and go. After the faults, the members must find their balance
// without any operator. Then one more thing happens to them while the clients continue: see `finales`.

import { isMember } from '../../../src/server/raft/configuration.ts'
import type { Clients } from '../clients.ts'
import { watchGaining } from '../gaining.ts'
import { followAdvice } from '../listeners/advice.ts'
import type { Member } from '../member.ts'
import type { FleetProfile } from '../profile.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'
import { whyUnbalanced } from './balance.ts'
import { leaveTogether } from './leaving.ts'
import { Succession } from './succession.ts'
import { Waves } from './waves.ts'

/** Enough for an election, for the time until a member is lost, and for snapshots and changes of 20 members. */
const boundMs = 90_000
const dayMs = 24 * 60 * 60 * 1000

export class Fleet {
  readonly #site: Site
  readonly #profile: FleetProfile
  readonly #clients: Clients
  readonly #waves: Waves
  readonly #random: Random

  constructor(site: Site, profile: FleetProfile, clients: Clients) {
    this.#site = site
    this.#profile = profile
    this.#clients = clients
    this.#waves = new Waves(site, profile.size)
    this.#random = site.world.random('finale')
    site.watchers.push(new Succession(site))
  }

  start(): void {
    void this.#waves.run()
  }

  /** Call it after the faults. Returns the machines that run in the end. */
  complete(): readonly Member[] {
    this.#bringBack(3)
    this.#settle('the voters find their balance')
    this.#serve()
    const { finale } = this.#profile
    this.#site.world.tell('', `FINALE ${finale}`)
    if (finale === 'attrition') this.#loseSixOfNine()
    if (finale === 'scale-in') this.#scaleInAndOut()
    if (finale === 'next-day') this.#forgetLost()
    return this.#waves.present
  }

  #loseSixOfNine(): void {
    const { world, invariants } = this.#site
    if (this.#waves.present.length + this.#waves.absent.length < 9 || invariants.configuration.maxVoters === 3) return
    this.#scaleTo(9)
    for (let wave = 0; wave < 3; wave++) {
      const voters = this.#random.shuffled(this.#waves.present.filter(({ isVoter }) => isVoter))
      for (const voter of voters.slice(0, 2)) voter.switchOff()
      this.#settle('six of nine machines can be lost')
    }
    world.reached('six of nine machines lost')
  }

  #scaleInAndOut(): void {
    this.#scaleTo(3)
    this.#site.world.reached('fleet scaled in to three')
    this.#scaleTo(4)
    this.#scaleTo(8)
  }

  #forgetLost(): void {
    const { world, invariants } = this.#site
    const { present } = this.#waves
    const victim = present.find(({ isVoter }) => !isVoter)
    victim?.switchOff()
    this.#settle('the voters find their balance')
    world.suspendedMs += dayMs
    this.#site.await('lost members leave the list', boundMs, () => {
      const lost = invariants.configuration.members.find(({ id }) => !this.#waves.present.some((one) => one.id === id))
      return lost === undefined ? null : `${lost.id} is still listed`
    })
    if (victim !== undefined) world.reached('lost member left the list')
    this.#bringBack(Number.POSITIVE_INFINITY)
    this.#settle('departed members return')
  }

  /** All machines that are too many leave at once. */
  #scaleTo(size: number): void {
    this.#bringBack(size)
    leaveTogether(this.#site.world, this.#random.shuffled(this.#waves.present).slice(size))
    this.#settle('a fleet scales')
  }

  #bringBack(size: number): void {
    const { present, absent } = this.#waves
    for (const member of this.#random.shuffled(absent).slice(0, Math.max(size - present.length, 0))) member.switchOn()
  }

  /**
   * No node calls a departed member. It can return only through a machine that it knows: a member of its last
   * configuration, or a founder. If all of those are off, one is switched on. If all are gone, it is taken away too.
   */
  #helpStranded(): void {
    const { members, profile, invariants } = this.#site
    for (const departed of this.#waves.present) {
      if (!departed.hasDeparted || departed.node === null) continue
      const last = invariants.configurationAt(Math.min(departed.node.status().lastIndex, invariants.commitIndex))
      const known = members.filter(
        (member, at) =>
          member !== departed && !member.hasRefused && (at < profile.members || isMember(last, member.id)),
      )
      if (!known.every(({ isOff }) => isOff)) continue
      this.#site.world.excuse('departed member')
      if (known.length === 0) departed.takeAway()
      else known[0]?.switchOn()
    }
  }

  /** Waits until the members are in balance, and have stayed the same for longer than any pause between two reports. */
  #settle(invariant: string): void {
    const { world, invariants, operator } = this.#site
    let last = { configuration: invariants.configuration, sinceMs: world.trueMs }
    const missing = () => {
      const { configuration, possibleConfigurations } = invariants
      if (configuration !== last.configuration) last = { configuration, sinceMs: world.trueMs }
      this.#helpStranded()
      const { present } = this.#waves
      if (this.#site.leader === undefined) return 'no node leads'
      const isCalm = operator.isIdle && possibleConfigurations.length === 1 && world.trueMs - last.sinceMs > 6000
      return whyUnbalanced(configuration, present) ?? (isCalm ? null : 'the members still change')
    }
    const isGaining = watchGaining(this.#site, ({ role }) => role === 'joining')
    this.#site.await(invariant, boundMs, missing, isGaining)
  }

  /** A client writes and reads through each machine. */
  #serve(): void {
    const waiting = new Set(this.#waves.present)
    for (const member of waiting) void this.#clients.probe(member).then(() => waiting.delete(member))
    this.#site.await('every member serves', 2 * boundMs, () => {
      for (const member of waiting) followAdvice(member, this.#waves.present)
      return [...waiting].map(({ id }) => id).join() || null
    })
  }
}
