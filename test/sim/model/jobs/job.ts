// A job as the model sees it, and the room that it takes.

import type { AskedHold, AskedWait, JobSettings, MetaPatch } from '../../../../src/server/store/commands/job-changes.ts'
import type { Now } from '../../../../src/server/store/entry-context.ts'
import type { Attempt, Job as StoredJob } from '../../../../src/server/store/jobs/job.ts'
import { type Counting, jsonBytes, nameBytes } from '../texts.ts'

export type Meta = Readonly<Record<string, string>>

/** One attempt. */
export interface Run {
  readonly id: string
  readonly token: number
  readonly session: string
  readonly group: string | null
  readonly unique: string | undefined
  /** The data and the meta of the job at the start. */
  readonly json: string
  readonly meta: Meta
  /** Whether it has started under the rules of `since.fairBlame`. */
  readonly isFair: boolean
  /** Whether its group could run only one job at its start. */
  readonly isAlone: boolean
  /** Cluster time at which the store last had no room for its outcome or its step. */
  refusedMs: number | null
  /** Whether it has started as a part of the lead, and whether it has given way to the lead. See room.ts. */
  readonly isOfLead: boolean
  isEvicted?: true
  end: (Pick<Now, 'index' | 'clusterTimeMs'> & { readonly outcome: Attempt['outcome'] }) | null
}

/** What a job keeps of an attempt. Earlier versions do not note the session. */
interface Trace extends Pick<Attempt, 'token' | 'outcome'> {
  readonly session: string | null
  readonly error: string
  readonly stack: string
  readonly step: string | undefined
}

/** `untilMs` is its deadline, or the time at which its message came. Null for children. */
export interface Wait extends Pick<AskedWait, 'kind' | 'name' | 'messages'> {
  /** The message that has ended it. */
  readonly winner?: string | undefined
  readonly startedMs: number
  readonly untilMs: number | null
}

/** `handed`: its wait has ended, and no run has shown yet that it has seen it. */
export type Fate = 'kept' | 'handed' | 'received' | 'reported'

/** How a job continues after its last signal. */
export interface Awaiting {
  readonly delayMs: number
  readonly atMs: number
  readonly forChildren: boolean
}

/** What only some jobs have. */
export interface Extras {
  name?: string | undefined
  readonly unique?: string | undefined
  settings?: JobSettings | undefined
  /** The step of its parent that has added it. */
  readonly step?: string | undefined
  /** Where it goes when it next waits. */
  wish?: 'front' | 'back' | undefined
  /** Higher ones have gone to the front later. Infinity until the store has chosen it. */
  front?: number | undefined
  waits?: readonly Wait[]
  meta: Meta
}

export interface Job extends Extras {
  readonly queue: string
  readonly id: string
  readonly isNamed: boolean
  /** Its id does not tell the time of its adding, so that takes room. */
  readonly needsTime: boolean
  group: string | null
  readonly addedMs: number
  priority: number
  /** `gone`: it was deleted, and only its parent or its children still know it. */
  state: 'queued' | 'running' | 'blocked' | 'done' | 'failed' | 'cancelled' | 'gone'
  /** Why a queued job is not in its group. */
  away: 'sleeps' | 'succeeds' | null
  /** Set when signals have blocked it. */
  awaiting: Awaiting | null
  /** Lower ones have joined the queue or the group earlier. Infinity until the store has chosen it. */
  place: number
  /** Set if a time-out has added the job after the starts of the same entry. It has not waited during those turns. */
  placeAfterTurns?: number
  json: string
  /** The data of a done job, while it is kept beside the result. */
  data: string | undefined
  /** It is due at a Unix time between these two. */
  dueMs: number
  latestDueMs: number
  /** Unix time from which `expires` counts. It may be before `dueMs`. */
  dueSinceMs: number
  /** Whether the store still counts the queued job as not due. */
  isDelayed: boolean
  hasExpired: boolean
  /** The last entry in which time has ended or added it. The store chooses the order of that and of the starts. */
  timedIndex: number
  /** Its open waits, the earliest first. */
  waits: readonly Wait[]
  /** What has become of each message, in the order of the log. */
  fates?: Readonly<Record<string, Fate>>
  /** Set while it is suspended: the number of its next outcome. */
  nextOutcome: number | null
  /** Cluster time at which it got its state. */
  sinceMs: number
  /** Unix time at which its last attempt has ended. */
  endedMs?: number
  attempts: number
  hasStarted: boolean
  /** Set from a worker's hold until the next attempt has ended. Only histories with enough room have holds. */
  hold?: AskedHold | undefined
  /** Set while the failure of a job above it keeps it cancelled: the state in which it continues. */
  shelvedAs?: 'queued' | 'blocked' | undefined
  /** In the entry that continues it: its siblings that were ahead of it in its group. */
  ahead?: readonly string[] | undefined
  /** One of its failures has added a job. */
  hasFailureJob?: true
  /** It is failed, because only its result was refused. */
  isWorkDone?: true | undefined
  /** Its parent may still read it. */
  isPinned: boolean
  /** The step that has failed it, or whose children have. */
  failedStep: string | undefined
  /** With `failedStep`: the steps whose children it had read, and whose failures its worker has given up. */
  undoneSteps?: readonly string[]
  /** The Unix time until which the store lets it pause after a failed attempt. */
  pauseEndMs: number | null
  run: Run | null
  history: Trace[]
  /** The last attempt, if a full store has left it out of the history. */
  unrecorded?: Trace | undefined
  /** The job in the production store after the last entry. */
  seen: StoredJob | null
}

