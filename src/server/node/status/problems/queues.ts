// Queues whose jobs do not get done. Each kind of problem appears once, however many queues have it, except for failed
// jobs. None fails a check of /readyz: every node has the same queues, so all nodes would be taken out of service
// together.

import { unreadQueue } from '../../../../common/workflow.ts'
import { openFailuresOf } from '../../../status/open-failures.ts'
import { hasUnreadMessages } from '../../../status/unread-messages.ts'
import { stopWithinMs } from '../../../store/jobs/stopping.ts'
import type { QueueStatus } from '../../contract.ts'
import { stuckAfterMs } from '../../services/jobs/job-waits.ts'
import { failingAfterAttempts } from '../../services/jobs/queue-status.ts'
import {
  alsoFor,
  type FoundProblem,
  list,
  type ProblemName,
  plural,
  some,
  type WaitReason,
  warning,
} from '../../shared/problem.ts'
import { beforeResuming, beforeRetrying } from './backups.ts'
import { remediesOf } from './remedies.ts'
import { retryAdvice } from './retry-advice.ts'
import { roomAdvice, waitsForRoom } from './room.ts'

type Describe = (queue: QueueStatus) => FoundProblem

const maxOtherNames = 2
/** Most queues that get their own warning about failed jobs. */
const maxFailedQueues = 10

/**
 * The wait reasons that become a problem once a queue is stuck. `group-failing` is reported separately, and the other
 * excluded reasons are never problems.
 */
type StuckReason = Exclude<WaitReason, 'group-failing' | 'group-rate' | 'fair-turns' | 'being-deleted'>

const whenStuck: Readonly<Record<StuckReason, Describe>> = {
  'no-workers': ({ name }) =>
    warning(
      'queue-without-workers',
      `Jobs wait in the queue ${name}, but no worker takes them.`,
      `Start its workers, or run \`raft-sidecar work ${name} -- COMMAND\`. If they run, look in their logs for handlers that hang.`,
    ),
  'workers-silent': ({ name }) =>
    warning(
      'queue-without-workers',
      `Jobs wait in the queue ${name}, because none of its workers answers.`,
      'Check their processes and machines: `raft-sidecar sessions` lists them. Or start other workers.',
    ),
  paused: ({ name }) =>
    warning(
      'queue-paused',
      `Jobs wait in the queue ${name}, because it is paused.`,
      `To continue, run \`raft-sidecar queue ${name} --resume\`.`,
    ),
  'attempt-stopping': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'an attempt that was cancelled, lost or has timed out keeps their place until it has stopped',
      `That takes at most ${stopWithinMs / 1000} s, plus the \`lockDuration\` of a BullMQ worker. To see the jobs, run \`raft-sidecar jobs ${name}\`.`,
    ),
  'lost-twice': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'they have lost their worker twice, and each worker runs only one such job at a time',
      `Start more worker processes. To see the jobs, run \`raft-sidecar jobs ${name} --state waiting\`.`,
    ),
  'group-order': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'an earlier job of their group still runs or is not due yet',
      `To see them, run \`raft-sidecar jobs ${name} --state waiting\`.`,
    ),
  'group-concurrency': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'as many of their group run as groupConcurrency allows',
      `Raise that limit, or look for jobs that hang: \`raft-sidecar jobs ${name} --state running\`.`,
    ),
  'unique-key': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'an earlier job with their unique key still runs, or is tried again',
      `To see them, run \`raft-sidecar jobs ${name} --state waiting\`. \`raft-sidecar job ${name} ID\` names the earlier job.`,
    ),
  'slots-busy': ({ name, slots }) =>
    longWaitWarning(
      'queue-behind',
      name,
      slots === 1 ? 'its only slot is busy' : `all ${slots} slots of its workers are busy`,
      `Start more workers, or look for jobs that hang: \`raft-sidecar jobs ${name} --state running\`.`,
    ),
  'workers-busy': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'none of its workers asks for another job',
      `Start more workers, or look for jobs that hang: \`raft-sidecar jobs ${name} --state running\`.`,
    ),
  'timed-pause': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'it is paused for a time',
      `The pause ends automatically. To see when, run \`raft-sidecar queue ${name}\`.`,
    ),
  concurrency: ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'as many run as its concurrency allows',
      `Raise that limit, or look for jobs that hang: \`raft-sidecar jobs ${name} --state running\`.`,
    ),
  'rate-limit': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'its rate allows no more starts',
      `To see the limit, run \`raft-sidecar queue ${name}\`.`,
    ),
  'no-room': ({ name }) => longWaitWarning('queue-behind', name, 'the store has no room for them to work', roomAdvice),
  'unhandled-failures': ({ name }) =>
    longWaitWarning(
      'queue-behind',
      name,
      'the store has used up its reserve, and the jobs that its onFailure or onUnread has added still wait',
      `Start workers for those jobs: \`raft-sidecar queue ${name}\` names their queue. Without onUnread, it is ${unreadQueue}. Or raise MAX_STORE_BYTES on every member.`,
    ),
}

