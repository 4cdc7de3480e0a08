// Finds application instances that differ from each other or from their own earlier results, and reports their repairs.
// The messages hold only indexes and names, because STATUS_LISTEN shows them without a token.

import { describeFinding } from '../../application/finding-text.ts'
import type { NodeStatus } from '../../contract.ts'
import type { FindingStatus, MachineStatus, PastDifference } from '../../shared/application-views.ts'
import { alsoFor, critical, type FoundProblem, sentence, some, warning } from '../../shared/problem.ts'

const showAnswers = '`raft-sidecar why` shows the command and the answers.'
const optOut =
  'If results may differ, as with a time, give the hooks `deterministic: false` (`Nondeterministic` in Go).'

/** Returns the problems of application instances whose results or state differ, and of repairs in progress. */
export function differingInstances(status: NodeStatus, { findings, repairs }: MachineStatus): readonly FoundProblem[] {
  const setAside = findings.filter(({ isSetAside }) => isSetAside)
  const own = setAside.filter(({ member }) => member === status.id)
  const pastDifferences = status.members.flatMap(({ id, report }) => {
    const difference = report?.instance?.pastDifference
    if (!difference) return []
    const { index, isStopped, earlierIndex } = difference
    const earlier = earlierIndex === undefined ? [] : [{ member: id, index: earlierIndex, isStopped: false }]
    return [{ member: id, index, isStopped }, ...earlier]
  })
  const stopped = pastDifferences.filter(({ isStopped }) => isStopped)
  const failures = repairs.flatMap(({ member, state, detail }) =>
    state === 'failed' && findings.some((finding) => finding.member === member)
      ? [` The last repair of ${member} failed: ${sentence(detail ?? '')}`]
      : [],
  )
  const withFailure = (problem: FoundProblem) => ({ ...problem, what: `${problem.what}${failures[0] ?? ''}` })
  return [
    ...own.map((finding) =>
      critical('instance-set-aside', describeFinding(finding), howToRepair(finding), ['application']),
    ),
    ...bySource(
      setAside.filter((finding) => !own.includes(finding)),
      (first) => warning('instance-set-aside', describeFinding(first), howToRepair(first)),
    ),
    ...bySource(
      findings.filter(({ isDeterministic, isSetAside }) => isDeterministic && !isSetAside),
      (first) => critical('instances-differ', describeFinding(first), howToRepair(first), []),
    ),
  ]
    .map(withFailure)
    .concat(
      stopped.flatMap((each) =>
        each.member === status.id
          ? [critical('replay-differs', describeReplayDifference(each), howToResume(each), ['application'])]
          : [],
      ),
      together(
        stopped.filter(({ member }) => member !== status.id),
        (first) => warning('replay-differs', describeReplayDifference(first), howToResume(first)),
      ),
      mayDiffer(findings, pastDifferences),
      changedDigestProblems(status),
      failedComparisonProblems(status),
      together(
        status.members.flatMap(({ id, report }) =>
          report?.instance?.comparison === 'skipped' ? [{ member: id }] : [],
        ),
        ({ member }) => warning('results-differ', describeSkip(member), howToUndoSkip(member)),
      ),
      together(
        repairs.filter(({ state }) => state === 'running'),
        ({ member, from }) => {
          const next = `If this lasts, run \`raft-sidecar why\` on ${member}, and \`raft-sidecar snapshot\` on ${from}. To choose another source, repeat the repair with --from.`
          return warning('repair-pending', `The application of ${member} is getting the state of ${from}.`, next)
        },
      ),
    )
}

/** Warns about applications whose state digest (checksum) at one entry has changed after a replay. */
function changedDigestProblems({ members }: NodeStatus): readonly FoundProblem[] {
  const changed = members.flatMap(({ id: member, report }) => {
    const index = report?.instance?.digestDiffersAt
    return index === undefined ? [] : [{ member, index }]
  })
  return together(changed, ({ member, index }) => {
    const what = `After a replay, the application of ${member} has another digest at entry ${index} than before.`
    const next = `Its rules or its digest may have changed without a new version. Restart it with the earlier code. If the warning stays, run \`raft-sidecar repair ${member}\`. If the new state is right, run \`raft-sidecar repair --accept\` once all instances run the same code.`
    return warning('results-differ', what, next)
  })
}

/** Warns when a bug has stopped this node from comparing its application's results. */
function failedComparisonProblems({ members }: NodeStatus): readonly FoundProblem[] {
  if (members.find(({ self }) => self)?.report?.instance?.comparison !== 'failed') return []
  const what = "This node no longer compares its application's results, because of a bug. Commands are still delivered."
  return [warning('comparison-failed', what, "Report the error in this node's log, and restart the sidecar.")]
}

