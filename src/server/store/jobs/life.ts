// The life of a job: its phases, the transitions between them, and one method for each transition. Every change of a
// job passes here. The callers decide which transition happens. The simulator checks each transition against the table
// `transitions`, from which docs/reference/job-life.md is generated.

import { since } from '../../../common/cluster-version.ts'
import type { FailureTarget } from '../../../common/failure-target.ts'
import type { JobState } from '../commands/job-changes.ts'
import type { Now } from '../entry-context.ts'
import { withFailureMark } from './failure-mark.ts'
import { type Families, retryTaskOf } from './families.ts'
import { retriedStepsOf } from './fixed-outcomes.ts'
import { withoutHold } from './holds.ts'
import { type KeptMessage, withMoved } from './inbox.ts'
import { type Awaiting, type Details, hasStarted, isPausing, isShelved, type Job, jobWith, type Runs } from './job.ts'
import type { JobTable } from './job-table.ts'
import { hasSignals, withoutFailures } from './meta.ts'
import { placed } from './places.ts'
import type { QueueNames } from './queue-names.ts'
import { withShelved } from './shelving.ts'
import { canRead, unreadOf, unreadTargetOf } from './unread.ts'
import { seenByCancel } from './unseen.ts'
import { withEndedWaits } from './waits.ts'

/** The phases of a job, which are finer than the states that users see. A phase is derived, and never stored. */
export const phases = {
  waiting: { states: ['waiting'], about: 'It is due, and waits for its turn.' },
  scheduled: { states: ['delayed'], about: 'It waits for its due time, or for the end of a snooze.' },
  pausing: { states: ['delayed'], about: 'It waits for the end of the backoff after a failed attempt.' },
  sleeping: {
    states: ['delayed'],
    about: 'Its handler sleeps, waits for a message, or pauses a step. The later jobs of its group run meanwhile.',
  },
  successor: { states: ['waiting', 'delayed'], about: 'It waits until the job that holds its unique key has ended.' },
  'awaiting-children': { states: ['blocked'], about: 'It waits until its children have ended.' },
  'awaiting-signals': { states: ['blocked'], about: 'It waits until its meta has no entry `awaits:NAME`.' },
  running: { states: ['running'], about: 'A worker runs its handler.' },
  done: { states: ['done'], about: 'Its handler has returned.' },
  failed: { states: ['failed'], about: 'It has no attempt left.' },
  cancelled: { states: ['cancelled'], about: 'It was cancelled before it ended, or has expired.' },
  shelved: { states: ['cancelled'], about: 'The failure of its parent has cancelled it. It keeps its data and steps.' },
} as const satisfies Record<string, { readonly states: readonly JobState[]; readonly about: string }>
export type Phase = keyof typeof phases

export function phaseOf(job: Job): Phase {
  const { state, details } = job
  if (state === 'blocked') return details.awaiting === undefined ? 'awaiting-children' : 'awaiting-signals'
  if (state !== 'waiting' && state !== 'delayed') return isShelved(job) ? 'shelved' : state
  if (details.isAway && details.unique !== undefined && !hasStarted(job)) return 'successor'
  if (state === 'waiting') return 'waiting'
  if (details.isAway && hasStarted(job)) return 'sleeping'
  return isPausing(job) ? 'pausing' : 'scheduled'
}

export interface TransitionRule {
  /** `none` is a job that does not exist. */
  readonly from: readonly (Phase | 'none')[]
  readonly to: readonly (Phase | 'none')[] | 'same'
  readonly about: string
  /** The transition's label in the manual's diagram. Only the common transitions have a label and are drawn. */
  readonly label?: string
}

const queued = ['waiting', 'scheduled', 'pausing', 'sleeping', 'successor'] as const
const blocked = ['awaiting-children', 'awaiting-signals'] as const
const ended = ['done', 'failed', 'cancelled', 'shelved'] as const

