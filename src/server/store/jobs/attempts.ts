// Starts a job's attempts, and decides the job's next state after each way in which an attempt can end.

import { since } from '../../../common/cluster-version.ts'
import type { AskedHold, FinishJob } from '../commands/job-changes.ts'
import type { Budget } from '../entry-context.ts'
import { otherFailedStepsOf } from './fixed-outcomes.ts'
import { heldRuns } from './holds.ts'
import {
  type Attempt,
  type Details,
  isSuspect,
  type Job,
  maxHistory,
  type Runs,
  unrecorded,
  workflowVersionOf,
} from './job.ts'
import { hasSignals, patched } from './meta.ts'
import type { OpenQueue, StoreState } from './open-queue.ts'
import { withRequestedPlace } from './places.ts'
import { hasLastingResult } from './retention.ts'
import { stopWithinMs } from './stopping.ts'
import { seenByFinish } from './unseen.ts'
import { suspends, wakeMsOf, withWaits } from './waits.ts'
import { doubled, maxPauseMs } from './workers.ts'

interface Failure {
  readonly error: string | null
  readonly stack: string | undefined
  readonly step?: string | undefined
  /** Whether the worker's slot takes no job for a while after this failure, because the worker may be the cause. */
  readonly pausesSlot: boolean
}

/** A very full store records no further last errors in a queue whose failed jobs take this share of its limit. */
const failedShare = 1 / 16

const noFailure: Failure = { error: null, stack: undefined, pausesSlot: false }
const timeOut: Failure = { ...noFailure, pausesSlot: true }

export class Attempts {
  readonly #queue: OpenQueue
  readonly #store: StoreState
  /**
   * Caches of the attempt records (`Runs`) from the last start and the last end of an attempt. Jobs that start and end
   * together share these objects, with or without options. That saves 230 bytes for each kept result, and about 12 % of
   * the memory of a node with many small jobs.
   */
  #started: { readonly before: Runs; readonly runs: Runs } | null = null
  #stopped: { readonly before: Runs; readonly index: number; readonly runs: Runs } | null = null

  constructor(queue: OpenQueue, store: StoreState) {
    this.#queue = queue
    this.#store = store
  }