type PastOfMember = PastDifference & { readonly member: string }

/**
 * Returns only a warning when an application that is not declared deterministic gives differing results. Such results
 * may rightly contain a time or a host name.
 */
function mayDiffer(findings: readonly FindingStatus[], pasts: readonly PastOfMember[]): readonly FoundProblem[] {
  const next = `${showAnswers} If the results may differ, set COMPARE_APPLICATIONS=false. Otherwise fix the application, and run \`raft-sidecar repair NODE\`.`
  const all = [
    ...findings.flatMap((each) => (each.isDeterministic ? [] : [{ member: each.member, what: describeFinding(each) }])),
    ...pasts.flatMap((each) => (each.isStopped ? [] : [{ member: each.member, what: describeReplayDifference(each) }])),
  ]
  return together(all, ({ what }) => warning('results-differ', what, next))
}

/**
 * Merges findings (records that an application instance has diverged) into one problem. A separate sentence names the
 * members that only received a diverged state through a snapshot.
 */
function bySource(
  findings: readonly FindingStatus[],
  problemOf: (first: FindingStatus) => FoundProblem,
): readonly FoundProblem[] {
  const sources = findings.filter(({ copiedFrom }) => copiedFrom === undefined)
  const copies = findings.filter((finding) => !sources.includes(finding)).map(({ member }) => member)
  if (sources.length === 0 || copies.length === 0) return together(findings, problemOf)
  return together(sources, problemOf).map((problem) => ({
    ...problem,
    others: [...(problem.others ?? []), ...copies],
    what: `${problem.what} A snapshot has passed such a finding on to ${some(copies)}. A copy counts towards no majority.`,
  }))
}

/** Merges items about many members into one problem, which describes the first member and names some others. */
function together<Item extends { readonly member: string }>(
  items: readonly Item[],
  problemOf: (first: Item) => FoundProblem,
): readonly FoundProblem[] {
  const [first] = items
  if (first === undefined) return []
  const problem = { ...problemOf(first), member: first.member }
  const others = [...new Set(items.map(({ member }) => member))].slice(1)
  return [others.length === 0 ? problem : { ...problem, others, what: `${problem.what} ${alsoFor(some(others))}` }]
}

/**
 * Returns advice on repairing a diverged application instance. The advice puts the repair before any restart, because
 * the replay after a restart may replace the state that clients have seen.
 */
function howToRepair({ member, by, isOutvoted }: FindingStatus): string {
  const first = by === 'results' ? `${showAnswers} ` : ''
  const last = `Then fix the cause.${by === 'results' ? ` ${optOut}` : ''} If the states are equal again, run \`raft-sidecar compare\`, or without digests \`raft-sidecar repair ${member} --accept\`.`
  if (!isOutvoted)
    return `${first}Before you restart any instance, choose the one with the best state, and run \`raft-sidecar repair NODE --from BEST\` for each other one. ${last}`
  return `${first}If the majority is right, run \`raft-sidecar repair ${member}\`, which saves that state to a file and replaces it. If the majority runs a changed rule without a new version, repair those instances with \`--from ${member}\` instead. ${last}`
}

/** Returns the problem text for an application that has applied a command which an operator skipped. */
function describeSkip(member: string): string {
  return `The application of ${member} has applied a command that was skipped. Its state may differ, and its results are not compared.`
}

/** Returns advice on repairing an application that has applied a command which an operator skipped. */
function howToUndoSkip(member: string): string {
  return `Run \`raft-sidecar repair ${member} --from NODE\`, where NODE has skipped the command. If the command has changed nothing, run \`raft-sidecar repair ${member} --accept\`.`
}

/** Returns the problem text for an application that gave a command a different result on a replay. */
function describeReplayDifference({ member, index, isStopped }: PastOfMember): string {
  const what = `On a replay, the application of ${member} answered command ${index} differently than before.`
  return isStopped ? `${what} So it gets no more commands.` : what
}

/** Returns advice for an application that gave a command a different result on a replay. */
function howToResume({ member }: PastOfMember): string {
  return `Its rules have probably changed without a new version. ${showAnswers} Restart it with the earlier code. If its state is in a database, then also run \`raft-sidecar repair ${member}\`. Run \`raft-sidecar repair --accept\` only if nothing but the wording of results has changed, because the new code then decides acknowledged commands again. ${optOut}`
}
