// One history. A cluster of production nodes runs under the faults of its seed. Then the faults end, and a quorum must
// elect a leader, commit and apply. The invariants are checked after every event.

import { type ClientCounts, Clients } from './clients.ts'
import { Coordination } from './coordination/coordination.ts'
import { Stage } from './coordination/stage.ts'
import { Customers } from './erasure/customers.ts'
import type { Excuse } from './exemptions.ts'
import { Fleet } from './fleet/fleet.ts'
import { writeOldData } from './floor/old-data.ts'
import { watchGaining, watchOutpaced } from './gaining.ts'
import { findUnlinearizable } from './history/linearizability.ts'
import { Deviation } from './instances/deviation.ts'
import { Inspector } from './instances/inspector.ts'
import { Releases } from './instances/releases.ts'
import type { Invariants } from './invariants/invariants.ts'
import type { SnapshotCounts } from './invariants/snapshots.ts'
import { followAdvice } from './listeners/advice.ts'
import { ListenerOperator } from './listeners/operator.ts'
import { checkQuietListeners } from './listeners/quiet.ts'
import { Cleaner } from './lost-files/cleaner.ts'
import type { Member } from './member.ts'
import type { SituationCounts } from './model/findings.ts'
import { Nemesis } from './nemesis.ts'
import { type Profile, tickMs } from './profile.ts'
import { Progress, probeStore } from './progress.ts'
import { Site } from './site.ts'
import { runTrapped } from './world/run-trapped.ts'
import { type Violation, World } from './world/world.ts'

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
  readonly excuses: readonly Excuse[]
}

/** After the faults, the cluster must recover within this time, which includes the backoff of delivery. */
const livenessBoundMs = 12_000
/**
 * The same bound with rejected commands, which are delivered again after half a minute, in case the application was
 * fixed. The hold of an interrupted skip lasts as long.
 */
const fixedBoundMs = 45_000

/** Enough for members that were away to catch up and pass a rejected command, and for the remedies of an operator. */
const erasureBoundMs = 60_000

/** The status names a silent member whose listener holds the log back after a minute, here on the slowest clock. */
const silentListenerMs = 75_000
/** Time for all nodes to start and to meet each other. */
const meetingMs = 1000

/** Runs a whole history synchronously. Must be called from a macrotask. */
export function runHistory(profile: Profile, listener?: (line: string) => void): HistoryResult {
  const world = new World(profile.seed, listener ?? null, profile.pace)
  const simulation = new Simulation(world, profile)
  runTrapped(world, () => simulation.run())
  return simulation.result()
}

class Simulation {
  readonly #world: World
  readonly #profile: Profile
  readonly #invariants: Invariants
  readonly #site: Site
  readonly #members: readonly Member[]
  readonly #nemesis: Nemesis
  readonly #clients: Clients
  readonly #coordination: Coordination | null
  readonly #fleet: Fleet | null
  readonly #releases: Releases | null
  readonly #deviation: Deviation | null
  readonly #customers: Customers | null
  readonly #cleaner: Cleaner | null

