// Adds a job, unless it matches one that exists: by its id, by its place among the children of its parent, or by its
// unique key. A transaction first measures each of its adds, and calls `addJob` only if all can pass.

import { since } from '../../../common/cluster-version.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Now } from '../entry-context.ts'
import { memoryOf, noteUtf8Bytes } from '../size.ts'
import { type Added, asKnown, copySettings, detailsOf, isPlain } from './added.ts'
import { withRoot } from './begun.ts'
import { dueMsOf } from './editing.ts'
import { expiresFromMs } from './expiry.ts'
import {
  addedMsOf,
  type Details,
  detailsBytes,
  detailsOverheadBytes,
  type Job,
  jobOverheadBytes,
  jobWith,
  jsonMemoryOf,
  noDetails,
  noRuns,
} from './job.ts'
import { blockedWith } from './life.ts'
import { hasSignals, isTooLarge, replacedWith } from './meta.ts'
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

/** The existing job that an add matches. `replaced` is set if that job gets the data of the add. */
interface Match {
  readonly id: string
  readonly replaced?: Job
}

/**
 * Returns the jobs and bytes that one add puts into its queue, or why it is refused. ../draft.ts measures several
 * changes together.
 */
export function growthOfAdd(queues: Queues, given: Added, version: number): Growth | RefusalCode {
  const added = asKnown(given, version)
  const { json, parent } = added
  if (!queues.hasRoomFor(added.queue)) return 'too-many-queues'
  if (parent !== undefined && !queues.isRunning(parent)) return 'job-passed-on'
  const match = matchOf(queues, added)
  if (match?.replaced !== undefined) return growthOfReplace(match.replaced, added, version)
  if (match !== null) return { jobs: 0, bytes: 0 }
  let bytes = jobOverheadBytes + (version >= since.wideCharacters ? memoryOf(json) : Buffer.byteLength(json))
  if (version >= since.resultLimits) bytes += namesBytes(added)
  if (isPlain(added)) return { jobs: 1, bytes }
  const details = detailsOf(added, 0)
  return isTooLarge(details.meta) ? 'meta-too-large' : { jobs: 1, bytes: bytes + detailsBytes(details) }
}

/** Maximum length of a job id that the store generates. */
const generatedIdBytes = 30

/**
 * Upper bound for the bytes of a job's id and group, and of the details that record when it was added. See `countJob`.
 */
export function namesBytes({ id, group, numbered, delayMs, atMs }: Added): number {
  const bytes = (id === undefined ? generatedIdBytes : memoryOf(id)) + (group === undefined ? 0 : memoryOf(group))
  if (id === undefined && !numbered) return bytes
  const mayNeedTime = id === undefined || delayMs !== undefined || atMs !== undefined
  return bytes + detailsOverheadBytes * (Number(group !== undefined) + Number(mayNeedTime))
}

/**
 * Adds a job, or returns the id of the existing job that it duplicates. `isNamed` says that a client chose the id,
 * which may then stay reserved after the job is gone. It is false for a schedule's job. `jsonBytes` saves measuring
 * the data, if the caller knows its size.
 */
export function addJob(
  queues: Queues,
  given: Added,
  version: number,
  now: Now,
  { isNamed = given.id !== undefined, jsonBytes }: { isNamed?: boolean; jsonBytes?: number | undefined } = {},
): AddResult {
  let added = asKnown(given, version)
  const queue = queues.change(added.queue)
  const match = matchOf(queues, added)
  if (match !== null) {
    if (match.replaced !== undefined) replace(queues, match.replaced, { added, version, now })
    return { id: match.id, existed: true }
  }
  if (added.numbered && added.id === undefined) added = { ...added, id: queue.nextNumber() }
  deleteRemains(queue, added)
  const { group = null, priority = 0, json, unique } = added
  const sequence = ++queues.sequence
  // A generated id includes the time, because sequence numbers repeat after a backup was restored.
  let id = added.id ?? [now.timestampMs, sequence].join('-')
  while (queue.jobs.getStored(id) !== undefined || queue.keptIds.stateOf(id) !== undefined)
    id = [now.timestampMs, ++queues.sequence].join('-')
  const dueMs = Math.min(dueMsOf(added, now), now.timestampMs + (added.maxDelayMs ?? Number.POSITIVE_INFINITY))
  const atMs = dueMs > now.timestampMs ? dueMs : (expiresFromMs(added, queue.settings, now) ?? dueMs)
  const state = atMs > now.timestampMs ? 'delayed' : 'waiting'
  // Store the time of adding only if `addedMsOf` cannot derive it. That function reads the time from a generated id, or
  // from the `atMs` of a waiting job whose id the client chose.
  const needsTime = added.id !== undefined && (atMs !== now.timestampMs || !isNamed) && version >= since.jobDetails
  let details = noDetails
  if (needsTime || !isPlain(added)) {
    const isAway = unique !== undefined && queue.jobs.uniqueKeys.isHeld(unique)
    details = detailsOf(
      added,
      adopt(queues, added, id),
      added.id === undefined ? undefined : now.timestampMs,
      isAway || undefined,
    )
    const { parent } = details
    if (parent !== undefined && version >= since.roomRules)
      details = withRoot(details, queues.get(parent.queue)?.jobs.get(parent.id))
  }
  queue.totals.added++
  const job = { id, isNamed, sequence, group, priority, state, atMs, runs: noRuns, json, details } as const
  if (jsonBytes !== undefined) noteUtf8Bytes(job, json, jsonBytes)
  queue.life.add(
    hasSignals(details.meta)
      ? jobWith(job, { state: 'blocked', atMs: now.timestampMs, details: blockedWith(details, awaitingWith(added)) })
      : jobWith(job),
  )
  return { id, existed: false }
}

