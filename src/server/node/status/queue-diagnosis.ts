// Diagnoses a single queue, group or job. The results contain job ids and group names, so only routes that require a
// token may return them.

import type { Families } from '../../store/jobs/families.ts'
import { hasEnded, isPausing, type Job, lastEndOf, type Wait } from '../../store/jobs/job.ts'
import { reasonOfHold } from '../../store/jobs/job-error.ts'
import { phaseOf } from '../../store/jobs/life.ts'
import { type Meta, signalPrefix } from '../../store/jobs/meta.ts'
import { namesOf } from '../../store/jobs/meta-entries.ts'
import type { Queue } from '../../store/jobs/queue.ts'
import { awaitedNamesOf, wakeMsOf } from '../../store/jobs/waits.ts'
import type { StoreView } from '../../store/store.ts'
import type { QueueStatus } from '../contract.ts'
import { waitCauseOf, waitForWorkers } from '../services/jobs/job-waits.ts'
import { describeQueues, type QueueCircumstances } from '../services/jobs/queue-status.ts'
import { roomSentence } from '../services/jobs/room-status.ts'
import { stepTriesOf } from '../services/jobs/step-tries.ts'
import { type Problem, plural, type WaitReason, waitReasons } from '../shared/problem.ts'
import { queueProblems } from './problems/queues.ts'

export const jobWaitReasons = [
  ...waitReasons,
  'not-due',
  'backoff',
  'sleeping',
  'message',
  'children',
  'signals',
  'turn',
] as const
type JobWaitReason = (typeof jobWaitReasons)[number]

export interface JobWait {
  /** Why the job waits. Null when the job has ended, or runs and does not wait for room in the store. */
  readonly reason: JobWaitReason | null
  readonly isStuck: boolean
  readonly why: string | null
}

const sentences: Readonly<Record<Exclude<JobWaitReason, 'message' | 'children' | 'signals' | 'no-room'>, string>> = {
  paused: 'Its queue is paused.',
  'no-workers': 'No worker takes the jobs of its queue.',
  'workers-silent': 'None of the workers of its queue answers.',
  'group-failing': 'An earlier job of its group has failed an attempt, and must end first.',
  'group-order': 'An earlier job of its group must end first.',
  'attempt-stopping': 'An attempt that was cancelled, lost or has timed out keeps its place until it has stopped.',
  concurrency: 'As many jobs run as the concurrency of its queue allows.',
  'slots-busy': 'All slots of the workers are busy.',
  'workers-busy': 'None of the workers asks for another job now.',
  'timed-pause': 'Its queue is paused for a time.',
  'lost-twice': 'It has lost its worker twice, and every free worker already runs such a job.',
  'rate-limit': 'The rate of its queue allows no more starts for now.',
  'group-concurrency': 'As many jobs of its group run as groupConcurrency allows.',
  'group-rate': 'The rate of its group allows no more starts for now.',
  'fair-turns': 'Groups take turns, and its turn has not come yet.',
  'unique-key': 'An earlier job with its unique key must end first.',
  'being-deleted': 'Its queue is being deleted.',
  'unhandled-failures':
    'The store has used up its reserve, so the jobs that onFailure or onUnread has added must be taken first.',
  'not-due': 'It is not due yet.',
  backoff: 'It pauses after a failed attempt, and is then tried again.',
  sleeping: 'Its handler has asked to wait.',
  turn: 'Nothing holds it back: it starts when its turn comes.',
}

const reasonsOfWaits = { sleep: 'sleeping', message: 'message', backoff: 'backoff', children: 'children' } as const
const maxWaitsNamed = 3
const maxErrorLength = 200

/** Returns the status of one queue, and its problems. */
export function diagnoseQueue(
  { sessions, queues }: StoreView,
  queue: Queue,
  circumstances: QueueCircumstances,
): { readonly status: QueueStatus; readonly problems: readonly Problem[] } {
  const described = describeQueues(queues, sessions, circumstances, [queue])
  return { status: described[0] as QueueStatus, problems: queueProblems(described, queue.isPausedByRestore) }
}