export const transitions = {
  add: {
    from: ['none'],
    to: ['waiting', 'scheduled', 'successor', 'awaiting-signals'],
    about: 'A client, a schedule or a parent adds the job.',
    label: 'add',
  },
  becomeDue: {
    from: ['scheduled', 'pausing', 'sleeping', 'successor'],
    to: ['waiting', 'successor'],
    about: 'Its time has come.',
    label: 'due',
  },
  returnToGroup: {
    from: ['waiting', 'scheduled', 'successor'],
    to: ['waiting', 'scheduled'],
    about: 'It has stopped sleeping, being blocked or being a successor, and goes to the end of its group.',
  },
  start: {
    from: ['waiting'],
    to: ['running'],
    about: 'A worker gets it. Its waits that are over end.',
    label: 'start',
  },
  succeed: { from: ['running'], to: ['done'], about: 'Its handler returns.', label: 'returns' },
  fail: { from: ['running'], to: ['failed'], about: 'Its last attempt fails.', label: 'last attempt fails' },
  tryAgain: {
    from: ['running'],
    to: ['waiting', 'scheduled', 'pausing', 'sleeping'],
    about: 'Its attempt fails, is lost or released, snoozes or waits. Another attempt follows.',
    label: 'fails or sleeps',
  },
  evict: {
    from: ['running'],
    to: ['waiting'],
    about:
      'It waits for room in a full store, and gives its slot to the job that goes first. Its attempt is not spent.',
  },
  block: {
    from: ['running'],
    to: blocked,
    about: 'Its handler waits for children or signals.',
    label: 'waits for children',
  },
  resume: {
    from: ['awaiting-children', 'sleeping'],
    to: ['waiting'],
    about: 'The last of the children that it waits for ends.',
    label: 'children end',
  },
  awaitSignals: {
    from: [...queued, ...blocked],
    to: ['awaiting-signals'],
    about: 'An update or an add with `replace` leaves it with a signal.',
  },
  unblock: {
    from: ['awaiting-signals'],
    to: [...queued, 'awaiting-children'],
    about: 'An update deletes its last signal.',
  },
  reschedule: {
    from: [...queued, 'awaiting-children'],
    to: queued,
    about: 'It gets another due time, an add replaces it, or a message or new data ends its wait.',
  },
  retry: {
    from: ['failed', 'done'],
    to: ['waiting', 'awaiting-children'],
    about: 'It gets all its attempts again. The step or the children that have failed it run again.',
  },
  edit: {
    from: [...queued, ...blocked, 'running', ...ended],
    to: 'same',
    about: 'Its data, meta, priority or family changes.',
  },
  shelve: {
    from: [...queued, ...blocked, 'running'],
    to: ['shelved'],
    about: 'Its parent is shelved, or fails and has a parent or an `onFailure` job. Its attempt is not spent.',
  },
  continue: {
    from: ['shelved'],
    to: [...queued, ...blocked],
    about: 'Its parent is retried or continues.',
  },
  cancel: {
    from: [...queued, ...blocked, 'running', 'shelved'],
    to: ['cancelled'],
    about: 'A client cancels it, or its parent is cancelled or deleted.',
  },
  expire: {
    from: ['waiting', 'successor'],
    to: ['cancelled'],
    about: 'It has not had its first start within `expires` after it was due.',
  },
  keepId: {
    from: ['failed'],
    to: ['cancelled'],
    about: 'Before cluster version 9: it exceeds `maxFailed`, and only its chosen id is kept.',
  },
  delete: {
    from: [...queued, ...blocked, ...ended],
    to: ['none'],
    about: 'A client deletes it, or it has ended and is not kept any longer. A running job is cancelled first.',
  },
} as const satisfies Record<Exclude<keyof Life, 'load'>, TransitionRule>
export type Transition = keyof typeof transitions

/** What changes together with a transition. A missing field stays as it is. */
export type Edit = Partial<Pick<Job, 'runs' | 'json' | 'details' | 'priority' | 'group' | 'sequence'>>

interface QueueOfJobs {
  readonly name: string
  readonly jobs: JobTable
  readonly settings: { readonly onUnread: FailureTarget | null; readonly onFailure: FailureTarget | null }
  readonly attempts: { stop(job: Job, outcome: 'cancelled'): Runs }
}

