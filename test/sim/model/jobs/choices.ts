// What the production store has done by its own choice in one entry: time-outs, expiry, deletions, returns to a
// group, and starts. The model checks that each choice is allowed, and follows it. After that, all jobs must be equal.

import type { Job as StoredJob } from '../../../../src/server/store/jobs/job.ts'
import type { Queue as StoredQueue } from '../../../../src/server/store/jobs/queue.ts'
import { nameBytes } from '../texts.ts'
import { followExpiry } from './expiry.ts'
import type { ModelFamilies } from './families.ts'
import { isOpen, isSuspect, type Job, type Run, type Wait } from './job.ts'
import { hourMs, type ModelQueue } from './queue.ts'
import { isMessage } from './records.ts'
import type { ModelRoom } from './room.ts'
import { checkOrder, checkWorker, isReady, settleTakes, start } from './starts.ts'
import { onceRule, unreadQueues } from './unread.ts'

export interface Occasion {
  readonly families: ModelFamilies
  readonly room: ModelRoom
  /** The entry is a sweep, so the store has done all that is due. */
  readonly isSweep: boolean
  /** Room was short at the last sweep, so results may be deleted early. */
  readonly isCrowded: boolean
  versionOf(job: StoredJob): string
}

const readResultMs = 1000

/** Call it for all queues before `followStarts`, because the deletion of a parent dooms its children. */
export function followEnds(queue: ModelQueue, stored: StoredQueue | undefined, occasion: Occasion): void {
  const { clusterTimeMs } = queue.around.now
  queue.wasStored = stored !== undefined
  if (queue.places.length > 0) {
    const isKept = ({ id, token }: Run) => !occasion.isSweep && stored?.jobs.stopping.get(id)?.token === token
    queue.places = queue.places.filter(({ run, untilMs }) => untilMs > clusterTimeMs || isKept(run))
  }
  for (const job of queue.jobs.values()) {
    const found = stored?.jobs.get(job.id)
    const { seen } = job
    job.seen = found ?? null
    const evicted = stored?.jobs.stopping.evicted
    if (evicted?.id === job.id && evicted.token === job.run?.token) occasion.room.evict(queue, job)
    else if (job.run !== null) followRun(queue, job)
    else followExpiry(queue, job, occasion.isSweep)
    if (
      found !== undefined &&
      seen !== null &&
      (['json', 'state', 'priority'] as const).some((field) => seen[field] !== found[field])
    )
      queue.demand(occasion.versionOf(seen) !== occasion.versionOf(found), 'a changed job has a new version', job)
  }
  for (const job of queue.jobs.values())
    if (job.seen === null || (job.seen.state === 'cancelled' && job.state === 'failed')) drop(queue, job, occasion)
  queue.keptIds.follow((id) => stored?.keptIds.stateOf(id))
}

function followRun(queue: ModelQueue, job: Job): void {
  const { now, runsCountFromMs } = queue.around
  const ownMs = job.settings?.maxRunMs
  const isOverdue = now.clusterTimeMs - job.sinceMs >= (ownMs ?? queue.settings.maxRunMs)
  // The queue's time begins again after refusals. A job's own time only waits until its worker could resend.
  const isExcused = now.clusterTimeMs - runsCountFromMs < (ownMs === undefined ? queue.settings.maxRunMs : 0)
  if (isOverdue && isExcused) queue.findings.reached('maxRun did not count')
  if (job.seen?.runs.token === job.run?.token) return
  queue.demand(isOverdue, 'a worker keeps its job', job)
  queue.demand(!isExcused, 'maxRun does not count while finishes may be refused', job)
  if (ownMs !== undefined) queue.findings.reached('own maxRun used up')
  queue.endAttempt(job, 'timed-out', queue.backoffOf(job))
}

function drop(queue: ModelQueue, job: Job, { isCrowded }: Occasion): void {
  queue.demand(!job.isPinned, 'a child stays until its parent has ended', job)
  queue.demand(mayDrop(queue, job, isCrowded), 'no job is lost', job)
  if (queue.around.isFair && job.isNamed && !queue.settings.wholeJobs)
    queue.keptIds.keep(job.id, job.state, job.sinceMs, job.settings?.keepMs)
  if (job.seen === null) queue.erase(job)
  else queue.cancel(job)
}

