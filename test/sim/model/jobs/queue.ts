// The jobs of one queue, and what commands do to them. The model carries out the commands itself. The production store
// chooses when jobs start, time out and are deleted: choices.ts checks each such choice, and then follows it.

import { since } from '../../../../src/common/cluster-version.ts'
import type { FinishJob } from '../../../../src/server/store/commands/job-changes.ts'
import type { Now } from '../../../../src/server/store/entry-context.ts'
import type { Attempt } from '../../../../src/server/store/jobs/job.ts'
import type { QueueSettings } from '../../../../src/server/store/jobs/settings.ts'
import type { Findings } from '../findings.ts'
import { type Counting, jsonBytes, nameBytes } from '../texts.ts'
import { bytesOf, extraBytes, isOpen, isSuspect, type Job, metaBytes, patched, type Run, wishOf } from './job.ts'
import { ModelKeptIds } from './kept-ids.ts'
import { withoutFailures } from './records.ts'
import { awaitingOf, followUpdate, signalsOf } from './signals.ts'
import { ModelTakes } from './takes.ts'
import { savesStep, see } from './unread.ts'
import { asPlainFinish, waitsAfter } from './waits.ts'

/** What a queue needs to know of the rest of the model. */
interface Surroundings extends Counting {
  readonly now: Now
  readonly sessions: ReadonlyMap<string, { readonly isSilent: boolean }>
  readonly version: number
  readonly room: {
    readonly isTight: boolean
    readonly isBeyondReserve: boolean
    readonly mayBeShort: boolean
    isOfLead(job: Job): boolean
    mustFollow(job: Job, earlier: Job): boolean
  }
  readonly maxBytes: number
  readonly isFull: boolean
  readonly isCrowded: boolean
  readonly runsCountFromMs: number
  readonly families: {
    has(parent: Job): boolean
    childrenOf(parent: Job, step: string): readonly Job[]
    found(parent: Job): void
    release(parent: Job): void
    retry(parent: Job, steps: readonly string[]): void
    shelve(parent: Job): void
    continue(parent: Job): void
    keepOutcome(child: Job): void
  }
  noteFailure(job: Job): void
  reportUnread(job: Job): void
}

/** The pause before the next attempt is at least the first of these, and at most the second. */
type Pause = readonly [leastMs: number, mostMs: number]

interface Start {
  readonly index: number
  readonly clusterTimeMs: number
}

export const hourMs = 3_600_000
/** How long a cancelled or timed-out attempt keeps its place, unless its worker reports that it has stopped. */
const placeMs = 10_000
const noPause: Pause = [0, 0]
const noPlace = { wish: undefined, front: undefined }

const initialSettings: QueueSettings = {
  attempts: 10,
  minBackoffMs: 1000,
  maxBackoffMs: hourMs,
  maxRunMs: hourMs,
  keepResultsMs: hourMs,
  // No history has enough jobs to reach the defaults that these two have had.
  maxResults: null,
  maxFailed: null,
  concurrency: null,
  rate: null,
  paused: false,
  keepData: 1000,
  fair: false,
  groupConcurrency: 1,
  groupRate: null,
  maxWaiting: null,
  maxBytes: null,
  expiresMs: null,
  onFailure: null,
  wholeJobs: false,
  onUnread: null,
}

export class ModelQueue {
  readonly name: string
  readonly findings: Findings
  readonly around: Surroundings
  readonly jobs = new Map<string, Job>()
  /** Slots by session. */
  readonly slots = new Map<string, number>()
  readonly takes: ModelTakes
  /** Every attempt that has started, by `id token`. */
  readonly started = new Map<string, Run>()
  /** The same attempts, in the order in which they have ended. */
  readonly ended: Run[] = []
  /** Cluster time of the last failure or time-out of each session. */
  readonly failedMs = new Map<string, number>()
  /** When each group last had its turn, counted like the places of jobs. Null stands for the jobs without a group. */
  readonly turns = new Map<string | null, number>()
  /** All starts of each group. Those from the entry `groupRateIndex` on count for the present rate. */
  readonly groupStarts = new Map<string, Start[]>()
  groupRateIndex = 0
  /** The production store chooses when it forgets the starts of a group, so this follows its records. */
  groupStartsBytes = 0
  /** Cluster times of the starts under the current rate. */
  startsMs: number[] = []
  /** Attempts that were taken from a worker whose handler may still run. */
  places: { readonly run: Run; readonly untilMs: number; readonly isLocked: boolean }[] = []
  keptIds: ModelKeptIds
  settings = initialSettings
  /** Whether the production store had the queue after the last entry. It forgets a queue that holds nothing. */
  wasStored = false
  /** The current entry deletes the queue. */
  isDeleted = false
  /** The id of the last numbered job. */
  lastNumber = 0
  /** Cluster time at which a timed pause ends. */
  pausedUntilMs = 0
  /** The last place from before the current entry, and whether the store chooses the order of the later ones. */
  placedBefore = 0
  /** Whether a worker has ever held one of its jobs. The store then avoids that worker for some jobs. */
  hasHeld = false
  isOrderOpen = false
  #lastPlace = 0

