// Messages to jobs. The first one of a name counts, and stays in the meta of its job.

import type { SendMessage } from '../../../../src/store/commands/job-changes.ts'
import { type Job, type Meta, metaBytes } from './job.ts'
import type { ModelQueue } from './queue.ts'

export function growthOfSend(queue: ModelQueue, message: SendMessage): number {
  const job = queue.jobs.get(message.id)
  if (job === undefined || statusOf(job, message.name) !== 'accepted') return 0
  return metaBytes(metaWith(queue, job, message)) - metaBytes(job.meta)
}

export function send(queue: ModelQueue, message: SendMessage): object {
  const { id, name } = message
  const job = queue.jobs.get(id)
  const status = job === undefined ? 'late' : statusOf(job, name)
  if (job !== undefined && status === 'accepted') job.meta = metaWith(queue, job, message)
  return { id, status }
}

function statusOf({ state, meta }: Job, name: string): 'accepted' | 'duplicate' | 'late' {
  if (`sent!${name}` in meta) return 'duplicate'
  return state === 'done' || state === 'cancelled' || `wait!${name}` in meta ? 'late' : 'accepted'
}

function metaWith({ around }: ModelQueue, { meta }: Job, { name, json }: SendMessage): Meta {
  return { ...meta, [`sent!${name}`]: `{"sentMs":${around.now.timestampMs},"value":${json}}` }
}
