// What the instances of `defineMachine` report: rehearsals of an upgrade, errors that no caller sees, and outboxes.

import type { Failures } from '../../../../common/machine-report.ts'
import type { MemberStatus, NodeStatus } from '../../contract.ts'
import { type FoundProblem, plural, sentence, some, warning } from '../../shared/problem.ts'

const ends = 'This warning ends a day after the last error.'

export function machineProblems({ members }: NodeStatus): readonly FoundProblem[] {
  return [...ownRehearsal(members), ...otherRehearsals(members), ...stuckOutboxes(members), ...failedTimers(members)]
}

function ownRehearsal(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const error = members.find(({ self }) => self)?.report?.instance?.rehearsal?.error
  if (error === undefined) return []
  if (error === null) {
    const what = 'The application has not yet checked that its release can take over the state.'
    return [warning('machine-rehearsing', what, null, ['application'])]
  }
  const what = `The release of the application cannot take over the state. ${sentence(error)}`
  return [warning('machine-rehearsal-failed', what, null, ['application'])]
}

function otherRehearsals(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const [first, ...rest] = members.flatMap(({ id, self, report }) => {
    const error = report?.instance?.rehearsal?.error ?? null
    return self || error === null ? [] : [{ id, error }]
  })
  if (first === undefined) return []
  const others = rest.map(({ id }) => id)
  const what = `The release of the application on ${some([first.id, ...others])} cannot take over the state. ${sentence(first.error)}`
  return [
    { ...warning('machine-rehearsal-failed', what, null), member: first.id, ...(others.length > 0 && { others }) },
  ]
}

function stuckOutboxes(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const all = members.flatMap(({ report }) => report?.instance?.stuckOutboxes ?? [])
  const [first] = all
  if (first === undefined) return []
  const others = [...new Set(all.map(({ queue }) => queue))].slice(1)
  const also = others.length === 0 ? '' : ` Jobs for ${some(others)} are stuck too.`
  const what = `${plural(first.jobs, 'job is', 'jobs are')} stuck in the outbox for the queue ${first.queue}.${also}`
  return [warning('outbox-stuck', what, first.message)]
}

function failedTimers(members: readonly MemberStatus[]): readonly FoundProblem[] {
  const failures = newest(members)
  if (failures === undefined) return []
  const what = `${plural(failures.count, 'timer has', 'timers have')} thrown, and will not run again. ${lastOf(failures)}`
  return [warning('machine-timer-failed', what, `Fix the command, and call it for the work that is missing. ${ends}`)]
}

/** All instances run the same commands. But one that has restarted knows only the failures after its snapshot. */
function newest(members: readonly MemberStatus[]): Failures | undefined {
  const all = members.flatMap(({ report }) => report?.instance?.failedTimers ?? [])
  return all.sort((a, b) => b.last.index - a.last.index || b.count - a.count)[0]
}

function lastOf({ last: { command, index, message } }: Failures): string {
  return `The last was ${command} at index ${index}: ${sentence(message)}`
}
