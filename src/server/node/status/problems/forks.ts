// Nodes whose log has forked from this node's. Each side may hold the last copy of some writes, so only an operator
// can choose between them.

import { smallestOf } from '../../../../common/lists.ts'
import { manualEntry } from '../../../../common/problem-names.ts'
import type { NodeStatus } from '../../contract.ts'
import { critical, type FoundProblem, type ProblemName, some } from '../../shared/problem.ts'

const next = `Keep every data directory, and choose the side that continues: see ${manualEntry('history-forked')}.`

/** Problems whose usual advice is to remove a member or its data directory, which is unsafe after logs have forked. */
const overruled: readonly ProblemName[] = [
  'not-a-member',
  'other-cluster',
  'stores-differ',
  'member-lost',
  'listener-departed',
]

/** Adds the fork to the other problems, and withdraws their advice where a fork makes it unsafe. */
export function withFork({ id, forks = [] }: NodeStatus, problems: readonly FoundProblem[]): readonly FoundProblem[] {
  if (forks.length === 0) return problems
  const ids = [...new Set(forks.map((fork) => fork.id))].sort()
  const indexes = forks.flatMap(({ index }) => index ?? [])
  const where = indexes.length === 0 ? '' : ` at entry ${smallestOf(indexes)}`
  const what = `The history of ${id} has forked from that of ${some(ids)}${where}, because a disk went back to an earlier state. Each side may have acknowledged writes that the other lacks.`
  const isRepetition = ({ name, member, others = [] }: FoundProblem) =>
    name === 'member-refused' && [member ?? id, ...others].every((each) => ids.includes(each))
  const rest = problems
    .filter((problem) => !isRepetition(problem))
    .map((problem) => (overruled.includes(problem.name) ? { ...problem, next } : problem))
  return [critical('history-forked', what, next, []), ...rest]
}
