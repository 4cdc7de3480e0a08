// The checks of readiness, as /readyz and the events show them.

import type { Static } from 'typebox'
import { type Problem, readyChecks, sentencesOf } from '../../node/status/diagnosis.ts'
import type { Checks } from '../http/schemas.ts'

/** A check fails while a problem says so. */
export function checksOf(problems: readonly Problem[]): Static<typeof Checks> {
  return readyChecks.map((name) => {
    const problem = problems.find(({ fails }) => fails.includes(name))
    return { name, ok: problem === undefined, why: problem === undefined ? null : sentencesOf(problem) }
  })
}
