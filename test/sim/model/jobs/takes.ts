// The credit of the sessions that ask for jobs of one queue. The production store chooses which jobs a take gets, so
// its result is checked at the end of the entry, against the jobs that have started.

import type { TakeJobs } from '../../../../src/server/store/commands/job-changes.ts'
import type { TakeResult } from '../../../../src/server/store/jobs/takes.ts'
import type { Findings } from '../findings.ts'

interface Take {
  readonly session: string
  readonly waits: boolean
  readonly found: TakeResult
  count: number
}

/** What the queue says to a take that wants more jobs than it has got. */
export interface Shortage {
  /** Whether this session could have got another job. */
  couldStart(session: string): boolean
  /** The time that the rate or a timed pause certainly blocks. */
  readonly limitedForMs: number
  /** The store may still count the starts under an earlier rate. */
  readonly mayBeLimited: boolean
  /** Time until the first delayed job is due. Undefined without one, or in a paused queue. */
  readonly dueInMs: number | undefined
}

export class ModelTakes {
  readonly #findings: Findings
  /** The credit that waits, for each session that has not stopped taking. */
  readonly #waiting = new Map<string, number>()
  /** The lock of each session. A simulated worker names the same one in all its takes. */
  readonly #locksMs = new Map<string, number>()
  #ofEntry: Take[] = []

  constructor(findings: Findings) {
    this.#findings = findings
  }

  get takers(): number {
    return this.#waiting.size
  }

  get isUsedInEntry(): boolean {
    return this.#ofEntry.length > 0
  }

  waitingOf(session: string): number {
    return this.#waiting.get(session) ?? 0
  }

  lockMsOf(session: string): number {
    return this.#locksMs.get(session) ?? 0
  }

  /** All jobs that the session may get in this entry without a slot. */
  creditOf(session: string): number {
    return this.#of(session).reduce((sum, { count }) => sum + count, this.waitingOf(session))
  }

  /** Returns the expected result, as far as it is known yet. */
  add({ session, count, waits = false, lockMs = 0 }: TakeJobs, found: TakeResult): object {
    this.#locksMs.set(session, lockMs)
    if (count > 0) {
      if (this.#of(session).length > 0) this.#findings.reached('takes of one session shared an entry')
      this.#ofEntry.push({ session, waits, found, count })
      this.#waiting.set(session, this.waitingOf(session))
      return found
    }
    let withdrawn = this.waitingOf(session)
    for (const take of this.#of(session).filter((each) => each.waits)) {
      withdrawn += take.count
      take.count = 0
    }
    if (withdrawn > 0) this.#findings.reached('waiting credit withdrawn')
    if (waits) this.#waiting.set(session, 0)
    else this.#waiting.delete(session)
    return { ids: [], withdrawn }
  }

  dismiss(session: string): void {
    if (this.waitingOf(session) > 0) this.#findings.reached('session ended with waiting credit')
    this.#waiting.delete(session)
  }

  /** Ends the entry. `started` has the ids of the jobs that each session has just got. */
  settle(started: ReadonlyMap<string, Set<string>>, shortage: Shortage): void {
    const rests = this.#ofEntry.map((take) => this.#serve(take, started.get(take.session) ?? new Set(), shortage))
    for (const [session, { size }] of started) {
      const credit = this.waitingOf(session)
      if (credit === 0 || size === 0) continue
      this.#findings.reached('waiting credit used')
      this.#waiting.set(session, Math.max(credit - size, 0))
    }
    for (const [at, { session, waits }] of this.#ofEntry.entries())
      if (waits && rests[at]) this.#waiting.set(session, this.waitingOf(session) + rests[at])
    this.#ofEntry = []
  }

  /** Takes its jobs out of `unnamed`, and returns how many more it wants. */
  #serve(take: Take, unnamed: Set<string>, shortage: Shortage): number {
    const { session, count, found } = take
    const demand = (holds: boolean, rule: string) => holds || this.#findings.violated(rule, JSON.stringify(take))
    const expected = Math.min(count, unnamed.size)
    demand(found.ids.length === expected && found.ids.every((id) => unnamed.delete(id)), 'a take names its own jobs')
    if (expected > 0) this.#findings.reached('take got a job')
    if (expected === count) return 0
    const { limited, nextInMs } = found
    if (limited) this.#findings.reached('take was limited')
    else demand(!shortage.couldStart(session), 'a take gets a job that is ready')
    const isRight = limited
      ? shortage.mayBeLimited && (nextInMs ?? 0) >= Math.max(shortage.limitedForMs, 1)
      : shortage.limitedForMs <= 0 && nextInMs === shortage.dueInMs
    demand(isRight, 'a take says when a job may start')
    return count - expected
  }

  #of(session: string): readonly Take[] {
    return this.#ofEntry.filter((take) => take.session === session)
  }
}