/** Returns the problems of the queues. `isAfterRestore` is true when a restore has paused one of the queues. */
export function queueProblems(queues: readonly QueueStatus[], isAfterRestore: boolean): readonly FoundProblem[] {
  const withParents = (describe: Describe) => (queue: QueueStatus) => {
    const problem = describe(queue)
    const parents = queues.filter(({ childrenStuckIn }) => childrenStuckIn === queue.name).map(({ name }) => name)
    if (parents.length === 0) return problem
    return { ...problem, what: `${problem.what} Blocked jobs of ${some(parents)} wait for children among them.` }
  }
  const paused: Describe = (queue) => ({ ...whenStuck.paused(queue), ...(isAfterRestore && { next: beforeResuming }) })
  const failed: Describe = (queue) => failedJobs(queue, isAfterRestore || queue.hasRestoredFailure === true)
  const stuck = Object.entries({ ...whenStuck, paused }).flatMap(([reason, describe]) =>
    oneProblem(queues, ({ isStuck, waitReason }) => isStuck && waitReason === reason, withParents(describe)),
  )
  return [
    ...stuck,
    ...oneProblem(queues, ({ held }) => held !== undefined, heldJobs),
    ...oneProblem(queues, hasUnreadMessages, unreadMessages),
    ...oneProblem(queues, ({ fullAt }) => fullAt !== null, fullQueue),
    ...oneProblem(queues, ({ hasBlockedGroup }) => hasBlockedGroup, withParents(blockedGroup)),
    ...failureProblems(queues, failed),
    ...oneProblem(queues, (queue) => queue.isFailing && !queue.hasBlockedGroup, failingJobs),
  ]
}

/** Returns a problem for each queue with failed jobs, because a retry that is safe in one may be unsafe in another. */
function failureProblems(queues: readonly QueueStatus[], describe: Describe): readonly FoundProblem[] {
  const failed = queues.filter((queue) => openFailuresOf(queue) > 0 && queue.waitReason !== 'being-deleted')
  const own = failed
    .slice(0, maxFailedQueues)
    .map((queue) => ({ ...describe(queue), remedies: remediesOf('jobs-failed', queue) }))
  const rest = failed.slice(maxFailedQueues).map(({ name }) => name)
  if (rest.length === 0) return own
  const next = 'To see why, run `raft-sidecar jobs QUEUE --state failed`. The advice for other queues may not apply.'
  return [...own, { ...warning('jobs-failed', `Jobs have also failed in ${some(rest)}.`, next), remedies: [] }]
}

/** Returns one problem for all queues that match `hasIt`. It describes the first queue, and names some others. */
function oneProblem(
  queues: readonly QueueStatus[],
  hasIt: (queue: QueueStatus) => boolean,
  describe: Describe,
): readonly FoundProblem[] {
  const [first, ...others] = queues.filter(hasIt)
  if (first === undefined) return []
  const found = describe(first)
  const problem = { ...found, remedies: remediesOf(found.name, first) }
  if (others.length === 0) return [problem]
  const names = others.slice(0, maxOtherNames).map(({ name }) => name)
  if (others.length > maxOtherNames) names.push(plural(others.length - maxOtherNames, 'more queue'))
  return [{ ...problem, what: `${problem.what} ${alsoFor(list(names))}` }]
}

