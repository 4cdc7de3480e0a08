// One history. A cluster of production nodes runs under the faults of its seed. Then the faults end, and a quorum must
// elect a leader, commit and apply. The invariants are checked after every event.

import type { NodeId } from '../../src/raft/entry.ts'
import { type ClientCounts, Clients } from './clients.ts'
import { Coordination } from './coordination/coordination.ts'
import { Stage } from './coordination/stage.ts'
import { checkHistory } from './history/linearizability.ts'
import { Invariants } from './invariants/invariants.ts'
import type { SnapshotCounts } from './invariants/snapshots.ts'
import { Member } from './member.ts'
import type { SituationCounts } from './model/findings.ts'
import { Nemesis } from './nemesis.ts'
import { Operator } from './operator.ts'
import { drawProfile, type Profile, tickMs } from './profile.ts'
import { Rollout } from './rollout.ts'
import { assertDrains } from './world/drain.ts'
import { Network } from './world/network.ts'
import { withTrap } from './world/trap.ts'
import { type Violation, World } from './world/world.ts'

export interface HistoryOptions {
  /** Kinds of fault to leave out. */
  readonly without?: readonly string[]
  readonly listener?: (line: string) => void
}

export interface HistoryResult {
  readonly seed: number
  readonly profile: Profile
  readonly violation: Violation | null
  readonly hash: string
  readonly events: number
  /** Duration of the history in ticks of a node. */
  readonly ticks: number
  readonly committed: number
  readonly counts: ClientCounts
  readonly snapshots: SnapshotCounts
  readonly situations: SituationCounts
}

/** After the faults, the cluster must recover within this time, which includes the backoff of delivery. */
const livenessBoundMs = 12_000
/**
 * The same bound with rejected commands, which are delivered again after half a minute, in case the application was
 * fixed.
 */
const fixedBoundMs = 45_000

/** Runs a whole history synchronously. Must be called from a macrotask. */
export function runHistory(seed: number, options: HistoryOptions = {}): HistoryResult {
  assertDrains()
  const profile = drawProfile(seed, options.without)
  const world = new World(seed, options.listener ?? null, profile.pace)
  const simulation = new Simulation(world, profile)
  const reject = (reason: unknown) =>
    world.violated('no rejection is unhandled', String(reason instanceof Error ? reason.stack : reason))
  process.on('unhandledRejection', reject)
  try {
    withTrap(
      (what) => world.violated('nothing real is reached', `A history reached ${what}`),
      () => simulation.run(),
    )
  } finally {
    process.off('unhandledRejection', reject)
  }
  return simulation.result()
}

class Simulation {
  readonly #world: World
  readonly #profile: Profile
  readonly #invariants: Invariants
  /** The members, those that were removed, and nodes that are about to join. */
  readonly #members: Member[]
  readonly #operator: Operator
  readonly #nemesis: Nemesis
  readonly #clients: Clients
  readonly #coordination: Coordination | null

