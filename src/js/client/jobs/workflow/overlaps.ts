// Makes a `catch` around `Promise.all` act like one around `together`:
//
//     try { await Promise.all([step('check', check), step('pack', pack).then(() => step('ship', ship))]) }
//     catch { await step('refund', refund) }
//
// If `check` fails, the `catch` begins while the other branch still packs, and the order would ship after its refund.
// Each turn of the event loop delivers one outcome (order.ts), so the cause of each call is known. The calls that
// follow from a failure are its catch. The calls that were open at that time, and those that follow from them, are its
// rest.
//
// A new call of the catch waits until the rest has no step, backoff or child left. It cannot wait for a sleep or a
// message, because that may be the loser of a race. So the rest may wake up after the catch has begun. If it then
// reaches a new step while the catch is open, neither order is safe, and the job is held.

import { type Deferred, deferred } from '../../calls/waiting.ts'
import { afterMicrotasks, afterTurn } from '../../clock.ts'
import type { Branch } from './branch.ts'

/** The failure of a call while other calls were open. It concerns only the calls within its branch. */
interface Failure {
  readonly branch: Branch
  /**
   * Whether a call of the catch has begun, in this run or in an earlier one. A step that a crash has interrupted leaves
   * no record. But the store then ends no wait, so the rest cannot wake up before that step has run again.
   */
  hasCatchBegun: boolean
  /** Whether a call was made in the failure's own turn. Without one, as in `allSettled`, there may be no catch. */
  hasCertainCatch: boolean
  /** Whether a call of the rest has ended since, so that the rest may be awaiting something else. */
  hasRestMoved: boolean
}

export interface OpenCall {
  readonly branch: Branch
  /** The failures to whose catch the call belongs. */
  readonly follows: ReadonlySet<Failure>
  /** Whether the call is a sleep or a wait for a message. */
  readonly isPause: boolean
}

export const adviceForOverlap =
  'Run the branches with `together` instead of Promise.all or Promise.race. ' +
  'If this job has undone its work already, recognise that with `saved`, and leave the step out'

const noFailures: ReadonlySet<Failure> = new Set()

/** The open calls of the handler, or of one step's work. */
export class Overlaps {
  readonly #open = new Set<OpenCall>()
  readonly #failures: Failure[] = []
  readonly #blocked = new Map<OpenCall, Deferred<void>>()
  /** What the outcome of this turn follows. Undefined in a turn without an outcome, such as that of a timer. */
  #cause: ReadonlySet<Failure> | undefined
  readonly #failuresOfTurn: Failure[] = []

  opened(branch: Branch, isPause: boolean): OpenCall {
    const call = { branch, isPause, follows: this.#causeOf(branch) }
    this.#open.add(call)
    for (const failure of this.#failuresOfTurn) failure.hasCertainCatch = true
    return call
  }

  /** Records that the call has begun, in this run or in an earlier one. */
  begun({ follows }: OpenCall): void {
    for (const failure of follows) failure.hasCatchBegun = true
  }

  /** Call it in the turn in which the calling code gets the outcome. */
  ended(call: OpenCall): void {
    this.#open.delete(call)
    if (this.#failures.length === 0) return
    for (const failure of this.#failures) failure.hasRestMoved ||= !call.follows.has(failure)
    this.#setCause(call.follows)
    // The rest gets this turn to make its next call.
    if (this.#blocked.size > 0) afterTurn(() => this.#unblock())
  }

  /** Records that code in this branch gets an error in this turn, from a call that has ended or from `together`. */
  failed(branch: Branch): void {
    if (!this.#open.values().some((other) => other.branch.isWithin(branch))) return
    const failure = { branch, hasCatchBegun: false, hasCertainCatch: false, hasRestMoved: false }
    this.#setCause(new Set(this.#causeOf(branch)).add(failure))
    this.#failures.push(failure)
    this.#failuresOfTurn.push(failure)
  }

  /** Whether this new step is safe neither before nor after the open catch of another branch. */
  clashes(call: OpenCall): boolean {
    if (this.#failures.length === 0) return false
    return this.#open.values().some((other) => {
      const failures = failuresBetween(other, call)
      if (failures.some(({ hasCatchBegun }) => hasCatchBegun)) return true
      // Two branches have failed, and their calls would wait for each other. Either may be the outer `catch`.
      return failures.length > 0 && !other.isPause && failuresBetween(call, other).length > 0
    })
  }

  mustWait(call: OpenCall): boolean {
    if (call.follows.size === 0) return false
    return this.#open.values().some((other) => !other.isPause && failuresBetween(call, other).length > 0)
  }

  /** Resolves when the call no longer has to wait. That includes the end of the run, which ends every open call. */
  untilRestHasEnded(call: OpenCall): Promise<void> {
    const unblocked = deferred<void>()
    this.#blocked.set(call, unblocked)
    return unblocked.promise
  }

  #unblock(): void {
    for (const [call, unblocked] of this.#blocked) {
      if (this.mustWait(call)) continue
      this.#blocked.delete(call)
      unblocked.resolve()
    }
  }

  /**
   * After a timer or a query, a call may belong to the catch or to the rest. It waits like the catch. But if a certain
   * catch is open already, the call counts as a rest that comes too late.
   */
  #causeOf(branch: Branch): ReadonlySet<Failure> {
    if (this.#failures.length === 0) return noFailures
    if (this.#cause !== undefined) return this.#cause
    const follows = new Set(this.#failures.filter((failure) => branch.isWithin(failure.branch)))
    for (const other of this.#open)
      for (const failure of other.follows)
        if (failure.hasCertainCatch && failure.hasRestMoved && follows.delete(failure)) failure.hasCatchBegun = true
    this.#setCause(follows)
    return follows
  }

  #setCause(cause: ReadonlySet<Failure>): void {
    this.#cause = cause
    afterMicrotasks(() => {
      this.#cause = undefined
      this.#failuresOfTurn.length = 0
    })
  }
}

/** The failures that have the first call in their catch, and the second call in their rest. */
function failuresBetween(ofCatch: OpenCall, ofRest: OpenCall): Failure[] {
  const concernsBoth = ({ branch }: Failure) => ofCatch.branch.isWithin(branch) && ofRest.branch.isWithin(branch)
  return [...ofCatch.follows.difference(ofRest.follows)].filter(concernsBoth)
}
