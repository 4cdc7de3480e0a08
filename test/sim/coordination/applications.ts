// The processes that hold sessions. A supervisor replaces each one that dies, or whose member has left.

import { ProposalError } from '../../../src/server/base/errors.ts'
import type { Member } from '../member.ts'
import type { Random } from '../world/random.ts'
import { Owner } from '../world/world.ts'
import type { Beliefs } from './beliefs.ts'
import { type ClientProcess, Session } from './session.ts'
import { requestTimeoutMs, type Stage } from './stage.ts'

export interface Application extends ClientProcess {
  session: Session | null
}

export class Applications {
  all: readonly Application[] = []
  /** The members that may have processes. */
  hosts: readonly Member[]
  readonly #stage: Stage
  readonly #beliefs: Beliefs
  readonly #random: Random

  constructor(stage: Stage, beliefs: Beliefs) {
    this.#stage = stage
    this.#beliefs = beliefs
    this.#random = stage.world.random('applications')
    this.hosts = stage.members
  }

  /** Resolves when there are no more hosts. */
  async supervise(): Promise<void> {
    const count = 2 + this.#random.below(3)
    while (this.hosts.length > 0) {
      await this.#stage.sleep(500)
      for (const { member, owner, session } of this.all) {
        const isStranded = (member.hasRefused || member.isOff) && (session?.untilMs ?? 0) < this.#stage.world.trueMs
        if (isStranded || !this.hosts.includes(member)) owner.die()
      }
      this.all = this.all.filter(({ owner }) => owner.isAlive)
      const running = this.hosts.filter(({ node }) => node !== null)
      if (this.all.length < count && running.length > 0) void this.#run(this.#random.pick(running))
    }
  }

  async #run(member: Member): Promise<void> {
    const stage = this.#stage
    const owner = new Owner(stage.unique('p'), 0)
    const random = stage.world.random(owner.name)
    const remoteRate = random.pick([null, null, null, 0.9, 1.1])
    const process: Application = { owner, member, random, remoteRate, cutUntilMs: 0, served: new Set(), session: null }
    this.all = [...this.all, process]
    stage.world.tell(owner.name, `starts with the sidecar ${member.id}`)
    for (;;) {
      const id = stage.unique('s')
      const opened = await stage.call(member, ({ sessions }) => sessions.open(id, null, requestTimeoutMs))
      const isOpen = opened !== null && !(opened instanceof ProposalError) && opened.ok
      await stage.sleep(isOpen ? 1 : 500, owner)
      process.session = isOpen ? new Session(stage, this.#beliefs, process, id) : null
      await process.session?.run()
    }
  }
}