/** The state and callbacks that all queues share, as far as `Life` needs them. queues.ts describes the members. */
export interface AllQueues {
  readonly families: Families
  readonly names: QueueNames
  sequence: number
  noteChange(queue: string, transition: Transition, old: Job | null, next: Job | null): void
  reportUnread(queue: string, job: Job, messages: readonly KeptMessage[]): void
}

/** Carries out the state transitions of one queue's jobs, one method for each. Most return the changed job. */
export class Life {
  readonly #queue: QueueOfJobs
  readonly #store: { readonly now: Now; readonly version: number }
  readonly #queues: AllQueues

  constructor(queue: QueueOfJobs, store: { readonly now: Now; readonly version: number }, queues: AllQueues) {
    this.#queue = queue
    this.#store = store
    this.#queues = queues
  }

  add(job: Job): void {
    this.#replace('add', null, placed(null, job, this.#queues))
  }

  becomeDue(job: Job): Job {
    return this.#enqueue('becomeDue', job, job.atMs, noEdit)
  }

  /**
   * Puts a job that has slept or was blocked back into its group. The job goes to the end, because a later job of the
   * group may be running.
   */
  returnToGroup(job: Job): Job {
    const sequence = job.group === null ? job.sequence : ++this.#queues.sequence
    return this.#move('returnToGroup', job, { sequence, details: { ...job.details, isAway: undefined } })
  }