/** Builds the warning that the jobs of a queue have waited for over a minute. `next` is the advice. */
function longWaitWarning(name: ProblemName, queue: string, cause: string, next: string): FoundProblem {
  const what = `Jobs in the queue ${queue} have waited for over a minute, because ${cause}.`
  return { ...warning(name, what, next), ageMs: stuckAfterMs }
}

/** Builds the warning that a queue refuses new jobs, because it has reached one of its limits. */
function fullQueue(queue: QueueStatus): FoundProblem {
  const { name, fullAt } = queue
  const [refused, flag] =
    fullAt === 'maxBytes' ? ['new jobs that do not fit', '--max-bytes SIZE'] : ['new jobs', '--max-waiting COUNT']
  return warning(
    'queue-full',
    `The queue ${name} is at its ${fullAt}, so it refuses ${refused}. Follow-up jobs and children are still added.`,
    waitsForRoom(queue)
      ? roomAdvice
      : `Start more workers, or raise the limit: \`raft-sidecar queue ${name} ${flag}\`.`,
  )
}

/** Builds the warning that jobs wait because a failing job blocks their group. */
function blockedGroup({ name, isStuck, waitReason }: QueueStatus): FoundProblem {
  const cause = 'a failing job blocks their group'
  if (isStuck && waitReason === 'group-failing')
    return longWaitWarning('group-blocked', name, cause, failingAdvice(name))
  return warning('group-blocked', `Jobs wait in the queue ${name}, because ${cause}.`, failingAdvice(name))
}

/** Builds the warning that a queue has failed jobs, with advice on retrying them. */
function failedJobs(queue: QueueStatus, isAfterRestore: boolean): FoundProblem {
  const { name, ignoredFailures } = queue
  const ignored = ignoredFailures === undefined ? '' : `, and ${ignoredFailures} more whose parent has ended`
  return warning(
    'jobs-failed',
    `The queue ${name} has ${plural(openFailuresOf(queue), 'failed job')}${ignored}.`,
    `To see why, run \`raft-sidecar jobs ${name} --state failed\`. ${isAfterRestore ? beforeRetrying : retryAdvice(queue)}`,
  )
}

/** Warns about held jobs: workflows that cannot continue until a corrected or newer handler runs. */
function heldJobs({ name, held }: QueueStatus): FoundProblem {
  const { count = 0, step, forNewerWorker } = held ?? {}
  const which = `The queue ${name} has ${plural(count, 'held job')}. ${count === 1 ? 'It' : 'One'}`
  const fault =
    step === undefined
      ? 'because its handler makes a wrong call'
      : `at ${JSON.stringify(step)}, where its handler leaves the saved path or makes a wrong call`
  const [cause, remedy] = forNewerWorker
    ? ['has a higher version than the workers that got it', 'Start a worker with that version.']
    : [`is held ${fault}`, 'Deploy a corrected handler.']
  const next = `${remedy} Held jobs then continue within 30 seconds. To list them with their reasons, run \`raft-sidecar jobs ${name} --held\`.`
  return warning('jobs-held', `${which} ${cause}.`, next)
}

/** Warns about unread messages. It names no command that takes or deletes them all, because one may be a payment. */
function unreadMessages({ name, waiting }: QueueStatus): FoundProblem {
  return warning(
    'messages-unread',
    `The queue ${name} keeps ${plural(waiting, 'message')} that a workflow has accepted and never read, such as a payment for a cancelled order.`,
    `To read them, run \`raft-sidecar jobs ${name} --json\`. Settle each one before you cancel its job, or write a worker for that queue. To keep them without this warning, run \`raft-sidecar queue ${name} --pause\`.`,
  )
}

/** Builds the warning that a job of this queue keeps failing, and is still being retried. */
function failingJobs({ name }: QueueStatus): FoundProblem {
  return warning(
    'jobs-failing',
    `A job of the queue ${name}, or one of its steps, has failed at least ${failingAfterAttempts} times, and is tried again.`,
    failingAdvice(name),
  )
}

/** Returns advice on how to see the error of a job that keeps failing, and how to retry that job now. */
function failingAdvice(queue: string): string {
  return `To see its error, run \`raft-sidecar jobs ${queue} --state delayed\`. To try it now, run \`raft-sidecar run-now ${queue} ID\`.`
}
