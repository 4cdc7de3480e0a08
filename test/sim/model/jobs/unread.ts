// Each accepted message is received by a wait, or reported as unread, once. The store tells that from its records. The
// model remembers what has happened to each message instead.

import { since } from '../../../../src/common/cluster-version.ts'
import type { MetaPatch } from '../../../../src/server/store/commands/job-changes.ts'
import type { Queue as StoredQueue } from '../../../../src/server/store/jobs/queue.ts'
import type { Model } from '../model.ts'
import { add } from './adding.ts'
import { bytesOf, type Fate, type Job } from './job.ts'

/** The only target of `onUnread`. It has no worker, so the order of its jobs does not matter. */
export const unreadQueue = 'refunds'
/** The queue for the messages of a queue that has no `onUnread`, or is deleted. It has no worker either. */
export const defaultUnreadQueue = 'raft-sidecar.unread'
export const unreadQueues: readonly string[] = [unreadQueue, defaultUnreadQueue]
export const onceRule = 'each accepted message is received or reported, once'

/** The names of the messages that a wait can receive, in the order of the log. */
export function receivableOf({ fates = {} }: Job): readonly string[] {
  return Object.keys(fates).filter((name) => fates[name] !== 'reported')
}

export function isUnread({ state, fates, shelvedAs }: Job, name: string): boolean {
  const isClosed = state === 'done' || (state === 'cancelled' && shelvedAs === undefined)
  return fates?.[name] === 'reported' || (isClosed && (fates?.[name] === 'kept' || fates?.[name] === 'handed'))
}

export function changeFates(job: Job, changes: Partial<Record<Fate, Fate>>): void {
  job.fates = Object.fromEntries(Object.entries(job.fates ?? {}).map(([name, fate]) => [name, changes[fate] ?? fate]))
}

/** A handler has come past the waits that have ended. */
export function see(job: Job): void {
  changeFates(job, { handed: 'received' })
}

export function savesStep(patch: MetaPatch = []): boolean {
  return patch.some(([name, json]) => json !== null && /^(step[:!#]|kids#)/.test(name))
}

/** Call it when the job becomes done or cancelled, or is deleted before that. The store chooses the new ids. */
export function reportUnread(model: Model, job: Job, storedOf: (name: string) => StoredQueue | undefined): void {
  const from = model.queue(job.queue)
  const own = from.isDeleted ? null : from.settings.onUnread
  if (own === null && model.version < since.unreadQueue) return
  const queue = model.queue(own?.queue ?? defaultUnreadQueue)
  const stored = storedOf(queue.name)
  for (const [message, fate] of Object.entries(job.fates ?? {})) {
    if (fate !== 'kept' && fate !== 'handed') continue
    const { sentMs, value } = JSON.parse(job.meta[`sent!${message}`] as string)
    const sentAt = new Date(sentMs).toISOString()
    const json = JSON.stringify({ queue: job.queue, id: job.id, name: job.name ?? null, message, sentAt, value })
    const found = stored?.jobs.byState.waiting.all().find((one) => one.json === json && !queue.jobs.has(one.id))
    from.demand(found !== undefined, onceRule, job)
    if (found === undefined) return
    model.findings.reached('unread message added a job')
    if (own === null) model.findings.reached('unread message went to the default queue')
    if (fate === 'handed') model.findings.reached('message reported after its wait')
    job.fates = { ...job.fates, [message]: 'reported' }
    job.meta = { ...job.meta, [`sent!${message}`]: JSON.stringify({ sentMs, movedToOnUnread: true }) }
    add(queue, model.families, { queue: queue.name, name: own?.name, json }, found.id)
    const added = Object.assign(queue.jobs.get(found.id) as Job, { seen: found })
    model.room.noteChoice(bytesOf(added, model))
  }
}