export function isOpen({ state }: Job): boolean {
  return state === 'queued' || state === 'running' || state === 'blocked'
}

export function isUnfinished(job: Job): boolean {
  return isOpen(job) || job.shelvedAs !== undefined
}

export function hasBegun({ hasStarted, isPinned }: Job): boolean {
  return hasStarted || isPinned
}

/** Lower ones start first, among those of one priority. */
export function rankOf({ front, place }: Job): number {
  return front === undefined ? place : -front
}

export function wishOf(
  { toFront, toBack }: { readonly toFront?: boolean | undefined; readonly toBack?: boolean | undefined },
  group: string | null,
): Pick<Extras, 'wish' | 'front'> {
  return group !== null || !(toFront || toBack) ? {} : { wish: toFront ? 'front' : 'back', front: undefined }
}

/** A job that was lost twice may be what crashes its workers. */
export function isSuspect({ history }: Job): boolean {
  return history.filter(({ outcome }) => outcome === 'lost').length >= 2
}

/** For a job that has failed or expired. */
export function errorOf({ hasExpired, unrecorded, history }: Job): string {
  const { outcome, error = '' } = history.at(-1) ?? {}
  if (hasExpired) return 'The job expired before its first start'
  if (unrecorded !== undefined) return 'The store was too full to keep the error'
  if (outcome === 'lost') return 'The worker died, or lost its connection to the cluster'
  return outcome === 'timed-out' ? 'The attempt took longer than maxRun' : error
}

export function patched(meta: Meta, patch: MetaPatch = []): Meta {
  if (patch.length === 0) return meta
  const entries = Object.entries({ ...meta, ...Object.fromEntries(patch) })
  return Object.fromEntries(entries.filter(([, json]) => json !== null)) as Meta
}

export function bytesOf(job: Job, counting: Counting): number {
  const { id, group, state, json, data, history } = job
  let bytes = 256 + nameBytes(id, counting) + nameBytes(group ?? '', counting) + jsonBytes(json, counting)
  if (counting.isFair && state === 'running') bytes += 128
  const isCancelled = state === 'cancelled' && job.shelvedAs === undefined
  if (counting.isFair && job.needsTime && (job.hasStarted || isCancelled || group !== null)) bytes += 128
  if (job.hold !== undefined) bytes += 128 + textBytes(job.hold.reason) + textBytes(job.hold.step ?? '')
  if (data !== undefined) bytes += 96 + jsonBytes(data, counting)
  for (const { error, stack, step = '' } of history)
    bytes += 192 + nameBytes(error, counting) + nameBytes(stack, counting) + nameBytes(step, counting)
  return bytes + extraBytes(job)
}

export function extraBytes({ name, unique, settings, step, wish, front, waits = [], meta }: Extras): number {
  let bytes = metaBytes(meta) + waitsBytes(waits)
  if (name !== undefined) bytes += textBytes(name)
  if (unique !== undefined) bytes += 64 + textBytes(unique)
  if (settings !== undefined) bytes += 96
  if (settings?.onFailure) bytes += 96 + settings.onFailure.queue.length + textBytes(settings.onFailure.name ?? '')
  if (step !== undefined) bytes += 256 + textBytes(step)
  return bytes === 0 && (wish ?? front) === undefined ? 0 : 128 + bytes
}

export function metaBytes(meta: Meta): number {
  let bytes = 0
  for (const name in meta) bytes += 96 + textBytes(name) + textBytes(meta[name] as string)
  return bytes === 0 ? 0 : 256 + bytes
}

export function waitsBytes(waits: readonly Wait[]): number {
  const bytesOfWait = ({ name, messages }: Wait) =>
    224 + textBytes(name) + (messages ? 40 + textBytes(messages.join()) : 0)
  return waits.length === 0 ? 0 : waits.reduce((sum, wait) => sum + bytesOfWait(wait), 256)
}

function textBytes(text: string): number {
  return jsonBytes(text, { isFair: true })
}
