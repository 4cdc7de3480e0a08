// Runs all checkers on a history, and on a damaged copy of it.

import type { Checker, Violation } from './checkers/checker.ts'
import { commands } from './checkers/commands.ts'
import { crashes } from './checkers/crashes.ts'
import { digests } from './checkers/digests.ts'
import { jobs } from './checkers/jobs.ts'
import { keys } from './checkers/keys.ts'
import { locks } from './checkers/locks.ts'
import { recovery } from './checkers/recovery.ts'
import { schedule } from './checkers/schedule.ts'
import { stores } from './checkers/stores.ts'
import { tokens } from './checkers/tokens.ts'
import type { History } from './history.ts'

export const checkers: readonly Checker[] = [
  keys,
  commands,
  jobs,
  locks,
  tokens,
  schedule,
  stores,
  digests,
  recovery,
  crashes,
]

export interface Finding {
  readonly checker: Checker
  readonly count: number
  readonly violations: readonly Violation[]
  /** Whether it has objected to the damaged copy. Otherwise its silence proves nothing. */
  readonly noticesDamage: boolean
}

export function judge(history: History): readonly Finding[] {
  return checkers.map((checker) => {
    const damaged = checker.damage.apply(history)
    return {
      checker,
      count: checker.count(history),
      violations: [...checker.check(history)],
      noticesDamage: damaged !== null && checker.check(damaged)[Symbol.iterator]().next().done !== true,
    }
  })
}

export function hasPassed({ violations, noticesDamage }: Finding): boolean {
  return violations.length === 0 && noticesDamage
}

export function verdictOf({ violations, noticesDamage }: Finding): string {
  if (violations.length > 0) return `VIOLATED ${violations.length === 1 ? 'once' : `${violations.length} times`}`
  return noticesDamage ? 'holds' : 'NOT SHOWN'
}