  constructor(name: string, findings: Findings, around: Surroundings) {
    this.name = name
    this.findings = findings
    this.around = around
    this.keptIds = new ModelKeptIds(findings, around.now)
    this.takes = new ModelTakes(findings)
  }

  /** The jobs that have not ended. */
  get open(): readonly Job[] {
    return this.where(isOpen)
  }

  get sizeBytes(): number {
    let bytes = this.keptIds.sizeBytes
    for (const job of this.jobs.values()) bytes += bytesOf(job, this.around)
    return bytes
  }

  /** What may outlast its job. It counts from cluster version 10 on. */
  get remainsBytes(): number {
    let bytes = this.groupStartsBytes
    for (const { run } of this.places)
      for (const name of [run.id, run.group, run.unique]) bytes += nameBytes(name ?? '', this.around)
    return bytes + 256 * this.places.length
  }

  where(test: (job: Job) => boolean): Job[] {
    const found: Job[] = []
    for (const job of this.jobs.values()) if (test(job)) found.push(job)
    return found
  }

  runningOn(session: string): Job[] {
    return this.where(({ run }) => run?.session === session)
  }

  /** The ids of the jobs that were lost twice, and that this session runs. */
  suspectsOf(session: string): readonly string[] {
    return this.runningOn(session).flatMap((job) => (isSuspect(job) ? job.id : []))
  }

  /** Whether a job with this unique key has started and not ended, or the handler of such a job may still run. */
  isHeld(key: string | undefined): boolean {
    const holders = this.where((job) => job.unique === key && job.hasStarted && isOpen(job))
    return holders.length > 0 || this.places.some(({ run }) => run.unique === key)
  }

  nextPlace(): number {
    return ++this.#lastPlace
  }

  demand(holds: boolean, invariant: string, job: Job): void {
    if (!holds) this.findings.violated(invariant, `${JSON.stringify(job)} with ${JSON.stringify(this.settings)}`)
  }

  // The whole queue

  configure(changed: object): void {
    const before = this.settings
    this.settings = { ...before, ...changed, ...(this.around.version < since.wholeJobs && { wholeJobs: false }) }
    if (this.settings.wholeJobs) this.keptIds = new ModelKeptIds(this.findings, this.around.now)
    const differs = (name: 'rate' | 'groupRate') => JSON.stringify(this.settings[name]) !== JSON.stringify(before[name])
    if (differs('rate')) this.startsMs = []
    if (differs('groupRate')) this.groupRateIndex = this.around.now.index
    if (!this.settings.fair) this.turns.clear()
    this.#trimData()
  }

  /** Its workers stay. */
  delete(): void {
    if (this.open.length > 0) this.findings.reached('queue deleted with open jobs')
    for (const job of this.jobs.values()) this.erase(job)
    this.keptIds = new ModelKeptIds(this.findings, this.around.now)
    this.configure(initialSettings)
    this.lastNumber = this.pausedUntilMs = 0
    this.isDeleted = false
  }

  /** `mayRun`: its process is not known to have stopped. */
  dismiss(session: string, isOrderly: boolean, mayRun: boolean): void {
    const lockMs = mayRun ? this.takes.lockMsOf(session) : 0
    this.slots.delete(session)
    this.takes.dismiss(session)
    this.places = this.places.filter(({ run, isLocked }) => run.session !== session || (mayRun && isLocked))
    for (const job of this.runningOn(session).sort((a, b) => (a.id < b.id ? -1 : 1))) {
      const run = job.run as Run
      if (lockMs > 0) {
        this.places.push({ run, untilMs: this.around.now.clusterTimeMs + lockMs, isLocked: true })
        this.findings.reached('lock outlasted its session')
      }
      // The first loss causes no pause. The store decides the pause after a later one.
      const mayPause = !isOrderly && job.history.some(({ outcome }) => outcome === 'lost')
      this.endAttempt(job, isOrderly ? 'released' : 'lost', mayPause ? [0, this.backoffOf(job)[1]] : noPause)
    }
  }

