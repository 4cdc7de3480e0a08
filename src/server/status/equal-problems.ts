// Merges the equal problems of several members for people to read. The status itself keeps them apart, because
// readiness, alerts and programs need to know which member has each problem.

import type { Static } from 'typebox'
import { some } from '../../common/words.ts'
import type { ShownProblem } from './problem.ts'

type Problem = Static<typeof ShownProblem>

/**
 * Matches addresses and timestamps, which are ignored when problems are compared. They differ between members even when
 * the error is the same.
 */
const addressesAndTimes = /https?:\/\/[^\s/]+|\d{4}-\d\d-\d\dT[\d:.]+|\b\d+(\.\d+){3}:\d+/g

/**
 * Merges equal problems of several members into the first one, whose message then names the other members. Keeps the
 * order.
 */
export function joinEqualProblems(
  status: { readonly id: string; readonly problems: readonly Problem[] },
  mayJoin: (problem: Problem) => boolean = () => true,
): Problem[] {
  const groups = new Map<string | Problem, { readonly first: Problem; readonly members: Set<string> }>()
  for (const problem of status.problems) {
    const member = problem.member ?? status.id
    const key = mayJoin(problem) ? keyOf(problem, member) : problem
    groups.getOrInsert(key, { first: problem, members: new Set() }).members.add(member)
  }
  return [...groups.values()].map(({ first, members: [, ...rest] }) =>
    rest.length === 0
      ? first
      : { ...first, what: `${first.what} ${some(rest)} ${rest.length === 1 ? 'has' : 'have'} the same problem.` },
  )
}

/**
 * Returns a key that is equal for the same problem on different members. So "The listener" and "The listener of n2"
 * compare as equal. The severity does not count, because another member's problem is only a warning here.
 */
function keyOf({ name, what, next }: Problem, member: string): string {
  const text = `${what} ${next}`
    .replace(addressesAndTimes, '')
    .replace(/[\w.-]*\w/g, (word) => (word === member ? '@' : word))
    .replace(/^(The \w+) of @/, '$1')
  return `${name} ${text}`
}