function mayDrop(queue: ModelQueue, job: Job, isCrowded: boolean): boolean {
  const { keepResultsMs, maxResults, maxFailed } = queue.settings
  const { isFair, now } = queue.around
  const ageMs = now.clusterTimeMs - job.sinceMs
  const losesId = job.seen === null
  if (isOpen(job)) return false
  // Earlier versions keep a chosen id by keeping its job. A failed one becomes a cancelled one for that.
  if (isFair ? !losesId || ageMs < readResultMs : job.isNamed && losesId && ageMs < 24 * hourMs) return false
  if (job.state === 'failed')
    return queue.where(({ state, isPinned }) => state === 'failed' && !isPinned).length > (maxFailed ?? Infinity)
  if ((isCrowded && ageMs >= readResultMs && !queue.retains(job)) || ageMs >= (job.settings?.keepMs ?? keepResultsMs))
    return true
  const isCounted = ({ state, isNamed, isPinned, settings }: Job) =>
    (state === 'done' || state === 'cancelled') && (isFair || !isNamed) && !isPinned && settings?.keepMs === undefined
  return isCounted(job) && queue.where(isCounted).length > (maxResults ?? Infinity)
}

/** Returns the sessions that have just got a job that was lost twice. */
export function followStarts(
  queue: ModelQueue,
  stored: StoredQueue | undefined,
  occasion: Occasion,
): readonly string[] {
  const doomed = queue.where(
    (job) => job.state === 'queued' && job.seen?.state === 'cancelled' && occasion.families.isDoomed(job),
  )
  for (const job of doomed) queue.cancel(job)
  queue.groupStartsBytes = 0
  for (const { name, startsMs } of stored?.jobs.groups.copy() ?? [])
    if (startsMs.length > 0) queue.groupStartsBytes += 352 + nameBytes(name, queue.around) + 16 * startsMs.length
  followWishes(queue)
  followReturns(queue, occasion)
  const starting = queue.where(({ state, seen }) => state === 'queued' && seen?.state === 'running')
  occasion.room.checkStarts(queue, starting)
  for (const job of starting) start(queue, job)
  for (const job of queue.jobs.values()) compare(queue, job, stored as StoredQueue, occasion)
  if ((stored?.jobs.size ?? 0) !== queue.jobs.size)
    queue.findings.violated(
      unreadQueues.includes(queue.name) ? onceRule : 'a deleted job is gone',
      `${queue.name} has ${stored?.jobs.size} jobs, not ${queue.jobs.size}`,
    )
  if ((stored?.workers.takers ?? 0) !== queue.takes.takers)
    queue.findings.violated('a session takes until it stops', `${queue.name} has ${stored?.workers.takers} takers`)
  if (starting.length === 0 && !queue.takes.isUsedInEntry) return []
  // The store decides when a pause ends, so its state says which jobs could have started. A doomed job may have been
  // ahead of them.
  const mayBeNew = ({ timedIndex, hasStarted }: Job) => timedIndex === queue.around.now.index && !hasStarted
  const waiting = queue.where(
    (job) => job.seen?.state === 'waiting' && job.away === null && !mayBeNew(job) && isReady(queue, job),
  )
  const mayStall = queue.open.some((job) => occasion.families.awaitsShelving(job))
  const ready = mayStall || occasion.room.mayChangeOrder(queue, starting) ? [] : waiting
  checkOrder(queue, starting, doomed.length === 0 ? ready : [])
  if (queue.settings.fair && stored !== undefined)
    for (const job of queue.where(mayBeNew))
      if (starting.some(({ group }) => turnOf(stored, group) < (job.seen?.sequence ?? 0)))
        job.placeAfterTurns = queue.nextPlace()
  if (!queue.around.isFair) return []
  settleTakes(queue, starting, ready)
  for (const job of starting) checkWorker(queue, job)
  return starting.filter((job) => isSuspect(job) && !job.run?.isOfLead).map(({ run }) => (run as Run).session)
}

/** The sequence number of the group's last start in the store. */
function turnOf({ jobs }: StoredQueue, group: string | null): number {
  if (group === null) return jobs.turnOfUngrouped
  return [...jobs.groups.copy()].find(({ name }) => name === group)?.turn ?? Number.POSITIVE_INFINITY
}

/** The store decides when a delayed job waits, and so when its wish is granted. */
function followWishes(queue: ModelQueue): void {
  for (const job of queue.where(({ wish, state }) => wish !== undefined && state === 'queued')) {
    if (job.seen?.state === 'delayed') continue
    if (job.wish === 'back') queue.findings.reached('job went to the back when it was due')
    queue.grant(job)
  }
  const fronts = queue.where(({ front }) => front === Number.POSITIVE_INFINITY)
  for (const job of fronts.sort((a, b) => Number(a.seen?.details.place) - Number(b.seen?.details.place)))
    job.front = queue.nextPlace()
  // A job that is added later in the entry comes after one that has gone to the back.
  for (const job of queue.isOrderOpen ? queue.where(({ place }) => place > queue.placedBefore) : [])
    job.place = Number.POSITIVE_INFINITY
  queue.isOrderOpen = false
}