  /** Starts a new attempt of the job in this session, and notifies the session. */
  start(job: Job, session: string): void {
    this.giveToWorker(this.#queue.life.start(job, this.#runsAfterStart(job.runs, session)))
    this.#store.sessions.notify({ about: 'job', session, queue: this.#queue.name, id: job.id })
  }

  /** Registers a running job with its worker. This is also called for running jobs that are loaded from a snapshot. */
  giveToWorker(job: Job): void {
    const session = job.runs.session as string
    this.#queue.workers.start(session, job.id, job.runs.token)
    if (isSuspect(job)) this.#store.sessions.countSuspect(session, 1)
  }

  /** Ends the job's running attempt with the outcome that its worker reports, and gives the job its next state. */
  finish(job: Job, finish: FinishJob): void {
    const { outcome, meta } = finish
    const hasPatch = meta !== undefined && this.#store.version >= since.finishOptions
    const edited = hasPatch
      ? { ...job.details, meta: patched(job.details.meta, meta), edits: (job.details.edits ?? 0) + 1 }
      : job.details
    const placed = this.#store.version >= since.places ? withRequestedPlace(edited, job.group, finish) : edited
    const details = seenByFinish(placed, finish)
    if (outcome === 'done') this.#succeed(job, finish.json ?? 'null', details)
    else if (outcome === 'failed') this.#reportFailure(job, finish, details)
    else if (suspends(finish)) this.#suspend(job, withWaits(details, finish, this.#store.now.timestampMs))
    else if (outcome === 'blocked') this.#block(job, details)
    else if (outcome === 'lost') this.#lose(job, details)
    else if (outcome === 'released') this.#tryAgain(job, this.#stopUnspent(job, outcome), 0, details)
    else if (finish.held !== undefined && this.#store.version >= since.workflowVersions)
      this.#hold(job, finish.held, { durationMs: finish.retryInMs ?? 0, details })
    else this.#snooze(job, finish, details)
  }

  /** Ends the job's running attempt as timed out. The job is retried after its backoff if it has attempts left. */
  timeOut(job: Job): void {
    this.#fail(job, this.stop(job, 'timed-out', timeOut), this.#backoffMs(job, job.runs.attempts), job.details)
  }

  /**
   * Takes a running job from its worker, without spending an attempt. In a very full store, that frees the slot for the
   * only job tree (a job and its descendants) that may still grow. See room.ts.
   */
  evict(job: Job): void {
    const lockMs = this.#queue.workers.lockMsOf(job.runs.session as string)
    const runs = this.#withinRoom(job, this.#stopUnspent(job, 'released'))
    this.#keepPlace(job, lockMs, true)
    this.#queue.life.evict(job, runs)
  }

  /** Takes back the running jobs of a session that has ended, as many as the entry's work budget allows. */
  dismiss(session: string, isOrderly: boolean, budget: Budget): void {
    const { workers, jobs } = this.#queue
    const mayRun = this.#store.sessions.isOutOfReach(session)
    workers.dismiss(session)
    for (const attempt of jobs.stopping.all())
      if (attempt.session === session && !(mayRun && attempt.isLocked)) jobs.setStopping(attempt, false)
    for (const id of workers.jobIdsOf(session)) {
      if (budget.left <= 0) return
      budget.left--
      const job = jobs.getStored(id) as Job
      if (isOrderly) this.#tryAgain(job, this.#stopUnspent(job, 'released'), 0, job.details)
      else this.#lose(job, job.details)
    }
  }

  /** Fails the attempt of a lost worker. A crash is rarely the job's fault, so the first loss causes no backoff. */
  #lose(job: Job, details: Details): void {
    const wasLost = job.runs.history.some(({ outcome }) => outcome === 'lost')
    this.#fail(job, this.stop(job, 'lost'), wasLost ? this.#backoffMs(job, job.runs.attempts - 1) : 0, details)
  }

  /**
   * Takes a running job from its worker, and returns the job's updated record of attempts. The caller must give the job
   * its next state with that record.
   */
  stop(job: Job, outcome: Attempt['outcome'], { error, stack, step, pausesSlot }: Failure = noFailure): Runs {
    const { id, runs, atMs } = job
    const { attempts, token } = runs
    const { sessions, now } = this.#store
    const { name, workers } = this.#queue
    const session = runs.session as string
    const { clusterTimeMs, timestampMs: endedMs } = now
    // `lockMs` (BullMQ's `lockDuration`) delays the job's next start. A cancelled job never starts again, so it gets 0.
    const lockMs = outcome === 'timed-out' || outcome === 'lost' ? workers.lockMsOf(session) : 0
    workers.stop(session, id, pausesSlot ? clusterTimeMs : null)
    if (isSuspect(job)) sessions.countSuspect(session, -1)
    sessions.notify({ about: 'job', session, queue: name, id })
    const mayGoOn = outcome === 'cancelled' || outcome === 'timed-out' || (lockMs > 0 && !sessions.isOpen(session))
    if (mayGoOn && this.#store.version >= since.stoppingAttempts) this.#keepPlace(job, lockMs)
    const last = this.#stopped?.before === runs && this.#stopped.index === now.index ? this.#stopped.runs : null
    const same = last?.history.at(-1)
    if (same?.outcome === outcome && same.error === error && same.stack === stack && same.step === step)
      return last as Runs
    const worker = this.#store.version >= since.attemptDetails ? sessions.get(session) : undefined
    const attempt = {
      token,
      outcome,
      error,
      endedMs,
      worker: worker?.number,
      label: worker?.label ?? undefined,
      startedMs: worker && atMs,
      stack,
    }
    // Add the field `step` only when it is set, because even an undefined field costs memory in every kept result.
    const ended = step === undefined ? attempt : { ...attempt, step }
    const history = runs.history.length === 0 ? [ended] : runs.history.slice(1 - maxHistory).concat(ended)
    const stopped = { attempts, session: null, token: 0, clusterTimeMs, history }
    this.#stopped = { before: runs, index: now.index, runs: stopped }
    return stopped
  }

  /**
   * Records the attempt as stopping. It keeps the job's id, group and unique key busy, because its handler may still
   * run.
   */
  #keepPlace({ id, group, runs, details: { unique } }: Job, lockMs: number, isEvicted?: true): void {
    const { sessions, now } = this.#store
    const session = runs.session as string
    const isOpen = sessions.isOpen(session)
    const attempt = {
      id,
      token: runs.token,
      session,
      group,
      unique,
      // A lost session needs no extra time to stop, because its process has already had time to notice the loss.
      untilMs: isOpen ? now.clusterTimeMs + stopWithinMs + lockMs : now.clusterTimeMs + lockMs,
      isEvicted,
      isLocked: lockMs > 0 || undefined,
    }
    if (isOpen || (lockMs > 0 && sessions.isOutOfReach(session))) this.#queue.jobs.setStopping(attempt, true)
  }

  /** Like `stop`, but the attempt does not count towards the job's limit of attempts. */
  #stopUnspent(job: Job, outcome: Attempt['outcome']): Runs {
    return { ...this.stop(job, outcome), attempts: Math.max(job.runs.attempts - 1, 0) }
  }

