// The machines of a worst day, and the means to script it. Each call runs the world until it has its result.

import { ApplyError } from '../../../src/server/base/errors.ts'
import type { AppliedCommand, NewCommand } from '../../../src/server/node/contract.ts'
import type { RaftNode } from '../../../src/server/node/node.ts'
import { Store } from '../../../src/server/store/store.ts'
import { Tables } from '../../../src/server/store/tables.ts'
import { Machine, todayMs } from '../clusters/machine.ts'
import { Truth } from '../clusters/truth.ts'
import { Wires } from '../clusters/wires.ts'
import type { Probing } from '../listeners/probes.ts'
import type { Random } from '../world/random.ts'
import { runTrapped } from '../world/run-trapped.ts'
import { World } from '../world/world.ts'
import { Application } from './application.ts'
import { Era, fatalKey } from './era.ts'
import { type DayPlan, type Receiver, receivers } from './plan.ts'

export type Host = Machine & {
  readonly app: Application
  /** Its log and its past log hold every entry after this one. */
  wholeFrom: number
}

export interface Backup {
  readonly era: Era
  readonly index: number
  readonly path: string
  readonly bytes: Buffer
  /** The commands whose results its node knew. */
  readonly results: ReadonlySet<number>
}

export const timeoutMs = 20_000
export const shortLog = { threshold: 25, maxLogEntries: 15 }
const longLog = { threshold: 100_000, maxLogEntries: 100_000 }
const patienceMs = 90_000
export const oneDayMs = 24 * 3_600_000

/** Ends the script after a violation. */
class Over extends Error {}

export class Day {
  readonly plan: DayPlan
  readonly receiver: Receiver
  readonly probing: Probing
  readonly world: World
  readonly random: Random
  readonly truth: Truth
  readonly wires: Wires
  readonly hosts: readonly Host[]
  /** The backups of all clusters so far. */
  readonly backups: Backup[] = []
  /** The acknowledged requests of all clusters so far. */
  readonly requests: { readonly command: NewCommand; readonly answer: AppliedCommand }[] = []
  /** What the operator has done, for the report of a failure. */
  readonly story: string[] = []
  era = new Era()
  /** The machine that clients use, and on which the operator goes back. */
  first: Host
  /** The highest fencing token so far, in any cluster. */
  highestToken = 0
  committed = 0
  /** Whether the store throws at the fatal key. */
  hasBug = true
  /** How far the clock of the operator's commands is ahead. */
  operatorAheadMs = 0
  /** The second clusters so far, which run in the same world on other machines. See drill.ts. */
  readonly drills: Day[] = []
  /** Runs the last restore again, if it had `--keep-as`. */
  repeatRestore: (() => void) | null = null

  /** The machines get the numbers from `firstMachine` on. */
  constructor(plan: DayPlan, world = new World(plan.seed, null), firstMachine = 1) {
    const suffix = firstMachine === 1 ? '' : ` ${firstMachine}`
    this.plan = plan
    this.receiver = receivers[plan.receiver]
    this.probing = (this.receiver.kind === 'listener' && plan.probing) || 'no probes'
    this.world = world
    this.random = world.random(`day${suffix}`)
    this.truth = new Truth(world)
    this.wires = new Wires(world, world.random(`wires${suffix}`))
    const around = {
      world,
      wires: this.wires,
      truth: this.truth,
      hasApplications: false,
      compaction: plan.isCompacting ? shortLog : longLog,
      isOnPurpose: (error: unknown) => error instanceof ApplyError && error.message.includes(fatalKey),
    }
    this.hosts = Array.from({ length: plan.size }, (_, at) => {
      const machine = new Machine(around, firstMachine + at, `n${at + 1}`)
      return Object.assign(machine, { app: new Application(this, machine.name), wholeFrom: 0 })
    })
    this.first = this.hosts[0] as Host
    for (const host of this.hosts) {
      if (this.receiver.kind === 'hooks') host.hooks = host.app
      if (this.receiver.kind === 'listener') host.listener = host.app
      host.means = this.hosts
      host.configure()
    }
  }

