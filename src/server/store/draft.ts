// The keys and jobs of one transaction, as its changes so far would leave them. From `since.resultLimits` on, the store
// measures each change against this draft, and judges the limits of a job by the result. The tables stay untouched.
//
// For example, two updates each add 2,000 entries to a job's meta of 97,000. Each fits alone, but 101,000 do not.
//
// A draft tracks only what takes memory in the store. Where it is not exact, it counts too much. For example, a job
// that is cancelled or deleted frees nothing, because its unread messages move to new jobs.

import { since } from '../../common/cluster-version.ts'
import type { AddJob, FinishJob, SendMessage, UpdateJob } from './commands/job-changes.ts'
import type { RefusalCode } from './commands/refusals.ts'
import { restarts, type TransactionChange } from './commands/transaction.ts'
import { detailsOf } from './jobs/added.ts'
import { type Growth, namesBytes, replacedDetails } from './jobs/adding.ts'
import { metaAfter } from './jobs/editing.ts'
import { withMoved } from './jobs/inbox.ts'
import {
  type Details,
  detailsBytes,
  hasEnded,
  isOpenOrShelved,
  type Job,
  jobOverheadBytes,
  jobWith,
  jsonMemoryOf,
  noDetails,
  noRuns,
} from './jobs/job.ts'
import { outgrowsLimits } from './jobs/job-limits.ts'
import { metaWith, statusOf } from './jobs/messages.ts'
import { patched } from './jobs/meta.ts'
import { holdsId, numberAfter, type Queue } from './jobs/queue.ts'
import { unreadOf, unreadTargetOf } from './jobs/unread.ts'
import { seenByCancel, seenByFinish, seenByPatch } from './jobs/unseen.ts'
import { suspends, withWaits } from './jobs/waits.ts'
import { type Finishing, growthOfSuccess, lastingBytesOfSuccess } from './reserve.ts'
import { memoryOf } from './size.ts'
import type { Tables } from './tables.ts'

interface Drafted {
  readonly queue: string
  /** The job's details before the transaction. */
  readonly before: Details
  /** The job after the changes so far. Undefined when the transaction has deleted it. */
  job: Job | undefined
  /** Position in the transaction of the last change that made the job grow. */
  at: number
  /**
   * Whether the transaction has ended the job. If so, its bytes may already count as freed, and are not freed twice.
   */
  isClosed: boolean
}

const noGrowth: Growth = { jobs: 0, bytes: 0 }

/**
 * Creates a draft, or returns null if none is needed. Most transactions need none: they have one change, which touches
 * no limit of its job and names only one queue.
 */
export function draftFor(tables: Tables, changes: readonly TransactionChange[]): TransactionDraft | null {
  const [only] = changes
  const isSimple = only === undefined || (changes.length === 1 && !touchesJobLimits(only))
  return isSimple || tables.version < since.resultLimits ? null : new TransactionDraft(tables)
}

/** Whether the change may affect a limit of a single job, such as the size of its meta. */
function touchesJobLimits(change: TransactionChange): boolean {
  if (change.op === 'add') return (change.meta ?? change.replace ?? change.settings?.onFailure) !== undefined
  if (change.op === 'finish') return (change.meta ?? change.waits) !== undefined
  return change.op === 'update-job' || change.op === 'send'
}

/** Measures a transaction's changes without applying them. A method for a change returns the bytes that it adds. */
export class TransactionDraft {
  /** Position of the change that is drafted now. */
  at = 0
  readonly #tables: Tables
  readonly #jobs: Drafted[] = []
  /** The jobs that the transaction has touched, by `queue/id`. */
  readonly #byId = new Map<string, Drafted>()
  readonly #queueNames: (string | undefined)[] = []
  /**
   * The new jobs by `queue/unique`. This map and the next three are rarely needed, so they are created on first use.
   */
  #byUnique: Map<string, Drafted> | undefined
  /** Bytes by which the transaction's changes so far make each key grow. */
  #keyBytes: Map<string, number> | undefined
  #lastNumbers: Map<string, number> | undefined
  #successes: Map<FinishJob, Finishing & { readonly growth: number }> | undefined

  constructor(tables: Tables) {
    this.#tables = tables
  }

  /**
   * Position in the transaction of the change that leaves a job over a limit. Undefined when no job is over a limit.
   */
  get outgrownAt(): number | undefined {
    return this.#jobs.find(({ before, job }) => job !== undefined && outgrowsLimits(before, job.details))?.at
  }

  /**
   * Returns what to add to the growth of a successful finish to get its effect on the store's size a few seconds later.
   * 0 for a finish with any outcome but `done`.
   */
  lastingBytesOf(finish: FinishJob): number {
    const success = this.#successes?.get(finish)
    return success === undefined ? 0 : lastingBytesOfSuccess(success, success.growth)
  }