  /** Ends the job as done with this result. Also keeps the job's data if the queue's `keepData` asks for that. */
  #succeed(job: Job, result: string, details: Details): void {
    const { totals, jobs, settings } = this.#queue
    // A nearly full store keeps a done job's data only if the queue sets `wholeJobs`. Such a store deletes the job a
    // second later, so its data takes no room for long.
    const keepsData =
      this.#store.version >= since.keptData && settings.keepData > 0 && (settings.wholeJobs || !this.#store.isCrowded)
    totals.done++
    const done = this.#queue.life.succeed(job, result, {
      runs: this.#ofSuccess(job, this.stop(job, 'done')),
      details,
    })
    if (!keepsData) return
    jobs.keptData.add(done, job)
    if (jobs.keptData.size > settings.keepData) jobs.keptData.deleteOldest()
  }

  /**
   * Handles a failure that the worker reports: records the failed attempt, then retries the job or fails it for good.
   */
  #reportFailure(job: Job, finish: FinishJob, given: Details): void {
    const { error = '', stack, retryInMs, failedStep, step } = finish
    const isWorkDone = finish.isWorkDone && this.#store.version >= since.workDone
    const details = isWorkDone ? { ...given, isWorkDone } : given
    const pauseMs = retryInMs === undefined ? this.#backoffMs(job, job.runs.attempts) : retryInMs
    // If the handler asks for no retry or a long pause, the job is at fault, so the worker's slot is not paused.
    const isVerdict =
      this.#store.version >= since.fairBlame &&
      retryInMs !== undefined &&
      (retryInMs === null || retryInMs >= maxPauseMs)
    const runs = this.stop(job, 'failed', {
      error,
      stack: this.#store.version >= since.attemptDetails ? stack : undefined,
      step,
      pausesSlot: !isVerdict,
    })
    const otherFailedSteps =
      this.#store.version >= since.otherFailedSteps ? otherFailedStepsOf(details, finish) : undefined
    // Fail the workflow for good: another attempt would only find the same failed step, or the same failed children.
    if (failedStep !== undefined && (details.family !== undefined || this.#store.version >= since.failedSteps))
      this.#fail(job, runs, null, { ...details, failedStep, otherFailedSteps })
    else this.#fail(job, runs, isWorkDone ? null : pauseMs, details)
  }

  /** Suspends a workflow: it sleeps until its next wake-up time, or is blocked if it has no such time. */
  #suspend(job: Job, waiting: Details): void {
    const hasChildren = waiting.waits?.open.at(-1)?.kind === 'children'
    const details = hasChildren ? { ...waiting, family: this.#queue.familyOf(job) } : waiting
    const wakeMs = wakeMsOf(details)
    if (wakeMs === undefined) this.#block(job, details)
    else this.#sleep(job, this.#stopUnspent(job, 'snoozed'), Math.max(wakeMs - this.#store.now.timestampMs, 0), details)
  }

  /**
   * Postpones the job without spending an attempt. Before `since.sharedDetails`, the job's `details` object is copied
   * as in release 0.5, so that all nodes write the same snapshot.
   */
  #snooze(job: Job, { retryInMs, leavesGroup, resetsAttempts }: FinishJob, details: Details): void {
    const { version } = this.#store
    const unspent = this.#stopUnspent(job, 'snoozed')
    const runs = resetsAttempts && version >= since.resetAttempts ? { ...unspent, attempts: 0 } : unspent
    if (leavesGroup) this.#sleep(job, runs, retryInMs ?? 0, details)
    else this.#tryAgain(job, runs, retryInMs ?? 0, version >= since.sharedDetails ? details : { ...details })
  }

  /**
   * Postpones a workflow that cannot continue, without spending an attempt. The job keeps what it waits for, and its
   * place in its group.
   */
  #hold(job: Job, asked: AskedHold, { durationMs, details }: { durationMs: number; details: Details }): void {
    const { workers, life } = this.#queue
    const session = job.runs.session as string
    if (asked.forNewerWorker) workers.noteLackOf(session, workflowVersionOf(job) ?? 1)
    else workers.noteHold(session)
    const runs = heldRuns(job, { stopped: this.#stopUnspent(job, 'snoozed'), asked }, this.#store)
    life.tryAgain(job, durationMs, { runs, details })
  }

  /** Postpones the job, and lets later jobs of its group pass it. If it now awaits a signal, it is blocked instead. */
  #sleep(job: Job, runs: Runs, durationMs: number, details: Details): void {
    const { version, now } = this.#store
    if (version >= since.signalsInSleep && hasSignals(details.meta))
      this.#queue.life.block(
        job,
        { atMs: now.timestampMs + durationMs },
        { runs: this.#withinRoom(job, runs), details },
      )
    else this.#tryAgain(job, runs, durationMs, { ...details, isAway: true })
  }

  /** Blocks the job until its children have ended or its signals have arrived, without spending an attempt. */
  #block(job: Job, details: Details): void {
    const awaiting = hasSignals(details.meta) ? { forChildren: details.family !== undefined || undefined } : undefined
    const family =
      awaiting === undefined || awaiting.forChildren ? this.#queue.familyOf({ id: job.id, details }) : undefined
    const runs = this.#withinRoom(job, this.#stopUnspent(job, 'blocked'))
    this.#queue.life.block(job, awaiting, { runs, details: { ...details, family } })
  }

  /** Retries the job after `pauseMs`, or fails it for good if no attempts are left or `pauseMs` is null. */
  #fail(job: Job, runs: Runs, pauseMs: number | null, details: Details): void {
    const { totals, settings } = this.#queue
    if (pauseMs === null || runs.attempts >= (details.settings?.attempts ?? settings.attempts)) {
      totals.failed++
      this.#queue.life.fail(job, { runs: this.#ofLastFailure(job, runs), details })
    } else {
      totals.retried++
      this.#tryAgain(job, runs, pauseMs, details)
    }
  }

  #tryAgain(job: Job, runs: Runs, pauseMs: number, details: Details): void {
    this.#queue.life.tryAgain(job, pauseMs, { runs: this.#withinRoom(job, runs), details })
  }

  /**
   * Returns the attempt record to store with a done job. In a very full store (`isTight`), a job that will stay omits
   * its last attempt from the history. That is a child that its parent still needs, or a job with a chosen retention.
   */
  #ofSuccess(job: Job, runs: Runs): Runs {
    const { isTight, version } = this.#store
    const lacksRoom = isTight && (job.details.parent?.isPinned || hasLastingResult(job, this.#queue.settings, version))
    return lacksRoom ? unrecorded(job, runs) : runs
  }

  /**
   * The same for a failed job. A failure is never refused, and its error and stack may be 40 times as large as the job.
   * So an outage could exhaust the heap, or take the part of the reserve that the retried jobs need to finish.
   */
  #ofLastFailure(job: Job, runs: Runs): Runs {
    const { isTight, isBeyondReserve, maxBytes, version } = this.#store
    const hasManyFailures = this.#queue.jobs.bytesByState.failed > failedShare * maxBytes
    const isUnbounded = version >= since.keptFailures && (hasManyFailures || isBeyondReserve)
    return isTight && (job.details.parent?.isPinned || isUnbounded) ? unrecorded(job, runs) : runs
  }

  /**
   * Leaves the attempt that has just ended out of the job's history if the store is full. The store never refuses a
   * failure or a wait, because an outage could then block all slots. So failures and waits must not take more room: ten
   * snoozes would make a small job six times as large.
   *
   * A lost attempt shows which job crashes its workers, so it is recorded until the store is very full (`isTight`).
   */
  #withinRoom(job: Job, runs: Runs): Runs {
    const { isFull, isTight, version } = this.#store
    const outcome = runs.history.at(-1)?.outcome
    if (version >= since.roomRules) return (outcome === 'lost' ? isTight : isFull) ? unrecorded(job, runs) : runs
    const isLeftOut = this.#store.version >= since.reserve && isFull && (outcome === 'failed' || outcome === 'released')
    return isLeftOut ? { ...runs, history: job.runs.history } : runs
  }

  /**
   * Returns the backoff before the next attempt. Up to 25 % of jitter keeps jobs that failed together from retrying
   * together.
   */
  #backoffMs({ sequence, details: { settings: own } }: Job, attempts: number): number {
    const leastMs = own?.minBackoffMs ?? this.#queue.settings.minBackoffMs
    const mostMs = Math.max(leastMs, own?.maxBackoffMs ?? this.#queue.settings.maxBackoffMs)
    const pauseMs = doubled(leastMs, Math.max(attempts - 1, 0), mostMs)
    if (this.#store.version < since.backoffJitter) return pauseMs
    const hash = Math.imul(sequence + 7919 * attempts, 0x9e3779b1) >>> 24
    return Math.min(pauseMs + Math.floor((pauseMs * hash) / 1024), mostMs)
  }

  /** Returns the job's record of attempts with a new running attempt. Jobs that start together share one object. */
  #runsAfterStart(before: Runs, session: string): Runs {
    const { index: token, clusterTimeMs } = this.#store.now
    const last = this.#started
    if (last?.before === before && last.runs.token === token && last.runs.session === session) return last.runs
    const runs = { attempts: before.attempts + 1, session, token, clusterTimeMs, history: before.history }
    if (before.held !== undefined) return { held: before.held, ...runs }
    this.#started = { before, runs }
    return runs
  }
}
