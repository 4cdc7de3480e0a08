// What random entries have reached in the life of jobs. A comparison of two stores says nothing about the rest.

import type { TableCommand } from '../../../src/server/store/commands/table-command.ts'
import { type Job, outcomes } from '../../../src/server/store/jobs/job.ts'
import type { Queue } from '../../../src/server/store/jobs/queue.ts'
import type { JobChange } from '../../../src/server/store/jobs/queues.ts'
import type { Store, StoreResult } from '../../../src/server/store/store.ts'

/** Waiting, delayed and blocked jobs are divided by what they wait for. */
function situationOf(job: Job | null): string {
  if (job === null) return 'absent'
  const { state, details } = job
  if (state === 'blocked') return details.awaiting === undefined ? 'parent' : 'signals'
  if (!details.isAway || (state !== 'waiting' && state !== 'delayed')) return state
  return job.runs.history.length > 0 ? 'sleeping' : 'successor'
}

const transitions: Readonly<Record<string, string>> = {
  absent: 'waiting delayed successor signals',
  waiting: 'waiting delayed running signals cancelled absent',
  delayed: 'waiting delayed signals cancelled absent',
  successor: 'waiting delayed successor signals cancelled absent',
  running: 'waiting delayed running sleeping parent signals done failed cancelled',
  sleeping: 'waiting sleeping signals cancelled absent',
  parent: 'sleeping parent signals cancelled absent',
  signals: 'successor sleeping parent signals cancelled absent',
  done: 'waiting done absent',
  failed: 'waiting parent failed absent',
  cancelled: 'cancelled absent',
}

const changesOfJobs: Readonly<Record<string, (old: Job, next: Job) => boolean>> = {
  'a job with hundreds of steps changes its meta': (old, next) =>
    (old.details.meta?.entries.size ?? 0) > 256 && next.details.meta !== old.details.meta,
  'a unique job gets new data': (old, next) =>
    old.details.unique !== undefined && old.state === next.state && old.json !== next.json,
  'a job gets another priority': (old, next) => old.priority !== next.priority,
  'a job goes to the front': (old, next) => typeof next.details.place === 'number' && old.details.place === undefined,
  'a job goes to the back': (old, next) => old.details.place === 'back' && next.details.place === undefined,
  'a job returns to its group': (old, next) => old.group !== null && old.sequence < next.sequence,
  'a child is released': (old, next) => old.details.parent?.isPinned === true && !next.details.parent?.isPinned,
  'a child is retried': (old, next) =>
    next.details.parent?.isPinned === true && old.state === 'failed' && next.state === 'waiting',
  'a numbered job starts': (_, next) => /^\d+$/.test(next.id) && !next.isNamed && next.state === 'running',
}

const statesOfQueues: Readonly<Record<string, (queue: Queue, store: Store) => boolean>> = {
  'a group is at its rate': ({ jobs }) => jobs.groups.limitOf('g') === 'rate',
  'a group is at its concurrency': ({ jobs }) => jobs.groups.limitOf('g') === 'concurrency',
  'groups take turns': ({ jobs }) => [...jobs.groups.copy()].some(({ turn }) => turn > 0),
  'a queue is at its rate': ({ limitedBy }) => limitedBy === 'rate',
  'a queue has a timed pause': ({ limitedBy }) => limitedBy === 'pause',
  'an attempt is stopping': ({ jobs }) => jobs.stopping.size > 0,
  'a suspect waits': ({ jobs }) => jobs.next(true) !== undefined,
  'an id is kept': ({ keptIds }) => keptIds.size > 0,
  'data is kept': ({ jobs }) => jobs.keptData.size > 0,
  'a failed job was dropped': ({ droppedFailed }) => droppedFailed !== undefined,
  'a job runs beyond the reserve': ({ jobs }, store) => jobs.byState.running.size > 0 && store.isBeyondReserve,
}

/** Parts of the JSON of results. */
const results = [
  '"ids":["',
  '"withdrawn"',
  '"limited"',
  ...['store-full', 'queue-full', 'unique-in-use', 'job-passed-on', 'job-running', 'job-ended', 'job-not-waiting'],
]

/** Each of these must change a job. */
const commands: readonly TableCommand['op'][] = [
  'sweep',
  'end-session',
  'end-member',
  'work',
  'configure',
  'delete-queue',
  'remove-job',
  'retry-job',
  'remove-jobs',
  'retry-jobs',
  'end-pauses',
  'due',
]

const required = [
  ...Object.entries(transitions).flatMap(([from, list]) => list.split(' ').map((to) => `${from} to ${to}`)),
  ...outcomes.map((outcome) => `attempt ${outcome}`),
  ...Object.keys(changesOfJobs),
  ...Object.keys(statesOfQueues),
  ...results,
  ...commands,
]

export class Reached {
  readonly missing = new Set(required)

  /** Call it after each entry. */
  note(store: Store, op: TableCommand['op'], result: StoreResult | null, changes: readonly JobChange[]): void {
    const json = JSON.stringify(result)
    for (const part of results) if (json.includes(part)) this.missing.delete(part)
    if (changes.length > 0) this.missing.delete(op)
    for (const change of changes) this.#noteChange(change)
    for (const queue of store.queues.all())
      for (const [name, holds] of Object.entries(statesOfQueues)) if (holds(queue, store)) this.missing.delete(name)
  }

  #noteChange({ old, next }: JobChange): void {
    this.missing.delete(`${situationOf(old)} to ${situationOf(next)}`)
    if (old === null || next === null) return
    if (old.state === 'running' && next.state !== 'running')
      this.missing.delete(`attempt ${next.runs.history.at(-1)?.outcome}`)
    for (const [name, holds] of Object.entries(changesOfJobs)) if (holds(old, next)) this.missing.delete(name)
  }
}
