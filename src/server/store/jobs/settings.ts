// The settings of a queue. The store's check, the API's schema, the flags of the command line and the defaults all come
// from this table. Users see each name without `Ms`. A default decides what `apply` does, so another one
// needs a new cluster version.

import { since } from '../../../common/cluster-version.ts'
import type { FailureTarget } from '../../../common/failure-target.ts'
import { largestOf } from '../../../common/lists.ts'
import { unreadQueue } from '../../../common/workflow.ts'

const hourMs = 60 * 60 * 1000
const usualMaxResults = 100_000

export interface Rate {
  readonly jobs: number
  readonly perMs: number
}

export interface Setting {
  readonly kind: 'count' | 'duration' | 'size' | 'rate' | 'flag' | 'target'
  /** Null: no limit, or none. Undefined: it follows from other settings. Both kinds of setting also take null. */
  readonly initial: number | boolean | null | undefined
  /** The default before the cluster version `until`. The setting did not take null then. */
  readonly earlier?: { readonly initial: number; readonly until: number }
  /** The least value of a count or a duration, if it is not 1 for a count and 0 for a duration. */
  readonly least?: number
  readonly about: string
  /** The queue that a `target` means while it is null. Without it, null turns the setting off. */
  readonly unset?: string
  /** The cluster version that has brought it, if that is later than queues. */
  readonly since?: number
}

export const queueSettings = {
  attempts: { kind: 'count', initial: 10, about: 'How many attempts each job gets' },
  minBackoffMs: {
    kind: 'duration',
    initial: 1000,
    about: 'The backoff before the first retry, which doubles with each retry',
  },
  maxBackoffMs: { kind: 'duration', initial: hourMs, about: 'The longest backoff' },
  maxRunMs: { kind: 'duration', initial: hourMs, least: 1, about: 'The timeout of each attempt' },
  keepResultsMs: { kind: 'duration', initial: hourMs, about: 'How long done and cancelled jobs are kept' },
  maxResults: {
    kind: 'count',
    initial: undefined,
    earlier: { initial: usualMaxResults, until: since.chosenRetention },
    about: 'How many done and cancelled jobs are kept',
  },
  maxFailed: {
    kind: 'count',
    initial: null,
    earlier: { initial: 10_000, until: since.keptFailures },
    about: 'How many failed jobs are kept',
  },
  concurrency: { kind: 'count', initial: null, about: 'How many jobs may run at once, over all workers' },
  rate: { kind: 'rate', initial: null, about: 'How many jobs may start per period' },
  paused: { kind: 'flag', initial: false, about: 'No job starts. Running jobs continue' },
  keepData: {
    kind: 'count',
    initial: 1000,
    least: 0,
    about: 'How many of the newest done jobs also keep their data',
    since: since.keptData,
  },
  fair: {
    kind: 'flag',
    initial: false,
    about: 'Groups take turns among jobs of equal priority',
    since: since.fairGroups,
  },
  groupConcurrency: {
    kind: 'count',
    initial: 1,
    about: 'How many jobs of one group may run at once',
    since: since.queueLimits,
  },
  groupRate: {
    kind: 'rate',
    initial: null,
    about: 'How many jobs of one group may start per period',
    since: since.queueLimits,
  },
  maxWaiting: {
    kind: 'count',
    initial: null,
    about: 'How many jobs may be waiting or delayed before adds are refused',
    since: since.queueLimits,
  },
  maxBytes: {
    kind: 'size',
    initial: null,
    about: 'How much memory unfinished jobs may use before adds are refused',
    since: since.queueLimits,
  },
  expiresMs: {
    kind: 'duration',
    initial: null,
    least: 1,
    about: 'How long a due job may wait for its first start before it is cancelled',
    since: since.jobExpiry,
  },
  onFailure: {
    kind: 'target',
    initial: null,
    about: 'The queue that gets a job with the id, error and data of each job that fails for good',
    since: since.onFailure,
  },
  wholeJobs: {
    kind: 'flag',
    initial: false,
    about: 'An ended job is deleted together with its data and its id, as BullMQ expects',
    since: since.wholeJobs,
  },
  onUnread: {
    kind: 'target',
    initial: null,
    about: 'The queue that gets a job for each message that a job has not read by its end',
    unset: unreadQueue,
    since: since.unreadMessages,
  },
} as const satisfies Readonly<Record<string, Setting>>

