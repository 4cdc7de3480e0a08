// Lists the limits that a growing workload can reach. Each limit gives a warning and two series of metrics, from
// numbers that the node has anyway. The disk, the heap and the size of the store are checked elsewhere.

import { type MachineUsage, machineLimits } from '../../../../common/machine-limits.ts'
import { unreadQueue } from '../../../../common/workflow.ts'
import { limits } from '../../../store/commands/limits.ts'
import type { NodeStatus } from '../../contract.ts'
import { maxMembers } from '../../members/member-changes.ts'
import { type FoundProblem, warning } from '../../shared/problem.ts'

export interface Usage {
  readonly used: number
  readonly max: number
}

/** How many sessions, streams and connections for them are open on this node, each with its maximum. */
export type ApiUsage = Readonly<Record<'sessions' | 'streams' | 'connections', Usage>>

interface Limit {
  /** The label `limit` of the metrics. It begins with `node-` if each node has its own usage. */
  readonly name: string
  readonly holder: string
  readonly unit: string
  readonly remedy: string
  /**
   * Returns the current usage, or undefined when the limit does not apply or its usage is unknown. A `holder` in the
   * result names what uses the limit, such as one job, and replaces the default subject of the warning.
   */
  readonly read: (status: NodeStatus, api?: ApiUsage) => (Usage & { readonly holder?: string }) | undefined
}

/** A limit counts as near at this fraction of its maximum. systemd/alerts.yml uses the same value. */
const nearShare = 0.9

const drainOutbox =
  'Make room in the queue of that outbox, or add jobs more slowly. `addJob` throws when the outbox is full.'
const endJob = 'Let its handler add a follow-up job and return. A job fails when its next step does not fit.'
const shrinkState = 'Delete old entries with a command. `raft-sidecar snapshot` then measures the state again.'

export const watchedLimits: readonly Limit[] = [
  {
    name: 'queues',
    holder: 'The cluster',
    unit: 'queues',
    remedy:
      'Empty queues count too, and so do those that only a schedule, `onFailure` or `onUnread` names. Find unused ones with `raft-sidecar queues`, and stop their workers and schedules. `raft-sidecar delete-queue` deletes one with its jobs and kept ids.',
    read: ({ store: { queues, namedQueues = 0 } }) => ({
      used: queues.filter(({ name }) => name !== unreadQueue).length + namedQueues,
      max: limits.queues,
    }),
  },
  {
    name: 'schedules',
    holder: 'The cluster',
    unit: 'schedules',
    remedy: 'Remove unused schedules with `raft-sidecar unschedule`, or let one schedule add many jobs.',
    read: ({ store }) => ({ used: store.schedules.count, max: limits.schedules }),
  },
  {
    name: 'sessions',
    holder: 'The cluster',
    unit: 'sessions',
    remedy: 'Use one client for each process. `raft-sidecar sessions` lists the sessions.',
    read: ({ store }) => ({ used: store.sessions, max: limits.sessions }),
  },
  {
    name: 'locks',
    holder: 'The cluster',
    unit: 'held or awaited locks',
    remedy: 'Look for locks that are never released with `raft-sidecar locks`.',
    read: ({ store: { locks } }) => ({ used: locks.held + locks.awaited, max: limits.claims }),
  },
  {
    name: 'members',
    holder: 'The cluster',
    unit: 'members',
    remedy: 'Let further machines use the API of a member, instead of a node of their own.',
    read: ({ members }) => ({ used: members.filter(({ lostAtMs }) => lostAtMs === null).length, max: maxMembers }),
  },
  {
    name: 'job-meta-entries',
    holder: 'A job',
    unit: 'entries in its meta',
    remedy: endJob,
    read: ofJob('entries', limits.metaEntries),
  },
  {
    name: 'job-meta-bytes',
    holder: 'A job',
    unit: 'bytes in its meta',
    remedy: endJob,
    read: ofJob('bytes', limits.metaBytes),
  },
  {
    name: 'node-sessions',
    holder: 'This node',
    unit: 'sessions',
    remedy: 'Close unused clients, or spread the clients over more nodes.',
    read: (_, api) => api?.sessions,
  },
  {
    name: 'node-streams',
    holder: 'This node',
    unit: 'streams and waiting reads',
    remedy: 'End unused watches, or watch a prefix instead of many keys.',
    read: (_, api) => api?.streams,
  },
  {
    name: 'node-connections',
    holder: 'This node',
    unit: 'connections for sessions and streams',
    remedy: 'Raise its limit of open files (`LimitNOFILE`, or `ulimit -n`), and restart it.',
    read: (_, api) => api?.connections,
  },
  {
    name: 'machine-queues',
    holder: 'The state machine',
    unit: 'outboxes',
    remedy: 'Add jobs to fewer queues.',
    read: ofMachine('queues'),
  },
  {
    name: 'machine-outbox-jobs',
    holder: 'The state machine',
    unit: 'jobs in one outbox',
    remedy: drainOutbox,
    read: ofMachine('outboxJobs'),
  },
  {
    name: 'machine-outbox-bytes',
    holder: 'The state machine',
    unit: 'bytes in one outbox',
    remedy: drainOutbox,
    read: ofMachine('outboxBytes'),
  },
  {
    name: 'machine-state-bytes',
    holder: 'The state machine',
    unit: 'bytes in its snapshot',
    remedy: shrinkState,
    read: ofMachine('stateBytes'),
  },
  {
    name: 'machine-entries',
    holder: 'The state machine',
    unit: 'entries in one Map or Set',
    remedy: shrinkState,
    read: ofMachine('entries'),
  },
]

/** Returns a function that reads the size of the largest `meta` (saved state) of any job, in entries or in bytes. */
function ofJob(kind: 'entries' | 'bytes', max: number): Limit['read'] {
  return ({ store }) => {
    if (store.largestMeta === undefined) return undefined
    const { queue, id, used } = store.largestMeta[kind]
    const job = id === undefined ? 'A job' : `The job ${JSON.stringify(id)}`
    return { used, max, holder: `${job} of the queue ${queue}` }
  }
}

/** Returns a function that reads how much of one limit the application's state machine uses. */
function ofMachine(kind: keyof MachineUsage): Limit['read'] {
  return ({ members }) => {
    const usage = members.find(({ self }) => self)?.report?.instance?.usage
    return usage && { used: usage[kind], max: machineLimits[kind] }
  }
}

/**
 * Returns warnings for limits that are near or reached. They fail no check of /readyz, because fixing them needs a node
 * that serves requests.
 */
export function limitProblems(status: NodeStatus, api?: ApiUsage): readonly FoundProblem[] {
  const tight = watchedLimits.flatMap((limit) => {
    const usage = limit.read(status, api)
    return usage === undefined || usage.used < nearShare * usage.max ? [] : [{ ...limit, ...usage }]
  })
  return (['limit-reached', 'limit-near'] as const).flatMap((name) => {
    const found = tight.filter(({ used, max }) => name === (used < max ? 'limit-near' : 'limit-reached'))
    if (found.length === 0) return []
    return [warning(name, found.map(describe).join(' '), [...new Set(found.map(({ remedy }) => remedy))].join(' '))]
  })
}

/** Returns a sentence that says how much of a limit is used. */
function describe({ holder, unit, used, max }: Limit & Usage): string {
  return used < max
    ? `${holder} has ${used} of at most ${max} ${unit}.`
    : `${holder} has reached its limit of ${max} ${unit}.`
}
