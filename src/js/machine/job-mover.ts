// Moves the jobs of one outbox into their queue, each exactly once. One transaction adds jobs and moves a mark in a
// key, if the key has not changed since it was read. A command then empties the outbox up to the mark. A crash between
// the two does no harm, because the next round begins at the mark. Backups hold both the key and the outbox.

import { randomUUID } from 'node:crypto'
import { reportLimits, type StuckOutbox } from '../../common/machine-report.ts'
import { isTransient } from '../client/calls/retries.ts'
import type { TransactionChange } from '../client/changes.ts'
import { nowMs } from '../client/clock.ts'
import { ownError, SidecarError } from '../client/error.ts'
import { unroundedJson } from '../client/exact-json.ts'
import { Chore, idle } from './chore.ts'
import { markAfter, settledMark, type TracedMark } from './job-origins.ts'
import { type LogCommand, thrownText } from './log-commands.ts'
import { type Mark, markPrefix, Outbox, type OutboxJob } from './outbox.ts'
import { type MachineParts, takeOverMs } from './parts.ts'

/** A transaction has 128 changes, and one of them moves the mark. */
const maxJobs = 127
const maxBytes = 512 * 1024
/** The outbox is emptied after this many transactions, so that it has room again while a backlog is moved. */
const transactionsPerRound = 16
/** An election, or a queue that is full for a moment, takes less time. */
const stuckAfterMs = 20_000

interface StoredMark {
  readonly value: TracedMark
  readonly modifiedIndex: number
}

/** The first job of an outbox does not leave it. */
interface Failing {
  readonly job: OutboxJob
  readonly sinceMs: number
  readonly message: string
}

export class JobMover {
  readonly #parts: MachineParts
  readonly #queue: string
  readonly #key: string
  readonly #chore: Chore
  /** The most jobs in the next transaction. */
  #count = maxJobs
  /** Since when the first job of the outbox waits. */
  #waiting: { readonly count: number; readonly sinceMs: number } | null = null
  #failing: Failing | null = null

  constructor(parts: MachineParts, queue: string) {
    this.#parts = parts
    this.#queue = queue
    this.#key = markPrefix + queue
    this.#chore = new Chore(() => this.#step(), parts.report)
  }

  wake(): void {
    this.#chore.runIn(0)
  }

  stop(): void {
    this.#chore.stop()
  }

  /** The command at this index has just added a job. */
  added(index: number): void {
    const job = this.#outbox.jobs.at(-1) as OutboxJob
    job.origin = index
    this.wake()
  }

