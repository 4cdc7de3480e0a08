// Joins the equal problems of several members for people to read. The status itself keeps them apart, because
// readiness, alerts and programs depend on the member of each.

import type { Static } from 'typebox'
import { some } from './name-lists.ts'
import type { ShownProblem } from './problem.ts'

type Problem = Static<typeof ShownProblem>

/** Each member calls its own address, and an error page often has the time of its request. */
const addressesAndTimes = /https?:\/\/[^\s/]+|\d{4}-\d\d-\d\dT[\d:.]+|\b\d+(\.\d+){3}:\d+/g

/** Keeps the order. The first of equal problems names the members of the rest. */
export function joinEqualProblems(status: { readonly id: string; readonly problems: readonly Problem[] }): Problem[] {
  const groups = new Map<string, { readonly first: Problem; readonly members: Set<string> }>()
  for (const problem of status.problems) {
    const member = problem.member ?? status.id
    const key = keyOf(problem, member)
    const group = groups.get(key) ?? { first: problem, members: new Set() }
    group.members.add(member)
    groups.set(key, group)
  }
  return [...groups.values()].map(({ first, members: [, ...rest] }) =>
    rest.length === 0
      ? first
      : { ...first, what: `${first.what} ${some(rest)} ${rest.length === 1 ? 'has' : 'have'} the same problem.` },
  )
}

/** A node says "The listener" of its own, and "The listener of n2" of another member's. */
function keyOf({ name, severity, what, next }: Problem, member: string): string {
  const text = `${what} ${next}`
    .replace(addressesAndTimes, '')
    .replace(/[\w.-]*\w/g, (word) => (word === member ? '@' : word))
    .replace(/^(The \w+) of @/, '$1')
  return `${name} ${severity} ${text}`
}