  /** Returns the number of jobs. Those whose pauses end first are the first. */
  endPauses(count: number): number {
    const pausing = this.where(({ pauseEndMs }) => pauseEndMs !== null)
    const jobs = pausing.sort((a, b) => (a.pauseEndMs ?? 0) - (b.pauseEndMs ?? 0) || a.place - b.place).slice(0, count)
    for (const job of jobs) this.wait(job, this.around.now.timestampMs)
    if (jobs.length > 0) this.findings.reached('pauses of a queue ended')
    return jobs.length
  }

  // One job

  /** A sleep ends when the job is due. */
  wait(job: Job, dueMs: number, latestDueMs = dueMs): void {
    const isDelayed = dueMs > this.around.now.timestampMs
    Object.assign(job, { state: 'queued', dueMs, latestDueMs, dueSinceMs: dueMs, isDelayed })
    if (job.away === 'sleeps' && !isDelayed) this.rejoin(job, this.nextPlace())
    this.grantIfDue(job)
  }

  /** A job that is due already, and stays so, keeps the time since which it is. */
  reschedule(job: Job, dueMs: number): void {
    const { state, isDelayed, dueSinceMs } = job
    this.wait(job, dueMs)
    if (state === 'queued' && !isDelayed && !job.isDelayed) job.dueSinceMs = dueSinceMs
  }

  grantIfDue(job: Job): void {
    if (job.state === 'queued' && job.latestDueMs <= this.around.now.timestampMs) this.grant(job)
  }

  /** The job goes where it has wished. The store chooses the order of those that do so in one entry. */
  grant(job: Job): void {
    if (job.wish === 'front') job.front = Number.POSITIVE_INFINITY
    if (job.wish === 'back') job.place = Number.POSITIVE_INFINITY
    this.isOrderOpen ||= job.wish === 'back'
    job.wish = undefined
  }

  /** The job returns to the end of its group. Without a group, it keeps its place. */
  rejoin(job: Job, place: number): void {
    job.away = null
    if (job.group !== null) job.place = place
  }

  /** A failed job must not return beside another job with its unique key, or beside the handler of one. */
  mayRetry({ id, unique }: Job): boolean {
    if (unique === undefined) return true
    const isInUse =
      this.open.some((job) => job.unique === unique) ||
      this.places.some(({ run }) => run.unique === unique && run.id !== id)
    if (isInUse) this.findings.reached('retry refused for its unique key')
    return !isInUse
  }

  retry(job: Job, place = this.nextPlace()): void {
    const { failedStep, undoneSteps = [] } = job
    const steps = failedStep === undefined ? [] : [failedStep, ...undoneSteps]
    this.around.families.keepOutcome(job)
    Object.assign(job, { place, attempts: 0, failedStep: undefined, isWorkDone: undefined })
    this.findings.reached('job retried by hand')
    const { version, families, now } = this.around
    families.continue(job)
    if (`step!${failedStep}` in job.meta) this.findings.reached('failed step tried again')
    if (version >= since.failedSteps) job.meta = withoutFailures(job.meta, steps)
    if (steps.every((step) => version >= since.failedSteps && families.childrenOf(job, step).length === 0))
      this.wait(job, now.timestampMs)
    else {
      job.state = 'blocked'
      families.retry(job, steps)
    }
  }

  cancel(job: Job): void {
    const isFirstRun = job.hold === undefined && ['snoozed', 'blocked'].includes(job.history.at(-1)?.outcome ?? '')
    if (job.run !== null && isFirstRun && !('path!' in job.meta)) see(job)
    if (job.run !== null) this.endAttempt(job, 'cancelled', null)
    Object.assign(job, { state: 'cancelled', json: 'null', sinceMs: this.around.now.clusterTimeMs }, noPlace)
    if (job.shelvedAs !== undefined) this.findings.reached('shelved child cancelled for good')
    job.hold = job.shelvedAs = undefined
    this.around.reportUnread(job)
  }

