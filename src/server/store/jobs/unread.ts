// Unread messages, and `onUnread`. A message is unread when its job is done, cancelled or deleted, and no wait has
// received it. The message's value moves to a new job in the same log entry. So a retry of the old job cannot use or
// report the message again, such as a payment that is being refunded. The value only moves, so no limit refuses the new
// job. That job has no messages of its own, so the default queue can also take the unread messages of its own jobs.

import { since } from '../../../common/cluster-version.ts'
import type { FailureTarget } from '../../../common/failure-target.ts'
import { isoTextOf, type UnreadMessage, unreadQueue } from '../../../common/workflow.ts'
import type { Added } from './added.ts'
import { hasMoved, type KeptMessage, unreceivedOf } from './inbox.ts'
import { type Details, isOpenOrShelved, type Job } from './job.ts'
import { isLarge, type Meta } from './meta.ts'
import type { SomeQueueSettings } from './settings.ts'

const defaultTarget: FailureTarget = { queue: unreadQueue }

interface SourceQueue {
  readonly settings: { readonly onUnread: FailureTarget | null }
  readonly jobs: { isDeleted(job: Job): boolean }
}

/**
 * Returns where the job's unread messages go. Null only before `since.unreadQueue`. The settings of a deleted queue are
 * gone, and those of a new queue with its name are not meant for the deleted jobs.
 */
export function unreadTargetOf(queue: SourceQueue | undefined, job: Job, version: number): FailureTarget | null {
  const own = queue?.jobs.isDeleted(job) ? null : queue?.settings.onUnread
  return own ?? (version >= since.unreadQueue ? defaultTarget : null)
}

/** Whether the job may still receive its messages. A failed or shelved job may, after a retry. */
export function canRead(job: Job): boolean {
  return isOpenOrShelved(job) || job.state === 'failed'
}

/** The messages that are unread if the job ends now. */
export function unreadOf(details: Details): readonly KeptMessage[] {
  return unreceivedOf(details.meta, details.unseen)
}

/** Caches the names of a large meta's unread messages, because one transaction may repeat a message 128 times. */
const unreadNames = new WeakMap<Meta, ReadonlySet<string>>()

/** Returns a function that tells whether the job's message with a name is unread. */
export function unreadTestOf(job: Job): (name: string) => boolean {
  const { meta } = job.details
  if (meta === null || canRead(job)) return (name) => hasMoved(meta, name)
  const names = unreadNames.get(meta) ?? new Set(unreadOf(job.details).map(({ name }) => name))
  if (isLarge(meta)) unreadNames.set(meta, names)
  return (name) => names.has(name) || hasMoved(meta, name)
}

/** Returns the job that `onUnread` adds for one unread message. */
export function unreadJobOf(
  target: FailureTarget,
  { queue, job }: { readonly queue: string; readonly job: Job },
  { name: message, sentMs, rest }: KeptMessage,
): Added {
  const head: Omit<UnreadMessage, 'value'> = {
    queue,
    id: job.id,
    name: job.details.name ?? null,
    message,
    sentAt: isoTextOf(sentMs),
  }
  return { queue: target.queue, name: target.name, json: `${JSON.stringify(head).slice(0, -1)},${rest}` }
}

interface ConfiguredQueues {
  get(name: string): { readonly settings: SomeQueueSettings } | undefined
}

const targetSettings = ['onUnread', 'onFailure'] as const

/**
 * Returns the loop of queues that the changed settings would create, such as `a -onUnread-> b -onFailure-> a`, or null.
 * A loop of `onFailure` alone is allowed, because a job that `onFailure` adds has no `onFailure` itself.
 */
export function unreadLoopOf(queues: ConfiguredQueues, start: string, changed: SomeQueueSettings): string | null {
  if (!(changed.onUnread ?? changed.onFailure)) return null
  const ways = new Map([['', { queue: start, hasUnread: false, text: start }]])
  for (const { queue, hasUnread, text } of ways.values()) {
    if (queue === start && hasUnread) return text
    for (const setting of targetSettings) {
      const isChanged = queue === start && changed[setting] !== undefined
      const next = (isChanged ? changed : queues.get(queue)?.settings)?.[setting]?.queue
      if (next === undefined) continue
      const way = { queue: next, hasUnread: hasUnread || setting === 'onUnread', text: `${text} -${setting}-> ${next}` }
      const key = `${next} ${way.hasUnread}`
      if (!ways.has(key)) ways.set(key, way)
    }
  }
  return null
}
