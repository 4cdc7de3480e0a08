// The faults of applications, and of their connections to the nodes. The nemesis adds those of nodes, disks and links.

import { type Application, SessionFaults } from '../coordination/faults.ts'
import { Stage } from '../coordination/stage.ts'
import { sessionFaultKinds } from '../profile.ts'
import type { Random } from '../world/random.ts'
import type { Program } from './program.ts'
import type { Programs } from './programs.ts'
import type { Tcp } from './runtime/tcp.ts'
import type { Setting } from './setting.ts'

export class StackFaults {
  readonly #setting: Setting
  readonly #programs: Programs
  readonly #tcp: Tcp
  readonly #stage: Stage

  constructor(setting: Setting, programs: Programs, tcp: Tcp) {
    const { world, members, invariants } = setting.site
    this.#setting = setting
    this.#programs = programs
    this.#tcp = tcp
    this.#stage = new Stage(world, members, invariants)
  }

  start(): void {
    const { site, plan } = this.#setting
    const faults = this
    const ofSessions = new SessionFaults(this.#stage, site.network, {
      get all() {
        return faults.#programs.all.map((program) => faults.#targetOf(program))
      },
    })
    site.watchers.push(ofSessions)
    for (const kind of sessionFaultKinds) if (plan.profile.faults.has(kind)) void ofSessions.inject(kind)
    if (plan.faults.has('deployment')) void this.#repeat('deployment', 15_000, () => this.#programs.deploy())
    if (plan.faults.has('broken-connections'))
      void this.#repeat('broken-connections', 5000, (random) => this.#breakConnections(random))
    if (plan.profile.faults.has('restarting-application'))
      void this.#repeat('restarting-application', 8000, async (random) => {
        random.shuffled(this.#programs.all)[0]?.owner.die()
      })
  }

  heal(): void {
    this.#stage.isHealed = true
  }

  async #repeat(kind: string, everyMs: number, strike: (random: Random) => Promise<void>): Promise<void> {
    const { world } = this.#setting
    const random = world.random(`stack fault ${kind}`)
    for (;;) {
      await this.#stage.sleep(random.exponential(everyMs))
      if (this.#stage.isHealed) return
      world.tell('', `FAULT ${kind}`)
      await strike(random)
    }
  }

  /**
   * Breaks the connections of the operator, or those from a node to its application. A local session relies on its
   * connection, because loopback never breaks one.
   */
  async #breakConnections(random: Random): Promise<void> {
    const owner = random.chance(0.7) ? this.#programs.operator?.owner : random.pick(this.#stage.members).owner
    if (!owner) return
    const path = this.#tcp.pathOf(owner)
    path.breakChance = random.pick([0.05, 0.3])
    await this.#stage.sleep(random.between(500, 5000))
    path.breakChance = 0
  }

  #targetOf(program: Program): Application {
    const { owner, member } = program
    const { site } = this.#setting
    const path = this.#tcp.pathOf(owner)
    return {
      owner,
      member: member ?? site.leader ?? program.random.pick(site.members),
      remoteRate: member === null ? 1 : null,
      get cutUntilMs() {
        return path.cutUntilMs
      },
      set cutUntilMs(untilMs) {
        path.cutUntilMs = untilMs
      },
      session: {
        close: () => program.stop(),
        breakConnection: () => {
          for (const connection of this.#tcp.connections)
            if (connection.client.process.owner === owner) connection.reset()
        },
      },
    }
  }
}
