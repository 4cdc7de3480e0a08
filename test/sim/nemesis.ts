// Injects the faults of a history. Each kind of fault has its own random stream, so that a history without one kind
// stays as similar as possible.

import { newestVersion } from '../../src/common/cluster-version.ts'
import { quorum, voterIds } from '../../src/server/raft/configuration.ts'
import type { Invariants } from './invariants/invariants.ts'
import type { Member } from './member.ts'
import { type FaultKind, faultKinds, type Profile } from './profile.ts'
import type { Site } from './site.ts'
import type { Application } from './world/application.ts'
import { epochMs } from './world/clock.ts'
import type { DiskImage } from './world/disk.ts'
import type { SimListener } from './world/listener.ts'
import type { Network } from './world/network.ts'
import type { Random } from './world/random.ts'
import { rot } from './world/rot.ts'
import type { Owner, World } from './world/world.ts'

type Undo = () => void

/** For this time, a leader may still count on a member that is gone. */
const unnoticedMs = 400

/** So long after the faults, an operator upgrades a node that still exits because its release is too old. */
const upgradeAfterMs = 2000

const minuteMs = 60 * 1000
const dayMs = 24 * 60 * minuteMs
/** The last second that 32 unsigned bits can count. */
const lastSecondMs = 2 ** 32 * 1000

export class Nemesis {
  /** Healthy members that `heal` has left out, because a node that only the bridge reaches may lead. */
  behindBridge: readonly Member[] = []
  readonly #world: World
  readonly #profile: Profile
  readonly #network: Network
  readonly #members: readonly Member[]
  readonly #site: Site
  readonly #downUntilMs = new Map<Member, number>()
  /** Members that have lost data or have a corrupt disk. */
  readonly #lost = new Set<Member>()
  /** Earlier copies of the disks. */
  readonly #images = new Map<Member, DiskImage>()
  readonly #watch: Random
  readonly #skew: Random
  /** Number of members whose clocks were set. */
  #skewed = 0
  readonly #invariants: Invariants
  /**
   * The only member that may have a wrong clock: two wrong clocks of three would leave no majority with the right time.
   */
  readonly #mayHaveWrongClock: Member

  constructor(site: Site) {
    const { world, profile, network, members, invariants } = site
    this.#site = site
    this.#world = world
    this.#profile = profile
    this.#network = network
    this.#members = members
    this.#skew = world.random('skew')
    this.#invariants = invariants
    this.#watch = world.random('watch')
    this.#mayHaveWrongClock = world.random('wrong clock').pick(members)
  }

