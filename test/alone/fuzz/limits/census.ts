// Counts what a store holds, by walking its rows. It trusts no counter of the store, apart from the size of the whole.

import { since } from '../../../../src/common/cluster-version.ts'
import { maxAwaitedMessages, maxHoldReasonLength, maxWaits, unreadQueue } from '../../../../src/common/workflow.ts'
import { maxKeyBytes } from '../../../../src/server/store/command.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { type Details, type Job, maxHistory } from '../../../../src/server/store/jobs/job.ts'
import type { Store } from '../../../../src/server/store/store.ts'
import { JobLoad } from './job-load.ts'

export function ceilingsOf(store: Store) {
  return {
    'bytes in the store': store.maxBytes,
    queues: limits.queues,
    schedules: limits.schedules,
    sessions: limits.sessions,
    'holders and waiters of locks': limits.claims,
    'idempotency keys': store.maxKeys,
    'bytes in a key': maxKeyBytes,
    'characters in a name': limits.nameLength,
    'entries in a meta': limits.metaEntries,
    'bytes in a meta and its waits': limits.metaBytes,
    'open waits of a job': maxWaits,
    'messages in a wait': maxAwaitedMessages,
    'children in a step': limits.children,
    'attempts in a history': maxHistory,
    'characters in an error': limits.errorLength,
    'characters in a stack': limits.stackLength,
    'characters in the reason of a hold': maxHoldReasonLength,
  }
}

export type Measure = keyof ReturnType<typeof ceilingsOf>

const loads = new WeakMap<Details, JobLoad>()

/** The result is shared, so copy it before a change. */
export function loadOf(job: Job): JobLoad {
  const load = loads.get(job.details) ?? JobLoad.of(job)
  loads.set(job.details, load)
  return load
}

/** The highest value of each measure. `bound`: whether an open wait counts with the most that it may leave behind. */
export function censusOf(store: Store, bound: 'least' | 'most'): ReadonlyMap<Measure, number> {
  const census = new Map<Measure, number>()
  const note = (measure: Measure, value = 0) => census.set(measure, Math.max(census.get(measure) ?? 0, value))
  const { rows, values, idempotencyKeys } = store.copy()
  note('bytes in the store', store.sizeBytes)
  const isCounted = (name: string) => name !== unreadQueue || store.version < since.unreadQueue
  note('queues', rows.queues.filter(({ head }) => isCounted(head.name)).length)
  note('schedules', rows.schedules.length)
  note('sessions', rows.sessions.length)
  note('holders and waiters of locks', [...rows.claims].length)
  note('idempotency keys', [...idempotencyKeys].length)
  for (const { key } of values) note('bytes in a key', Buffer.byteLength(key))
  for (const { position } of rows.links) note('children in a step', position + 1)
  for (const job of rows.queues.flatMap(({ jobs }) => jobs.flatMap((ofState) => [...ofState]))) {
    const { id, group, details, runs } = job
    const load = loadOf(job)
    for (const name of [id, group, details.name, details.unique]) note('characters in a name', name?.length)
    for (const name of load.entries.keys())
      if (name.length > limits.nameLength) note('characters in a name', name.length)
    note('entries in a meta', bound === 'least' ? load.entries.size : load.mostEntries)
    note('bytes in a meta and its waits', bound === 'least' ? load.leastBytes : load.mostBytes)
    note('open waits of a job', details.waits?.open.length)
    for (const { messages } of load.waits.values()) note('messages in a wait', messages?.length)
    note('attempts in a history', runs.history.length)
    note('characters in the reason of a hold', runs.held?.reason?.length)
    for (const { error, stack } of runs.history) {
      note('characters in an error', error?.length)
      note('characters in a stack', stack?.length)
    }
  }
  return census
}
