// Adds a job, unless its id, its unique key or its place among the children of its parent has one already.

import { since } from '../../base/cluster-version.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Now } from '../entry-context.ts'
import { memoryOf } from '../size.ts'
import { type Added, asKnown, detailsOf, isPlain } from './added.ts'
import { addedMsOf, detailsBytes, type Job, jobOverheadBytes, jobWith, noDetails, noRuns } from './job.ts'
import { hasSignals, isTooLarge } from './meta.ts'
import { placed } from './places.ts'
import type { Queue } from './queue.ts'
import type { Queues } from './queues.ts'
import { awaitingWith } from './signals.ts'

export interface AddResult {
  readonly id: string
  readonly existed: boolean
}

export interface Growth {
  readonly jobs: 0 | 1
  readonly bytes: number
}

/** What the add would put into its queue, or why it is impossible. */
export function growthOfAdd(queues: Queues, given: Added, version: number): Growth | RefusalCode {
  const added = asKnown(given, version)
  const { json, parent } = added
  if (!queues.hasRoomFor(added.queue)) return 'too-many-queues'
  if (parent !== undefined && !queues.isRunning(parent)) return 'job-passed-on'
  const queue = queues.get(added.queue)
  if (existingId(queues, queue, added) !== undefined) return { jobs: 0, bytes: 0 }
  const waiting = unstartedOf(queue, added)
  if (waiting !== undefined) return { jobs: 0, bytes: added.replace ? memoryOf(json) - memoryOf(waiting.json) : 0 }
  const bytes = jobOverheadBytes + (version >= since.v9 ? memoryOf(json) : Buffer.byteLength(json))
  if (isPlain(added)) return { jobs: 1, bytes }
  const details = detailsOf(added, 0)
  return isTooLarge(details.meta) ? 'meta-too-large' : { jobs: 1, bytes: bytes + detailsBytes(details) }
}

/** `isNamed` is false for the id of a schedule's job, which need not stay in use. */
export function addJob(
  queues: Queues,
  given: Added,
  version: number,
  now: Now,
  isNamed = given.id !== undefined,
): AddResult {
  let added = asKnown(given, version)
  const { group = null, priority = 0, delayMs = 0, json, unique } = added
  const queue = queues.change(added.queue)
  const existing = existingId(queues, queue, added)
  if (existing !== undefined) return { id: existing, existed: true }
  const atMs = Math.max(added.atMs ?? 0, now.timestampMs + delayMs)
  const waiting = unstartedOf(queue, added)
  if (waiting !== undefined) {
    if (added.replace) replace(queue, waiting, added, atMs, now)
    return { id: waiting.id, existed: true }
  }
  if (added.numbered && added.id === undefined) added = { ...added, id: queue.nextNumber() }
  eraseRemains(queue, added)
  const sequence = ++queues.sequence
  // The time keeps ids apart after a backup was restored. An index could not, because `recover` changes indexes.
  let id = added.id ?? [now.timestampMs, sequence].join('-')
  while (queue.jobs.getStored(id) !== undefined || queue.keptIds.stateOf(id) !== undefined)
    id = [now.timestampMs, ++queues.sequence].join('-')
  const dueMs = Math.min(atMs, now.timestampMs + (added.maxDelayMs ?? Number.POSITIVE_INFINITY))
  const state = dueMs > now.timestampMs ? 'delayed' : 'waiting'
  // See `addedMsOf`.
  const needsTime = added.id !== undefined && (state === 'delayed' || !isNamed) && version >= since.v9
  let details = noDetails
  if (needsTime || !isPlain(added)) {
    const isAway = unique !== undefined && queue.jobs.uniqueKeys.isHeld(unique)
    details = detailsOf(
      added,
      adopt(queues, added, id),
      added.id === undefined ? undefined : now.timestampMs,
      isAway || undefined,
    )
  }
  queue.totals.added++
  const as = { id, isNamed, sequence, group, priority }
  const job = hasSignals(details.meta)
    ? jobWith(as, 'blocked', now.timestampMs, noRuns, json, { ...details, isAway: true, awaiting: awaitingWith(added) })
    : jobWith(as, state, dueMs, noRuns, json, details)
  queue.jobs.replace(null, placed(null, job, queues))
  return { id, existed: false }
}

function existingId(queues: Queues, queue: Queue | undefined, { id, parent }: Added): string | undefined {
  if (id !== undefined && queue?.usesId(id)) return id
  if (parent === undefined) return undefined
  const family = queues.get(parent.queue)?.jobs.get(parent.id)?.details.family
  return family === undefined ? undefined : queues.families.linkAt({ ...parent, family })?.id
}

function unstartedOf(queue: Queue | undefined, { unique }: Added): Job | undefined {
  const job = unique === undefined ? undefined : queue?.jobs.uniqueKeys.unstartedOf(unique)
  return job === undefined || queue?.jobs.isDeleted(job) ? undefined : job
}

/** Debounce: the job gets the new data, and waits again. */
function replace(queue: Queue, job: Job, { json, maxDelayMs }: Added, atMs: number, { timestampMs }: Now): void {
  const dueMs = Math.min(atMs, (addedMsOf(job) ?? timestampMs) + (maxDelayMs ?? Number.POSITIVE_INFINITY))
  const details = { ...job.details, edits: (job.details.edits ?? 0) + 1 }
  if (job.state === 'blocked') {
    queue.move(job, 'blocked', job.atMs, job.runs, json, { ...details, awaiting: { atMs: dueMs } })
    return
  }
  // A job that is due already keeps the time since which it waits.
  queue.enqueue(job, dueMs > timestampMs ? dueMs : Math.min(job.atMs, timestampMs), job.runs, json, details)
}

/** Jobs that count as gone may still have the id or the unique key. */
function eraseRemains(queue: Queue, { id, unique }: Added): void {
  const { jobs } = queue
  const old = id === undefined ? undefined : jobs.getStored(id)
  if (old !== undefined) queue.erase(old)
  if (unique === undefined || !queue.isBeingDeleted) return
  for (const job of [jobs.uniqueKeys.holderOf(unique), jobs.uniqueKeys.unstartedOf(unique)])
    if (job !== undefined && jobs.isDeleted(job)) queue.erase(job)
}

/** Links the new job to its parent, and returns their family. Null if an earlier change has ended the parent. */
function adopt(queues: Queues, added: Added, id: string): number | null {
  if (added.parent === undefined) return null
  const { queue: name, step, position } = added.parent
  const parent = queues.get(name)?.jobs.get(added.parent.id)
  if (parent === undefined || parent.state === 'done' || parent.state === 'cancelled') return null
  const queue = queues.change(name)
  const family = queue.familyOf(parent)
  if (family !== parent.details.family)
    queue.move(parent, parent.state, parent.atMs, parent.runs, parent.json, { ...parent.details, family })
  queues.families.link({ family, step, position, queue: added.queue, id })
  return family
}