  get #isOver(): boolean {
    return this.#site.isHealed
  }

  start(): void {
    const { faults } = this.#profile
    this.#setClocks()
    for (const member of this.#members) member.start()
    for (const kind of faultKinds) if (faults.has(kind)) this.#schedule(kind, this.#world.random(`fault ${kind}`))
    this.#keepRunning()
    if ((this.#profile.app?.rejectedShare ?? 0) > 0) this.#lookAfterRejected()
  }

  /** Sets the clocks of the machines that are new. */
  #setClocks(): void {
    const { faults } = this.#profile
    const skew = this.#skew
    for (const member of this.#members.slice(this.#skewed)) {
      if (faults.has('clock-skew') && !this.#isOver) {
        member.clock.rate = this.#rate(skew)
        member.clock.wallOffsetMs = skew.between(-10_000, 10_000)
      }
      if (faults.has('wrong-clock') && member === this.#mayHaveWrongClock && skew.chance(0.5))
        member.clock.wallOffsetMs = wrongOffsetMs(skew)
    }
    this.#skewed = this.#members.length
  }

  /** With lease reads or sessions, no clock drifts by more than `maxClockDriftPpm`. */
  #rate(skew: Random): number {
    const { leaseReads, maxClockDriftPpm } = this.#profile.raft
    if (!leaseReads && !this.#profile.hasSessions) return skew.between(0.8, 1.25)
    const drift = maxClockDriftPpm / 1_000_000
    return skew.pick([1 - drift, 1 + drift, skew.between(1 - drift, 1 + drift)])
  }

  /**
   * Operators handle rejected commands, which stop delivery. Sometimes two of them do so at the same time, and both may
   * fail.
   */
  #lookAfterRejected(): void {
    this.#world.after(this.#world.nature, this.#watch.exponential(this.#isOver ? 400 : 150), () => {
      const picked = this.#watch.pick(this.#members)
      // In a fleet, chance alone may take longer than the history to reach the last faulty application.
      const isUrgent = this.#isOver && this.#profile.fleet !== null
      const blocked = this.#members.find(
        ({ node, app }) => isUrgent && app?.isFaulty && node?.status().application?.rejected,
      )
      void (blocked ?? picked).lookAtRejected()
      this.#lookAfterRejected()
    })
  }

  /**
   * Ends the faults. At least a quorum recovers, and the other members may stay away. Returns the members that must
   * make progress. There are none when the leader has given most votes to members that have lost data.
   */
  heal(): readonly Member[] {
    this.#site.heal()
    return this.#profile.fleet === null ? this.#chooseCore() : this.#switchOnQuorums()
  }

  /** Ends the faults, and brings every member back. */
  healAll(): void {
    this.#site.heal()
    this.#site.operator.stop()
    this.#downUntilMs.clear()
  }

  /** The machines of a fleet that are switched off stay so, unless a majority needs them. New ones still join. */
  #switchOnQuorums(): readonly Member[] {
    this.#downUntilMs.clear()
    this.#site.await('machines stop', 60_000, () => this.#members.find(({ isLeaving }) => isLeaving)?.id ?? null)
    this.#world.run(this.#world.nowMs + unnoticedMs, () => false)
    const able = this.#members.filter(({ hasRefused }) => !hasRefused)
    const present = able.filter(({ isOff }) => !isOff)
    const core = this.#withQuorums(present, able) ?? able
    for (const member of core) member.switchOn()
    this.#world.tell('', `HEALED: ${core.map(({ id }) => id).join(', ')}`)
    return core
  }

  #chooseCore(): readonly Member[] {
    this.#site.operator.stop()
    const random = this.#world.random('heal')
    // A node may exit at any time when it finds its disk corrupt, and a node that has lost data may be refused.
    const able = random.shuffled(this.#members.filter((member) => !member.disk.hasRotted && !member.hasForgotten))
    const needed = this.#withQuorums([], able) ?? able
    const others = able.filter((member) => !needed.includes(member))
    const needsAll = this.#profile.faults.has('membership')
    const first = [
      ...needed,
      ...(needsAll || random.chance(0.5) ? others : others.slice(0, random.below(others.length + 1))),
    ]
    // A node that reaches only one of the healthy nodes must not stop their progress.
    const hasBridge = this.#profile.faults.has('bridge-partition') && !needsAll && random.chance(0.7)
    const bridge = hasBridge && first.length > 0 ? random.pick(first) : null
    for (const member of first) this.#downUntilMs.delete(member)
    const outside = this.#members.filter((member) => !first.includes(member) && !member.hasForgotten)
    const running = outside.filter((member) => this.#sendAway(member, first, bridge, random))
    this.#world.tell('', `HEALED: ${first.map(({ id }) => id).join(', ')}`)
    if (first.length === this.#members.length) return first
    // Sending members away was the last fault. A change of the voters that began before it was noticed may need them.
    this.#world.run(this.#world.nowMs + unnoticedMs, () => false)
    const core = this.#withQuorums(first, able) ?? []
    if (core.length === 0 && this.#world.excuse('no majority')) this.#world.reached('majority lost its data')
    for (const member of core) if (!first.includes(member)) this.#bringBack(member, core)
    if (bridge === null || core.length === 0) return core
    const away = running.filter((member) => !core.includes(member)).map(({ id }) => id)
    this.#world.tell('', `      ${bridge.id} is the only healthy node that reaches ${away.join(', ') || 'others'}`)
    // A node outside the core may lead with the vote of the bridge. The rest of the core then has no leader.
    const mayLead = this.#invariants.possibleConfigurations
      .map(voterIds)
      .some((ids) => quorum(ids.length) <= 2 && ids.includes(bridge.id) && away.some((id) => ids.includes(id)))
    if (mayLead) this.behindBridge = core.filter((member) => member !== bridge)
    return mayLead ? [bridge] : core
  }

  /** Adds able members until every configuration that may be in force has a quorum. Null when there are too few. */
  #withQuorums(members: readonly Member[], able: readonly Member[]): readonly Member[] | null {
    const chosen = new Set(members)
    for (const ids of this.#invariants.possibleConfigurations.map(voterIds)) {
      const voters = [...new Set([...chosen, ...able])].filter(({ id }) => ids.includes(id))
      if (voters.length < quorum(ids.length)) return null
      for (const voter of voters.slice(0, quorum(ids.length))) chosen.add(voter)
    }
    return [...chosen]
  }

  #bringBack(member: Member, core: readonly Member[]): void {
    this.#world.tell('', `      ${member.id} is needed, too`)
    this.#downUntilMs.delete(member)
    // A node that has lost data is not sent away, and may lead. So this member must reach it, as the whole core does.
    for (const other of this.#members) this.#cut(member, other, !core.includes(other) && !other.hasForgotten)
  }

  /** Stops a member, or cuts it off from the core. Returns whether it keeps running. */
  #sendAway(member: Member, core: readonly Member[], bridge: Member | null, random: Random): boolean {
    if (random.chance(0.5)) {
      this.#downUntilMs.set(member, Number.POSITIVE_INFINITY)
      member.losePower()
      return false
    }
    // The nodes outside the core do not reach each other. Otherwise they could form a quorum with the bridge.
    const unreachable = bridge === null ? core : this.#members.filter((other) => other !== member && other !== bridge)
    for (const other of unreachable) this.#cut(member, other, true)
    return true
  }

  #cut(a: Member, b: Member, isBlocked: boolean): void {
    this.#network.block(a.id, b.id, isBlocked)
    this.#network.block(b.id, a.id, isBlocked)
  }

  /** Starts stopped members again, as a supervisor does. */
  #keepRunning(): void {
    this.#setClocks()
    for (const member of this.#members) {
      if (member.isRunning || member.hasRefused || member.isOff) continue
      const downUntilMs = this.#downUntilMs.get(member) ?? this.#world.nowMs + this.#watch.between(1, 50)
      this.#downUntilMs.set(member, downUntilMs)
      if (this.#world.nowMs < downUntilMs) continue
      this.#downUntilMs.delete(member)
      if (this.#needsUpgrade(member)) member.installedVersion = newestVersion
      member.start()
    }
    this.#world.after(this.#world.nature, this.#profile.faults.has('quick-restart') ? 2 : 10, () => this.#keepRunning())
  }

  /** The cluster version may have risen while the member had departed. */
  #needsUpgrade({ clusterVersion }: Member): boolean {
    const isLate = this.#world.nowMs > this.#profile.safetyMs + upgradeAfterMs
    return isLate && clusterVersion > 0 && clusterVersion < this.#invariants.model.version
  }

  #schedule(kind: FaultKind, random: Random): void {
    this.#world.after(
      this.#world.nature,
      random.exponential(this.#profile.faultEveryMs * this.#profile.drawnKinds),
      () => {
        if (this.#isOver) return
        const undo = this.#strike(kind, random)
        if (undo !== null) {
          this.#world.after(this.#world.nature, random.pick([10, 50, 150, 350, 600]) * random.between(0.5, 1.5), () => {
            if (!this.#isOver) undo()
          })
        }
        this.#schedule(kind, random)
      },
    )
  }

  #strike(kind: FaultKind, random: Random): Undo | null {
    const member = this.#target(random)
    if (this.#world.trace.isTold && kind !== 'quick-restart')
      this.#world.tell('', `FAULT ${kind}, of one node ${member.id}`)
    switch (kind) {
      case 'loss':
        this.#network.lossChance = random.pick([0.02, 0.1, 0.4])
        return () => this.#set({ lossChance: 0 })
      case 'delay':
        this.#network.delayChance = random.pick([0.02, 0.1, 0.4])
        return () => this.#set({ delayChance: 0 })
      case 'duplication':
        this.#network.duplicateChance = random.pick([0.05, 0.3])
        return () => this.#set({ duplicateChance: 0 })
      case 'reordering':
        this.#network.reorderChance = random.pick([0.1, 0.5])
        return () => this.#set({ reorderChance: 0 })
      case 'partition':
        return this.#partition(member, random, false)
      case 'one-way-partition':
        return this.#partition(member, random, true)
      case 'bridge-partition':
        return this.#splitAround(member, random)
      case 'deposed-leaders':
        this.#deposeLeaders(random)
        return null
      case 'clogged-link':
        return this.#clog(member, random)
      case 'narrow-link':
        return this.#narrow(member, random)
      case 'reset-connection':
        if (random.chance(0.7)) this.#network.reset(member.id, random.pick(this.#members).id)
        else for (const { id } of this.#members) this.#network.resetBulk(member.id, id)
        return null
      case 'false-hint':
        this.#network.hint(random.pick(this.#members).id, member.id)
        return null
      case 'crash':
        this.#takeDown(member, random, () => member.crash())
        return null
      case 'power-loss':
        this.#takeDown(member, random, () => member.losePower())
        return null
      case 'ill-timed-power-loss':
        member.disk.beforeNextWrites(1 + random.below(3), () => {
          if (!this.#isOver) this.#takeDown(member, random, () => member.losePower())
        })
        return null
      case 'power-loss-amid-files':
        member.disk.beforeNextChanges(1 + random.below(6), () => {
          if (!this.#isOver) this.#takeDown(member, random, () => member.losePower())
        })
        return null
      case 'whole-cluster-down':
        for (const each of this.#members)
          this.#takeDown(each, random, () => (random.chance(0.5) ? each.crash() : each.losePower()))
        return null
      case 'quick-restart':
        return null
      case 'membership':
        void this.#site.operator.changeMembers(random)
        // Often a node dies before the change is complete.
        if (random.chance(0.4)) {
          this.#world.after(this.#world.nature, random.exponential(10), () => {
            if (!this.#isOver) this.#takeDown(member, random, () => member.crash())
          })
        }
        return null
      case 'transfer':
        if (random.chance(0.5)) member.stop()
        return null
      case 'mixed-versions':
        // The next start may be of another release.
        member.stop()
        return null
      case 'pause':
        return this.#pause(member)
      case 'late-turns':
        member.clock.latenessMs = random.pick([0.2, 2, 15])
        return () => {
          member.clock.latenessMs = 0
        }
      default:
        return this.#strikeMachine(kind, member, random)
    }
  }

  /** Picks the leader half of the time, because most can go wrong there. */
  #target(random: Random): Member {
    const leaders = random.chance(0.5) ? this.#members.filter(({ node }) => node?.leader()?.self) : []
    return random.pick(leaders.length > 0 ? leaders : this.#members)
  }

  #strikeMachine(kind: FaultKind, member: Member, random: Random): Undo | null {
    const { disk, clock } = member
    const app = member.app ?? member.listener
    switch (kind) {
      case 'slow-disk':
        disk.slowness = random.pick([5, 30])
        return () => {
          disk.slowness = 1
        }
      case 'hung-disk':
        disk.hungUntilMs = this.#world.nowMs + random.between(50, 600)
        return null
      case 'disk-tails':
        return this.#setDisks(random.chance(0.5) ? this.#members : [member], 'tailChance', random.pick([0.02, 0.08]), 0)
      case 'narrow-disk':
        return this.#setDisks(this.#members, 'bytesPerMs', random.pick([500, 2000, 10_000]), Number.POSITIVE_INFINITY)
      case 'disk-error':
        disk.syncErrorChance = random.pick([0.05, 0.5])
        return () => {
          disk.syncErrorChance = 0
        }
      case 'full-disk':
        disk.fillUp(random.pick([0, 300, 3000, 10_000]), random.chance(0.2))
        return () => disk.makeRoom()
      case 'bit-rot':
        this.#rot(member, random)
        return null
      case 'amnesia':
        if (random.chance(0.4)) this.#forgetUnseen(member, random)
        else this.#forget(member, random)
        return null
      case 'snapshot-request':
        void member.requestSnapshot(random.chance(0.3))
        return null
      case 'clock-jump':
        clock.jump(random.pick([-1, 1]) * random.exponential(2000))
        return null
      case 'wrong-clock':
        this.#mayHaveWrongClock.clock.wallOffsetMs = wrongOffsetMs(random)
        return () => {
          this.#mayHaveWrongClock.clock.wallOffsetMs = 0
        }
      case 'suspension':
        this.#world.suspendedMs += random.pick([minuteMs, dayMs]) * 1.01
        return null
      case 'slow-application':
      case 'failing-application':
      case 'restarting-application':
        return app === null ? null : strikeApplication(kind, app, random)
      default:
        return null
    }
  }

  #set(chances: Partial<Pick<Network, 'lossChance' | 'delayChance' | 'duplicateChance' | 'reorderChance'>>): void {
    Object.assign(this.#network, chances)
  }

  #setDisks(members: readonly Member[], what: 'tailChance' | 'bytesPerMs', value: number, usual: number): Undo {
    for (const { disk } of members) disk[what] = value
    return () => {
      for (const { disk } of members) disk[what] = usual
    }
  }

  #takeDown(member: Member, random: Random, how: () => void): void {
    const isQuick = this.#profile.faults.has('quick-restart')
    // Sometimes the member is down for so long that the others have compacted the entries that it needs.
    const downMs = isQuick
      ? random.between(0, 5)
      : random.chance(0.2)
        ? random.between(300, 800)
        : random.between(5, 300)
    this.#downUntilMs.set(member, this.#world.nowMs + downMs)
    how()
  }

  #pause(member: Member): Undo | null {
    const { owner } = member
    if (owner === null) return null
    this.#world.pause(owner)
    return () => this.#resume(owner)
  }

  #resume(owner: Owner): void {
    this.#world.tell(owner.name, 'resumes')
    this.#world.resume(owner)
  }

  #partition(member: Member, random: Random, isOneWay: boolean): Undo | null {
    const shuffled = [member, ...random.shuffled(this.#members.filter((other) => other !== member))]
    const half = Math.floor(shuffled.length / 2)
    const side = shuffled.slice(0, 1 + random.below(random.chance(0.7) ? Math.max(1, half) : shuffled.length))
    const others = shuffled.slice(side.length)
    const pairs = side.flatMap((a) => others.map((b) => [a.id, b.id] as const))
    const set = (isBlocked: boolean) => {
      for (const [a, b] of pairs) {
        this.#network.block(a, b, isBlocked)
        if (!isOneWay) this.#network.block(b, a, isBlocked)
      }
    }
    set(true)
    // Some connections are closed, as after a failed keep-alive probe. The others stay open, but carry nothing.
    const givenUp = random.pick([0, 0.3, 1])
    for (const [a, b] of pairs) if (random.chance(givenUp)) this.#network.reset(a, b)
    this.#world.tell('', `      cut off: ${side.map(({ id }) => id).join(', ')}${isOneWay ? ', one way' : ''}`)
    return () => set(false)
  }

  /** Splits the cluster into two halves. Only the bridge reaches both. */
  #splitAround(bridge: Member, random: Random): Undo {
    const others = random.shuffled(this.#members.filter((member) => member !== bridge))
    const half = Math.ceil(others.length / 2)
    const set = (isBlocked: boolean) => {
      for (const a of others.slice(0, half)) for (const b of others.slice(half)) this.#cut(a, b, isBlocked)
    }
    set(true)
    return () => set(false)
  }

  /**
   * Cuts off the next leaders, each until another one is elected. The logs then end with uncommitted entries of several
   * terms.
   */
  #deposeLeaders(random: Random): void {
    const isolate = (member: Member, isBlocked: boolean) => {
      for (const other of this.#members) if (other !== member) this.#cut(member, other, isBlocked)
    }
    const wait = (deposed: Member | null, left: number) =>
      this.#world.after(this.#world.nature, random.between(5, 100), () => {
        if (this.#isOver) return
        const next = this.#members.find((member) => member !== deposed && member.node?.leader()?.self)
        if (next === undefined) {
          wait(deposed, left)
          return
        }
        if (deposed !== null) isolate(deposed, false)
        if (left === 0) return
        isolate(next, true)
        wait(next, left - 1)
      })
    wait(null, 2 + random.below(3))
  }

  /** Limits the bandwidth of everything that a member sends, or of everything that it receives. */
  #narrow(member: Member, random: Random): Undo {
    const isSender = random.chance(0.7)
    const set = (bytesPerMs: number) => {
      for (const other of this.#members) {
        if (isSender) this.#network.narrow(member.id, other.id, bytesPerMs)
        else this.#network.narrow(other.id, member.id, bytesPerMs)
      }
    }
    set(random.pick([1, 5, 30]))
    return () => set(Number.POSITIVE_INFINITY)
  }

  #clog(member: Member, random: Random): Undo {
    const other = random.pick(this.#members)
    this.#network.clog(member.id, other.id, random.between(20, 400))
    return () => this.#network.clog(member.id, other.id, 0)
  }

  #rot(member: Member, random: Random): void {
    if (!this.#mayLose(member)) return
    const { id, disk } = member
    const where = rot(disk, random, `/${id}`)
    if (where === null) return
    this.#lost.add(member)
    this.#world.tell(id, `disk  DAMAGED is ${where}`)
    // Most files are read only when a process starts.
    if (random.chance(0.7)) this.#interrupt(member, random)
  }

  /** Takes a member down, and empties its disk or sets it back to an earlier copy. */
  #forget(member: Member, random: Random): void {
    const image = this.#images.get(member)
    if (image === undefined || random.chance(0.3)) {
      this.#images.set(member, member.disk.image())
      return
    }
    if (!this.#mayLose(member)) return
    this.#lost.add(member)
    this.#interrupt(member, random)
    // A machine that has joined would join again as another member: see Operator.add.
    member.forget(random.chance(0.25) && member.isFounder ? null : image)
  }

  /**
   * Cuts off a minority, and copies a disk. When that copy returns, it reaches only the minority, which cannot notice
   * the loss. Independent faults rarely get there.
   */
  #forgetUnseen(member: Member, random: Random): void {
    if (this.#site.leader === undefined || !this.#mayLose(member)) return
    this.#lost.add(member)
    const image = member.disk.image()
    const witnesses = random.shuffled(this.#members.filter((other) => other !== member))
    const lagging = witnesses.splice(0, Math.floor(witnesses.length / 2))
    const isolate = (side: readonly Member[]) => {
      for (const a of this.#members)
        for (const b of this.#members) this.#cut(a, b, side.includes(a) !== side.includes(b))
    }
    const after = (maxMs: number, run: () => void) =>
      this.#world.after(this.#world.nature, random.between(0.2, 1) * maxMs, () => this.#isOver || run())
    isolate(lagging)
    after(500, () => {
      isolate(witnesses)
      this.#interrupt(member, random)
      member.forget(image)
      after(1500, () => isolate([]))
    })
  }

  /** Ends the process, with or without a boot. The leader may go down too, because it would notice a loss. */
  #interrupt(member: Member, random: Random): void {
    const others = random.pick([[], [this.#site.leader ?? member], this.#members])
    for (const each of new Set([member, ...others])) this.#takeDown(each, random, () => each.crash())
    if (random.chance(0.5)) member.losePower()
  }

  /** Any one disk may fail. More may fail while the others are a quorum. */
  #mayLose(member: Member): boolean {
    if (this.#lost.has(member)) return false
    const lost = [...this.#lost].filter(({ isVoter }) => isVoter).length
    const voters = voterIds(this.#invariants.configuration).length
    return this.#lost.size === 0 || !member.isVoter || lost < voters - quorum(voters)
  }
}

function strikeApplication(kind: FaultKind, app: Application | SimListener, random: Random): Undo {
  if (kind === 'slow-application') app.delayMs = random.pick([5, 60])
  if (kind === 'failing-application') app.failureChance = random.pick([0.1, 0.5])
  if (kind === 'restarting-application') {
    app.isDown = random.chance(0.7)
    app.restart()
  }
  return () => app.heal()
}

/**
 * Offsets of a clock without a battery, of one set to a wrong year, and of about a day, which is how long idempotency
 * keys are kept.
 */
function wrongOffsetMs(random: Random): number {
  return random.pick([-epochMs, dayMs * random.between(0.9, 1.1), 3650 * dayMs, lastSecondMs - epochMs - dayMs])
}
