// The client's calls for locks, queues and schedules. Its locks and workers share one session with the node.

import type { ScheduleRequest } from '../../server/api/jobs/schedules.ts'
import type { LockInfo, QueueInfo, ScheduleInfo, SessionInfo } from './answers.ts'
import { type Caller, type CallOptions, type ClientOptions, nowTimeoutMs, type OnceOptions } from './calls/caller.ts'
import { itemsOf, type PageOptions, paged, read } from './calls/pages.ts'
import { refuseNonNumbers } from './calls/refuse-non-numbers.ts'
import { refuseUnknown } from './calls/refuse-unknown.ts'
import { jsonOf, once, retried } from './calls/request.ts'
import { within } from './calls/waiting.ts'
import { type Duration, durationText, type JobSettings, withTexts } from './changes.ts'
import { SidecarError } from './error.ts'
import { createQueues, type Queue } from './jobs/queue.ts'
import { Workers } from './jobs/workers.ts'
import type { ReadOptions } from './key-value.ts'
import { type HeldLock, type LockOptions, lockPath, SessionLocks } from './session/locks.ts'
import { type CurrentSession, Session } from './session/session.ts'
import type { Transactions } from './transactions.ts'

/** The definition of a schedule. Give one of `cron`, `every` and `at`, and one of `command` and `job`. */
export type Schedule = Omit<ScheduleRequest, 'every' | 'at' | 'job'> & {
  /**
   * The job to add at each due time. Its id is `NAME@DUE`: the name of the schedule, and the due time in Unix
   * milliseconds. With `unique`, runs do not pile up.
   */
  readonly job?: Omit<NonNullable<ScheduleRequest['job']>, keyof JobSettings> & JobSettings
  /** Runs at this interval, which is at least 100 ms. The first run is one interval from now. */
  readonly every?: Duration
  /**
   * Runs once, at this time. The schedule stays until you delete it. You can set it at every start, because it runs
   * again only for a time after its last run.
   */
  readonly at?: Date | string
}

type ScheduleOf<Command> = Schedule & { readonly command?: Command }

export interface JobAndLockCalls<Command = unknown> {
  /** Returns the queue with this name. A queue needs no declaration, and this call sends nothing. */
  queue<Data = unknown, Result = unknown>(name: string): Queue<Data, Result>
  /** Lists all queues, with their counts and settings. */
  queues(options?: ReadOptions): Promise<readonly QueueInfo[]>
  /**
   * Waits in line, runs the work while no other holder has the lock, and releases it. Resolves with the result of the
   * work. Work that asks for its own lock again waits indefinitely.
   */
  lock<Result>(name: string, work: (held: HeldLock) => Result | Promise<Result>, options?: LockOptions): Promise<Result>
  /** The locks that are held, by name. */
  locks(
    options?: PageOptions & {
      /** Only locks whose names begin with this. */
      readonly prefix?: string
    },
  ): AsyncIterable<LockInfo>
  /** Takes the lock from its holder, whose signal aborts. */
  revokeLock(name: string, options?: CallOptions): Promise<{ readonly existed: boolean }>
  /**
   * Creates or replaces a schedule. With the same timing as before, the due times stay. So every instance can set its
   * schedules at each start.
   */
  schedule(
    name: string,
    schedule: ScheduleOf<Command>,
    options?: CallOptions,
  ): Promise<{
    readonly name: string
    readonly existed: boolean
    readonly next: string | null
    readonly isPaused?: boolean
  }>
  /**
   * Sets each schedule under the prefix plus its name. Then it deletes all others whose names begin with the prefix,
   * and resolves with their names. It deletes none if a schedule is refused.
   */
  setSchedules(
    prefix: string,
    schedules: Readonly<Record<string, ScheduleOf<Command>>>,
    options?: CallOptions,
  ): Promise<{ readonly removed: readonly string[] }>
  /** Deletes a schedule. */
  unschedule(name: string, options?: CallOptions): Promise<{ readonly existed: boolean }>
  /**
   * No due time runs until `resumeSchedule`, even if the schedule is set again. `count` is 0 if an operator had paused
   * it already. Rejects with `schedule-not-found` if it does not exist.
   */
  pauseSchedule(name: string, options?: CallOptions): Promise<{ readonly count: number }>
  /**
   * Ends the pause of `pauseSchedule` or of a restore. The schedule then follows its rule for missed runs.
   * `count` is 0 if no such schedule was paused.
   */
  resumeSchedule(name: string, options?: CallOptions): Promise<{ readonly count: number }>
  /** Lists the schedules, by name. */
  schedules(options?: PageOptions): AsyncIterable<ScheduleInfo>
  /**
   * The session of this client. Opens one if necessary.
   *
   * The session keeps your process alive while you have workers or locks, and once you have set a key with `session:
   * true`. If you gave the client its own `fetch`, any open session keeps the process alive.
   *
   * If the session ends unexpectedly, workers and locks continue in a new one. Set its keys again yourself. A session
   * cannot move to another node. With several addresses, the signals of its jobs and locks abort at most 7.5 seconds
   * after its node's last confirmation.
   */
  session(options?: OnceOptions): Promise<CurrentSession>
  /** The sessions of the cluster, oldest first. */
  sessions(options?: ReadOptions): Promise<readonly SessionInfo[]>
  /**
   * Releases running jobs, aborts the work under locks, and ends the session when that work has stopped. Ends calls in
   * progress with the SidecarError `client-closed`. To let jobs finish, call `stop` of their workers first.
   */
  close(): Promise<void>
}

