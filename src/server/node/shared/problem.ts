// What a problem is, and the helpers for its message. common/problem-names.ts declares each problem.

import type { ProblemName } from '../../../common/problem-names.ts'
import type { NodeId } from '../../raft/entry.ts'
import type { Remedy } from '../../status/remedy.ts'

export { list, plural, some } from '../../../common/words.ts'
export { type WaitReason, waitReasons } from '../../status/wait-reasons.ts'
export type { ProblemName, Remedy }

/** The checks of /readyz. A problem may fail some of them. */
export const readyChecks = ['leader', 'storage', 'caught-up', 'application', 'shutdown'] as const
export type ReadyCheck = (typeof readyChecks)[number]

export interface Problem {
  readonly name: ProblemName
  /**
   * `critical`: writes through this node fail or get no answer, its listener is stuck, the store refuses the outcomes
   * of jobs, or histories, stores or deterministic instances differ. `warning`: the node works, but needs attention.
   */
  readonly severity: 'critical' | 'warning'
  /** The other member that the problem is about. Null when it is about this node or the whole cluster. */
  readonly member: NodeId | null
  /** Further members that have the same problem as `member`. Absent when there are none. */
  readonly others?: readonly NodeId[]
  /** What is wrong, in one or two sentences. */
  readonly what: string
  /**
   * What to do, as a sentence. Null when `what` says it already, or when waiting is enough. Following it never destroys
   * data: recommend `reset`, which keeps the old files, and only while a leader is known, because the
   * directory may hold the last copy.
   */
  readonly next: string | null
  /** The advice in `next` as structured steps. Absent when a program can take none of the steps. */
  readonly remedies?: readonly Remedy[]
  /** The parts of the status, metrics or logging in which a bug throws. Set only for `part-broken` on this node. */
  readonly parts?: readonly string[]
  /** Checks that fail because of the problem. */
  readonly fails: readonly ReadyCheck[]
}

export interface FoundProblem extends Problem {
  /** How long the problem has existed. 0 if that is unknown, so that the problem counts as beginning now. */
  readonly ageMs: number
}

/** Creates a critical problem. `what` says what is wrong, `next` what to do, and `fails` which /readyz checks fail. */
export function critical(
  name: ProblemName,
  what: string,
  next: string | null,
  fails: readonly ReadyCheck[],
): FoundProblem {
  return { name, severity: 'critical', member: null, what, next, fails, ageMs: 0 }
}

/** Creates a warning. `what` says what is wrong, `next` what to do, and `fails` which /readyz checks fail. */
export function warning(
  name: ProblemName,
  what: string,
  next: string | null,
  fails: readonly ReadyCheck[] = [],
): FoundProblem {
  return { name, severity: 'warning', member: null, what, next, fails, ageMs: 0 }
}

/** Returns a sentence that names other members or queues with the same kind of problem. Their causes may differ. */
export function alsoFor(others: string): string {
  return `The same kind of problem exists for ${others}.`
}

/** Adds a full stop, unless the text already ends with `.`, `!` or `?`. */
export function sentence(text: string): string {
  return /[.!?]$/.test(text) ? text : `${text}.`
}

/** The advice has a condition, because an application that runs at another address looks like a stopped one. */
export const startIfStopped = 'If the application is stopped, start it.'