  constructor(world: World, profile: Profile) {
    const site = new Site(world, profile)
    const { members, invariants } = site
    this.#world = world
    this.#profile = profile
    this.#site = site
    this.#members = members
    this.#invariants = invariants
    this.#nemesis = new Nemesis(site)
    this.#clients = new Clients(world, profile, members, invariants)
    this.#coordination = profile.hasSessions
      ? new Coordination(new Stage(world, members, invariants), site.network)
      : null
    if (this.#coordination !== null) site.watchers.push(this.#coordination.beliefs, this.#coordination.faults)
    this.#fleet = profile.fleet === null ? null : new Fleet(site, profile.fleet, this.#clients)
    this.#releases = profile.app?.machine?.isUpgraded ? new Releases(site) : null
    this.#deviation = profile.app?.deviation ? new Deviation(site, profile.app) : null
    this.#customers = profile.hasErasures ? new Customers(site) : null
    this.#cleaner = profile.losesFiles ? new Cleaner(site) : null
  }

  run(): void {
    const { safetyMs } = this.#profile
    writeOldData(this.#site)
    this.#nemesis.start()
    this.#clients.start()
    new Progress(this.#site, this.#clients.waitingReads).watch()
    this.#coordination?.start(this.#profile)
    this.#fleet?.start()
    this.#releases?.start()
    this.#deviation?.start()
    this.#customers?.start()
    this.#cleaner?.start()
    if (this.#profile.app !== null) void new Inspector(this.#site).run()
    if (this.#profile.listener !== null) void new ListenerOperator(this.#site).run()
    this.#world.run(safetyMs, () => false)
    const { aftermath } = this.#site
    if (this.#world.violation === null && !aftermath.hasBegun) this.#live()
    if (this.#world.violation === null && !aftermath.hasBegun) this.#checkHistory()
    if (aftermath.hasBegun) this.#awaitAlarms()
    this.#cleaner?.complete()
    for (const { owner } of this.#members) owner?.die()
  }

  #awaitAlarms(): void {
    const world = this.#world
    this.#nemesis.healAll()
    // The new history must grow past the positions that listeners have from the old one.
    if (this.#profile.listener !== null) world.run(world.nowMs + this.#profile.safetyMs, () => false)
    this.#clients.stop()
    world.run(world.nowMs + meetingMs, () => false)
    this.#site.await('a fork is reported', livenessBoundMs * world.pace, () => this.#site.disks.missingAlarm())
  }

  #live(): void {
    if (this.#fleet === null) this.#clients.stop()
    this.#coordination?.heal()
    const healthy = this.#nemesis.heal()
    if (healthy.length === 0) return
    const core = this.#profile.faults.has('membership')
      ? this.#settleMembers(healthy)
      : (this.#fleet?.complete() ?? healthy)
    this.#clients.stop()
    this.#releases?.complete(core, this.#boundMs * this.#world.pace)
    this.#deviation?.complete(core, this.#boundMs * this.#world.pace)
    const isGaining = watchGaining(this.#site, ({ role }) => role !== 'voter')
    const outpaced = watchOutpaced(this.#site, this.#profile.raft.maxInFlightMessages)
    this.#coordination?.complete(core, { isGaining, outpaced })
    this.#probeBehindBridge(core)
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
    const isWell = () => {
      for (const member of core) followAdvice(member, core)
      return unproved === 0 && this.#clients.isIdle && core.every((member) => member.isAt(this.#invariants.commitIndex))
    }
    this.#runUntil(isWell, 'progress without faults', core)
    this.#awaitCompaction(core, isWell)
    this.#checkStates(core)
    if (this.#profile.app !== null) this.#restartApplications(core, isWell)
    if (core[0]?.listener?.allowsProbes) checkQuietListeners(this.#site, core)
    if (this.#customers === null) return
    // An erasure needs every member, and not only a quorum.
    this.#nemesis.healAll()
    this.#customers.complete(
      erasureBoundMs * this.#world.pace,
      (member) => void this.#deviation?.repairReturned(member),
    )
  }

  /** No client writes any more, so the nodes themselves have to notice that the applications have lost their state. */
  #restartApplications(core: readonly Member[], isWell: () => boolean): void {
    for (const { app } of core) app?.restart()
    this.#runUntil(isWell, 'applications get their state back', core, this.#boundMs)
    this.#checkStates(core)
    this.#deviation?.checkEnd(core)
  }

  /** A snapshot from the time of the faults may end late. After its long pause, the node gets the whole bound again. */
  #awaitCompaction(core: readonly Member[], isWell: () => boolean): void {
    const silentMs = this.#profile.listener === null ? 0 : silentListenerMs / this.#world.pace
    const wait = (isDone: (member: Member) => boolean, restMs: number) =>
      this.#runUntil(
        () => isWell() && core.every(isDone),
        'logs are compacted',
        core,
        this.#boundMs + silentMs + restMs,
      )
    wait((member) => member.hasCompacted() || member.snapshotRestMs > livenessBoundMs / 2, 0)
    const rests = core.flatMap((member) => (member.hasCompacted() ? [] : [member.snapshotRestMs]))
    if (rests.length > 0) wait((member) => member.hasCompacted(), Math.max(...rests))
  }

  /** The healthy members behind a bridge must read and write too, unless a node beyond the bridge really leads. */
  #probeBehindBridge(core: readonly Member[]): void {
    const { behindBridge } = this.#nemesis
    const healthy = [...core, ...behindBridge]
    const isExcused = () => {
      const { leader } = this.#site
      return leader !== undefined && !healthy.includes(leader) && this.#world.excuse('leader out of reach')
    }
    let unproved = behindBridge.length
    for (const member of behindBridge) void probeStore(this.#site, member, isExcused).then(() => unproved--)
    this.#runUntil(() => unproved === 0, 'a connected majority makes progress', healthy)
  }

  /**
   * Waits until the last change of the members is complete. Returns the members that run. A node that joins meanwhile
   * may lead, and so may one whose disk went back.
   */
  #settleMembers(healthy: readonly Member[]): readonly Member[] {
    const outside = this.#members.filter((member) => !healthy.includes(member))
    const away = outside.map(({ id }) => id)
    const running = () => this.#members.filter((member) => !outside.includes(member))
    const isSettled = () => {
      const leader = this.#members.find(({ node }) => node?.leader()?.self && node.holdsQuorum())
      return leader !== undefined && this.#site.operator.isIdle && this.#invariants.hasSettledMembers(leader.id, away)
    }
    this.#runUntil(isSettled, 'changes of the members are completed', healthy)
    return running().filter(({ isMember }) => isMember)
  }

  #runUntil(isWell: () => boolean, invariant: string, core: readonly Member[], withinMs = this.#boundMs): void {
    if (this.#world.violation !== null) return
    let isReached = false
    const look = () => {
      isReached = isWell()
      if (!isReached) this.#world.after(this.#world.nature, 5 * tickMs, look)
    }
    look()
    // Another event could undo what is reached already: an operator may deploy at any time.
    if (!isReached) this.#world.run(this.#world.nowMs + withinMs, () => isReached)
    if (!isReached && this.#world.violation === null)
      this.#world.violated(invariant, `after ${withinMs} ms: ${this.#describe(core)}`)
  }

  get #boundMs(): number {
    const isHeld = this.#members.some(({ listener, node }) => listener !== null && node?.store.skips.held.length)
    return isHeld || (this.#profile.app?.rejectedShare ?? 0) > 0 ? fixedBoundMs : livenessBoundMs
  }

  #describe(core: readonly Member[]): string {
    const states = core.map((member) => {
      if (member.node === null) return `${member.id} ${member.isRunning ? 'is starting' : 'is down'}`
      const { role, term, commitIndex, storeIndex, application, listener, firstIndex, lastIndex } = member.node.status()
      const compacted = member.hasCompacted() ? '' : ', which is too long'
      const delivery =
        application === null ? '' : `, application at ${application.appliedIndex} ${application.blocked ?? ''}`
      const heard = listener ? `, listener at ${listener.deliveredIndex} ${listener.blocked ?? ''}` : ''
      return `${member.id} is ${role} in term ${term}, log ${firstIndex} to ${lastIndex}${compacted}, committed ${commitIndex}, store at ${storeIndex}${delivery}${heard}`
    })
    return `${states.join('; ')}; committed anywhere: ${this.#invariants.commitIndex}`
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
    const key = findUnlinearizable(this.#clients.history.operations)
    if (key !== null) this.#world.violated('clients see one register', `The history of ${key} is not linearizable`)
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
      excuses: [...this.#world.excuses],
    }
  }
}