function followReturns(queue: ModelQueue, { isSweep }: Occasion): void {
  const { timestampMs } = queue.around.now
  for (const job of queue.where(({ state, away }) => state === 'queued' && away !== null)) {
    const sleeps = job.away === 'sleeps'
    const mayReturn = sleeps ? job.dueMs <= timestampMs : !queue.isHeld(job.unique)
    if (!sleeps && queue.places.some(({ run }) => run.unique === job.unique))
      queue.findings.reached('successor waited for a handler to stop')
    if (job.seen?.details.isAway) queue.demand(!mayReturn || !isSweep, 'no job waits indefinitely', job)
    else {
      const rule = sleeps ? 'a job that sleeps leaves its group' : 'two jobs with one unique key never run together'
      queue.demand(mayReturn, rule, job)
      queue.findings.reached(sleeps ? 'sleep ended' : 'successor followed its holder')
      queue.rejoin(job, Number.POSITIVE_INFINITY)
    }
  }
  const returned = queue.where(({ place }) => place === Number.POSITIVE_INFINITY)
  for (const job of returned) {
    const isAhead = (id: string) => (queue.jobs.get(id)?.seen?.sequence ?? 0) < (job.seen?.sequence ?? job.place)
    queue.demand(job.ahead?.every(isAhead) ?? true, 'continued children keep their order in a group', job)
    job.ahead = undefined
  }
  for (const job of returned.sort((a, b) => (a.seen?.sequence ?? 0) - (b.seen?.sequence ?? 0)))
    job.place = queue.nextPlace()
  queue.placedBefore = queue.nextPlace()
}

function compare(queue: ModelQueue, job: Job, { jobs }: StoredQueue, { isCrowded }: Occasion): void {
  const { seen } = job
  if (seen === null) return
  const { state, atMs, json, priority, runs, details } = seen
  const isPausing =
    state === 'delayed' && job.attempts > 0 && (job.unrecorded ?? job.history.at(-1))?.outcome !== 'snoozed'
  job.isDelayed = state === 'delayed'
  job.pauseEndMs = isPausing ? atMs : null
  const isBlocked = job.state === 'blocked'
  const hasSignals = job.awaiting !== null || details.awaiting !== undefined
  const rule = hasSignals ? 'a job waits for exactly its signals' : 'a parent resumes once, after all its children'
  queue.demand(isBlocked === (state === 'blocked'), rule, job)
  queue.demand(!isBlocked || details.isAway === true, 'a blocked job leaves its group', job)
  const isSame = job.state === (state === 'waiting' || state === 'delayed' ? 'queued' : state) && job.json === json
  const hasSameRest = job.attempts === runs.attempts && job.priority === priority && job.name === details.name
  queue.demand(isSame && hasSameRest, 'jobs follow their commands', job)
  queue.demand(job.isWorkDone === details.isWorkDone, 'done work is known until its retry', job)
  if (state === 'delayed') queue.demand(job.dueMs <= atMs && atMs <= job.latestDueMs, 'a job is due at its time', job)
  compareRecords(queue, job, seen)
  const data = state === 'done' ? jobs.keptData.of(seen) : undefined
  const mayLoseData = isCrowded && !queue.settings.wholeJobs
  queue.demand(data === job.data || (data === undefined && mayLoseData), 'a done job keeps its data', job)
  job.data = data
}

function compareRecords(queue: ModelQueue, job: Job, { details: { meta, waits } }: StoredJob): void {
  const names = Object.keys(job.meta)
  const different = names.find((name) => meta?.entries.get(name) !== job.meta[name])
  const isOfMessage = different !== undefined && (isMessage(different) || /^(wait|any)!/.test(different))
  queue.demand(!isOfMessage, 'no message is lost or taken twice', job)
  queue.demand(different === undefined && names.length === (meta?.entries.size ?? 0), 'a job keeps its steps', job)
  const isSame = ({ kind, name, untilMs }: Wait, at: number) => {
    const found = waits?.open[at]
    return found?.kind === kind && found.name === name && found.untilMs === untilMs
  }
  queue.demand(job.waits.every(isSame) && job.waits.length === (waits?.open.length ?? 0), 'a wait keeps its time', job)
}
