// Checks the jobs that the production store has started in one entry: the limits, their order, and their workers. It
// cannot see the order within the entry, so each check holds for any.

import type { Job as StoredJob } from '../../../../src/server/store/jobs/job.ts'
import { isTooLate } from './expiry.ts'
import { hasBegun, isSuspect, type Job, type Run, rankOf } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { endWaits } from './waits.ts'

/** After a failure, a slot of the worker rests for at most this long. */
const restMs = 1000

/** `seen` of each job must be that of the current entry. */
export function start(queue: ModelQueue, job: Job): void {
  const { isFair, sessions, now, room } = queue.around
  const { index, clusterTimeMs, timestampMs } = now
  const { paused, concurrency, rate, groupConcurrency } = queue.settings
  const { token, session: given } = (job.seen as StoredJob).runs
  const session = given ?? ''
  queue.demand(!isTooLate(queue, job), 'a job does not start after it has expired', job)
  endWaits(queue, job)
  const { id, group, unique, json, meta } = job
  if (unique !== undefined) {
    const rivals = queue.open.filter((other) => other !== job && other.unique === unique && other.hasStarted)
    const isAlone = rivals.length === 0 && !queue.places.some(({ run }) => run.unique === unique)
    queue.demand(isAlone, 'two jobs with one unique key never run together', job)
  }
  const isAlone = groupConcurrency === 1
  const isOfLead = room.mayBeShort && room.isOfLead(job)
  const passesHeld = room.mayBeShort && hasBegun(job)
  const run = { id, token, session, group, unique, json, meta, isFair, isAlone, isOfLead, refusedMs: null, end: null }
  Object.assign(job, { state: 'running', run, sinceMs: clusterTimeMs, attempts: job.attempts + 1, hasStarted: true })
  queue.started.set(`${id} ${token}`, run)
  queue.startsMs = [...queue.startsMs.filter((atMs) => clusterTimeMs - atMs < (rate?.perMs ?? 0)), clusterTimeMs]
  queue.demand(token === index, 'a job has one valid token', job)
  queue.demand(!paused && clusterTimeMs >= queue.pausedUntilMs, 'a paused queue starts nothing', job)
  queue.demand(job.dueMs <= timestampMs, 'no job starts early', job)
  const isAhead = (other: Job) =>
    !passesHeld ||
    (hasBegun(other) &&
      !queue.places.some(({ run }) => run.id === other.id && run.isEvicted) &&
      (!isOfLead || room.mustFollow(job, other) || other.seen?.state === 'delayed'))
  queue.demand(leadsGroup(queue, job, isAhead), 'groups run in order', job)
  queue.demand(!isPlaceTaken(queue, job), 'a place is free when its holder has stopped', job)
  queue.demand(sessions.get(session)?.isSilent !== true, 'a silent session gets no job', job)
  const running = queue.runningOn(session)
  if (running.filter((each) => each.run?.token === index).length > queue.takes.creditOf(session))
    limit(queue, 'slots', running.length, queue.slots.get(session) ?? 0, job)
  const taken = queue.where(({ run }) => run !== null).length + queue.places.length
  if (concurrency !== null) limit(queue, 'concurrency', taken, concurrency, job)
  if (rate !== null) limit(queue, 'rate', queue.startsMs.length, rate.jobs, job)
  if (group !== null) startInGroup(queue, job, group)
}

function startInGroup(queue: ModelQueue, job: Job, group: string): void {
  const { index, clusterTimeMs } = queue.around.now
  const { groupConcurrency, groupRate } = queue.settings
  const taken = takenIn(queue, group)
  if (groupConcurrency > 1) limit(queue, 'groupConcurrency', taken, groupConcurrency, job)
  else queue.demand(taken === 1, 'groups run in order', job)
  const starts = queue.groupStarts.get(group) ?? []
  queue.groupStarts.set(group, starts)
  starts.push({ index, clusterTimeMs })
  if (groupRate !== null)
    limit(queue, 'groupRate', recentStarts(queue, group, queue.groupRateIndex), groupRate.jobs, job)
}

type Limit = 'slots' | 'concurrency' | 'rate' | 'groupConcurrency' | 'groupRate'

function limit(queue: ModelQueue, name: Limit, used: number, most: number, job: Job): void {
  queue.demand(used <= most, `the limit of ${name} holds`, job)
  if (used === most) queue.findings.reached(`${name} used up`)
}

/** `ready` are the jobs that have not started, although only a limit of the queue or a lack of credit held them. */
export function settleTakes(queue: ModelQueue, starting: readonly Job[], ready: readonly Job[]): void {
  const { now, sessions } = queue.around
  const { paused, concurrency, rate } = queue.settings
  const started = new Map<string, Set<string>>()
  for (const { id, run } of starting as readonly (Job & { run: Run })[])
    started.set(run.session, (started.get(run.session) ?? new Set<string>()).add(id))
  const taken = queue.where(({ run }) => run !== null).length + queue.places.length
  const hasRoom = !paused && taken < (concurrency ?? taken + 1)
  const oldestStartMs = rate === null ? undefined : queue.startsMs.at(-rate.jobs)
  const byRateMs = oldestStartMs === undefined ? 0 : oldestStartMs + (rate?.perMs ?? 0)
  const dueMs = queue.open.flatMap(({ seen }) => (seen?.state === 'delayed' ? seen.atMs : []))
  queue.takes.settle(started, {
    couldStart: (session) => ready.length > 0 && hasRoom && !sessions.get(session)?.isSilent,
    limitedForMs: Math.max(byRateMs, queue.pausedUntilMs) - now.clusterTimeMs,
    mayBeLimited: rate !== null || queue.pausedUntilMs > now.clusterTimeMs,
    dueInMs: paused || dueMs.length === 0 ? undefined : Math.min(...dueMs) - now.timestampMs,
  })
}

