// Makes delayed jobs due in the order in which real time would. The node's clock stays as it is, so a job that is
// delayed after a skip of an hour counts as due an hour later than the node says. Each wait of a workflow counts
// from its own start.

import type { Client, JobInfo } from '../client/client.ts'
import { TimeSkips } from './skips.ts'

/** Jobs that were added in one loop with the same delay run together. */
const togetherMs = 50
/** Each skip reads all delayed jobs, so with thousands of them it takes at least this share. */
const leastShare = 1 / 20
/** After this many snoozes, a job no longer decides how far time moves, because it may be polling for a later job. */
const pollingAfter = 10
/** After this many further snoozes, while no other job is delayed, it is taken to snooze indefinitely. */
const endlessAfter = 100

type Wait = NonNullable<JobInfo['waits']>[number]

interface Timer {
  /** As the node has it. */
  untilMs: number
  /** Includes the time that was skipped before the timer was set. */
  readonly dueMs: number
  readonly isTimeout: boolean
}

interface Delayed {
  readonly job: JobInfo
  /** Its open waits, by `keyOf`. */
  readonly waits: ReadonlyMap<string, Timer>
  /** The timer that is due first. It is one of the waits if the job is suspended. */
  readonly next: Timer
  /** Snoozes since its last attempt or saved step. */
  snoozes: number
}

export class SkippedTime {
  readonly #client: Client
  readonly #known = new Map<string, Delayed>()
  readonly #skips = new TimeSkips()

  constructor(client: Client) {
    this.#client = client
  }

  /**
   * Makes the next delayed jobs of these queues due, among those that were added at `addedFrom` or later. If all of
   * them snooze endlessly, it resolves with one instead.
   */
  async skip(queues: readonly string[], addedFrom: string, mayTimeOut: boolean): Promise<JobInfo | null> {
    const found: Delayed[] = []
    for (const name of queues)
      for await (const job of this.#client.queue(name).list({ state: 'delayed' })) found.push(this.#note(job))
    // It was held a moment ago. See held-jobs.ts.
    if (found.some(({ job }) => job.held)) return null
    const all = found.filter(({ job }) => (job.addedAt ?? '') >= addedFrom).sort((a, b) => a.next.dueMs - b.next.dueMs)
    const others = all.filter(({ snoozes }) => snoozes < pollingAfter)
    if (others.length > 0) for (const one of all) one.snoozes = Math.min(one.snoozes, pollingAfter)
    const last = lastOfShare(others) ?? all.at(-1)
    if (last === undefined || (last.next.isTimeout && !mayTimeOut)) return null
    if (all.every(({ snoozes }) => snoozes >= pollingAfter + endlessAfter)) return last.job

    this.#skips.skipTo(last.next.dueMs)
    const due = all.filter(({ next }) => next.dueMs <= last.next.dueMs + togetherMs)
    await Promise.all(due.map((delayed) => this.#wake(delayed)))
    return null
  }

  #note(job: JobInfo): Delayed {
    const key = `${job.queue}/${job.id}`
    const known = this.#known.get(key)
    const waits = new Map<string, Timer>()
    for (const wait of job.waits ?? []) {
      if (wait.until === null) continue
      const untilMs = Date.parse(wait.until)
      const timer = known?.waits.get(keyOf(wait))
      const begun = { untilMs, dueMs: untilMs + this.#skips.totalMs, isTimeout: wait.kind === 'message' }
      waits.set(keyOf(wait), timer?.untilMs === untilMs ? timer : begun)
    }
    const delayed = { job, waits, ...this.#nextOf(job, waits, known) }
    this.#known.set(key, delayed)
    return delayed
  }

  #nextOf(job: JobInfo, waits: Delayed['waits'], known: Delayed | undefined): Pick<Delayed, 'next' | 'snoozes'> {
    if (job.waits?.[0]?.until === job.at)
      return { next: [...waits.values()].reduce((a, b) => (b.dueMs < a.dueMs ? b : a)), snoozes: 0 }
    // A message or an edit changes the job, and not its time.
    if (known?.job.at === job.at) return { next: known.next, snoozes: known.snoozes }
    const untilMs = Date.parse(job.at)
    const isRepeat = known !== undefined && achievementOf(known.job) === achievementOf(job)
    const skippedMs = hasStarted(job) ? this.#skips.totalMs : this.#skips.before(untilMs, Date.parse(job.addedAt ?? ''))
    return {
      next: { untilMs, dueMs: untilMs + skippedMs, isTimeout: false },
      snoozes: isRepeat ? known.snoozes + 1 : 0,
    }
  }

  /**
   * An update moves only the wait that the node takes for the earliest. That may be one that began after a skip, and
   * is not due yet. Each such wait is first moved to the time at which it is due.
   */
  async #wake({ job, waits, next }: Delayed): Promise<void> {
    const timers = [...waits.values()]
    let current: JobInfo | null = job
    for (const timer of timers.slice(0, Math.max(timers.indexOf(next), 0))) {
      const untilMs = Math.max(timer.dueMs, next.untilMs + 1)
      if (!(await this.#update(current, { at: new Date(untilMs) }))) return
      timer.untilMs = untilMs
      current = await this.#client.queue(job.queue).get(job.id)
      if (current?.state !== 'delayed' || !timers.some((one) => one.untilMs === Date.parse(current?.at ?? ''))) return
    }
    await this.#update(current, { delay: 0 })
  }

  /** Resolves with false if the job has changed meanwhile. It then stays as it is. */
  async #update({ queue, id, version }: JobInfo, time: { at: Date } | { delay: 0 }): Promise<boolean> {
    const then = [{ updateJob: id, queue, ...time }]
    return (await this.#client.transaction({ if: [{ job: id, queue, version }], then })).succeeded
  }
}

/** Any earlier job may send a message, so a timeout never shares a skip with earlier jobs. */
function lastOfShare(sorted: readonly Delayed[]): Delayed | undefined {
  const share = sorted.slice(0, Math.floor(sorted.length * leastShare) + 1)
  const timeout = share.findIndex(({ next }) => next.isTimeout)
  return timeout === -1 ? share.at(-1) : share[Math.max(timeout - 1, 0)]
}

function keyOf({ kind, name, startedAt }: Wait): string {
  return `${kind} ${startedAt} ${name}`
}

function hasStarted({ history }: JobInfo): boolean {
  return history.length > 0
}

/** Changes with each spent attempt, and each saved step or sleep. */
function achievementOf({ attempts, meta }: JobInfo): string {
  return `${attempts} ${Object.keys(meta ?? {}).length}`
}
