// What the programs of a whole-stack history share: the cluster, and what is true of its faults.

import { ChildrenError, JobError } from '../../../src/js/client/client.ts'
import { isCommand } from '../../../src/server/raft/entry.ts'
import type { Site, Watcher } from '../site.ts'
import type { World } from '../world/world.ts'
import type { Plan } from './plan.ts'
import type { Program } from './program.ts'
import type { Sidecars } from './sidecars.ts'

/** One use of the product, and the checks of what its users see. */
export interface Workload {
  /** Runs in each new process of the application. */
  start(program: Program): void
  /** Runs in each new process of the operator. */
  operate?(operator: Program): void
  /** Runs in every process, also the operator's, when the faults and all tasks have ended. */
  finish?(program: Program): Promise<void>
  /** What must still happen after that, or null. */
  missing?(): string | null
  /** Judges the whole history. */
  check?(): void
}

/** A process learns of a lost lock within this time after its pause. */
const wakingMs = 1000
/** No timer fires early after a suspension, so a lock's validity of 7.5 s may begin again. */
const afterSuspensionMs = 10_000

export class Setting implements Watcher {
  readonly world: World
  readonly site: Site
  readonly plan: Plan
  readonly sidecars: Sidecars
  /** The time of each commit, by index. All times of this class leave out suspensions. */
  readonly #commitsMs = [0]
  #suspension = { totalMs: 0, atMs: Number.NEGATIVE_INFINITY }

  constructor(site: Site, plan: Plan, sidecars: Sidecars) {
    this.world = site.world
    this.site = site
    this.plan = plan
    this.sidecars = sidecars
    site.watchers.push(this)
  }

  get #nowMs(): number {
    return this.world.nowMs * this.world.pace
  }

  committed(): void {
    this.#commitsMs.push(this.#nowMs)
  }

  /** After a fork, the guarantees for users do not hold. */
  violated(invariant: string, message: string): void {
    if (!this.site.aftermath.hasBegun) this.world.violated(invariant, message)
  }

  /** Whether the simulated application has caused this error. */
  isOnPurpose(error: unknown): boolean {
    return (
      error instanceof JobError ||
      error instanceof ChildrenError ||
      /Mishap|after the command \w+ has ended|the upgrade is wrong/.test(String(error))
    )
  }

  /** Whether a pause of the process, or of all machines, may have kept it from noticing what it has lost. */
  isDrowsy({ owner }: Program): boolean {
    const { suspendedMs } = this.world
    if (suspendedMs !== this.#suspension.totalMs) this.#suspension = { totalMs: suspendedMs, atMs: this.#nowMs }
    const resumedMs = owner.resumedMs * this.world.pace
    return owner.isPaused || this.#nowMs < Math.max(resumedMs + wakingMs, this.#suspension.atMs + afterSuspensionMs)
  }

  /** Whether the program's node has applied all that was committed two seconds ago. */
  isCurrent({ member }: Program): boolean {
    const due = this.#commitsMs.findLastIndex((atMs) => atMs < this.#nowMs - 2000)
    return (member?.node?.appliedIndex('store') ?? -1) >= due
  }

  /** The committed command at this index, or undefined. */
  commandAt(index: number): unknown {
    for (const member of this.site.members) member.tellCommitIndex()
    const entry = this.site.invariants.committed(index)?.entry
    return entry !== undefined && isCommand(entry) ? JSON.parse(Buffer.from(entry.payload).toString()) : undefined
  }

  /** The index of the last command before this one, or 0. */
  commandBefore(index: number): number {
    return this.site.invariants.committed(index)?.previousCommand ?? 0
  }
}
