// Keeps one process of the application running beside each node, and one of the operator on a machine of its own.

import { createClient } from '../../../src/js/client/client.ts'
import type { Member } from '../member.ts'
import { MachineClock } from '../world/clock.ts'
import type { Random } from '../world/random.ts'
import { Owner } from '../world/world.ts'
import { Program } from './program.ts'
import type { Runtime } from './runtime/runtime.ts'
import type { Setting, Workload } from './setting.ts'

/** In true time. */
const lookEveryMs = 200

export class Programs {
  /** The members that must have a program. Null: all that run. */
  hosts: (() => readonly Member[]) | null = null
  readonly #setting: Setting
  readonly #runtime: Runtime
  readonly #workloads: readonly Workload[]
  readonly #random: Random
  readonly #running = new Map<Member | null, Program>()
  /** The release that is installed on each machine. */
  readonly #installed = new Map<Member, number>()
  #newestRelease = 1
  #count = 0

  constructor(setting: Setting, runtime: Runtime, workloads: readonly Workload[]) {
    this.#setting = setting
    this.#runtime = runtime
    this.#workloads = workloads
    this.#random = setting.world.random('programs')
    setting.sidecars.onPowerLoss = (member) => this.#running.get(member)?.owner.die()
  }

  get all(): readonly Program[] {
    return [...this.#running.values()].filter(({ owner }) => owner.isAlive)
  }

  get operator(): Program | undefined {
    return this.all.find(({ member }) => member === null)
  }

  /** Whether the operator and each host run a program of the newest release. */
  get areComplete(): boolean {
    const isThere = (member: Member | null) => {
      const program = this.#running.get(member)
      return program?.owner.isAlive && !program.isStopping && program.release === this.#releaseAt(member)
    }
    return [null, ...(this.hosts?.() ?? [])].every(isThere) && this.#installed.size === 0
  }

  supervise(): void {
    const { world, site } = this.#setting
    const hosts = this.hosts?.()
    for (const { owner, member } of this.all) {
      if (member !== null && hosts?.includes(member) === false) owner.die()
    }
    for (const member of [null, ...(hosts ?? site.members.filter(({ isRunning }) => isRunning))]) {
      if (this.#running.get(member)?.owner.isAlive) continue
      // Most restarts take a second or so.
      if (site.isHealed || !this.#running.has(member) || this.#random.chance(0.2)) this.#start(member)
    }
    world.after(world.nature, lookEveryMs / world.pace, () => this.supervise())
  }

  /** Installs the next release on one machine after the other. */
  async deploy(): Promise<void> {
    const { world, site } = this.#setting
    for (const member of site.members) this.#installed.set(member, this.#newestRelease)
    this.#newestRelease++
    for (const member of this.#random.shuffled(site.members)) {
      this.#installed.delete(member)
      await this.#running.get(member)?.stop()
      await new Promise<void>((resolve) =>
        world.after(world.nature, this.#random.exponential(1500) / world.pace, resolve),
      )
    }
  }

  #releaseAt(member: Member | null): number {
    return member === null ? 1 : (this.#installed.get(member) ?? this.#newestRelease)
  }

  #start(member: Member | null): void {
    const { world, site, sidecars } = this.#setting
    const owner = new Owner(`${member === null ? 'op' : 'p'}${++this.#count}`, 100 + this.#count)
    const program = new Program(this.#setting, owner, member, this.#releaseAt(member))
    const machine = member?.clock ?? new MachineClock(world, program.random)
    if (member === null) machine.rate = program.random.pick([0.9, 1, 1.1])
    this.#runtime.processes.add({ owner, machine, clock: machine.of(owner), host: member?.id ?? 'operator' })
    this.#running.set(member, program)
    this.#runtime.afterHistory(owner, () => program.wakeAll())
    world.tell(owner.name, `starts${member === null ? '' : ` beside ${member.id}, with release ${program.release}`}`)
    if (member !== null) site.invariants.versions.reported(member.id, program.release)
    const nodes = member === null ? program.random.shuffled(site.members) : [member]
    const url = nodes.map((node) => sidecars.apiUrlOf(node))
    world.soon(owner, () => {
      program.connect(
        createClient({ url, label: owner.name, pings: program.random.chance(0.2), onError: program.report }),
      )
      for (const workload of this.#workloads) {
        if (member === null) workload.operate?.(program)
        else workload.start(program)
      }
    })
  }
}
