// Schedules that do not run as their authors expect. These problems are warnings and fail no check of /readyz.

import { limits } from '../../../store/commands/limits.ts'
import type { NodeStatus } from '../../contract.ts'
import { alsoFor, type FoundProblem, plural, warning } from '../../shared/problem.ts'

export function scheduleProblems(status: NodeStatus, isCurrent: boolean, isFull: boolean): readonly FoundProblem[] {
  const { id, leader, store } = status
  const { overdue, skipped, unreadable, ambiguous } = store.schedules
  const problems: FoundProblem[] = []
  if (overdue !== null && isCurrent) {
    const fullAt = store.queues.find(({ name }) => name === overdue.queue)?.fullAt
    const cause = fullAt ? `, because the queue ${overdue.queue} is at its ${fullAt}` : ''
    const what = `The schedule ${overdue.name} is more than a minute overdue${cause}.${others(overdue.count)}`
    let next = `The leader runs the schedules: check the load of ${leader?.id}, and run \`raft-sidecar why\` there.`
    if (isFull || store.queues.length >= limits.queues) next = 'Make room for its job in the store.'
    else if (fullAt) next = 'It continues when that queue has room.'
    problems.push({ ...warning('schedule-overdue', what, next), ageMs: overdue.lateMs })
  }
  if (skipped !== null) {
    const { name, count, agoMs } = skipped
    const ago = agoMs < 60_000 ? 'Less than a minute' : plural(Math.floor(agoMs / 60_000), 'minute')
    const what = `${ago} ago, the schedule ${name} skipped due times that were more than a minute late.${others(count)}`
    const next =
      'Make up for the runs that you need, and look for an outage, a full store or an overloaded leader at that time. This warning ends after an hour.'
    problems.push(warning('schedule-skipped', what, next))
  }
  if (unreadable !== null) {
    const { name, count, reason } = unreadable
    const what = `${id} cannot read the schedule ${name}, so it does not run while ${id} leads.${others(count)} ${reason}.`
    const next = `Change the schedule, or upgrade Node.js on ${id} for newer time zones.`
    problems.push(warning('schedule-unreadable', what, next))
  }
  if (ambiguous !== null) {
    const { name, count, reason } = ambiguous
    const what = `The schedule ${name} runs as before, but perhaps not when its author meant.${others(count)} ${reason}.`
    const next = 'Check its due times with `raft-sidecar schedules`, and set it again in that form.'
    problems.push(warning('schedule-ambiguous', what, next))
  }
  return problems
}

function others(count: number): string {
  return count === 1 ? '' : ` ${alsoFor(plural(count - 1, 'more schedule'))}`
}