  /** Null unless the outbox is stuck. */
  describe(): StuckOutbox | null {
    if (this.#failing === null || this.#parts.replica.isDamaged) return null
    const { job, sinceMs, message } = this.#failing
    const { jobs } = this.#outbox
    if (job !== jobs[0] || nowMs() - sinceMs < stuckAfterMs) return null
    return { queue: this.#queue, jobs: jobs.length, message: message.slice(0, reportLimits.adviceLength) }
  }

  /** A repair may replace the outbox during any `await`. */
  get #outbox(): Outbox {
    return this.#parts.replica.contents?.outboxes.get(this.#queue) ?? new Outbox()
  }

  async #step(): Promise<number> {
    const { jobs, start } = this.#outbox
    if (jobs.length === 0) return idle
    if (this.#waiting?.count !== start.count) this.#waiting = { count: start.count, sinceMs: nowMs() }
    const waitMs = this.#parts.isLeader() ? 0 : this.#waiting.sinceMs + takeOverMs - nowMs()
    if (waitMs > 0) return waitMs
    const stored = await this.#parts.client.kv.get<TracedMark>(this.#key).catch((error: unknown) => {
      if (error instanceof SidecarError && isTransient(error)) throw error
      return this.#fail(error)
    })
    // Now the outbox has every job before the mark. This fails during a long replay, and in an instance that is set
    // aside. Neither means that the outbox is stuck.
    await this.#parts.catchUp()
    await this.#round(stored).catch((error: unknown) => this.#fail(error))
    return 0
  }

  #fail(error: unknown): never {
    const [job] = this.#outbox.jobs
    const sinceMs = this.#failing !== null && this.#failing.job === job ? this.#failing.sinceMs : nowMs()
    this.#failing = job === undefined ? null : { job, sinceMs, message: thrownText(error) }
    throw error
  }

  async #round(found: StoredMark | null): Promise<void> {
    let stored = found
    const { jobs, start, isMarked } = this.#outbox
    if (jobs.length === 0) return
    // A lower mark is left from a freed outbox of this queue.
    if (!isMarked && (stored === null || Object(stored.value).count < start.count)) {
      stored = await this.#write(stored?.modifiedIndex ?? 0, start, [])
      if (stored === null) return
    }
    if (stored !== null && this.#outbox.offsetOf(stored.value) === null) stored = (await this.#settle(stored)) ?? stored
    if (stored === null || this.#outbox.offsetOf(stored.value) === null) return await this.#refuse(stored)
    let mark = stored.value
    try {
      for (let turn = 0; turn < transactionsPerRound && stored !== null && this.#outbox.isMarked; turn++) {
        stored = await this.#moveSome(stored)
        mark = stored?.value ?? mark
      }
    } finally {
      if (mark.count > this.#outbox.start.count || !this.#outbox.isMarked) await this.#emptyTo(mark)
    }
  }

  /**
   * The client repeats a command, also into a cluster that was restored meanwhile, and whose queue lacks these jobs.
   * So `moved` counts only after `moving` with the same id, and the key is read between them. A backup that holds this
   * `moving` also holds the jobs. If `moving` has reached the restored cluster instead, the key shows that.
   */
  async #emptyTo({ count, hash }: Mark): Promise<void> {
    const { client } = this.#parts
    const about = { queue: this.#queue, id: randomUUID() }
    await client.propose({ machine: 'moving', ...about } satisfies LogCommand)
    const stored = await client.kv.get<Mark | null>(this.#key)
    if (stored?.value?.count !== count || stored.value.hash !== hash) return
    await client.propose({ machine: 'moved', ...about, mark: { count, hash } } satisfies LogCommand)
  }

  /** Null when no job is left, or when another instance has moved the mark. */
  async #moveSome(stored: StoredMark): Promise<StoredMark | null> {
    const jobs = this.#jobsAfter(stored.value)
    if (jobs.length === 0) return null
    const mark = markAfter(stored.value, jobs)
    try {
      const moved = await this.#write(stored.modifiedIndex, mark, jobs)
      this.#count = Math.min(2 * this.#count, maxJobs)
      return moved
    } catch (error) {
      if (!(error instanceof SidecarError) || isTransient(error)) throw error
      // The queue may have room for fewer jobs, or two of them may have the same id.
      this.#count = Math.ceil(jobs.length / 2)
      if (jobs.length > 1) return stored
      const message = `Cannot add a job to the queue ${this.#queue}, so it waits in the outbox: ${error.message}`
      throw new SidecarError(message, { ...error, cause: error })
    }
  }

  #jobsAfter(mark: Mark): readonly OutboxJob[] {
    const offset = this.#outbox.offsetOf(mark)
    if (offset === null) return []
    let sizeBytes = 0
    return this.#outbox.jobs.slice(offset, offset + this.#count).filter((job) => {
      sizeBytes += job.sizeBytes
      return sizeBytes <= maxBytes
    })
  }

  /** Null when the key has changed. */
  async #write(modifiedIndex: number, value: TracedMark, jobs: readonly OutboxJob[]): Promise<StoredMark | null> {
    const adds = jobs.map(({ text }) => unroundedJson.parse(text) as TransactionChange)
    const { succeeded, results } = await this.#parts.client.transaction({
      if: [{ key: this.#key, modifiedIndex }],
      then: [{ set: this.#key, value }, ...adds],
    })
    return succeeded ? { value, modifiedIndex: results[0]?.modifiedIndex ?? 0 } : null
  }

  /**
   * Replaces a mark that an instance with other jobs has written. It waits until that difference has ended, because
   * this instance could be the wrong one. Null when the mark stays.
   */
  async #settle({ value, modifiedIndex }: StoredMark): Promise<StoredMark | null> {
    if (settledMark(this.#outbox, value) === null) return null
    const { machine, members } = await this.#parts.client.status()
    if (machine === undefined || (machine.clearedIndex ?? 0) < modifiedIndex) return null
    const isDisputed =
      machine.findings.length > 0 ||
      machine.repairs.some(({ state }) => state === 'running') ||
      members.some(({ report }) => report?.instance?.comparison === 'skipped')
    if (isDisputed) return null
    // A repair may have taken this instance back to a snapshot meanwhile.
    await this.#parts.catchUp()
    const mark = settledMark(this.#outbox, value)
    return mark && (await this.#write(modifiedIndex, mark, []))
  }

  /** Throws unless the mark was only outdated. Guessing where to continue could lose jobs, or add them twice. */
  async #refuse(stored: StoredMark | null): Promise<void> {
    const again = await this.#parts.client.kv.get(this.#key)
    if (again?.modifiedIndex !== stored?.modifiedIndex) return
    const cause = stored === null ? 'was deleted' : 'does not match the outbox of this instance'
    throw ownError(
      'mark-differs',
      `Cannot add jobs to the queue ${this.#queue}: the key ${this.#key} ${cause}. The jobs wait in the outbox. ` +
        'If "raft-sidecar compare" finds a difference, repair it first. That usually corrects the key too. ' +
        'To continue with the oldest waiting job, although some may then be added twice, run: ' +
        `raft-sidecar set ${this.#key} '${JSON.stringify(this.#outbox.start)}'`,
    )
  }
}
