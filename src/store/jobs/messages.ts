// Messages to a job. A message is a record in the job's meta, so it is kept even if the handler does not wait for it
// yet. The first message of a name counts, and none is kept once its wait has timed out. So a wait that ends has
// received its message exactly if the record exists.

import { type MessageStatus, prefixes } from '../../protocol/workflow.ts'
import type { SendMessage } from '../commands/job-changes.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Now } from '../entry-context.ts'
import { applyEdit, growthOfMeta } from './editing.ts'
import type { Job, Wait } from './job.ts'
import { type Meta, patched } from './meta.ts'
import type { Queues } from './queues.ts'
import { messageJson, wakeMsOf, withEnd } from './waits.ts'

export interface SendResult {
  readonly id: string
  readonly status: MessageStatus
}

/**
 * The bytes that the message adds, or why it is impossible. A job of which only the id is kept counts as unknown. The
 * message may be a repeat of one that the job has used, and `late` could make its sender refund a shipped order.
 */
export function growthOfSend(queues: Queues, message: SendMessage, now: Now): number | RefusalCode {
  const job = queues.get(message.queue)?.jobs.get(message.id)
  if (job === undefined) return 'job-not-found'
  return statusOf(job, message.name, now) === 'accepted' ? growthOfMeta(job, metaWith(job, message, now)) : 0
}

export function send(queues: Queues, message: SendMessage, now: Now): SendResult {
  const { id, name } = message
  const job = queues.get(message.queue)?.jobs.get(id)
  const status = job === undefined ? 'late' : statusOf(job, name, now)
  queues.observer?.sent(message.queue, status, now.timestampMs)
  if (job === undefined || status !== 'accepted') return { id, status }
  const wait = waitFor(job, name)
  const told = { ...job.details, meta: metaWith(job, message, now), edits: (job.details.edits ?? 0) + 1 }
  const details = wait === undefined ? told : withEnd(told, wait, now.timestampMs)
  const atMs = wait === undefined ? undefined : wakeMsOf(details)
  applyEdit(queues.change(message.queue), job, { op: 'update-job', queue: message.queue, id, atMs }, { details })
  return { id, status }
}

function statusOf(job: Job, name: string, { timestampMs }: Now): MessageStatus {
  const entries = job.details.meta?.entries
  if (entries?.has(prefixes.message + name)) return 'duplicate'
  if (job.state === 'done' || job.state === 'cancelled' || entries?.has(prefixes.waitEnd + name)) return 'late'
  return (waitFor(job, name)?.untilMs ?? Number.POSITIVE_INFINITY) <= timestampMs ? 'late' : 'accepted'
}

function waitFor({ details }: Job, name: string): Wait | undefined {
  return details.waits?.open.find((wait) => wait.kind === 'message' && wait.name === name)
}

function metaWith({ details }: Job, { name, json }: SendMessage, now: Now): Meta | null {
  return patched(details.meta, [[prefixes.message + name, messageJson(json, now.timestampMs)]])
}