/** Compares the jobs that have just started with those that could have started instead. */
export function checkOrder(queue: ModelQueue, starting: readonly Job[], ready: readonly Job[]): void {
  const { turns, settings } = queue
  const served = new Set(starting.map(({ group }) => group))
  // The start of its group may have made a job ready only after the other starts.
  const passed = ready.filter(({ group }) => group === null || !served.has(group))
  const turn = queue.nextPlace()
  // The jobs of one group start in the order of their places. After a retry, that is not the order of adding.
  for (const job of starting.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    for (const left of passed) {
      // Held jobs take turns with the others.
      if ((job.hold ?? left.hold) !== undefined) continue
      queue.demand(left.priority <= job.priority, 'higher priorities start first', left)
      if (left.priority < job.priority) continue
      if (job.front !== undefined && left.place < job.place)
        queue.findings.reached('job passed older ones from the front')
      if (!settings.fair || left.group === job.group)
        queue.demand(rankOf(job) < rankOf(left), 'older jobs start first', left)
      else if (!served.has(left.group)) {
        const waitsSince = Math.max(left.place, left.placeAfterTurns ?? 0, turns.get(left.group) ?? 0)
        queue.demand((turns.get(job.group) ?? 0) <= waitsSince, 'every group gets its turn', left)
        if (left.place < job.place) queue.findings.reached('group passed an older job in its turn')
      }
    }
    if (settings.fair) turns.set(job.group, turn)
  }
}

/** Whether nothing but a slot or a limit of the queue can keep this waiting job from starting. */
export function isReady(queue: ModelQueue, job: Job): boolean {
  const { groupConcurrency, groupRate } = queue.settings
  const { group } = job
  if (!leadsGroup(queue, job)) queue.findings.reached('job waited for its group')
  else if (isPlaceTaken(queue, job)) queue.findings.reached('job waited for a handler to stop')
  else if (queue.around.isFair && isSuspect(job)) queue.findings.reached('job that was lost twice waited')
  else if (group === null) return true
  // The store may still count the starts from before a change of the rate.
  else return takenIn(queue, group) < groupConcurrency && recentStarts(queue, group, 0) < (groupRate?.jobs ?? 1)
  return false
}

/** Compares the worker of a job that has just started with the workers that certainly still have a free slot. */
export function checkWorker(queue: ModelQueue, job: Job): void {
  const { now, sessions } = queue.around
  const failuresOn = (worker: string) =>
    job.history.filter(({ session, outcome }) => session === worker && ['failed', 'timed-out'].includes(outcome)).length
  const failures = failuresOn((job.run as Run).session)
  for (const [other, slots] of queue.slots) {
    const mayRest = now.clusterTimeMs - (queue.failedMs.get(other) ?? -restMs) < restMs
    if (mayRest || queue.runningOn(other).length >= slots) continue
    if (sessions.get(other)?.isSilent) queue.findings.reached('silent session passed over')
    // A job that was lost twice also avoids the sessions that run such a job of another queue.
    else if (!isSuspect(job) && !queue.hasHeld) {
      if (failuresOn(other) > failures) queue.findings.reached('retry avoided the worker that failed it')
      queue.demand(failuresOn(other) >= failures, 'a retry prefers a worker that has not failed it', job)
    }
  }
}

/** If a group runs one job at a time, every earlier job in it comes first. Otherwise only those that wait do. */
function leadsGroup(queue: ModelQueue, { group, place }: Job, isAhead = (_: Job) => true): boolean {
  if (group === null) return true
  const earlier = queue.where((job) => job.group === group && job.place < place && job.away === null && isAhead(job))
  if (queue.settings.groupConcurrency > 1) return !earlier.some(({ seen }) => seen?.state === 'waiting')
  return !earlier.some(({ state }) => state === 'queued' || state === 'running')
}

function isPlaceTaken({ places, settings }: ModelQueue, { id, group }: Job): boolean {
  return places.some(
    ({ run }) => run.id === id || (group !== null && run.group === group && settings.groupConcurrency === 1),
  )
}

function takenIn(queue: ModelQueue, group: string): number {
  return (
    queue.where(({ run }) => run?.group === group).length + queue.places.filter(({ run }) => run.group === group).length
  )
}

/** The starts of the group within the period of its rate, from this entry on. */
function recentStarts({ groupStarts, settings, around }: ModelQueue, group: string, fromIndex: number): number {
  const afterMs = around.now.clusterTimeMs - (settings.groupRate?.perMs ?? 0)
  const starts = groupStarts.get(group) ?? []
  return (
    starts.length -
    1 -
    starts.findLastIndex(({ index, clusterTimeMs }) => index < fromIndex || clusterTimeMs <= afterMs)
  )
}
