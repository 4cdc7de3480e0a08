// The takes of one queue in the current entry. Each is a credit that the dispatcher serves at the end of the entry, so
// its result is complete only then. What remains of it lapses, or waits in its worker. No take outlasts its entry.

import type { TakeJobs } from '../commands/job-changes.ts'
import type { WorkerPool } from './workers.ts'

/** When a job may start. `limited`: the rate or a timed pause of the queue is the cause. */
export interface NextStart {
  readonly nextInMs?: number
  readonly limited?: true
}

/** The token of its jobs is the index of the entry. Only a take that got too few jobs has a `NextStart`. */
export interface TakeResult extends NextStart {
  readonly ids: readonly string[]
  /** For a count of 0: the waiting credit that was not used. */
  readonly withdrawn?: number
}

interface Take {
  left: number
  readonly waits: boolean
  readonly result: { readonly ids: string[] }
}

export class Takes {
  readonly #workers: WorkerPool
  /** The takes that want more jobs, in the order of the entry. */
  readonly #bySession = new Map<string, Take[]>()

  constructor(workers: WorkerPool) {
    this.#workers = workers
  }

  get isEmpty(): boolean {
    return this.#bySession.size === 0
  }

  add({ session, count, waits = false, lockMs = 0 }: TakeJobs, isSilent: boolean): TakeResult {
    const open = this.#bySession.get(session) ?? []
    const credit = this.#workers.creditOf(session)
    if (count === 0) {
      const lapsing = open.filter((take) => !take.waits)
      const kept = lapsing.reduce((sum, { left }) => sum + left, 0)
      this.#bySession.set(session, lapsing)
      this.#workers.setCredit(session, kept, waits, isSilent)
      this.#workers.raiseLock(session, lockMs)
      return { ids: [], withdrawn: credit - kept }
    }
    const take = { left: count, waits, result: { ids: [] } }
    open.push(take)
    this.#bySession.set(session, open)
    this.#workers.setCredit(session, credit + count, true, isSilent)
    this.#workers.raiseLock(session, lockMs)
    return take.result
  }

  /** The takes of the entry come before the credit that waits, and that comes before slots. */
  noteStart(session: string, id: string): void {
    this.#workers.useCredit(session)
    const open = this.isEmpty ? undefined : this.#bySession.get(session)
    const take = open?.[0]
    if (take === undefined) return
    take.result.ids.push(id)
    if (--take.left === 0) open?.shift()
  }

  /** Ends the entry. */
  settle(nextStart: NextStart): void {
    for (const [session, open] of this.#bySession) {
      for (const { result } of open) Object.assign(result, nextStart)
      this.#workers.lapse(
        session,
        open.reduce((sum, { left, waits }) => sum + (waits ? 0 : left), 0),
      )
    }
    this.#bySession.clear()
  }
}