export type QueueSetting = keyof typeof queueSettings
type ValueOfKind = { count: number; duration: number; size: number; rate: Rate; flag: boolean; target: FailureTarget }
type Unset<Initial> = Initial extends null | undefined ? Initial | null : never
type ValueOf<Row extends Setting> = ValueOfKind[Row['kind']] | Unset<Row['initial']>
export type QueueSettings = { readonly [Name in QueueSetting]: ValueOf<(typeof queueSettings)[Name]> }
/** A missing setting stays as it is. */
export type SomeQueueSettings = { readonly [Name in QueueSetting]?: QueueSettings[Name] | undefined }

export const settingRows = Object.entries(queueSettings) as readonly (readonly [QueueSetting, Setting])[]

const defaultsByVersion = new Map<number, QueueSettings>()

/** The settings of a new queue at this cluster version. */
export function defaultsAt(version: number): QueueSettings {
  return defaultsByVersion.getOrInsertComputed(version, () => {
    const initialOf = ({ initial, earlier }: Setting) =>
      earlier && version < earlier.until ? earlier.initial : initial
    return Object.fromEntries(settingRows.map(([name, row]) => [name, initialOf(row)])) as QueueSettings
  })
}

/**
 * The settings after the cluster version has risen. Earlier snapshots hold every setting, so a chosen value that equals
 * the earlier default cannot be told from that default. Both become the new default.
 */
export function upgradedSettings(settings: QueueSettings, versions: { from: number; to: number }): QueueSettings {
  const [before, after] = [defaultsAt(versions.from), defaultsAt(versions.to)]
  const changed = settingRows.filter(([name]) => before[name] !== after[name] && settings[name] === before[name])
  return { ...settings, ...Object.fromEntries(changed.map(([name]) => [name, after[name]])) }
}

/**
 * The settings after a change. A `maxResults` that only repeats the default is not a choice, so a client can send back
 * the settings that it has read. Beside a longer `keepResults`, the same number differs from the default, and stays.
 */
export function changedSettings(before: QueueSettings, changed: SomeQueueSettings, version: number): QueueSettings {
  const settings = { ...before, ...knownSettings(changed, version) } as QueueSettings
  const isDefault = settings.maxResults === usualMaxResults && !keepsResultsLonger(settings)
  return isDefault ? { ...settings, maxResults: defaultsAt(version).maxResults } : settings
}

export function takesNull({ initial }: Setting): boolean {
  return initial === null || initial === undefined
}

/** The cluster version from which the store takes these settings. */
export function versionOfSettings(settings: SomeQueueSettings): number {
  const needed = settingRows.map(([name, { earlier }]) => (settings[name] === null ? (earlier?.until ?? 0) : 0))
  return largestOf(needed, since.tables)
}

/** Whether the queue has asked to keep its results for longer than usual. BullMQ sets `keepResults` without asking. */
export function keepsResultsLonger({ keepResultsMs, wholeJobs }: QueueSettings): boolean {
  return keepResultsMs > queueSettings.keepResultsMs.initial && !wholeJobs
}

/** The limit that holds. The default must not cut results that the queue has asked to keep. */
export function maxResultsOf(settings: QueueSettings): number | null {
  if (settings.maxResults !== undefined) return settings.maxResults
  return keepsResultsLonger(settings) ? null : usualMaxResults
}

export function publicName(name: QueueSetting): string {
  return name.replace(/Ms$/, '')
}

/** The settings that this cluster version knows. */
export function knownSettings(settings: SomeQueueSettings, version: number): SomeQueueSettings {
  // A copy of the store calls this for 1,000 queues in one turn, and `Object.fromEntries` is too slow for that.
  const known: Partial<Record<QueueSetting, unknown>> = {}
  for (const [name, row] of settingRows)
    if (settings[name] !== undefined && version >= (row.since ?? 0)) known[name] = settings[name]
  return known as SomeQueueSettings
}