  start(job: Job, runs: Runs): Job {
    const details = withEndedWaits(job, this.#queues.families, this.#store)
    return this.#move('start', job, { state: 'running', atMs: this.#nowMs, runs, details })
  }

  /** Makes the job done. Its result replaces its data. */
  succeed(job: Job, result: string, { runs, details }: Pick<Job, 'runs' | 'details'>): Job {
    return this.#close('succeed', job, { state: 'done', atMs: this.#nowMs, runs, json: result, details })
  }

  fail(job: Job, edit: Edit): Job {
    const given = edit.details ?? job.details
    const details = this.#store.version >= since.failureMarks ? withFailureMark(given, this.#queue.settings) : given
    return this.#move('fail', job, { ...edit, state: 'failed', atMs: this.#nowMs, details })
  }

  tryAgain(job: Job, pauseMs: number, edit: Edit): Job {
    return this.#enqueue('tryAgain', job, this.#nowMs + pauseMs, edit)
  }

  /** Puts a running job back among the waiting jobs. In a full store, this gives its slot to a job that may grow. */
  evict(job: Job, runs: Runs): Job {
    return this.#enqueue('evict', job, this.#nowMs, { runs })
  }

  /**
   * Blocks the job until its signals come or its children end. `awaiting` is undefined if it waits only for children.
   */
  block(job: Job, awaiting: Awaiting | undefined, edit: Edit): Job {
    const details = blockedWith(edit.details ?? job.details, awaiting)
    return this.#move('block', job, { ...edit, state: 'blocked', atMs: this.#nowMs, details })
  }

  /** Wakes a parent that waits for its children. */
  resume(job: Job): Job {
    return this.#enqueue('resume', job, this.#nowMs, noEdit)
  }

  awaitSignals(job: Job, awaiting: Awaiting, edit: Edit = noEdit): Job {
    const atMs = job.state === 'blocked' ? job.atMs : this.#nowMs
    const details = blockedWith(edit.details ?? job.details, awaiting)
    return this.#move('awaitSignals', job, { ...edit, state: 'blocked', atMs, details })
  }

  /** Ends a job's wait for signals. The job then waits for its children, or is due after `delayMs` or at `atMs`. */
  unblock(job: Job, { delayMs = 0, atMs = 0, forChildren }: Awaiting, edit: Edit): Job {
    const details = { ...(edit.details ?? job.details), awaiting: undefined }
    if (forChildren) return this.#move('unblock', job, { ...edit, state: 'blocked', details })
    const next = this.#enqueue('unblock', job, Math.max(atMs, this.#nowMs + delayMs), { ...edit, details })
    // A job that has started rejoins its group only when it is due. A job with a unique key waits for that key first.
    return hasStarted(next) || details.unique !== undefined ? next : this.returnToGroup(next)
  }

  reschedule(job: Job, dueMs: number, edit: Edit = noEdit): Job {
    return this.#enqueue('reschedule', job, dueMs, edit)
  }

  /** Retries an ended job. The job goes to the end of its group. */
  retry(job: Job, edit: Edit = noEdit): Job {
    const { families } = this.#queues
    const asked = edit.details ?? job.details
    const edited = asked.isWorkDone ? { ...asked, isWorkDone: undefined } : asked
    const steps = retriedStepsOf(edited)
    const retriesStep = this.#store.version >= since.failedSteps
    const given =
      retriesStep && edited.meta !== null ? { ...edited, meta: withoutFailures(edited.meta, steps) } : edited
    const withChildren = steps.filter((step) => !retriesStep || families.countAt(given.family, step) > 0)
    const family = withChildren.length > 0 ? families.get(given.family) : undefined
    const next = this.#move('retry', job, {
      ...edit,
      state: family === undefined ? 'waiting' : 'blocked',
      atMs: this.#nowMs,
      sequence: ++this.#queues.sequence,
      runs: { ...job.runs, attempts: 0 },
      details:
        steps.length === 0
          ? given
          : { ...given, failedStep: undefined, otherFailedSteps: undefined, isAway: family && true },
    })
    // Read the family again, because `#move` may have changed it: the retry continues the children that the failure
    // cancelled.
    const moved = families.get(family?.number)
    if (moved !== undefined) families.set({ ...moved, task: retryTaskOf(withChildren) })
    return next
  }

  /** Changes a job's fields, such as its data or priority, and leaves its state as it is. */
  edit(job: Job, edit: Edit): Job {
    return this.#move('edit', job, edit)
  }

  /** Cancels a child job until its parent's retry. The child keeps its data and steps. */
  shelve(job: Job): Job {
    const { state, atMs } = job
    const runs =
      state === 'running'
        ? { ...this.#queue.attempts.stop(job, 'cancelled'), attempts: Math.max(job.runs.attempts - 1, 0) }
        : withoutHold(job.runs)
    const details = withShelved(job, state === 'blocked' ? state : atMs)
    return this.#move('shelve', job, { state: 'cancelled', atMs: this.#nowMs, runs, details })
  }

  /** Continues a shelved job. The job goes to the end of its group, and its `expires` counts again. */
  continue(job: Job): Job {
    const { parent, waits, awaiting, meta } = job.details
    const edit = { sequence: ++this.#queues.sequence, details: withShelved(job, undefined) }
    if (typeof parent?.shelved === 'number') {
      // A suspended workflow keeps its due time, even if that time has passed. A wait for children counts as ended at
      // the due time, so moving it could change which wait ended first.
      const dueMs = waits?.nextOutcome === undefined ? Math.max(parent.shelved, this.#nowMs) : parent.shelved
      return this.#enqueue('continue', job, dueMs, edit)
    }
    const next = this.#move('continue', job, { ...edit, state: 'blocked', atMs: this.#nowMs })
    return awaiting === undefined || hasSignals(meta) ? next : this.unblock(next, awaiting, noEdit)
  }

  cancel(job: Job): Job {
    const runs = job.state === 'running' ? this.#queue.attempts.stop(job, 'cancelled') : this.#runsAtJobEnd(job)
    const details = isShelved(job) ? withShelved(job, undefined) : seenByCancel(job)
    return this.#close('cancel', job, { state: 'cancelled', atMs: this.#nowMs, runs, json: 'null', details })
  }

  expire(job: Job): Job {
    // `hasExpired` comes before the spread, because otherwise V8 would give each object its own hidden class.
    const runs = { hasExpired: true, ...this.#runsAtJobEnd(job) } as const
    return this.#close('expire', job, { state: 'cancelled', atMs: this.#nowMs, runs, json: 'null' })
  }

  /** Turns a failed job into a cancelled one without data, which only keeps its id in use. Before cluster version 9. */
  keepId(job: Job): Job {
    return this.#move('keepId', job, {
      state: 'cancelled',
      atMs: this.#nowMs,
      runs: this.#runsAtJobEnd(job),
      json: 'null',
    })
  }

  /** Deletes the job, and frees its id at once. A running job is cancelled first. */
  delete(job: Job): void {
    const last = job.state === 'running' ? this.cancel(job) : job
    this.#replace('delete', last, null)
    if (canRead(last) && this.#mayHaveUnreadMessages(last.details))
      this.#queues.reportUnread(this.#queue.name, last, unreadOf(last.details))
  }

  /** This is not a transition: the job comes from a snapshot, in any phase. */
  load(job: Job): void {
    this.#queue.jobs.replace(null, job)
    this.#queues.families.follow(null, job)
    this.#queues.names.follow(null, job)
  }

  get #nowMs(): number {
    return this.#store.now.timestampMs
  }

  /** Returns the job's record of attempts, stamped with the current cluster time as the time of the job's end. */
  #runsAtJobEnd({ runs }: Job): Runs {
    return { ...withoutHold(runs), clusterTimeMs: this.#store.now.clusterTimeMs }
  }

  /**
   * Makes the job waiting, or delayed until `dueMs`. A job that left its group to sleep or block rejoins it when due.
   */
  #enqueue(transition: Transition, job: Job, dueMs: number, edit: Edit): Job {
    const next = this.#move(transition, job, {
      ...edit,
      state: dueMs > this.#nowMs ? 'delayed' : 'waiting',
      atMs: dueMs,
    })
    return next.state === 'waiting' && next.details.isAway && hasStarted(next) ? this.returnToGroup(next) : next
  }

  /** Makes the job done or cancelled, and reports the messages that it has never read. See unread.ts. */
  #close(transition: Transition, job: Job, changes: Partial<Job>): Job {
    const { details = job.details } = changes
    if (!this.#mayHaveUnreadMessages(details)) return this.#move(transition, job, changes)
    const unread = unreadOf(details)
    const target = unreadTargetOf(this.#queue, job, this.#store.version)
    const meta = target === null ? details.meta : withMoved(details.meta, unread)
    const closed = this.#move(transition, job, { ...changes, details: { ...details, meta } })
    this.#queues.reportUnread(this.#queue.name, closed, unread)
    return closed
  }

  #mayHaveUnreadMessages({ meta }: Details): boolean {
    return meta !== null && meta.messages > 0 && this.#store.version >= since.unreadMessages
  }

  /** Applies the changes to the job as this transition, and returns the changed job. */
  #move(transition: Transition, job: Job, changes: Partial<Job>): Job {
    const next = placed(job, jobWith(job, this.#keepingAddedMs(job, changes)), this.#queues)
    this.#replace(transition, job, next)
    return next
  }

  /**
   * Adds `addedMs` to the changes of a new job whose id a client chose. To save memory, such a job stores when it was
   * added only in `atMs`, which its first transition may overwrite.
   */
  #keepingAddedMs(job: Job, changes: Partial<Job>): Partial<Job> {
    if (!job.isNamed || job.state !== 'waiting' || hasStarted(job) || this.#store.version < since.jobDetails)
      return changes
    const details = changes.details ?? job.details
    return details.addedMs === undefined ? { ...changes, details: { ...details, addedMs: job.atMs } } : changes
  }

  /** Replaces the job in the queue's table, and reports the change to the state that all queues share. */
  #replace(transition: Transition, old: Job | null, next: Job | null): void {
    this.#queue.jobs.replace(old, next)
    this.#queues.noteChange(this.#queue.name, transition, old, next)
  }
}

const noEdit: Edit = {}

/** Returns the details of a job that becomes blocked. `awaiting` is undefined if it waits only for children. */
export function blockedWith(details: Details, awaiting: Awaiting | undefined): Details {
  return { ...details, isAway: true, awaiting }
}