  shelve(job: Job): void {
    const shelvedAs = job.state === 'blocked' ? 'blocked' : 'queued'
    this.findings.reached(job.run === null ? 'child shelved' : 'running child shelved')
    if (job.run !== null) {
      this.endAttempt(job, 'cancelled', null)
      job.attempts--
      job.dueMs = job.latestDueMs = 0
    }
    Object.assign(job, { state: 'cancelled', shelvedAs, hold: undefined }, noPlace)
    this.around.families.shelve(job)
  }

  continue(job: Job, place: number): void {
    const { timestampMs } = this.around.now
    this.findings.reached('shelved child continued')
    if (job.shelvedAs === 'blocked') {
      job.state = 'blocked'
      if (job.awaiting !== null) followUpdate(this, job, { op: 'update-job', queue: job.queue, id: job.id })
    } else if (job.nextOutcome !== null) this.wait(job, job.dueSinceMs)
    else this.wait(job, Math.max(job.dueMs, timestampMs), Math.max(job.latestDueMs, timestampMs))
    Object.assign(job, { place, shelvedAs: undefined })
    this.around.families.continue(job)
  }

  erase(job: Job): void {
    if (job.run !== null) this.cancel(job)
    this.around.families.keepOutcome(job)
    if (job.shelvedAs !== undefined || (job.state !== 'done' && job.state !== 'cancelled'))
      this.around.reportUnread(job)
    job.state = 'gone'
    job.shelvedAs = undefined
    this.jobs.delete(job.id)
  }

  /** Cancels an open job, and deletes one that has ended. Returns whether the id was in use. */
  remove(id: string): boolean {
    const job = this.jobs.get(id)
    if (job === undefined) return this.keptIds.delete(id)
    if (isOpen(job)) this.cancel(job)
    else this.erase(job)
    return true
  }

  // The end of an attempt

  refusalOf({ id, token, outcome }: FinishJob): 'job-finished' | 'job-passed-on' | null {
    const job = this.jobs.get(id)
    if (job?.run?.token === token) return null
    const isRepeat = [...(job?.history ?? []), job?.run ? undefined : job?.unrecorded].some(
      (ended) => ended?.token === token && ended.outcome === outcome,
    )
    this.findings.reached(isRepeat ? 'finish repeated' : 'stale finish refused')
    return isRepeat ? 'job-finished' : 'job-passed-on'
  }

  /** A job that is done will soon leave the store, so only its result counts. */
  growthOf(finish: FinishJob): number {
    const { id, outcome, json = '', meta, deletes } = finish
    const { around } = this
    const job = this.jobs.get(id) as Job
    const growth = metaBytes(patched(job.meta, meta)) - metaBytes(job.meta)
    const waiter = around.version >= since.resultLimits ? { ...job, meta: patched(job.meta, meta) } : job
    const waits = waitsAfter(waiter, finish, around.now.timestampMs)
    if (waits !== null) return growth + extraBytes({ ...job, waits }) - extraBytes(job)
    if (!around.isFair || outcome !== 'done') return growth
    const freed = jsonBytes(job.json, around) + (!deletes && this.retains(job) ? 0 : 256)
    return (deletes && !job.isPinned ? 0 : growth + jsonBytes(json, around)) - freed
  }

  /** Whether the job or the queue has asked for a retention that also holds in a crowded store. */
  retains({ settings: own }: Job): boolean {
    if (this.around.version < since.chosenRetention || this.settings.wholeJobs) return false
    return own?.keepMs === undefined ? this.settings.keepResultsMs > hourMs : own.keepMs > 1000
  }