/** Why the job does not run now. */
export function diagnoseJob({ sessions, queues }: StoreView, queue: Queue, job: Job, unixMs: number): JobWait {
  if (queue.room.refused.get({ queue: queue.name, id: job.id }) !== undefined)
    return { reason: 'no-room', isStuck: false, why: roomSentence(queue, job) }
  if (job.state === 'running' || hasEnded(job)) return { reason: null, isStuck: false, why: null }
  if (phaseOf(job) === 'awaiting-signals')
    return { reason: 'signals', isStuck: false, why: signalsSentence(job.details.meta) }
  const { waits } = job.details
  const isSuspended = job.state === 'blocked' ? waits?.nextOutcome !== undefined : wakeMsOf(job.details) === job.atMs
  if (job.state !== 'waiting' && isSuspended) return diagnoseWaits(queues.families, job, waits?.open ?? [])
  if (job.state === 'blocked') {
    const open = queues.families.openIn(job.details.family ?? 0)
    return { reason: 'children', isStuck: false, why: `It waits for ${plural(open, 'child', 'children')}.` }
  }
  if (job.state === 'delayed') {
    const { held } = job.runs
    if (held) return { reason: 'sleeping', isStuck: held.isStuck, why: `It is held: ${reasonOfHold(held)}` }
    const isSnoozed = lastEndOf(job.runs)?.outcome === 'snoozed'
    const reason = isPausing(job) ? 'backoff' : isSnoozed ? 'sleeping' : 'not-due'
    return { reason, isStuck: false, why: sentences[reason] }
  }
  const { reason, isStuck } = waitForWorkers(queue) ?? waitCauseOf(queue, sessions, job, unixMs)
  if (reason === 'no-room') return { reason, isStuck, why: roomSentence(queue, job) }
  return { reason: reason ?? 'turn', isStuck, why: sentences[reason ?? 'turn'] }
}

/** Explains what a suspended job waits for. The `reason` comes from its earliest wait. */
function diagnoseWaits(families: Pick<Families, 'openAt'>, job: Job, waits: readonly Wait[]): JobWait {
  const named = waits.slice(0, maxWaitsNamed).map((wait) => waitSentence(families, job, wait))
  const more = waits.length - named.length
  if (more > 0) named.push(`It has ${plural(more, 'more wait')}.`)
  return { reason: reasonsOfWaits[(waits[0] as Wait).kind], isStuck: false, why: named.join(' ') }
}

/** Returns a sentence that says what a suspended job waits for: children, a message, a sleep or a step's retry. */
function waitSentence(families: Pick<Families, 'openAt'>, job: Job, wait: Wait): string {
  const { kind, name, untilMs } = wait
  const quoted = JSON.stringify(name)
  if (untilMs === null)
    return `It waits for ${plural(families.openAt(job.details.family, name), 'child', 'children')} of the step ${quoted}.`
  const until = new Date(untilMs).toISOString()
  const messages = awaitedNamesOf(wait).map((message) => JSON.stringify(message))
  if (kind === 'message') return `It waits for the message ${messages.join(' or ')} until ${until}.`
  if (kind === 'sleep') return `Its sleep ${quoted} lasts until ${until}.`
  const { count, error } = stepTriesOf(job, name)
  const failed = `Its step ${quoted} has failed${count > 1 ? ` ${count} times` : ''}, and is tried again at ${until}.`
  return error === null ? failed : `${failed} The error is ${JSON.stringify(error.slice(0, maxErrorLength))}.`
}

/** Returns a sentence that says which signals a blocked job waits for. */
function signalsSentence(meta: Meta | null): string {
  for (const name of namesOf(meta?.entries)) {
    if (!name.startsWith(signalPrefix)) continue
    const signal = JSON.stringify(name.slice(signalPrefix.length))
    return `It waits for ${meta?.signals === 1 ? 'the signal' : `${meta?.signals} signals, such as`} ${signal}.`
  }
  return 'It waits for signals.'
}

/** Returns why a group's first waiting job is blocked by other jobs of the same group. Null when it is not. */
export function blockOfGroup({ sessions }: StoreView, queue: Queue, group: string, unixMs: number): WaitReason | null {
  const job = queue.jobs.groups.firstWaitingOf(group)
  if (job === undefined) return null
  const { reason, isStuck } = waitCauseOf(queue, sessions, job, unixMs)
  if (reason === 'group-failing') return reason
  return isStuck && (reason === 'group-order' || reason === 'group-concurrency') ? reason : null
}
