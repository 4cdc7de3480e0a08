// Messages to jobs. The first one of a name counts, unless its wait has timed out. It stays in the meta of its job.

import { since } from '../../../../src/common/cluster-version.ts'
import type { SendMessage } from '../../../../src/server/store/commands/job-changes.ts'
import { type Job, type Meta, metaBytes, type Wait } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { awaitingOf } from './signals.ts'
import { isUnread } from './unread.ts'
import { receive, wakeMsOf } from './waits.ts'

export function growthOfSend(queue: ModelQueue, message: SendMessage): number {
  const job = queue.jobs.get(message.id)
  if (job === undefined || statusOf(queue, job, message.name) !== 'accepted') return 0
  return metaBytes(metaWith(queue, job, message)) - metaBytes(job.meta)
}

export function send(queue: ModelQueue, message: SendMessage): object {
  const { id, name } = message
  const { findings, around } = queue
  const job = queue.jobs.get(id)
  const status = job === undefined ? 'late' : statusOf(queue, job, name)
  if (status === 'duplicate') findings.reached('message repeated')
  if (job !== undefined && around.version >= since.unreadMessages && isUnread(job, name))
    return { id, status, unread: true }
  if (job === undefined || status !== 'accepted') return { id, status }
  job.meta = metaWith(queue, job, message)
  job.fates = { ...job.fates, [name]: 'kept' }
  const waits = job.waits.filter(
    (wait) =>
      wait.kind === 'message' &&
      (wait.messages ?? [wait.name]).includes(name) &&
      Number(wait.untilMs) > around.now.timestampMs,
  )
  findings.reached(waits.length === 0 ? 'message came before its wait' : 'message ended its wait')
  if (waits.length === 0) return { id, status }
  receive(job, waits, name, around.now.timestampMs)
  const wakeMs = wakeMsOf(job)
  if (wakeMs !== null && job.awaiting !== null) job.awaiting = awaitingOf({ atMs: wakeMs })
  else if (wakeMs !== null && job.shelvedAs !== undefined) job.dueSinceMs = Math.min(job.dueSinceMs, wakeMs)
  else if (wakeMs !== null) queue.reschedule(job, around.now.timestampMs)
  return { id, status }
}

function statusOf({ around, findings }: ModelQueue, job: Job, name: string): 'accepted' | 'duplicate' | 'late' {
  const { state, meta } = job
  if (`sent!${name}` in meta) return 'duplicate'
  if (state === 'done' || (state === 'cancelled' && job.shelvedAs === undefined) || `wait!${name}` in meta)
    return 'late'
  if ((waitFor(job, name)?.untilMs ?? Number.POSITIVE_INFINITY) > around.now.timestampMs) return 'accepted'
  findings.reached('message late before a worker has run')
  return 'late'
}

function waitFor({ waits }: Job, name: string): Wait | undefined {
  return waits.find((wait) => wait.kind === 'message' && wait.name === name && wait.messages === undefined)
}

export function metaWith({ around }: ModelQueue, { meta }: Job, { name, json }: SendMessage): Meta {
  return { ...meta, [`sent!${name}`]: `{"sentMs":${around.now.timestampMs},"value":${json}}` }
}
