// Warns about API calls and webhook deliveries that keep failing, although no other problem explains the failures.

import { ofApplication } from '../../../status/outage.ts'
import type { CallKind, MemberStatus, NodeStatus } from '../../contract.ts'
import { type FoundProblem, list, type ProblemName, sentence, warning } from '../../shared/problem.ts'
import { oneOfEachKind } from './members.ts'

/** Cluster-wide problems. While any of these problems is critical, it explains the failing calls of every member. */
const ofCluster: readonly ProblemName[] = ['history-forked', 'other-cluster', 'no-leader', 'no-quorum', 'disk-full']
const ofNode: readonly ProblemName[] = [
  'disk-stalled',
  'store-loading',
  'catching-up',
  'member-behind',
  'member-unreachable',
]
const ofWaiting: readonly ProblemName[] = [...ofNode, ...ofApplication, 'application-behind']

/**
 * For each kind of call: its name in messages, and the problems that explain its failures. Deliveries come first,
 * because their error usually explains failed commands too.
 */
const kinds: Readonly<Record<CallKind, { readonly words: string; readonly causes: readonly ProblemName[] }>> = {
  deliveries: { words: 'webhook deliveries', causes: [...ofApplication, 'listener-failing'] },
  commands: { words: 'commands', causes: ofWaiting },
  barriers: { words: 'read barriers', causes: ofWaiting },
  writes: { words: 'writes to the store', causes: [...ofNode, 'store-full'] },
  reads: { words: 'reads of the store', causes: ofNode },
}

/**
 * Returns warnings for failing calls that no problem in `known` explains. This node gets its own warning. All other
 * members share one warning, because there may be 200.
 */
export function failingCalls({ members }: NodeStatus, known: readonly FoundProblem[]): readonly FoundProblem[] {
  if (known.some(({ name, severity }) => severity === 'critical' && ofCluster.includes(name))) return []
  const found = members.flatMap((member) => unexplainedFailuresOf(member, known) ?? [])
  return [
    ...found.filter(({ member }) => member === null),
    ...oneOfEachKind(found.filter(({ member }) => member !== null)),
  ]
}

/**
 * Returns a warning about a member's failing calls. Null when none fail, or when a problem in `known` explains them.
 */
function unexplainedFailuresOf(
  { id, self, report }: MemberStatus,
  known: readonly FoundProblem[],
): FoundProblem | null {
  if (report?.failing === undefined) return null
  // Select the problems of this member. `store-full` applies to every member, because all have the same store.
  const own = known.filter(({ name, member, others }) =>
    member === null ? self || name === 'store-full' : member === id || others?.includes(id),
  )
  const failing = Object.entries(kinds).flatMap(([kind, { words, causes }]) => {
    const lastError = report.failing?.[kind as CallKind]
    // A stuck listener is reported separately, so leave out the calls that depend on it. Their errors name commands
    // after the failing command, and would mislead.
    if (report.listener?.isStuck && kind !== 'writes' && kind !== 'reads') return []
    return lastError === undefined || own.some(({ name }) => causes.includes(name)) ? [] : [{ words, lastError }]
  })
  const [first] = failing
  if (first === undefined) return null
  const calls = list(failing.map(({ words }) => words))
  const what = `On ${id}, most ${calls} have failed for at least 10 seconds. The last error: ${sentence(first.lastError)}`
  const hasResumed = first.words === kinds.deliveries.words && report.listener?.blocked === null
  const next = hasResumed
    ? 'The listener has recovered since that error. If it keeps working, this warning ends within a minute.'
    : `On its machine, read the log of the application, and run \`journalctl -u 'raft-sidecar@*' -p warning\`.`
  return { ...warning('calls-failing', what, next), member: self ? null : id }
}
