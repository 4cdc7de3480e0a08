// One instance of the application goes wrong. An operator may repair it during the faults, and does so after them.
// Before that, the cluster must have named the wrong results. Afterwards, all states are equal and no finding is left.

import { floorVersion } from '../../../src/common/cluster-version.ts'
import type { ComparedStates } from '../../../src/server/node/shared/application-views.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import type { Flaw } from '../invariants/state-text.ts'
import type { Member } from '../member.ts'
import type { AppProfile } from '../profile.ts'
import type { Site } from '../site.ts'
import type { Random } from '../world/random.ts'
import { evidenceAgainst, whatIsUnnamed } from './naming.ts'
import { Requests } from './requests.ts'

export class Deviation {
  readonly #site: Site
  readonly #profile: AppProfile
  readonly #random: Random
  readonly #requests: Requests
  #hasBegun = false
  #isRepairing = false
  /** The wrong state has reached every instance, so the operator has accepted it. */
  #isAccepted = false

  constructor(site: Site, profile: AppProfile) {
    this.#site = site
    this.#profile = profile
    this.#random = site.world.random('deviation')
    this.#requests = new Requests(site, this.#random)
  }

  start(): void {
    void this.#strike()
  }

  /** Call it after the faults, with all members that run. */
  complete(core: readonly Member[], withinMs: number): void {
    if (!this.#hasBegun) return
    const site = this.#site
    const { world, invariants } = site
    const run = (invariant: string, task: () => Promise<void>) => {
      let isDone = false
      void task().then(() => {
        isDone = true
      })
      site.await(invariant, 3 * withinMs, () => (isDone ? null : this.#describe(core)))
    }
    run('progress without faults', () => this.#proposeSome(core))
    site.await(
      'a wrong result is named with its first command',
      withinMs,
      () => this.#behind(core) ?? whatIsUnnamed(site, core),
    )
    if (core.some((member) => evidenceAgainst(site, member, core).length > 0)) world.reached('first wrong result named')
    if (core.some((member) => member.app?.flaw === 'shown' && !this.#isNamed(member))) world.excuse('uncompared result')
    this.#awaitCalm(withinMs)
    if (core.every(({ app }) => !app?.hasWrongRules)) run('states can be compared', () => this.#compare(core))
    run('a repair ends', () => this.#repairAll(core))
    if (invariants.instances.hasWrongMajority || this.#isAccepted)
      run('answers can be accepted', () => this.#accept(core))
    site.await('findings end after a repair', withinMs, () => this.#findings(core))
    if (!this.#isAccepted) run('states can be compared', () => this.#compare(core))
    this.#awaitCalm(withinMs)
  }

  /** Call it when the applications have been restarted, and have caught up. */
  checkEnd(core: readonly Member[]): void {
    const { world, repairs, invariants } = this.#site
    repairs.check()
    const hasFinding = core.some(({ id }) => invariants.model.application.of(id).finding !== null)
    if (this.#isAccepted || hasFinding) world.excuse('lasting finding')
    if (this.#isAccepted) return
    const wrong = core.find(({ app }) => app?.flaw)
    if (wrong !== undefined) world.violated('a repair ends the wrong state', `${wrong.id} has it again`)
    const findings = this.#findings(core)
    if (findings !== null) world.violated('findings end after a repair', findings)
  }

  /** Repairs a member that was away until after `complete`, and has returned with a wrong state. */
  async repairReturned(member: Member): Promise<void> {
    if (this.#isRepairing) return
    this.#isRepairing = true
    const running = this.#site.members.filter(({ isMember, node }) => isMember && node !== null)
    if (this.#sourcesFor(member, running).length > 0) await this.#repair(member, running)
    else await this.#accept(running)
    this.#isRepairing = false
  }

  async #strike(): Promise<void> {
    const { members, invariants, profile } = this.#site
    await this.#requests.pause(profile.safetyMs / 4)
    while (invariants.model.version < floorVersion && !this.#site.isHealed)
      await this.#requests.pause(profile.safetyMs / 4)
    if (this.#site.isHealed) return
    const { app } = (this.#random.chance(0.5) ? this.#site.leader : undefined) ?? this.#random.pick(members)
    const { deviation } = this.#profile
    if (deviation === 'rules') app?.changeRules(true)
    else app?.goWrong(deviation === 'results' ? 'shown' : 'hidden')
    this.#hasBegun = true
    void this.#leaveBehind(members.filter((member) => member.app !== app))
    if (this.#random.chance(0.4)) return
    for (;;) {
      await this.#requests.pause(profile.safetyMs / 10)
      if (this.#site.isHealed) return
      const named = members.find((member) => member.isMember && this.#isNamed(member))
      if (named === undefined) continue
      this.#isRepairing = true
      await this.#repair(named, members)
      this.#isRepairing = false
    }
  }

  /** Keeps a member down for a while, so that it may need a snapshot of the wrong state. */
  async #leaveBehind(members: readonly Member[]): Promise<void> {
    const { world, profile } = this.#site
    if (members.length < 2 || this.#random.chance(0.5)) return
    const member = this.#random.pick(members)
    const untilMs = world.nowMs + this.#random.between(0.1, 0.5) * profile.safetyMs
    while (world.nowMs < untilMs && !this.#site.isHealed) {
      member.crash()
      await this.#requests.pause(10)
    }
  }

  /** Some of these show a wrong state. They also come after a repair that began during the faults. */
  async #proposeSome(core: readonly Member[]): Promise<void> {
    const { application } = this.#site.invariants.model
    const isRepaired = ({ id }: Member) => application.of(id).repair?.state === 'running'
    while (this.#isRepairing) await this.#requests.pause(20)
    for (const member of core)
      while (isRepaired(member) && !(await this.#repair(member, core))) await this.#requests.pause(20)
    for (let count = 0; count < 3;) {
      // The right instances may be away, or become copies of a wrong one meanwhile. No node takes a command then, until
      // the operator accepts.
      if (core.every(({ id }) => application.of(id).finding?.isSetAside)) {
        this.#isAccepted = true
        await this.#accept(core)
      }
      if ((await this.#requests.ask(core, (node) => this.#requests.propose(node))) !== null) count++
      else await this.#requests.pause(20)
    }
  }

  async #repairAll(core: readonly Member[]): Promise<void> {
    for (const { app } of this.#site.members) if (app?.hasWrongRules) app.changeRules(false)
    while (!this.#isAccepted) {
      do await this.#requests.pause(20)
      while (this.#behind(core) !== null)
      const wrong = core.filter((member) => member.app?.holdsFlaw || member.hasFlawedSnapshot || this.#isNamed(member))
      if (wrong.length === 0) return
      this.#isAccepted = wrong.every((member) => this.#sourcesFor(member, core).length === 0)
      for (const member of wrong) await this.#repair(member, core)
    }
  }

  /** Resolves with whether the repair is done. */
  async #repair(member: Member, members: readonly Member[]): Promise<boolean> {
    const { world, invariants } = this.#site
    if (member.app?.hasWrongRules) member.app.changeRules(false)
    const sources = this.#sourcesFor(member, members)
    if (sources.length === 0) return true
    const { finding } = invariants.model.application.of(member.id)
    const isClear =
      invariants.instances.flawed.size === 1 && (finding?.isOutvoted ?? true) && this.#site.profile.fleet === null
    const from = isClear && this.#random.chance(0.6) ? null : nodeName(this.#random.pick(sources).id)
    world.tell('', `REPAIR ${member.id} from ${from ?? 'the majority'}`)
    const timeoutMs = (this.#site.isHealed ? 4000 : 500) * world.pace
    const repair = await this.#requests.ask(members, (node) => node.repair(nodeName(member.id), from, timeoutMs))
    return repair?.state === 'done'
  }

  #sourcesFor(member: Member, members: readonly Member[]): readonly Member[] {
    const isRight = (each: Member) =>
      !each.app?.holdsFlaw && !each.app?.hasWrongRules && !each.pastDifference?.isStopped
    return members.filter((each) => each !== member && each.isMember && isRight(each))
  }

  async #accept(core: readonly Member[]): Promise<void> {
    const timeoutMs = 1000 * this.#site.world.pace
    while ((await this.#requests.ask(core, (node) => node.accept(null, timeoutMs))) === null)
      await this.#requests.pause(20)
  }

  /** Digests find a wrong state, also one that reaches no result. */
  async #compare(core: readonly Member[]): Promise<void> {
    if (!this.#profile.machine?.digest) return
    const { world, members } = this.#site
    const running = core.filter((member) => !member.pastDifference?.isStopped)
    for (;;) {
      // An answer with an older digest is then judged by the state of this moment.
      for (const { app } of members) if (app !== null) app.digestedFlaw = app.flaw
      const compared = await this.#requests.ask(core, (node) => node.compareStates(1000 * world.pace))
      const answered = compared?.instances.filter(({ digest }) => digest !== null).map(({ member }) => member) ?? []
      if (running.every(({ id }) => answered.includes(nodeName(id)))) {
        if (compared === null || isTrueOf(compared, flawsOf(members))) return
        world.violated('digests tell whether the states are equal', JSON.stringify(compared))
      }
      await this.#requests.pause(20)
    }
  }

  /** A node that is killed loses its hashes, so only the finding of a healthy instance may name the wrong one. */
  #isNamed({ id, pastDifference }: Member): boolean {
    const { instances, model } = this.#site.invariants
    if (model.application.of(id).finding?.copiedFrom !== undefined) return true
    const isInFinding = model.application.instances.some(
      ({ member, finding }) =>
        finding !== null && (member === id || (!finding.isOutvoted && finding.others.includes(id))),
    )
    return instances.flawed.has(id) && (isInFinding || pastDifference !== null)
  }

  /** A member that is away cannot be repaired, so a difference from it stays. */
  #findings(core: readonly Member[]): string | null {
    const { instances, model } = this.#site.invariants
    const isAway = (id: string) => instances.flawed.has(id) && !core.some((member) => member.id === id)
    for (const member of core) {
      const { finding } = model.application.of(member.id)
      if (finding !== null && !finding.others.every(isAway)) return `${member.id} has ${JSON.stringify(finding)}`
      if (member.pastDifference !== null) return `${member.id} differs from its past`
    }
    return null
  }

  #behind(core: readonly Member[]): string | null {
    const { invariants } = this.#site
    const position = invariants.lastTaken(invariants.commitIndex)
    const isCurrent = (member: Member) =>
      member.pastDifference?.isStopped ||
      (member.app?.position === position && (member.node?.appliedIndex('application') ?? 0) >= position)
    return core.every(isCurrent) ? null : this.#describe(core)
  }

  /** Neither a finding nor its end may keep the leader writing. It pauses between two requests for digests. */
  #awaitCalm(withinMs: number): void {
    const { world, invariants, profile } = this.#site
    const calmMs = 9 * profile.raft.electionTimeoutMaxMs
    let last = { index: invariants.commitIndex, sinceMs: world.trueMs }
    this.#site.await('an idle cluster appends nothing', withinMs + calmMs, () => {
      const changes = invariants.model.application.lastIndex
      if (changes > last.index) last = { index: changes, sinceMs: world.trueMs }
      return world.trueMs - last.sinceMs >= calmMs ? null : `entry ${last.index} is about the application`
    })
  }

  #describe(core: readonly Member[]): string {
    const states = core.map(({ id, node, app }) => {
      const blocked = node?.status().application?.blocked ?? ''
      return `${id} is at ${app?.position} ${app?.flaw ?? ''} ${blocked}`
    })
    return `${states.join('; ')}; ${this.#site.invariants.model.application.lines}`
  }
}

/** Call it after a comparison. An instance may have got or lost a flaw between the request and its digest. */
export function flawsOf(members: readonly Member[]): ReadonlyMap<string, Flaw | undefined> {
  return new Map(members.map(({ id, app }) => [nodeName(id), app?.digestedFlaw]))
}

/** Every instance that has answered counts, also on a member that need not have been healed. */
export function isTrueOf(
  { outcome, instances }: ComparedStates,
  flaws: ReadonlyMap<string, Flaw | undefined>,
): boolean {
  const states = new Set(instances.filter(({ digest }) => digest !== null).map(({ member }) => flaws.get(member)))
  const hasChanged = instances.some(({ digestDiffersAt }) => digestDiffersAt !== undefined)
  return (outcome === 'different') === (states.size > 1 || hasChanged)
}