/** Creates the client's calls for locks, queues and schedules, and the session that its locks and workers share. */
export function createJobAndLockCalls(
  caller: Caller,
  transactions: Transactions,
  options: ClientOptions,
): { readonly session: Session; readonly calls: JobAndLockCalls } {
  const { report } = caller
  const session = new Session(caller, options, report)
  const locks = new SessionLocks(session, report)
  const workers = new Workers(session, transactions, caller)
  const schedulePath = (name: string) => `/v1/schedules/${encodeURIComponent(name)}`
  let closed: Promise<void> | undefined

  async function list<Item>(name: 'queues' | 'sessions', options?: ReadOptions): Promise<readonly Item[]> {
    const answer: Record<typeof name, readonly Item[]> = await caller.call(name, `GET /v1/${name}`, options, read)
    return answer[name]
  }

  async function close(): Promise<void> {
    if (session.isIdle) caller.close()
    // Close the workers first, because a job may still need a lock during its grace period.
    await workers.close()
    const ended = locks.close().then(async () => {
      await session.close()
      caller.close()
    })
    // Wait only briefly for the locks to close. Work that ignores its signal, or that itself awaits `close`, keeps its
    // lock until it returns.
    await within(ended, nowTimeoutMs)
  }

  const calls: JobAndLockCalls = {
    queue: createQueues(caller, transactions, workers) as JobAndLockCalls['queue'],
    queues: (options) => list('queues', options),
    lock: (name, work, options) => locks.run(name, work, options),
    locks: (options) => itemsOf(caller, 'locks', 'locks', 'GET /v1/locks', options, { ...paged, prefix: '?prefix' }),
    revokeLock: (name, options) => caller.write('revokeLock', `DELETE ${lockPath(name)}`, options, retried),
    async schedule(name, { every, ...schedule }, options) {
      refuseNonNumbers('schedule', { every, ...schedule, ...schedule.job })
      const job = schedule.job && withTexts(schedule.job)
      const body = jsonOf(caller.json, { ...schedule, job, every: every === undefined ? every : durationText(every) })
      return await caller.write('schedule', `PUT ${schedulePath(name)}`, options, retried, body)
    },
    async setSchedules(prefix, schedules, options) {
      refuseUnknown('setSchedules', options, retried)
      // A Map or a promise would look like an empty object, so all schedules would be deleted.
      if (typeof prefix !== 'string' || Object.prototype.toString.call(schedules) !== '[object Object]')
        throw new TypeError(
          'Cannot call setSchedules like this: give a prefix, and an object with a schedule for each name',
        )
      const wanted = new Map(Object.entries(schedules).map(([name, schedule]) => [prefix + name, schedule]))
      for (const [name, schedule] of wanted) {
        await calls.schedule(name, schedule, options).catch((error) => {
          if (!(error instanceof SidecarError)) throw error
          throw new SidecarError(`Cannot set the schedule ${name}: ${error.message}`, { ...error, cause: error.cause })
        })
      }
      const removed: string[] = []
      for await (const { name } of calls.schedules(options))
        if (name.startsWith(prefix) && !wanted.has(name)) removed.push(name)
      for (const name of removed) await calls.unschedule(name, options)
      return { removed }
    },
    unschedule: (name, options) => caller.write('unschedule', `DELETE ${schedulePath(name)}`, options, retried),
    pauseSchedule: (name, options) =>
      caller.write('pauseSchedule', `POST ${schedulePath(name)}/pause`, options, retried),
    resumeSchedule: (name, options) =>
      caller.write('resumeSchedule', `POST ${schedulePath(name)}/resume`, options, retried),
    schedules: (options) => itemsOf(caller, 'schedules', 'schedules', 'GET /v1/schedules', options, paged),
    session: async (options) => await session.current(refuseUnknown('session', options, once)),
    sessions: (options) => list('sessions', options),
    close() {
      closed ??= close()
      return closed
    },
  }
  return { session, calls }
}