  /** Must be called from a macrotask. The world has the result. */
  play(script: () => void): void {
    const day = this
    const [{ apply }, { set }] = [Store.prototype, Tables.prototype]
    Store.prototype.apply = function (entry) {
      const owner = day.drills.find(({ first }) => first.node?.store === this) ?? day
      // Replays run while all nodes are down, or repeat entries that the era has.
      const era = owner.hosts.some(({ isRunning }) => isRunning) ? owner.era : null
      era?.noteStore(this)
      const result = apply.call(this, entry)
      if (entry.index - 1 === era?.lastIndex) day.committed++
      era?.noteEntry(this, entry)
      return result
    }
    Tables.prototype.set = function (key, ...rest) {
      if (key === fatalKey && day.hasBug) throw new Error(`The store has a bug at ${fatalKey}`)
      return set.call(this, key, ...rest)
    }
    runTrapped(this.world, () => {
      try {
        script()
      } catch (error) {
        this.world.violated('nothing throws', String(error instanceof Error ? error.stack : error))
      }
    })
    Store.prototype.apply = apply
    Tables.prototype.set = set
    for (const { owner } of [this, ...this.drills].flatMap(({ hosts }) => hosts)) owner?.die()
  }

  /** What a correct clock shows. */
  get unixMs(): number {
    return todayMs + this.world.trueMs
  }

  /** Whether the cluster has gone back with listeners less than a day ago. The last minute is left to the clocks. */
  get holdsWholeLog(): boolean {
    return this.receiver.kind === 'listener' && this.unixMs < this.era.beganMs + oneDayMs - 60_000
  }

  pass(what: string, forMs: number): void {
    this.tell(what)
    this.world.suspendedMs += forMs
    this.run(2000)
  }

  get node(): RaftNode {
    return this.first.node as RaftNode
  }

  get others(): readonly Host[] {
    return this.hosts.filter((host) => host !== this.first)
  }

  letLead({ nodeId }: Host): void {
    const leader = () => this.hosts.find(({ node }) => node?.leader()?.self)
    this.until('a leader is elected', leader)
    const node = leader()?.node as RaftNode
    if (node.id === nodeId) return
    // A node that has just started stands for no election until it has looked for rivals, so a transfer can fail.
    if (this.outcome(node.transferLeadership(nodeId, timeoutMs))?.status !== 'fulfilled')
      this.result(node.transferLeadership(nodeId, timeoutMs))
  }

  tell(what: string): void {
    this.story.push(what)
    this.world.tell('', `STORY ${what}`)
  }

  fail(invariant: string, message: string): never {
    this.world.violated(invariant, message)
    throw new Over()
  }

  run(forMs: number): void {
    this.world.run(this.world.nowMs + forMs, () => false)
    if (this.world.violation !== null) throw new Over()
  }

  until(what: string, isTrue: () => unknown): void {
    // A long wait looks less often, because a status is expensive.
    for (const fromMs = this.world.nowMs; !isTrue(); this.run(10 + (this.world.nowMs - fromMs) / 5)) {
      if (this.world.nowMs < fromMs + patienceMs) continue
      const states = this.hosts.map((host) => `${host.describe()}, at ${host.app.position}: ${obstacleOf(host)}`)
      this.fail(what, states.join('; '))
    }
  }

  /** Null when `isOver` comes first. */
  outcome<T>(request: Promise<T>, isOver = () => false): PromiseSettledResult<T> | null {
    const outcomes: PromiseSettledResult<T>[] = []
    void Promise.allSettled([request]).then((settled) => outcomes.push(...settled))
    // Microtasks run only after an event.
    this.world.soon(this.world.nature, () => {})
    this.world.run(this.world.nowMs + patienceMs, () => outcomes.length > 0 || isOver())
    if (this.world.violation !== null) throw new Over()
    return outcomes[0] ?? (isOver() ? null : this.fail('every request ends', String(new Error().stack)))
  }

  result<T>(request: Promise<T>): T {
    const outcome = this.outcome(request) as PromiseSettledResult<T>
    if (outcome.status === 'rejected') throw outcome.reason
    return outcome.value
  }
}

/** What the status says about the application or the listener. */
export function obstacleOf({ delivery, listener, node }: Host): string | null {
  return (listener === null ? delivery?.blocked : node?.status().listener?.blocked) ?? null
}
