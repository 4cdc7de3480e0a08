// Adds a job, unless one stands for it already: by its id, by its position among the children of its parent, or by its
// unique key.

import { since } from '../../../../src/common/cluster-version.ts'
import type { AddJob } from '../../../../src/server/store/commands/job-changes.ts'
import { jsonBytes, nameBytes } from '../texts.ts'
import { expiresMsOf } from './expiry.ts'
import type { ModelFamilies } from './families.ts'
import { bytesOf, type Extras, extraBytes, isOpen, type Job, patched, wishOf } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { isMessage } from './records.ts'
import { awaitingOf, signalsOf } from './signals.ts'

type Added = Omit<AddJob, 'op'>

export interface Growth {
  readonly jobs: number
  readonly bytes: number
}

export function growthOfAdd(queue: ModelQueue, families: ModelFamilies, added: Added): Growth {
  if (takenId(queue, families, added) !== undefined) return { jobs: 0, bytes: 0 }
  const bytes = jsonBytes(added.json, queue.around)
  const twin = unstartedTwin(queue, added)
  const ofName = (name?: string | null) =>
    queue.around.version >= since.resultLimits ? nameBytes(name ?? '', queue.around) : 0
  if (twin !== undefined) {
    const ofGroup = ofName(added.group ?? twin.group) - ofName(twin.group)
    const ofExtras = extraBytes(replacedExtras(twin, added)) - extraBytes(twin)
    const more = queue.around.version >= since.replacingOptions ? ofGroup + ofExtras : 0
    return { jobs: 0, bytes: added.replace ? bytes - jsonBytes(twin.json, queue.around) + more : 0 }
  }
  const { id, group, numbered, delayMs, atMs } = added
  const needs = [group !== undefined, id === undefined || (delayMs ?? atMs) !== undefined]
  const ofTimes = id === undefined && !numbered ? 0 : 128 * needs.filter(Boolean).length
  const unseen = queue.around.version >= since.resultLimits ? (id === undefined ? 30 : 0) + ofTimes : 0
  return { jobs: 1, bytes: 256 + bytes + ofName(id) + ofName(group) + unseen + extraBytes(extrasOf(added)) }
}

/** Gives the copy of a queue only as much of the job as the growth of a later change depends on. */
export function draftAdd(copy: ModelQueue, families: ModelFamilies, added: Added): void {
  if (takenId(copy, families, added) !== undefined) return
  const twin = unstartedTwin(copy, added)
  const { json, group = twin?.group ?? null } = added
  if (twin === undefined) {
    const id = added.id ?? (added.numbered ? nextNumber(copy, families) : `draft ${copy.jobs.size}`)
    const job: Partial<Job> = { ...extrasOf(added), id, json, group, state: 'queued', hasStarted: false, waits: [] }
    copy.jobs.set(id, job as Job)
  } else if (added.replace) copy.jobs.set(twin.id, { ...twin, ...replacedExtras(twin, added), json, group } as Job)
}

/** The limit of the queue that this growth would exceed. */
export function exceededLimit(queue: ModelQueue, { jobs, bytes }: Growth): 'maxWaiting' | 'maxBytes' | null {
  const { maxWaiting, maxBytes } = queue.settings
  if (maxWaiting !== null && jobs > 0 && queue.where(({ state }) => state === 'queued').length + jobs > maxWaiting)
    return 'maxWaiting'
  if (maxBytes === null || bytes <= 0) return null
  return queue.open.reduce((sum, job) => sum + bytesOf(job, queue.around), bytes) > maxBytes ? 'maxBytes' : null
}

