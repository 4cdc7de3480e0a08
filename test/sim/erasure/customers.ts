// The part of a history in which customers ask to be forgotten. Two desks write, delete and erase during the faults, so
// their erasures overlap. After the faults, a last erasure must complete.

import { Requests } from '../instances/requests.ts'
import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import { Desk } from './desk.ts'
import { Erasures } from './erasures.ts'
import { Remedies } from './remedies.ts'

export class Customers {
  readonly #site: Site
  readonly #erasures: Erasures
  readonly #desks: readonly Desk[]
  #busyDesks = 0

  constructor(site: Site) {
    this.#site = site
    this.#erasures = new Erasures(site)
    this.#desks = ['desk-a', 'desk-b'].map((name) => new Desk(site, this.#erasures, name))
  }

  start(): void {
    for (const [at, desk] of this.#desks.entries()) void this.#run(desk, at)
  }

  /** Call it after the faults, when every machine that still exists may run. */
  complete(withinMs: number, repair: (member: Member) => void): void {
    const site = this.#site
    const erasures = this.#erasures
    const remedies = new Remedies(site, repair)
    let isComplete = false
    void this.#forgetAll().then(() => {
      isComplete = true
    })
    site.await('an erasure completes', withinMs, () => {
      if (isComplete || site.aftermath.hasBegun) return null
      remedies.apply(erasures.holders)
      return `the holders are ${JSON.stringify(erasures.holders)}`
    })
  }

  async #run(desk: Desk, number: number): Promise<void> {
    const site = this.#site
    const { world, profile } = site
    const random = world.random(`customers ${number}`)
    const requests = new Requests(site, random)
    this.#busyDesks++
    for (;;) {
      await requests.pause(profile.safetyMs / 12)
      this.#erasures.check()
      if (site.isHealed) break
      await desk.serve()
      await desk.forget()
      const untilMs = world.nowMs + random.between(0, profile.safetyMs / 2)
      await this.#erasures.erase(() => world.nowMs < untilMs)
    }
    this.#busyDesks--
  }

  /** The last customer also makes a history count in which the faults let no write through. */
  async #forgetAll(): Promise<void> {
    const requests = new Requests(this.#site, this.#site.world.random('last customer'))
    while (this.#busyDesks > 0) await requests.pause(20)
    await this.#desks[0]?.serve()
    await Promise.all(this.#desks.map((desk) => desk.forget()))
    await this.#erasures.erase()
  }
}