/**
 * Finds the existing job that the add matches by id, parent or unique key. Returns null when the add makes a new job.
 */
function matchOf(queues: Queues, { queue: name, id, parent, unique, replace }: Added): Match | null {
  const queue = queues.get(name)
  if (id !== undefined && queue?.usesId(id)) return { id }
  if (parent !== undefined) {
    const family = queues.get(parent.queue)?.jobs.get(parent.id)?.details.family
    return (family === undefined ? undefined : queues.families.linkAt({ ...parent, family })) ?? null
  }
  const job = unique === undefined ? undefined : queue?.jobs.uniqueKeys.unstartedOf(unique)
  if (job === undefined || queue?.jobs.isDeleted(job)) return null
  return replace ? { id: job.id, replaced: job } : { id: job.id }
}

/** Returns the bytes by which an add with `replace` makes the existing job grow, or why the add is refused. */
function growthOfReplace(job: Job, added: Added, version: number): Growth | RefusalCode {
  const details = replacedDetails(job, added, version)
  if (isTooLarge(details.meta)) return 'meta-too-large'
  const bytes = memoryOf(added.json) - jsonMemoryOf(job) + detailsBytes(details) - detailsBytes(job.details)
  return { jobs: 0, bytes }
}

/**
 * Applies an add with `replace` (debounce): the existing job gets the new data, due time and options, and waits again.
 * It keeps its id, its signals and its messages. Before `since.replacingOptions`, it gets only the data and the due
 * time.
 */
function replace(queues: Queues, job: Job, { added, version, now }: { added: Added; version: number; now: Now }): void {
  const { life, settings } = queues.change(added.queue)
  const { timestampMs } = now
  const latestMs = (addedMsOf(job) ?? timestampMs) + (added.maxDelayMs ?? Number.POSITIVE_INFINITY)
  const dueMs = Math.min(dueMsOf(added, now), latestMs)
  const { group = job.group, priority = job.priority } = version >= since.replacingOptions ? added : job
  // A job that changes its group gets a new sequence number, because a later job of the new group may be running.
  const sequence = group === job.group ? job.sequence : ++queues.sequence
  const edit = { json: added.json, group, priority, sequence, details: replacedDetails(job, added, version) }
  const fromMs = expiresFromMs({ ...added, settings: edit.details.settings }, settings, now)
  const getsSignal = (edit.details.meta?.signals ?? 0) > (job.details.meta?.signals ?? 0)
  if (job.state === 'blocked' || getsSignal) life.awaitSignals(job, { atMs: dueMs }, edit)
  else if (dueMs > timestampMs) life.reschedule(job, dueMs, edit)
  // A job that is due keeps the time since which it waits. With `expires`, the time restarts, so the new data does not
  // expire early.
  else life.reschedule(job, fromMs ?? Math.min(job.atMs, timestampMs), edit)
}

/** Returns the existing job's details (name, settings, meta) as an add with `replace` leaves them. */
export function replacedDetails({ group, details }: Job, added: Added, version: number): Details {
  const edits = (details.edits ?? 0) + 1
  if (version < since.replacingOptions) return { ...details, edits }
  const given = detailsOf(added, null)
  const settings = Object.entries(given.settings ?? {}).filter(([, value]) => value !== undefined)
  return {
    ...details,
    edits,
    name: given.name ?? details.name,
    // `copySettings` fixes the order of the fields. Otherwise a node that has loaded a snapshot would write this job
    // differently into its next snapshot.
    settings: details.settings
      ? copySettings({ ...details.settings, ...Object.fromEntries(settings) })
      : given.settings,
    // A job in a group cannot move to the front or back of the queue, because the jobs of a group keep their order.
    place: (added.group ?? group) === null ? (given.place ?? details.place) : undefined,
    meta: added.meta === undefined ? details.meta : replacedWith(details.meta, given.meta, version),
  }
}

/** Deletes jobs that readers already treat as deleted, but that still occupy the new job's id or unique key. */
function deleteRemains({ jobs, life, isBeingDeleted }: Queue, { id, unique }: Added): void {
  const old = id === undefined ? undefined : jobs.getStored(id)
  if (old !== undefined) life.delete(old)
  if (unique === undefined || !isBeingDeleted) return
  for (const job of [jobs.uniqueKeys.holderOf(unique), jobs.uniqueKeys.unstartedOf(unique)])
    if (job !== undefined && jobs.isDeleted(job)) life.delete(job)
}

/**
 * Links a new child job to its parent, and returns the number of the parent's family of jobs. Null when the job has no
 * parent, or an earlier change has ended the parent.
 */
function adopt(queues: Queues, added: Added, id: string): number | null {
  if (added.parent === undefined) return null
  const { queue: name, step, position } = added.parent
  const parent = queues.get(name)?.jobs.get(added.parent.id)
  if (parent === undefined || parent.state === 'done' || parent.state === 'cancelled') return null
  const queue = queues.change(name)
  const family = queue.familyOf(parent)
  if (family !== parent.details.family) queue.life.edit(parent, { details: { ...parent.details, family } })
  queues.families.link({ family, step, position, queue: added.queue, id })
  return family
}
