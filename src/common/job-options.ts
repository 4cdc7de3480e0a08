// The options of a job. The store's check, the lines of the log, the API's schemas, the flags of the command line and
// the lists of the TypeScript client all come from these rows. Users see each name without `Ms`.
//
// A repeated request must give the same bytes after an upgrade. The log and the snapshots have the options in the
// order of the rows, so a new row comes last. store/README.md says how to add one.

import { since } from './cluster-version.ts'

export type OptionKind = 'name' | 'count' | 'priority' | 'duration' | 'time' | 'flag' | 'target'

/** The jobs that take only some options: the child of a job, and the job of a schedule. */
type Taker = 'child' | 'schedule'

export interface JobOption {
  readonly kind: OptionKind
  /** The least value of a count or a duration, if it is not 1 for a count and 0 for a duration. */
  readonly least?: number
  /** The cluster version that has brought it. Below that version, the store ignores it. */
  readonly since: number
  readonly notFor?: readonly Taker[]
  readonly about: string
}

/** These decide whether the job is added, and where it waits. Each is a field of the change `add`. */
const addOptions = {
  id: {
    kind: 'name',
    since: since.jobs,
    notFor: ['child', 'schedule'],
    about: 'While a job with this id exists, and for 24 hours after its end, nothing is added',
  },
  delayMs: { kind: 'duration', since: since.jobs, notFor: ['schedule'], about: 'The job starts after this time' },
  atMs: { kind: 'time', since: since.jobs, notFor: ['schedule'], about: 'The job starts at this time' },
  group: {
    kind: 'name',
    since: since.jobs,
    about: 'Jobs of one group start in the order of adding, and one at a time by default',
  },
  priority: { kind: 'priority', since: since.jobs, about: 'Jobs with a higher number start first; 0 by default' },
  name: { kind: 'name', since: since.jobDetails, about: 'The kind of job, by which a worker chooses its handler' },
  unique: {
    kind: 'name',
    since: since.uniqueJobs,
    notFor: ['child'],
    about: 'While a job with this key has not started, nothing is added. Once it has, the new job waits for its end',
  },
  replace: {
    kind: 'flag',
    since: since.uniqueJobs,
    notFor: ['child', 'schedule'],
    about: 'With `unique`: the job that has not started gets this data, this due time and these options',
  },
  maxDelayMs: {
    kind: 'duration',
    since: since.uniqueJobs,
    notFor: ['child', 'schedule'],
    about: 'With `replace`: the job is due at most this long after its first add',
  },
} as const satisfies Readonly<Record<string, JobOption>>

/** The job keeps these as its `settings`, and its record shows them. Every job takes them. */
const jobSettings = {
  attempts: {
    kind: 'count',
    since: since.jobDetails,
    about: 'How many attempts the job gets; as in its queue by default',
  },
  minBackoffMs: {
    kind: 'duration',
    since: since.jobDetails,
    about: 'The backoff before the first retry; as in its queue by default',
  },
  maxBackoffMs: { kind: 'duration', since: since.jobDetails, about: 'The longest backoff; as in its queue by default' },
  maxRunMs: {
    kind: 'duration',
    least: 1,
    since: since.jobDetails,
    about: 'The timeout of each attempt; as in its queue by default',
  },
  keepMs: {
    kind: 'duration',
    since: since.jobDetails,
    about: 'How long a done or cancelled job and its chosen id are kept',
  },
  expiresMs: {
    kind: 'duration',
    least: 1,
    since: since.jobExpiry,
    about: 'The job is cancelled if it has not had its first start this long after it was due',
  },
  onFailure: {
    kind: 'target',
    since: since.onFailure,
    about: 'When the job fails for good, this queue gets a job with its id, error and data',
  },
} as const satisfies Readonly<Record<string, Omit<JobOption, 'notFor'>>>

type Table = typeof addOptions & typeof jobSettings
export type OptionName = keyof Table
export type JobSettingName = keyof typeof jobSettings
export type KindOf<Name extends OptionName> = Table[Name]['kind']
export type PublicName<Name extends OptionName> = Name extends `${infer Short}Ms` ? Short : Name
export type NameFor<Job extends Taker> = {
  [Name in OptionName]: Table[Name] extends { notFor: readonly (infer Other)[] }
    ? Job extends Other
      ? never
      : Name
    : Name
}[OptionName]

export interface OptionRow<Name extends OptionName = OptionName> extends JobOption {
  readonly name: Name
  readonly kind: KindOf<Name>
  readonly publicName: PublicName<Name>
}

function rowsOf<Name extends OptionName>(table: Readonly<Record<Name, JobOption>>): readonly OptionRow<Name>[] {
  return Object.entries<JobOption>(table).map(
    ([name, option]) => ({ ...option, name, publicName: name.replace(/Ms$/, '') }) as OptionRow<Name>,
  )
}

export const addOptionRows = rowsOf(addOptions)
export const jobSettingRows = rowsOf(jobSettings)
export const optionRows: readonly OptionRow[] = [...addOptionRows, ...jobSettingRows]

/** Those of the rows that this kind of job takes. */
export function rowsFor<Job extends Taker, Name extends OptionName>(job: Job, rows: readonly OptionRow<Name>[]) {
  return rows.filter(({ notFor }) => !notFor?.includes(job)) as readonly OptionRow<Name & NameFor<Job>>[]
}

/** An object with one field for each row, under the name that the store uses. */
export function byName<Name extends OptionName, Value>(
  rows: readonly OptionRow<Name>[],
  fieldOf: (row: OptionRow<Name>) => Value,
) {
  return Object.fromEntries(rows.map((row) => [row.name, fieldOf(row)])) as Record<Name, Value>
}

/** The same under the names that users see. */
export function byPublicName<Name extends OptionName, Value>(
  rows: readonly OptionRow<Name>[],
  fieldOf: (row: OptionRow<Name>) => Value,
) {
  return Object.fromEntries(rows.map((row) => [row.publicName, fieldOf(row)])) as Record<PublicName<Name>, Value>
}