  /**
   * Drafts a change of a key, and returns the bytes that this change adds. `bytes` is the key's total growth since the
   * start of the transaction.
   */
  changeKey(key: string, bytes: number): number {
    this.#keyBytes ??= new Map()
    const before = this.#keyBytes.get(key) ?? 0
    this.#keyBytes.set(key, bytes)
    return bytes - before
  }

  /** Records that the transaction names this queue. Returns false if that would exceed the limit on queues. */
  nameQueue(name: string | undefined): boolean {
    if (name === undefined || this.#queueNames.includes(name)) return true
    this.#queueNames.push(name)
    return this.#tables.queues.names.hasRoomForAll(this.#queueNames)
  }

  /**
   * Takes the queue's next free job number in the draft only, and returns it as a job id. Undefined if none is found.
   */
  drawNumber(queue: string): string | undefined {
    this.#lastNumbers ??= new Map()
    const last = this.#lastNumbers.get(queue) ?? this.#tables.queues.get(queue)?.lastNumber ?? 0
    const { number, isFree } = numberAfter(last, (id) => this.#usesId(queue, id), this.#tables.version)
    this.#lastNumbers.set(queue, number)
    return isFree ? String(number) : undefined
  }

  /** Drafts the adding of a job, and returns the growth or why it is refused. It mirrors `addJob` in jobs/adding.ts. */
  add(added: AddJob): Growth | RefusalCode {
    const { queues } = this.#tables
    const { queue, parent, unique, json, group = null } = added
    if (!this.nameQueue(queue) || !this.nameQueue(added.settings?.onFailure?.queue)) return 'too-many-queues'
    if (parent !== undefined && !queues.isRunning(parent)) return 'job-passed-on'
    if (added.id !== undefined && this.#usesId(queue, added.id)) return noGrowth
    const family = parent && this.#find(parent.queue, parent.id)?.job?.details.family
    if (parent !== undefined && family !== undefined && queues.families.linkAt({ ...parent, family })) return noGrowth
    const twin = unique === undefined ? undefined : this.#findUnstartedByUniqueKey(queue, unique)
    if (twin !== undefined) return added.replace ? { jobs: 0, bytes: this.#replace(twin, added) } : noGrowth
    const id = added.id ?? (added.numbered ? this.drawNumber(queue) : undefined)
    const details = detailsOf(added, 0)
    const drafted = this.#begin(queue, noDetails, jobWith(newJob, { json, group, details }))
    if (id !== undefined) this.#byId.set(`${queue}/${id}`, drafted)
    if (unique !== undefined) this.#byUnique = (this.#byUnique ?? new Map()).set(`${queue}/${unique}`, drafted)
    return { jobs: 1, bytes: jobOverheadBytes + memoryOf(json) + namesBytes(added) + detailsBytes(details) }
  }

  /** Drafts the end of a running job's attempt, and returns the bytes that this adds to the store. */
  finish(queue: string, finish: FinishJob): number {
    const drafted = this.#find(queue, finish.id)
    if (drafted?.job?.state !== 'running') return 0
    const { job } = drafted
    const meta = patched(job.details.meta, finish.meta)
    const edited = { ...seenByFinish(job.details, finish), meta }
    const details = suspends(finish) ? withWaits(edited, finish, this.#tables.now.timestampMs) : edited
    const ofWaits =
      details === edited ? 0 : detailsBytes({ ...details, meta: job.details.meta }) - detailsBytes(job.details)
    // The draft needs only a state in which the job keeps its id and receives messages, so `waiting` stands for all.
    const bytes = this.#change(drafted, { state: 'waiting', details }, ofWaits)
    if (finish.outcome !== 'done') return bytes
    this.#close(drafted, 'done', finish.json ?? 'null')
    const success = { queue: this.#tables.queues.get(queue) as Queue, job, finish }
    const growth = growthOfSuccess(success, bytes)
    this.#successes = (this.#successes ?? new Map()).set(finish, { ...success, growth })
    return growth
  }

  /** Drafts an update or retry of a job, and returns the bytes that this adds to the store. */
  update(update: UpdateJob): number {
    const drafted = this.#find(update.queue, update.id)
    if (drafted?.job === undefined) return 0
    const { job } = drafted
    const meta = metaAfter(job, update, this.#tables.version)
    const details = restarts(update)
      ? { ...job.details, meta, family: undefined, waits: undefined, unseen: undefined }
      : { ...seenByPatch(job.details, update.meta), meta }
    const state = update.retry && job.state !== 'cancelled' && hasEnded(job) ? 'waiting' : job.state
    return this.#change(drafted, { state, details, json: state === 'done' ? job.json : (update.json ?? job.json) })
  }

  /** Drafts the sending of a message to a job, and returns the bytes that this adds to the store. */
  send(message: SendMessage): number {
    const { queues, now, version } = this.#tables
    const drafted = this.#find(message.queue, message.id)
    if (drafted?.job === undefined) return 0
    const { job } = drafted
    const queue = queues.get(message.queue) ?? { isPausedByRestore: false, store: { now, version } }
    if (statusOf(queue, job, message.name) !== 'accepted') return 0
    return this.#change(drafted, { details: { ...job.details, meta: metaWith(job, message, now) } })
  }

  /** Drafts the cancellation of a job. Does nothing if the job is missing or can no longer be cancelled. */
  cancel(queue: string, id: string): void {
    const drafted = this.#find(queue, id)
    if (drafted?.job !== undefined && isOpenOrShelved(drafted.job)) this.#close(drafted, 'cancelled', 'null')
  }

  /** Drafts the deletion of a job. That also frees the id if the queue still reserves it for a job that is gone. */
  delete(queue: string, id: string): void {
    const drafted = this.#find(queue, id) ?? this.#begin(queue, noDetails, undefined)
    drafted.job = undefined
    this.#byId.set(`${queue}/${id}`, drafted)
  }

  /** Drafts an add with `replace`, which gives an existing job new data and options. Returns the bytes that it adds. */
  #replace(drafted: Drafted, added: AddJob): number {
    const job = drafted.job as Job
    const { json, group = job.group } = added
    const details = replacedDetails(job, added, this.#tables.version)
    const ofOptions =
      detailsBytes(details) - detailsBytes(job.details) - (bytesOfMeta(details) - bytesOfMeta(job.details))
    return this.#change(
      drafted,
      { json, group, details },
      ofOptions + memoryOf(group ?? '') - memoryOf(job.group ?? ''),
    )
  }

  /**
   * Changes a drafted job, and returns the bytes that this adds. `otherBytes` is the growth apart from data and meta.
   */
  #change(drafted: Drafted, changes: Partial<Job>, otherBytes = 0): number {
    const job = drafted.job as Job
    const next = jobWith(job, changes)
    const ofData = next.json === job.json ? 0 : jsonMemoryOf(next) - jsonMemoryOf(job)
    const ofDetails = otherBytes + bytesOfMeta(next.details) - bytesOfMeta(job.details)
    if (ofDetails > 0) drafted.at = this.at
    drafted.job = next
    return drafted.isClosed ? Math.max(ofData + ofDetails, 0) : ofData + ofDetails
  }

  /** Drafts the end of a job as done or cancelled. It mirrors `#close` in jobs/life.ts. */
  #close(drafted: Drafted, state: 'done' | 'cancelled', json: string): void {
    const { queues, now, version } = this.#tables
    const job = drafted.job as Job
    const last = state === 'cancelled' ? seenByCancel(job) : job.details
    const moves = unreadTargetOf(queues.get(drafted.queue), job, version)
    const details = moves ? { ...last, meta: withMoved(last.meta, unreadOf(last)) } : last
    drafted.job = jobWith(job, { state, json, details, runs: { ...job.runs, clusterTimeMs: now.clusterTimeMs } })
    drafted.isClosed = true
  }

  /** Whether this job id is taken in the queue, after the transaction's changes so far. */
  #usesId(queue: string, id: string): boolean {
    const drafted = this.#byId.get(`${queue}/${id}`)
    if (drafted === undefined) return this.#tables.queues.get(queue)?.usesId(id) ?? false
    return drafted.job !== undefined && holdsId(drafted.job, this.#tables.now.clusterTimeMs)
  }

  #findUnstartedByUniqueKey(queue: string, unique: string): Drafted | undefined {
    const stored = this.#tables.queues.get(queue)?.jobs.uniqueKeys.unstartedOf(unique)
    const drafted = this.#byUnique?.get(`${queue}/${unique}`) ?? (stored && this.#find(queue, stored.id))
    return drafted?.job?.details.unique === unique && !hasEnded(drafted.job) ? drafted : undefined
  }

  /** Returns the draft of a job, and creates it from the stored job on first use. Undefined for an unknown job. */
  #find(queue: string, id: string): Drafted | undefined {
    const key = `${queue}/${id}`
    const known = this.#byId.get(key)
    if (known !== undefined) return known
    const job = this.#tables.queues.get(queue)?.jobs.get(id)
    if (job === undefined) return undefined
    const drafted = this.#begin(queue, job.details, job)
    this.#byId.set(key, drafted)
    return drafted
  }

  /** Adds a job to the draft. `before` holds the job's details before the transaction. */
  #begin(queue: string, before: Details, job: Job | undefined): Drafted {
    const drafted = { queue, before, job, at: this.at, isClosed: false }
    this.#jobs.push(drafted)
    return drafted
  }
}

/** Template for the jobs that a transaction adds. Its id and order are placeholders, which a draft never reads. */
const newJob: Job = {
  id: '',
  isNamed: false,
  sequence: 0,
  group: null,
  priority: 0,
  state: 'waiting',
  atMs: 0,
  runs: noRuns,
  json: '',
  details: noDetails,
}

/** Returns the size of a job's meta, or 0 if the job has none. */
function bytesOfMeta({ meta }: Details): number {
  return meta?.bytes ?? 0
}
