// Messages to a job. A message is a record in the job's meta, so it is kept even if the handler does not wait for it
// yet. The store accepts only the first message of a name, and none after the `waitFor` of that name has timed out. So
// a `waitFor` has received its message exactly if the record exists. Messages are still accepted after a `waitForAny`
// has ended, so that wait records which message it received.

import { since } from '../../../common/cluster-version.ts'
import { type MessageStatus, prefixes } from '../../../common/workflow.ts'
import type { SendMessage } from '../commands/job-changes.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Now } from '../entry-context.ts'
import { applyEdit, growthOfMeta } from './editing.ts'
import { logOrderOf, messageJson } from './inbox.ts'
import { type Details, isShelved, type Job, type Wait } from './job.ts'
import { type Meta, patched } from './meta.ts'
import type { Queue } from './queue.ts'
import type { Queues } from './queues.ts'
import { withShelvedWake } from './shelving.ts'
import { canRead, unreadTestOf } from './unread.ts'
import { awaitedNamesOf, firstMessageFor, lacksMessage, wakeMsOf, winnerOf, withEachWait, wonBy } from './waits.ts'

export interface SendResult {
  readonly id: string
  readonly status: MessageStatus
  /** Set for a `duplicate` message if the earlier message of that name is unread. */
  readonly unread?: true
}

/** The state of the receiving queue that decides whether a message is in time. */
interface Receiver {
  readonly isPausedByRestore: boolean
  readonly store: { readonly now: Now; readonly version: number }
}

/** Returns the bytes that this message alone adds to the store, or a refusal. Used before `since.resultLimits`. */
export function growthOfSend(queue: Queue, job: Job, message: SendMessage): number | RefusalCode {
  const { now } = queue.store
  return statusOf(queue, job, message.name) === 'accepted' ? growthOfMeta(job, metaWith(job, message, now)) : 0
}

export function send(queues: Queues, message: SendMessage, now: Now): SendResult {
  const { id, name } = message
  const queue = queues.get(message.queue)
  const job = queue?.jobs.get(id)
  const status = queue === undefined || job === undefined ? 'late' : statusOf(queue, job, name)
  queues.observer?.sent(message.queue, status, now.timestampMs)
  if (queue === undefined || job === undefined || status === 'late') return { id, status }
  if (status === 'duplicate')
    return queue.store.version >= since.unreadMessages && unreadTestOf(job)(name)
      ? { id, status, unread: true }
      : { id, status }
  const told = { ...job.details, meta: metaWith(job, message, now), edits: (job.details.edits ?? 0) + 1 }
  const ended = new Set(waitsFor(job, name).filter((wait) => isInTime(queue, wait)))
  const details = ended.size === 0 ? told : withWaitsEndedByMessage(told, ended, arrivalMsOf(queue, job))
  const atMs = ended.size === 0 ? undefined : wakeMsOf(details)
  const edit = { details: atMs !== undefined && isShelved(job) ? withShelvedWake(details, atMs) : details }
  applyEdit(queues.change(message.queue), job, { op: 'update-job', queue: message.queue, id, atMs }, edit)
  return { id, status }
}

/** Returns whether a message with this name would be accepted by the job, a duplicate, or late. */
export function statusOf(queue: Receiver, job: Job, name: string): MessageStatus {
  const entries = job.details.meta?.entries
  if (entries?.has(prefixes.message + name)) return 'duplicate'
  if (!canRead(job) || entries?.has(prefixes.waitEnd + name)) return 'late'
  const own = job.details.waits?.open.find(
    (wait) => wait.kind === 'message' && wait.name === name && wait.anyOf === undefined,
  )
  return own === undefined || isInTime(queue, own) ? 'accepted' : 'late'
}

/** Returns the job's open waits that ask for a message with this name and have not received a message. */
function waitsFor({ details: { waits, meta } }: Job, name: string): readonly Wait[] {
  // The quick substring search rules out most waits, before their lists are split into names.
  const lists = (wait: Wait) => wait.anyOf?.includes(name) !== false && awaitedNamesOf(wait).includes(name)
  return waits?.open.filter((wait) => lists(wait) && lacksMessage(wait, meta)) ?? []
}

function withWaitsEndedByMessage(details: Details, won: ReadonlySet<Wait>, atMs: number): Details {
  const order = logOrderOf(details.meta)
  return withEachWait(details, (wait) =>
    won.has(wait) ? wonBy(wait, firstMessageFor(wait, details.meta, order), atMs) : wait,
  )
}

function isInTime(queue: Receiver, { untilMs }: Wait): boolean {
  return (untilMs ?? Number.POSITIVE_INFINITY) > queue.store.now.timestampMs || takesLostMessages(queue)
}

/**
 * Whether the queue accepts messages after their deadline, as it does while a restore has paused it. An operator can
 * then resend the messages that the restore lost.
 */
function takesLostMessages({ isPausedByRestore, store }: Receiver): boolean {
  return isPausedByRestore && store.version >= since.messagesAfterRestore
}

/**
 * Returns the time at which a message counts as arrived: normally now. A message resent after a restore is dated before
 * every deadline of its job. Otherwise a sleep that ended meanwhile would count as having ended first.
 */
function arrivalMsOf(queue: Queue, { details: { waits, meta } }: Job): number {
  const nowMs = queue.store.now.timestampMs
  if (!takesLostMessages(queue)) return nowMs
  const deadlineMs = waits?.open.find((wait) => winnerOf(wait, meta) === undefined)?.untilMs ?? nowMs
  return Math.min(nowMs, Math.max(deadlineMs - 1, 0))
}

/** Returns the job's meta with the message added. */
export function metaWith({ details }: Job, { name, json }: SendMessage, now: Now): Meta | null {
  return patched(details.meta, [[prefixes.message + name, messageJson(json, now.timestampMs)]])
}
