// A simulated operator deploys releases of the application instance by instance, and rolls some of them back. A client
// proposes commands that need a version. After the faults, every instance gets the newest release.

import type { Member } from '../member.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'
import { Requests } from './requests.ts'

const newestRelease = 4

export class Releases {
  readonly #site: Site
  readonly #random: Random
  readonly #requests: Requests

  constructor(site: Site) {
    this.#site = site
    this.#random = site.world.random('releases')
    this.#requests = new Requests(site, this.#random)
  }

  start(): void {
    void this.#deploy()
    void this.#propose()
  }

  /** Call it after the faults. A member that stays away rightly holds the version back. */
  complete(core: readonly Member[], withinMs: number): void {
    const { invariants } = this.#site
    this.#site.await('the version rises when every application knows it', withinMs, () => {
      const { version } = invariants.model.application
      const isHeldBack = invariants.configuration.members.some(({ id }) => !core.some((member) => member.id === id))
      return isHeldBack || version === newestRelease ? null : `version ${version} is in force`
    })
  }

  async #deploy(): Promise<void> {
    const { members, invariants, profile } = this.#site
    for (;;) {
      await this.#requests.pause(profile.safetyMs / 10 / members.length)
      const apps = members.flatMap(({ app }) => app ?? [])
      const next = this.#site.isHealed
        ? newestRelease
        : Math.min(invariants.model.application.version + 1, newestRelease - 1)
      // A release runs until it has been asked for its position. No node could notice a shorter visit behind a proxy.
      const settled = apps.filter(({ hasToldRelease }) => hasToldRelease)
      const older = settled.filter(({ release }) => release < next)
      if (!this.#site.isHealed && settled.length > 0 && this.#random.chance(0.15)) {
        const app = this.#random.pick(settled)
        app.deploy(this.#random.below(Math.max(app.release, 1)))
      } else if (this.#site.isHealed) for (const app of older) app.deploy(next)
      else if (older.length > 0) this.#random.pick(older).deploy(next)
    }
  }

  async #propose(): Promise<void> {
    const { world, members, invariants, profile } = this.#site
    const { application } = invariants.model
    while (!this.#site.isHealed) {
      const version = application.version + this.#random.below(2)
      const committed = await this.#requests.ask(members, (node) =>
        node.admitVersion(version) === null ? this.#requests.propose(node) : null,
      )
      if (committed !== null && application.versionAt(committed.index) < version)
        world.violated('a command waits for its version', `entry ${committed.index} needs version ${version}`)
      await this.#requests.pause(profile.safetyMs / 20)
    }
  }
}
