// An autoscaler and its machines, which come, leave in order, die and return, several at a time.

import { isManaged, nodeName, quorum, voterIds, voterLimits } from '../../../src/server/raft/configuration.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'

const kinds = ['come', 'leave', 'die', 'lose-zone', 'return', 'return-empty', 'set-limit'] as const
/** Mean time between two waves. */
const everyMs = 4000
/** Each machine takes time, also after it has left. */
const maxExtra = 6

export class Waves {
  readonly #site: Site
  readonly #size: number
  readonly #random: Random
  #newcomers = 0

  /** `size`: the number of machines that the autoscaler begins with. */
  constructor(site: Site, size: number) {
    this.#site = site
    this.#size = size
    this.#random = site.world.random('waves')
  }

  /** The machines that run, or that their supervisor is about to start. */
  get present(): readonly Member[] {
    return this.#site.members.filter(({ isOff, hasRefused }) => !isOff && !hasRefused)
  }

  /** The machines that may return with their data. */
  get absent(): readonly Member[] {
    return this.#site.members.filter(({ isOff, hasRefused }) => isOff && !hasRefused)
  }

  /** The waves begin when every founder runs the newest release. */
  async run(): Promise<void> {
    const { invariants, members, profile } = this.#site
    if (profile.faults.has('mixed-versions')) await this.#upgrade([...members])
    while (!isManaged(invariants.configuration)) await this.#sleep(300)
    this.#come(this.#size - members.length)
    for (;;) {
      await this.#sleep(this.#random.exponential(everyMs))
      if (this.#site.isHealed) return
      this.#strike(this.#hasQuorum(this.present) && this.present.length > 3 ? this.#random.pick(kinds) : 'return')
    }
  }

  async #upgrade(founders: readonly Member[]): Promise<void> {
    await this.#sleep(3000)
    for (const founder of founders) {
      await this.#sleep(this.#random.exponential(600))
      if (founder.node === null) founder.crash()
      else founder.stop()
    }
  }

  #strike(kind: (typeof kinds)[number]): void {
    const { world, operator } = this.#site
    const random = this.#random
    const count = random.pick([1, 2, 2, 4, 8, 16])
    const some = (members: readonly Member[]) => random.shuffled(members).slice(0, count)
    // Most can go wrong with voters.
    const victims = some(random.chance(0.4) ? this.present.filter(({ isVoter }) => isVoter) : this.present)
    world.tell('', `WAVE ${kind}, of at most ${count}`)
    if (kind === 'come') this.#come(Math.min(count, 3))
    else if (kind === 'leave') for (const member of victims) this.#soon(() => void member.leave())
    else if (kind === 'die') this.#kill(victims)
    else if (kind === 'lose-zone') this.#kill(this.present.filter(({ zone }) => zone === victims[0]?.zone))
    else if (kind === 'return') for (const member of some(this.absent)) this.#soon(() => member.switchOn())
    else if (kind === 'return-empty') this.#returnEmpty()
    else void operator.limitVoters(random.pick(voterLimits), random)
  }

  #come(count: number): void {
    for (let left = count; left > 0 && this.#mayAdd(); left--)
      void this.#site.operator.add(`w${++this.#newcomers}`, this.#random)
  }

  /** A machine with an empty disk gets the name of one that is gone. */
  #returnEmpty(): void {
    const gone = this.absent.find(({ isVoter, isRunning }) => !isVoter && !isRunning)
    const mayVote = ({ id }: Member) => this.#site.invariants.possibleConfigurations.flatMap(voterIds).includes(id)
    if (gone === undefined || mayVote(gone) || !this.#mayAdd()) return
    this.#newcomers++
    gone.takeAway()
    void this.#site.operator.add(nodeName(gone.id), this.#random)
  }

  #mayAdd(): boolean {
    return this.#site.profile.members + this.#newcomers < this.#size + maxExtra
  }

  /** Most waves leave a majority. Otherwise little would happen until the machines return. */
  #kill(victims: readonly Member[]): void {
    const isMerciless = this.#random.chance(0.15)
    for (const victim of victims) {
      if (!isMerciless && !this.#hasQuorum(this.present.filter((member) => member !== victim))) continue
      victim.switchOff()
    }
  }

  #hasQuorum(members: readonly Member[]): boolean {
    const voters = voterIds(this.#site.invariants.configuration)
    return members.filter(({ isVoter }) => isVoter).length >= quorum(voters.length)
  }

  #soon(run: () => void): void {
    void this.#sleep(this.#random.exponential(200)).then(() => this.#site.isHealed || run())
  }

  #sleep(delayMs: number): Promise<void> {
    const { world } = this.#site
    return new Promise((resolve) => world.after(world.nature, delayMs / world.pace, resolve))
  }
}