/** `drawnId` is the id that the store has given to a job without one. The id of a schedule's job is not `isNamed`. */
export function add(
  queue: ModelQueue,
  families: ModelFamilies,
  added: Added,
  drawnId = '',
  isNamed = added.id !== undefined,
): { readonly id: string; readonly existed: boolean } {
  const { group = null, priority = 0, json, delayMs = 0, atMs = 0, unique, parent } = added
  const { findings } = queue
  const { timestampMs } = queue.around.now
  const taken = takenId(queue, families, added)
  if (taken !== undefined) {
    if (parent !== undefined) findings.reached('child added again')
    else if (queue.keptIds.has(taken)) findings.reached('kept id added again')
    return { id: taken, existed: true }
  }
  const twin = unstartedTwin(queue, added)
  const wantedMs = Math.max(atMs, timestampMs + delayMs)
  const dueMs = Math.min(wantedMs, (twin?.addedMs ?? timestampMs) + (added.maxDelayMs ?? Number.POSITIVE_INFINITY))
  if (twin !== undefined) {
    findings.reached(added.replace ? 'waiting job replaced' : 'add joined a waiting job')
    if (added.replace && dueMs < wantedMs) findings.reached('maxDelay ended a debounce')
    if (added.replace && queue.around.version >= since.replacingOptions) replaceOptions(queue, twin, added)
    if (added.replace && twin.state === 'blocked') Object.assign(twin, { json, awaiting: awaitingOf({ atMs: dueMs }) })
    else if (added.replace) {
      const dueSinceMs = dueSinceMsOf(queue, twin, { dueMs, atMs: added.atMs }, twin.dueSinceMs)
      queue.wait(twin, dueMs)
      Object.assign(twin, { json, dueSinceMs })
    }
    return { id: twin.id, existed: true }
  }
  const id = added.id ?? (added.numbered ? nextNumber(queue, families) : drawnId)
  const remains = added.id === undefined && !added.numbered ? undefined : queue.jobs.get(id)
  if (remains !== undefined) queue.erase(remains)
  const isSuccessor = unique !== undefined && queue.isHeld(unique)
  if (isSuccessor) findings.reached('successor added')
  const job: Job = {
    ...extrasOf(added),
    needsTime: isNamed || (queue.around.isFair && (added.id !== undefined || added.numbered === true)),
    queue: queue.name,
    id,
    isNamed,
    group,
    priority,
    json,
    addedMs: timestampMs,
    dueMs,
    latestDueMs: dueMs,
    state: 'queued',
    away: isSuccessor ? 'succeeds' : null,
    place: queue.nextPlace(),
    sinceMs: 0,
    attempts: 0,
    hasStarted: false,
    isPinned: parent !== undefined,
    failedStep: undefined,
    data: undefined,
    dueSinceMs: dueSinceMsOf(queue, added, { dueMs, atMs: added.atMs }, timestampMs),
    isDelayed: dueMs > timestampMs,
    hasExpired: false,
    timedIndex: 0,
    waits: [],
    nextOutcome: null,
    pauseEndMs: null,
    awaiting: null,
    run: null,
    history: [],
    seen: null,
  }
  if (signalsOf(job.meta).length > 0) Object.assign(job, { state: 'blocked', awaiting: awaitingOf(added) })
  queue.jobs.set(id, job)
  queue.grantIfDue(job)
  if (parent !== undefined) families.adopt(parent, job)
  return { id, existed: false }
}

/** With `expires`, new data gets the whole time, which counts from an `at` in the past. */
function dueSinceMsOf(
  queue: ModelQueue,
  job: Pick<Job, 'settings'>,
  { dueMs, atMs }: { readonly dueMs: number; readonly atMs: number | undefined },
  otherwiseMs: number,
): number {
  const { timestampMs } = queue.around.now
  if (dueMs > timestampMs) return dueMs
  return Math.min(expiresMsOf(queue, job) === null ? otherwiseMs : (atMs ?? timestampMs), timestampMs)
}

export function nextNumber(queue: ModelQueue, families: ModelFamilies): string {
  while (takenId(queue, families, { queue: queue.name, json: '', id: String(++queue.lastNumber) }) !== undefined)
    queue.findings.reached('number in use skipped')
  return String(queue.lastNumber)
}

function replaceOptions(queue: ModelQueue, twin: Job, added: Added): void {
  const { group = twin.group, priority = twin.priority } = added
  const extras = replacedExtras(twin, added)
  if (signalsOf(extras.meta).length > signalsOf(twin.meta).length) twin.state = 'blocked'
  if (group !== twin.group) {
    twin.place = queue.nextPlace()
    queue.findings.reached('replaced job changed its group')
  }
  if (added.meta !== undefined && Object.keys(twin.meta).some(isMessage))
    queue.findings.reached('message survived replace')
  Object.assign(twin, extras, { group, priority })
}

function replacedExtras(twin: Job, added: Added): Extras {
  const { name = twin.name, group = twin.group } = added
  const settings = (twin.settings ?? added.settings) && { ...twin.settings, ...added.settings }
  const names = [...signalsOf(twin.meta), ...Object.keys(twin.meta).filter(isMessage)]
  const received = Object.fromEntries(names.map((entry) => [entry, twin.meta[entry] as string]))
  const meta = added.meta === undefined ? twin.meta : { ...patched({}, added.meta), ...received }
  const place = group === null ? { wish: twin.wish, front: twin.front } : { wish: undefined, front: undefined }
  return { name, unique: twin.unique, settings, meta, ...place, ...wishOf(added, group) }
}

function extrasOf(added: Added): Extras {
  const { name, unique, settings, parent, meta, group = null } = added
  return { name, unique, settings, step: parent?.step, meta: patched({}, meta), ...wishOf(added, group) }
}

function takenId(queue: ModelQueue, families: ModelFamilies, { id, parent }: Added): string | undefined {
  if (parent !== undefined) return families.childAt(parent)?.id
  if (id === undefined) return undefined
  const job = queue.jobs.get(id)
  if (job === undefined) return queue.keptIds.has(id) ? id : undefined
  // With its own `keep`, a result frees its id after that time.
  const ageMs = queue.around.now.clusterTimeMs - job.sinceMs
  return isOpen(job) || job.state === 'failed' || ageMs < (job.settings?.keepMs ?? ageMs + 1) ? id : undefined
}

/** A job that has started may have read old data, so it cannot stand for a later add. */
function unstartedTwin(queue: ModelQueue, { unique }: Added): Job | undefined {
  return unique === undefined ? undefined : queue.open.find((job) => job.unique === unique && !job.hasStarted)
}
