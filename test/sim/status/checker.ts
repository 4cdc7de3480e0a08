// Checks that the status tells the truth. The checker knows only what the users of the cluster experience. While they
// suffer, no node may say that all is well. The times are those that docs/guarantees.md states.

import type { Member } from '../member.ts'
import { problemsOf } from '../problems.ts'
import type { Site } from '../site.ts'

/** Calls keep failing when more than half of them fail in each of these slices. */
const sliceMs = 5000
const failingSlices = 4
/** Calls still time out after their fault has ended. So "all is well" is wrong only if the symptom lasts this long. */
const confirmMs = 7000

export const reportedWithinMs = { command: 20_000, difference: 20_000, job: 75_000 } as const
const stuckWithinMs = 20_000
export const cleanWithinMs = 60_000

interface Call {
  readonly atMs: number
  readonly hasFailed: boolean
}

interface Grievance {
  readonly what: string
  readonly dueMs: number
  readonly isOver: () => boolean
}

/** A command that this run of a node knows to be committed, and that its listener lacks. */
interface Lack {
  readonly node: Member['node']
  readonly index: number
  readonly sinceMs: number
}

export class StatusChecker {
  /** The ids of the members that have had a lasting fault. */
  readonly faulty = new Set<string>()
  /** The last time at which a call has failed, or work was late. */
  sufferedMs = 0
  /** Number of looks at which users had suffered for so long that a problem was required. */
  demands = 0
  /** Number of looks at which callers had waited for a listener for so long that a critical problem was required. */
  criticalDemands = 0
  /** Whether the users call with `wait=delivered`. Otherwise the listeners are caches. */
  readonly callersWait: boolean
  readonly #site: Site
  readonly #lacks = new Map<Member, Lack>()
  /** By kind of call and member. */
  readonly #calls = new Map<string, Call[]>()
  #grievances: Grievance[] = []
  /** The first node that has said that all is well during the current symptom. */
  #denial: { readonly symptom: string; readonly id: string; readonly atMs: number } | null = null

  constructor(site: Site, callersWait = false) {
    this.callersWait = callersWait
    this.#site = site
  }

  answered({ id }: Member, kind: string, hasFailed: boolean): void {
    const { trueMs: atMs } = this.#site.world
    const name = `${kind} at ${id}`
    const recent = (this.#calls.get(name) ?? []).filter((call) => atMs - call.atMs < sliceMs * failingSlices)
    this.#calls.set(name, [...recent, { atMs, hasFailed }])
    if (hasFailed) this.sufferedMs = atMs
  }

  /** The cluster has accepted some work, or two instances have differed. */
  expect(kind: keyof typeof reportedWithinMs, what: string, isOver: () => boolean): void {
    this.#grievances.push({ what, dueMs: this.#site.world.trueMs + reportedWithinMs[kind], isOver })
  }

  look(): void {
    const { world } = this.#site
    for (const member of this.#site.members) this.#lookAtListener(member)
    this.#grievances = this.#grievances.filter(({ isOver }) => !isOver())
    const symptom = this.#failingCalls() ?? this.#grievances.find(({ dueMs }) => world.trueMs >= dueMs)?.what ?? null
    if (this.#denial?.symptom !== symptom) this.#denial = null
    if (symptom === null) return
    this.sufferedMs = world.trueMs
    this.demands++
    const id = this.#statuses().find(({ problems }) => problems.length === 0)?.id
    if (id !== undefined) this.#denial ??= { symptom, id, atMs: world.trueMs }
    if (this.#denial !== null && world.trueMs - this.#denial.atMs >= confirmMs)
      world.violated(
        'the status shows a problem',
        `${symptom}, but ${this.#denial.id} said that all is well at ${this.#denial.atMs} ms`,
      )
  }

  #lookAtListener(member: Member): void {
    const { world, invariants } = this.#site
    const { id, node, owner, listener } = member
    if (listener === null || node === null || owner?.isPaused) return void this.#lacks.delete(member)
    const critical = problemsOf(node).filter(({ severity }) => severity === 'critical')
    if (!this.callersWait) {
      const alarm = critical.find(({ name }) => name.startsWith('listener-'))
      if (alarm !== undefined) world.violated('a cache causes no critical problem', `${id} reports: ${alarm.what}`)
      return
    }
    const lack = this.#lacks.get(member)
    if (lack?.node !== node || listener.position >= lack.index)
      return void this.#lacks.set(member, {
        node,
        index: invariants.lastTaken(node.commitIndex),
        sinceMs: world.trueMs,
      })
    if (world.trueMs - lack.sinceMs < stuckWithinMs) return
    this.criticalDemands++
    if (critical.length === 0)
      world.violated('a stuck listener is critical', `Callers wait for command ${lack.index} at ${id} in vain`)
  }

  /**
   * One of the problems that the nodes show. Null when all say that all is well. The warning about a real gap stays for
   * a day, so it does not count for a faulty member. listeners/inbox.ts checks that the gap had a cause.
   */
  get complaint(): string | null {
    const isTrueGap = (reporter: string, name: string, what: string) => {
      const named = /^The listener of (\S+)/.exec(what)?.[1] ?? reporter
      const hasMissed = this.#site.members.some(({ id, listener }) => id === named && listener?.hasMissed)
      return name === 'listener-missed' && hasMissed && this.faulty.has(named)
    }
    const [first] = this.#statuses().flatMap(({ id, problems }) =>
      problems
        .filter(({ name, what }) => !isTrueGap(id, name, what))
        .map(({ name, what }) => `${id} reports ${name}: ${what}`),
    )
    return first ?? null
  }

  /** A node that is down or frozen gives no status, which is a sign in itself. */
  #statuses() {
    return this.#site.members.flatMap(({ id, node, owner }) =>
      node === null || owner?.isPaused ? [] : [{ id, problems: problemsOf(node) }],
    )
  }

  #failingCalls(): string | null {
    const { trueMs } = this.#site.world
    for (const [name, calls] of this.#calls) {
      const slices = Array.from({ length: failingSlices }, (_, age) =>
        calls.filter(({ atMs }) => Math.floor((trueMs - atMs) / sliceMs) === age),
      )
      if (slices.every((slice) => slice.filter(({ hasFailed }) => hasFailed).length > slice.length / 2))
        return `The ${name} keep failing`
    }
    return null
  }
}