  /** Whether a very full store leaves out the attempt with which this job ends. */
  #omitsLast(job: Job, outcome: Attempt['outcome'], isUnknown: boolean): boolean {
    const { version, maxBytes, room } = this.around
    if (outcome === 'cancelled') return false
    if (job.isPinned || outcome === 'done') return job.isPinned || this.retains(job)
    if (version < since.keptFailures) return false
    const failed = this.where(({ state }) => state === 'failed')
    const failedBytes = failed.reduce((sum, other) => sum + bytesOf(other, this.around), 0)
    return isUnknown || room.isBeyondReserve || 16 * failedBytes > maxBytes
  }

  /** A finish shows that its handler has stopped, even if it is refused. */
  freePlace({ id, token }: FinishJob): void {
    const run = this.started.get(`${id} ${token}`)
    if (this.places.some((place) => place.run === run)) this.findings.reached('place freed by its worker')
    this.places = this.places.filter((place) => place.run !== run)
  }

  finish(finish: FinishJob): void {
    const { families, now } = this.around
    const job = this.jobs.get(finish.id) as Job
    const waits = waitsAfter(job, finish, now.timestampMs)
    if (waits?.some(({ kind }) => kind === 'children')) families.found(job)
    this.#finish(job, waits === null ? finish : asPlainFinish(finish, waits, now.timestampMs))
    if (waits !== null) Object.assign(job, { waits, nextOutcome: finish.nextOutcome ?? 0 })
  }

  #finish(job: Job, finish: FinishJob): void {
    const { outcome, json = 'null', retryInMs, leavesGroup, failedStep, meta } = finish
    const { around } = this
    const hasRoom = this.settings.wholeJobs || !around.isCrowded
    const keepsData = outcome === 'done' && around.isFair && hasRoom
    const hasSignals = signalsOf(patched(job.meta, meta)).length > 0
    if (outcome === 'failed' && (around.version >= since.failedSteps || around.families.has(job)))
      job.failedStep = failedStep
    if (outcome === 'failed' && around.version >= since.otherFailedSteps)
      job.undoneSteps = Object.keys(patched(job.meta, meta))
        .flatMap((name) => (name.startsWith('kids!') ? name.slice('kids!'.length) : []))
        .filter((step) => new Map(meta).get(`step!${step}`) === null)
    if (outcome === 'snoozed' && leavesGroup) {
      if (around.version >= since.signalsInSleep && hasSignals)
        job.awaiting = awaitingOf({ atMs: around.now.timestampMs + (retryInMs ?? 0) })
      else job.away = 'sleeps'
    }
    if (outcome === 'blocked' && hasSignals) {
      job.awaiting = { delayMs: 0, atMs: 0, forChildren: around.families.has(job) }
      this.findings.reached('attempt ended to wait for a signal')
    } else if (outcome === 'blocked') around.families.found(job)
    const asked: Pause | null = retryInMs === null ? null : [retryInMs ?? 0, retryInMs ?? 0]
    const ordinary = outcome === 'failed' && retryInMs === undefined ? this.backoffOf(job) : asked
    const pause: Pause | null = outcome === 'lost' ? [0, this.backoffOf(job)[1]] : ordinary
    if (finish.isWorkDone && around.version >= since.workDone) {
      job.isWorkDone = true
      this.findings.reached('job failed after its work was done')
    }
    this.endAttempt(job, outcome, job.failedStep === undefined && !job.isWorkDone ? pause : null, finish)
    if (finish.resetsAttempts && around.version >= since.resetAttempts) {
      if (job.attempts > 0) this.findings.reached('snooze gave attempts back')
      job.attempts = 0
    }
    job.meta = patched(job.meta, meta)
    if (outcome !== 'done') return
    around.families.release(job)
    around.reportUnread(job)
    Object.assign(job, { json, data: keepsData ? job.json : undefined })
    this.#trimData()
  }

  /** Call it after all changes of the transaction. A child stays while its parent may read it. */
  deleteAfter({ id, deletes, trim }: FinishJob): void {
    const job = this.jobs.get(id)
    const state = job?.state
    if (job === undefined || (state !== 'done' && state !== 'failed')) return
    if (deletes && !job.isPinned) {
      this.erase(job)
      this.findings.reached('job deleted by its finish')
    }
    const newestFirst = this.where((other) => other.state === state).sort(
      (a, b) => (b.endedMs ?? 0) - (a.endedMs ?? 0) || b.place - a.place,
    )
    for (const [at, old] of newestFirst.entries()) {
      const ageMs = this.around.now.timestampMs - (old.endedMs ?? 0)
      if (old.isPinned || (at < (trim?.count ?? at + 1) && ageMs < (trim?.ageMs ?? ageMs + 1))) continue
      this.erase(old)
      this.findings.reached('older jobs trimmed')
    }
  }

  /** `pause` is null when no attempt may follow. */
  endAttempt(job: Job, outcome: Attempt['outcome'], pause: Pause | null, finish: Partial<FinishJob> = {}): void {
    const { error = '', stack = '', step } = finish
    const wish = wishOf(finish, job.group)
    const { isFair, now } = this.around
    const { index, clusterTimeMs, timestampMs } = now
    const run = job.run as Run
    const { token, session } = run
    this.findings.reached(`job ${outcome}`)
    run.end = { index, clusterTimeMs, outcome }
    this.ended.push(run)
    if (outcome === 'failed' || outcome === 'timed-out') this.failedMs.set(session, clusterTimeMs)
    const lockMs = outcome === 'cancelled' ? 0 : this.takes.lockMsOf(session)
    if (isFair && (outcome === 'cancelled' || outcome === 'timed-out' || run.isEvicted))
      this.places.push({ run, untilMs: clusterTimeMs + placeMs + lockMs, isLocked: lockMs > 0 })
    const isSpent = outcome !== 'released' && outcome !== 'snoozed' && outcome !== 'blocked'
    const isLast = isSpent && (pause === null || job.attempts >= (job.settings?.attempts ?? this.settings.attempts))
    const isHandedBack = outcome === 'released' || (outcome === 'failed' && !isLast)
    const trace = { token, outcome, error, session: isFair ? session : null, stack: isFair ? stack : '', step }
    const { version, isCrowded } = this.around
    const hold = version >= since.workflowVersions ? finish.held : undefined
    // The store chooses the order of the time-outs, deletions and starts in one entry, and each changes its size. So
    // near the limit, only the store knows whether there was room.
    const isUnknown = run.isEvicted || (version >= since.roomRules && isCrowded && outcome === 'timed-out')
    const isRecorded = job.seen?.runs.history.some((attempt) => attempt.token === token) ?? false
    const [isFull, isTight] = isUnknown ? [!isRecorded, !isRecorded] : [this.around.isFull, this.around.room.isTight]
    const continues = !isLast && outcome !== 'done' && outcome !== 'cancelled'
    const usesReserve = outcome === 'lost' || !continues
    const lacksRoom =
      version >= since.roomRules
        ? (usesReserve ? isTight : isFull) && (continues || this.#omitsLast(job, outcome, Boolean(isUnknown)))
        : isFair && isHandedBack && isFull
    job.unrecorded = version >= since.roomRules && lacksRoom ? trace : undefined
    if (lacksRoom) this.findings.reached('failure left no record on a full store')
    else if (hold === undefined) job.history = [...job.history, trace].slice(-10)
    else job.history = afterHold(job, trace)
    if (hold !== undefined) this.hasHeld = true
    const isBrokenOff = ['lost', 'released', 'timed-out', 'cancelled'].includes(outcome)
    if (savesStep(finish.meta) || (hold === undefined && !isBrokenOff)) see(job)
    job.hold = hold
    job.run = null
    Object.assign(job, { sinceMs: clusterTimeMs, endedMs: timestampMs }, isLast || outcome === 'done' ? noPlace : wish)
    if (!isSpent) job.attempts--
    const [leastMs, mostMs] = pause ?? noPause
    if (outcome === 'done' || outcome === 'blocked') job.state = outcome
    else if (isLast) job.state = 'failed'
    else if (job.awaiting !== null && outcome === 'snoozed') job.state = 'blocked'
    else this.wait(job, timestampMs + leastMs, timestampMs + mostMs)
    if (outcome === 'timed-out') job.timedIndex = index
    if (job.state === 'failed' && outcome !== 'cancelled') this.around.noteFailure(job)
  }

  /** The pause doubles with each attempt. The jitter adds up to a quarter. */
  backoffOf({ attempts, settings: own }: Job): Pause {
    const firstMs = own?.minBackoffMs ?? this.settings.minBackoffMs
    const longestMs = Math.max(firstMs, own?.maxBackoffMs ?? this.settings.maxBackoffMs)
    const pauseMs = firstMs * 2 ** (attempts - 1)
    return [Math.min(pauseMs, longestMs), Math.min(this.around.isFair ? 1.25 * pauseMs : pauseMs, longestMs)]
  }

  /** Only the newest done jobs keep their data. */
  #trimData(): void {
    const keeping = this.where(({ data }) => data !== undefined)
    for (const job of keeping
      .sort((a, b) => b.sinceMs - a.sinceMs || b.place - a.place)
      .slice(this.settings.keepData)) {
      job.data = undefined
      this.findings.reached('data of an older result forgotten')
    }
  }
}

/** A repeated hold replaces the record of the one before it, and no hold pushes another record out. */
function afterHold({ hold, history }: Job, trace: Job['history'][number]): Job['history'] {
  const kept = hold !== undefined && history.at(-1)?.outcome === 'snoozed' ? history.slice(0, -1) : history
  return kept.length === 10 ? history : [...kept, trace]
}
