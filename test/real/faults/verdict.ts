// Runs all checkers on a history, and on a damaged copy of it.

import { bank } from './checkers/bank.ts'
import { barriers } from './checkers/barriers.ts'
import type { Checker, Violation } from './checkers/checker.ts'
import { commands } from './checkers/commands.ts'
import { crashes } from './checkers/crashes.ts'
import { digests } from './checkers/digests.ts'
import { jobs } from './checkers/jobs.ts'
import { keys } from './checkers/keys.ts'
import { listeners } from './checkers/listeners.ts'
import { locks } from './checkers/locks.ts'
import { operators } from './checkers/operators.ts'
import { recovery } from './checkers/recovery.ts'
import { schedule } from './checkers/schedule.ts'
import { status } from './checkers/status.ts'
import { stores } from './checkers/stores.ts'
import { tokens } from './checkers/tokens.ts'
import { workflows } from './checkers/workflows.ts'
import type { History } from './history.ts'

export const checkers: readonly Checker[] = [
  keys,
  commands,
  barriers,
  listeners,
  bank,
  jobs,
  workflows,
  locks,
  tokens,
  schedule,
  stores,
  digests,
  operators,
  status,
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
  const applying = checkers.filter((checker) => checker.appliesTo?.(history) ?? true)
  return applying.map((checker) => {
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