  constructor(world: World, profile: Profile) {
    this.#world = world
    this.#profile = profile
    // The addresses are so long that the hard state, which follows them in the metafile, is in another sector than its
    // checksum.
    const founders = Array.from({ length: profile.members }, (_, at) => ({
      id: `n${at + 1}`,
      peerAddress: `n${at + 1}.${'simulated.'.repeat(20)}example:7400`,
      role: at < profile.members - profile.learners ? ('voter' as const) : ('learner' as const),
    }))
    const founding = { members: founders }
    this.#invariants = new Invariants(world, {
      founding,
      application: profile.app,
      onCommit: () => this.#coordination?.beliefs.committed(),
      leases: () => (profile.raft.leaseReads ? this.#members.flatMap((member) => member.lease ?? []) : []),
    })
    const invariants = this.#invariants
    const network = new Network(world, world.random('network'), profile.network, {
      sent: (owner, message) => {
        if (!owner.isAlive)
          world.violated('dead processes send nothing', `${message.from} sends ${message.type} after its end`)
        invariants.sent(message)
        this.#coordination?.faults.sent(message)
        world.trace.mix(message.term)
        world.trace.mix(message.type.length)
      },
      received: (message) => {
        this.#coordination?.beliefs.received(message)
        invariants.received(message, this.#memberOf(message.to)?.node?.leader()?.self === true)
      },
      accepted: (id, by, standing) => {
        if (invariants.accepted(id, by, standing)) this.#memberOf(id)?.takeAway()
      },
    })
    const { faults } = profile
    const rollout = new Rollout(
      world.random('rollout'),
      faults.has('mixed-versions'),
      !faults.has('membership'),
      profile.hasSessions,
    )
    const around = { world, profile, network, invariants, founding, rollout, isHealed: () => this.#nemesis.isOver }
    this.#members = founders.map(({ id }, number) => new Member(around, id, number))
    this.#operator = new Operator(world, network, this.#members, invariants, (id, joining) => {
      this.#members.push(new Member(around, id, this.#members.length, joining))
    })
    this.#nemesis = new Nemesis(world, profile, network, this.#members, this.#operator, invariants)
    this.#clients = new Clients(world, profile, this.#members, invariants)
    this.#coordination = profile.hasSessions
      ? new Coordination(new Stage(world, this.#members, invariants), network)
      : null
  }

  run(): void {
    const { safetyMs } = this.#profile
    this.#nemesis.start()
    this.#clients.start()
    this.#coordination?.start(this.#profile)
    this.#world.run(safetyMs, () => false)
    if (this.#world.violation === null) this.#live()
    if (this.#world.violation === null) this.#checkHistory()
    for (const { owner } of this.#members) owner?.die()
  }

  #live(): void {
    this.#clients.stop()
    this.#coordination?.heal()
    const healthy = this.#nemesis.heal()
    if (healthy.length === 0) return
    const core = this.#profile.faults.has('membership') ? this.#settleMembers(healthy) : healthy
    this.#coordination?.complete(core)
    let unproved = core.length
    for (const member of core) {
      const others = core.filter((other) => other !== member)
      void this.#clients
        .probe(member)
        .then(() => this.#clients.examine(member, others))
        .then(() => {
          unproved--
        })
    }
    const isWell = () =>
      unproved === 0 &&
      this.#clients.isIdle &&
      core.every((member) => member.isAt(this.#invariants.commitIndex) && member.hasCompacted())
    this.#runUntil(isWell, 'progress without faults', core)
    this.#checkStates(core)
    if (this.#profile.app === null) return
    // No client writes any more, so the nodes themselves have to notice that the applications have lost their state.
    for (const { app } of core) app?.restart()
    this.#runUntil(isWell, 'applications get their state back', core)
    this.#checkStates(core)
  }

  /**
   * Waits until the last change of the members is complete. Returns the members that run. A node that joins meanwhile
   * may lead, too.
   */
  #settleMembers(healthy: readonly Member[]): readonly Member[] {
    const outside = this.#members.filter((member) => !healthy.includes(member))
    const running = () => this.#members.filter((member) => !outside.includes(member))
    const isSettled = () => {
      const leader = running().find(({ node }) => node?.leader()?.self && node.holdsQuorum())
      return leader !== undefined && this.#operator.isIdle && this.#invariants.hasSettledMembers(leader.id)
    }
    this.#runUntil(isSettled, 'changes of the members are completed', healthy)
    return running().filter(({ isMember }) => isMember)
  }

  #runUntil(isWell: () => boolean, invariant: string, core: readonly Member[]): void {
    if (this.#world.violation !== null) return
    let isReached = false
    const look = () => {
      isReached = isWell()
      if (!isReached) this.#world.after(this.#world.nature, 5 * tickMs, look)
    }
    look()
    this.#world.run(this.#world.nowMs + this.#boundMs, () => isReached)
    if (!isReached && this.#world.violation === null) this.#world.violated(invariant, this.#describe(core))
  }

  get #boundMs(): number {
    return (this.#profile.app?.rejectedShare ?? 0) > 0 ? fixedBoundMs : livenessBoundMs
  }

  #memberOf(id: NodeId): Member | undefined {
    return this.#members.find((member) => member.id === id)
  }

  #describe(core: readonly Member[]): string {
    const states = core.map((member) => {
      if (member.node === null) return `${member.id} ${member.isRunning ? 'is starting' : 'is down'}`
      const { role, term, commitIndex, storeIndex, application, firstIndex, lastIndex } = member.node.status()
      const compacted = member.hasCompacted() ? '' : ', which is too long'
      const delivery =
        application === null ? '' : `, application at ${application.appliedIndex} ${application.blocked ?? ''}`
      return `${member.id} is ${role} in term ${term}, log ${firstIndex} to ${lastIndex}${compacted}, committed ${commitIndex}, store at ${storeIndex}${delivery}`
    })
    return `after ${this.#boundMs} ms: ${states.join('; ')}; committed anywhere: ${this.#invariants.commitIndex}`
  }

  /** Applications that have applied the same commands have the same state. */
  #checkStates(core: readonly Member[]): void {
    for (const member of core) {
      const { id, app } = member
      member.lookAtStore()
      if (app !== null && app.items.digest !== this.#invariants.application.digest)
        this.#world.violated('state machine safety', `The application of ${id} has a state that does not match the log`)
    }
  }

  #checkHistory(): void {
    const { verdict, key } = checkHistory(this.#clients.history.operations)
    if (verdict === 'not-linearizable')
      this.#world.violated('clients see one register', `The history of ${key} is not linearizable`)
  }

  result(): HistoryResult {
    const { seed, violation, events, nowMs, trace } = this.#world
    return {
      seed,
      profile: this.#profile,
      violation,
      hash: trace.hash,
      events,
      ticks: Math.round(nowMs / tickMs),
      committed: this.#invariants.commitIndex,
      counts: this.#clients.counts,
      snapshots: this.#invariants.snapshots,
      situations: this.#world.situations,
    }
  }
}
