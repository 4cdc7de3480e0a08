// Faults of clients, and faults of sidecars that last about as long as a session is valid. The nemesis adds the others.

import type { PeerMessage } from '../../../src/server/node/peer-messages.ts'
import type { Member } from '../member.ts'
import type { SessionFaultKind } from '../profile.ts'
import type { Network } from '../world/network.ts'
import type { Random } from '../world/random.ts'
import type { Owner } from '../world/world.ts'
import type { Stage } from './stage.ts'

/** A process that has a session. */
export interface Application {
  readonly owner: Owner
  readonly member: Member
  /** The rate of its clock if it runs on another machine than its node. Otherwise null. */
  readonly remoteRate: number | null
  /** Until this true time, a remote process does not reach its node. */
  cutUntilMs: number
  readonly session: { close(): Promise<void>; breakConnection(): void } | null
}

interface Applications {
  readonly all: readonly Application[]
}

/** Mean time between two faults of one kind. */
const everyMs = 20_000

export class SessionFaults {
  readonly #stage: Stage
  readonly #network: Network
  readonly #applications: Applications
  /** Members that are cut off until a leader appends the end of their sessions. */
  readonly #exiled = new Set<Member>()

  constructor(stage: Stage, network: Network, applications: Applications) {
    this.#stage = stage
    this.#network = network
    this.#applications = applications
  }

  async inject(kind: SessionFaultKind): Promise<void> {
    const { world } = this.#stage
    const random = world.random(`fault ${kind}`)
    for (;;) {
      await this.#stage.sleep(random.exponential(everyMs))
      if (this.#stage.isHealed) return
      const [target] = random.shuffled(this.#applications.all)
      if (target === undefined) continue
      world.tell('', `FAULT ${kind}, of ${target.owner.name} at ${target.member.id}`)
      await this.#strike(kind, target, random)
    }
  }

  /** An exiled member returns at the worst moment, and hanging disks delay the commit until it has asked again. */
  sent(message: PeerMessage): void {
    const { world, members, isHealed } = this.#stage
    if (message.type !== 'AppendEntries' || isHealed) return
    for (const member of this.#exiled) {
      const end = `"end-member","member":"${member.id}"`
      if (!message.entries.some(({ payload }) => Buffer.from(payload).includes(end))) continue
      this.#exiled.delete(member)
      this.#isolate(member, false)
      for (const other of members)
        if (other.id !== message.from) other.disk.hungUntilMs = world.nowMs + 1500 / world.pace
      world.reached('member returned while its sessions were ending')
    }
  }

  async #strike(kind: SessionFaultKind, target: Application, random: Random): Promise<void> {
    const { member, owner, session } = target
    const forMs = random.pick([3000, 7500, 9000, 10_000, 14_000]) * random.between(0.85, 1.15)
    switch (kind) {
      case 'client-exit':
        if (random.chance(0.5)) await session?.close()
        return owner.die()
      case 'client-pause':
        return this.#pause(owner, forMs)
      case 'client-cut':
        for (const remote of this.#applications.all.filter(({ remoteRate }) => remoteRate !== null)) {
          if (random.chance(0.4)) remote.cutUntilMs = this.#stage.world.trueMs + forMs
          else remote.session?.breakConnection()
        }
        return
      case 'sidecar-hang':
        return this.#pause(member.owner, forMs)
      case 'long-isolation':
        return this.#cutOff(member, forMs)
      case 'ill-timed-return':
        this.#exiled.add(member)
        await this.#cutOff(member, 16_000)
        this.#exiled.delete(member)
        return
      case 'rolling-restart':
        return this.restartAll(random)
      default:
        return kind satisfies never
    }
  }

  async restartAll(random: Random): Promise<void> {
    for (const each of this.#stage.members) {
      if (!this.#stage.isHealed) each.stop()
      await this.#stage.sleep(random.between(500, 3000))
    }
  }

  async #pause(owner: Owner | null, forMs: number): Promise<void> {
    if (owner === null) return
    this.#stage.world.pause(owner)
    await this.#stage.sleep(forMs)
    this.#stage.world.resume(owner)
  }

  async #cutOff(member: Member, forMs: number): Promise<void> {
    this.#isolate(member, true)
    await this.#stage.sleep(forMs)
    if (!this.#stage.isHealed) this.#isolate(member, false)
  }

  #isolate({ id }: Member, isBlocked: boolean): void {
    for (const other of this.#stage.members) {
      if (other.id === id) continue
      this.#network.block(id, other.id, isBlocked)
      this.#network.block(other.id, id, isBlocked)
    }
  }
}
