// The machines of one cluster, with their network, their operator and the invariants that watch them.

import type { PeerMessage } from '../../src/server/node/peer-messages.ts'
import type { NodeId } from '../../src/server/raft/entry.ts'
import { Aftermath } from './disks/aftermath.ts'
import { DiskPromises } from './disks/promises.ts'
import { Isolation } from './instances/isolation.ts'
import { Repairs } from './instances/repairs.ts'
import { Invariants } from './invariants/invariants.ts'
import type { Change } from './invariants/truth.ts'
import { Gaps } from './listeners/gaps.ts'
import { Member } from './member.ts'
import { Operator } from './operator.ts'
import type { Profile } from './profile.ts'
import { Rollout } from './rollout.ts'
import type { Stack } from './stack.ts'
import { longestElectionTimeoutMs } from './timeouts.ts'
import { Network } from './world/network.ts'
import type { World } from './world/world.ts'

/** Another part of the history that watches the cluster. */
export interface Watcher {
  sent?(message: PeerMessage): void
  received?(message: PeerMessage): void
  committed?(): void
  changed?(change: Change): void
}

export class Site {
  readonly world: World
  readonly profile: Profile
  readonly invariants: Invariants
  readonly disks: DiskPromises
  readonly aftermath: Aftermath
  readonly network: Network
  /** The members, former members, and nodes that are about to join. */
  readonly members: Member[]
  readonly operator: Operator
  readonly repairs = new Repairs(this)
  readonly watchers: Watcher[] = [new Isolation(this), this.repairs]
  /** Whether the faults have ended. */
  isHealed = false

  constructor(world: World, profile: Profile, stack: Stack | null = null) {
    this.world = world
    this.profile = profile
    // The addresses are so long that the hard state, which follows them in the metafile, is in another sector than its
    // checksum.
    const domain = `${'simulated.'.repeat(profile.fleet === null ? 20 : 1)}example`
    const founders = Array.from({ length: profile.members }, (_, at) => ({
      id: `n${at + 1}`,
      peerAddress: `n${at + 1}.${domain}:7400`,
      role: at < profile.members - profile.learners ? ('voter' as const) : ('learner' as const),
    }))
    const founding = { members: founders }
    this.disks = new DiskPromises(world, longestElectionTimeoutMs(profile))
    this.aftermath = new Aftermath(world, this.disks)
    const { watchers, disks, aftermath } = this
    const invariants = new Invariants(world, {
      founding,
      application: profile.app,
      onCommit: () => {
        for (const watcher of watchers) watcher.committed?.()
      },
      onChange: (change) => {
        for (const watcher of watchers) watcher.changed?.(change)
      },
      forkedTerms: (snapshot) => (aftermath.hasBegun ? disks.branches.termsOf(snapshot) : null),
      leases: () => (profile.raft.leaseReads ? this.members.flatMap((member) => member.lease ?? []) : []),
    })
    const network = new Network(world, world.random('network'), profile.network, {
      sent: (owner, message) => {
        if (!owner.isAlive)
          world.violated('dead processes send nothing', `${message.from} sends ${message.type} after its end`)
        invariants.sent(message)
        for (const watcher of watchers) watcher.sent?.(message)
        world.trace.mix(message.term)
        world.trace.mix(message.type.length)
      },
      received: (message) => {
        for (const watcher of watchers) watcher.received?.(message)
        invariants.received(message, this.memberOf(message.to)?.node?.leader()?.self === true)
      },
      accepted: (id, by, standing) => invariants.accepted(id, by, standing),
    })
    const { faults } = profile
    const rollout = new Rollout(world.random('rollout'), {
      isActive: faults.has('mixed-versions'),
      mayReturn: !faults.has('membership'),
      isBrisk: profile.hasSessions || profile.fleet !== null,
    })
    const gaps = new Gaps(this)
    if (profile.listener !== null) watchers.push(gaps)
    const around = {
      world,
      profile,
      network,
      invariants,
      disks,
      aftermath,
      gaps,
      founding,
      rollout,
      stack,
      isHealed: () => this.isHealed,
    }
    this.invariants = invariants
    this.network = network
    this.members = founders.map(({ id }, number) => new Member(around, id, number))
    this.operator = new Operator(world, network, this.members, invariants, (id, joining) => {
      this.members.push(new Member(around, id, this.members.length, joining))
    })
  }

  /** The member that leads with a quorum. */
  get leader(): Member | undefined {
    return this.members.find(({ node }) => node?.holdsQuorum())
  }

  /** Ends the faults of the network and the machines. It starts no node. */
  heal(): void {
    this.isHealed = true
    this.network.heal()
    for (const member of this.members) {
      member.disk.heal()
      member.app?.heal()
      member.listener?.heal()
      member.clock.latenessMs = 0
      if (member.owner !== null) this.world.resume(member.owner)
    }
  }

  memberOf(id: NodeId): Member | undefined {
    return this.members.find((member) => member.id === id)
  }

  /**
   * Runs the world until nothing is missing. Otherwise the invariant is violated. `withinMs` is true time. Whenever
   * `isGaining` is true, at least 20 s remain.
   */
  await(invariant: string, withinMs: number, missing: () => string | null, isGaining = () => false): void {
    const { world } = this
    let endMs = world.trueMs + withinMs
    while (world.violation === null) {
      const what = missing()
      if (what === null) return
      if (isGaining()) endMs = Math.max(endMs, world.trueMs + 20_000)
      if (world.trueMs >= endMs) {
        world.violated(invariant, `after ${withinMs} ms: ${what}`)
        return
      }
      world.run(world.nowMs + 15, () => false)
    }
  }
}
