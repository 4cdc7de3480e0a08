// One whole-stack history. Each node has the real HTTP API and the real delivery, and beside it runs an application
// with the real client. After the faults, all work must end, and each workload judges what its users have seen.
// The invariants of the cluster are checked after every event, as in all histories.

import { voterIds } from '../../../src/server/raft/configuration.ts'
import type { Member } from '../member.ts'
import { Nemesis } from '../nemesis.ts'
import { reports } from '../problems.ts'
import { Progress } from '../progress.ts'
import { Site } from '../site.ts'
import { runTrapped } from '../world/run-trapped.ts'
import { World } from '../world/world.ts'
import { StackFaults } from './faults.ts'
import type { Plan } from './plan.ts'
import { Programs } from './programs.ts'
import { Runtime } from './runtime/runtime.ts'
import { Setting, type Workload } from './setting.ts'
import { Sidecars } from './sidecars.ts'
import { workloadsOf } from './workloads/workloads.ts'

/** In true time. A call, a held job and a snoozed job each take up to 30 s, and one may follow the other. */
const endsWithinMs = 150_000
/** A cluster that may keep only a few idempotency keys takes only that many writes in each minute. */
const fewKeysFactor = 6

/** Must be called from a macrotask. Returns the site, whose world has the result. */
export function runWholeStack(plan: Plan, listener?: (line: string) => void): Site {
  const world = new World(plan.profile.seed, listener ?? null, plan.profile.pace)
  const history = new WholeStackHistory(world, plan)
  runTrapped(world, () => history.run(), history.runtime.standIns)
  return history.site
}

/** Takes the place of the time in which random faults strike. */
export type Script = (setting: Setting, programs: Programs) => void

/** Like `runWholeStack`, for a test that says what happens. */
export function playWholeStack(plan: Plan, script: Script): Site {
  const world = new World(plan.profile.seed, null, plan.profile.pace)
  const history = new WholeStackHistory(world, plan)
  runTrapped(world, () => history.run(script), history.runtime.standIns)
  return history.site
}

class WholeStackHistory {
  readonly runtime: Runtime
  readonly site: Site
  readonly #setting: Setting
  readonly #workloads: readonly Workload[]
  readonly #programs: Programs
  readonly #nemesis: Nemesis
  readonly #faults: StackFaults

  constructor(world: World, plan: Plan) {
    this.runtime = new Runtime(world)
    const sidecars = new Sidecars(world, plan, this.runtime)
    this.site = new Site(world, plan.profile, sidecars)
    this.#setting = new Setting(this.site, plan, sidecars)
    this.#workloads = workloadsOf(this.#setting)
    this.#programs = new Programs(this.#setting, this.runtime, this.#workloads)
    this.#nemesis = new Nemesis(this.site)
    this.#faults = new StackFaults(this.#setting, this.#programs, this.runtime.tcp)
  }

  run(script?: Script): void {
    const { world, profile, members, aftermath } = this.site
    this.#nemesis.start()
    this.#programs.supervise()
    this.#faults.start()
    new Progress(this.site).watch()
    if (script === undefined) world.run(profile.safetyMs, () => aftermath.hasBegun)
    else script(this.#setting, this.#programs)
    if (this.#isOpen) this.#heal()
    if (this.#isOpen) for (const workload of this.#workloads) workload.check?.()
    for (const { owner } of [...this.#programs.all, ...members]) owner?.die()
    this.runtime.close()
  }

  /** Other histories check what follows a fork. */
  get #isOpen(): boolean {
    return this.site.world.violation === null && !this.site.aftermath.hasBegun
  }

  #heal(): void {
    const { world, members } = this.site
    const programs = this.#programs
    this.#faults.heal()
    const healthy = this.#nemesis.heal()
    if (healthy.length === 0) return
    this.#passTimeOfLog()
    this.#correctLateClocks(healthy)
    const away = members.filter((member) => !healthy.includes(member))
    programs.hosts = () => members.filter((member) => member.isMember && !away.includes(member))
    // The operator must learn of machines that have joined.
    if (members.some(({ isFounder }) => !isFounder)) void programs.operator?.stop()
    this.#await('no call hangs', () => this.#openTask())
    if (!this.#isOpen) return
    for (const program of programs.all) {
      for (const workload of this.#workloads) {
        const what = `the last calls of ${workload.constructor.name}`
        world.soon(program.owner, () => program.run(what, async () => await workload.finish?.(program)))
      }
    }
    world.run(world.nowMs + 1, () => false)
    const missing = () => this.#workloads.map((workload) => workload.missing?.()).find((what) => what) ?? null
    this.#await('all work ends', () => this.#openTask() ?? missing())
  }

  /** The wrong clock of a sole voter may have moved the timestamps by years. Delays wait until the clocks get there. */
  #passTimeOfLog(): void {
    const { world, members, invariants } = this.site
    if (!world.excuses.has('time ahead')) return
    for (const { clock } of members) clock.jump(Math.max(invariants.model.now.timestampMs - clock.unixMs, 0))
  }

  /** The clock of a sole voter may stay years behind, which stops all timers. The status must tell the operator. */
  #correctLateClocks(healthy: readonly Member[]): void {
    const { world, invariants } = this.site
    const [voter, ...others] = voterIds(invariants.configuration)
    const member = healthy.find(({ id }) => id === voter)
    if (member === undefined || others.length > 0) return
    if (invariants.model.now.timestampMs - member.clock.unixMs < endsWithinMs) return
    world.excuse('time ahead')
    this.#await('a frozen time is reported', () => (reports(member.node, 'time-ahead') ? null : member.id))
    member.clock.wallOffsetMs = 0
    this.#passTimeOfLog()
  }

  #openTask(): string | null {
    if (!this.#programs.areComplete) return 'the deployment has not ended'
    const open = this.#programs.all.flatMap(({ owner, tasks }) => [...tasks].map(({ what }) => `${owner.name} ${what}`))
    return open.length === 0 ? null : `these tasks have not ended: ${open.join(', ')}`
  }

  #await(invariant: string, missing: () => string | null): void {
    const { limits, faults } = this.site.profile
    const mayLackKeys = limits.maxIdempotencyKeys < 1000 || faults.has('mixed-settings')
    this.site.await(invariant, endsWithinMs * (mayLackKeys ? fewKeysFactor : 1), () =>
      this.site.aftermath.hasBegun ? null : missing(),
    )
  }
}
