// The waits of a workflow: sleeps, waits for a message or for children, and the pauses between the tries of a step.
//
// A handler that can do nothing more ends its attempt, and lists what it waits for. The job is then suspended. Each
// wait gets its time when it is first listed, and the job wakes for the earliest. At its next start, the store ends all
// waits that are over. It writes their records into the meta, numbered in the order of their times. So the log decides
// once which wait has won a race, and no worker's clock does.
//
// For example, a handler races a sleep of an hour against a message. No worker runs for a day, and the message comes
// after two hours. At the next start the sleep gets the lower number, so every run of the handler sees it win.

import { since } from '../../../common/cluster-version.ts'
import { maxWaits, prefixes, type Records, sleepRecord } from '../../../common/workflow.ts'
import type { AskedWait, FinishJob } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Now } from '../entry-context.ts'
import type { Families } from './families.ts'
import { canReceive, logOrderOf, type MessageOrder, sentMsOf } from './inbox.ts'
import { type Details, detailsBytes, hasEnded, type Job, type Wait } from './job.ts'
import { type Meta, patched } from './meta.ts'

/** Whether the finish suspends the workflow until one of the waits that it lists ends. */
export function suspends({ outcome, waits }: FinishJob): boolean {
  return waits !== undefined && waits.length > 0 && (outcome === 'snoozed' || outcome === 'blocked')
}

/**
 * Adds the waits that a finish lists to the job's details. A wait that is already open keeps its time, and stays even
 * if not listed.
 */
export function withWaits(details: Details, { waits = [], nextOutcome = 0 }: FinishJob, nowMs: number): Details {
  const { meta } = details
  const open = new Map<string, Wait>()
  for (const wait of details.waits?.open ?? []) if (!wasSleptByWorker(wait, meta)) open.set(keyOf(wait), wait)
  const order = logOrderOf(meta)
  for (const asked of waits.map((one) => begun(one, nowMs)))
    if (!open.has(keyOf(asked))) open.set(keyOf(asked), withEarlyMessage(asked, meta, order))
  return { ...details, waits: { open: sorted([...open.values()]), nextOutcome } }
}

/**
 * Whether the worker has saved this sleep's record itself. A worker of release 0.5 did that, because it knew no open
 * waits.
 */
export function wasSleptByWorker({ kind, name }: Wait, meta: Meta | null): boolean {
  return kind === 'sleep' && meta !== null && meta.entries.has(prefixes.success + name)
}

/**
 * Returns the bytes that a finish's waits add, before `since.resultLimits`. Refuses waits whose records would not fit
 * into the meta.
 */
export function growthOfSuspension({ details }: Job, finish: FinishJob, nowMs: number): number | RefusalCode {
  const waiting = withWaits(details, finish, nowMs)
  const count = waiting.waits?.open.length ?? 0
  const bytes = detailsBytes(waiting) - detailsBytes(details)
  const { bytes: metaBytes = 0, entries } = details.meta ?? {}
  const fits =
    count <= maxWaits && (entries?.size ?? 0) + count <= limits.metaEntries && metaBytes + bytes <= limits.metaBytes
  return fits ? bytes : 'meta-too-large'
}

/** When a suspended job wakes. Undefined if it waits only for children, or is not suspended. */
export function wakeMsOf({ waits }: Details): number | undefined {
  return waits?.nextOutcome === undefined ? undefined : (waits.open[0]?.untilMs ?? undefined)
}

/** Gives one of the open waits another end. */
export function withEnd(details: Details, wait: Wait, untilMs: number): Details {
  return withEachWait(details, (one) => (one === wait ? { ...one, untilMs } : one))
}

/** Returns the details with every pause between the tries of a step ending at `nowMs` at the latest. */
export function withEndedBackoffs(details: Details, nowMs: number): Details {
  return withEachWait(details, (wait) =>
    wait.kind === 'backoff' ? { ...wait, untilMs: Math.min(wait.untilMs ?? nowMs, nowMs) } : wait,
  )
}

/** Returns the details with `change` applied to each open wait, and the waits sorted again by their ends. */
export function withEachWait(details: Details, change: (wait: Wait) => Wait): Details {
  const { waits } = details
  if (waits === undefined) return details
  return { ...details, waits: { open: sorted(waits.open.map(change)), nextOutcome: waits.nextOutcome } }
}

/** The names of the messages that can end the wait. */
export function awaitedNamesOf({ kind, name, anyOf }: Wait): readonly string[] {
  return kind === 'message' ? (anyOf?.split('\n') ?? [name]) : []
}

/** The name of the message that the open wait receives when its job starts. */
export function winnerOf({ kind, name, anyOf, winner }: Wait, meta: Meta | null): string | undefined {
  return kind === 'message' && anyOf === undefined && canReceive(meta, name) ? name : winner
}

export function lacksMessage(wait: Wait, meta: Meta | null): boolean {
  return wait.kind === 'message' && winnerOf(wait, meta) === undefined
}

/**
 * Whether the job has an open wait for a message that has not come. That stays true after the wait's deadline, until
 * the job next starts.
 */
export function waitsForMessage(job: Job): boolean {
  const { waits, meta } = job.details
  return waits !== undefined && !hasEnded(job) && waits.open.some((wait) => lacksMessage(wait, meta))
}

/** The earliest of the job's messages that the wait asks for. */
export function firstMessageFor(wait: Wait, meta: Meta | null, order: MessageOrder): string | undefined {
  return awaitedNamesOf(wait)
    .filter((name) => canReceive(meta, name))
    .sort(order)[0]
}

/** Returns the wait as ended at `untilMs` by a message. A `waitForAny` also records the message's name, `winner`. */
export function wonBy(wait: Wait, winner: string | undefined, untilMs: number): Wait {
  return wait.anyOf === undefined ? { ...wait, untilMs } : { ...wait, untilMs, winner }
}

/** Returns the details with which a job starts: the waits that are over are ended, and recorded in the meta. */
export function withEndedWaits(
  { details, atMs }: Job,
  families: Families,
  store: { readonly now: Now; readonly version: number },
): Details {
  const { waits, meta, family } = details
  if (waits?.nextOutcome === undefined) return details
  const nowMs = store.now.timestampMs
  // A wait for children has no end time. It counts as ended at `atMs`, when the job became ready to start.
  const ended = waits.open
    .filter(({ name, untilMs }) => (untilMs === null ? families.openAt(family, name) === 0 : untilMs <= nowMs))
    .sort((a, b) => (a.untilMs ?? atMs) - (b.untilMs ?? atMs))
  const first = waits.nextOutcome
  const records = (store.version >= since.waitForAny ? withMessagesInOrder(ended, meta) : ended)
    .filter(({ kind }) => kind !== 'backoff')
    .map((wait, at) => recordOf({ ...wait, untilMs: wait.untilMs ?? atMs }, first + at, meta))
  const gone = new Set(ended)
  const open = waits.open.filter((wait) => !gone.has(wait))
  const hasMessage = store.version >= since.unseenMessages && ended.some((wait) => winnerOf(wait, meta) !== undefined)
  const unseen = hasMessage ? first : undefined
  return { ...details, meta: patched(meta, records), waits: open.length === 0 ? undefined : { open }, unseen }
}

/**
 * Sorts the waits that received a message into the log order of their messages, because two messages may have the same
 * time.
 */
function withMessagesInOrder(ended: readonly Wait[], meta: Meta | null): readonly Wait[] {
  if (ended.length < 2) return ended
  const order = logOrderOf(meta)
  const isWon = (wait: Wait) => winnerOf(wait, meta) !== undefined
  const won = ended.filter(isWon).sort((a, b) => order(a.winner ?? a.name, b.winner ?? b.name))
  return ended.map((wait) => (isWon(wait) ? (won.shift() as Wait) : wait))
}

/** Returns the meta entry that records the outcome of an ended wait. `n` is the outcome's number. */
function recordOf(wait: Wait & { untilMs: number }, n: number, meta: Meta | null) {
  const { kind, name, startedMs, untilMs, anyOf, winner } = wait
  // A message may have come before its wait began.
  const ms = [startedMs, Math.max(startedMs, untilMs)] as const
  if (kind === 'children') return entryOf('childrenEnd', name, { n, ms })
  if (kind === 'sleep') return entryOf('success', name, sleepRecord(n, ms))
  if (anyOf !== undefined) return entryOf('anyEnd', name, winner === undefined ? { n, ms } : { n, ms, message: winner })
  return entryOf('waitEnd', name, { n, ms, received: canReceive(meta, name) })
}

/** Returns the name and JSON text under which the meta stores a record of this kind. */
function entryOf<Kind extends keyof Records>(
  kind: Kind,
  name: string,
  record: Records[Kind],
): readonly [string, string] {
  return [prefixes[kind] + name, JSON.stringify(record)]
}

/** Returns the open wait for a wait that a handler has asked for, with its deadline counted from `startedMs`. */
function begun({ kind, name, durationMs = 0, messages = [] }: AskedWait, startedMs: number): Wait {
  const untilMs = kind === 'children' ? null : startedMs + durationMs
  if (kind !== 'message' || messages.length === 0) return { kind, name, startedMs, untilMs }
  return { kind, name, startedMs, untilMs, anyOf: messages.join('\n'), winner: undefined }
}

/** Returns a new wait as already ended, if its message came before the wait began. */
function withEarlyMessage(wait: Wait, meta: Meta | null, order: MessageOrder): Wait {
  const early = firstMessageFor(wait, meta, order)
  return early === undefined ? wait : wonBy(wait, early, Math.min(sentMsOf(meta, early) as number, wait.startedMs))
}

/**
 * Returns the key that identifies a wait. A `waitForAny` gets its own key, because new code may reuse the name of a
 * `waitFor` for it.
 */
function keyOf({ kind, name, anyOf }: Wait): string {
  return `${anyOf === undefined ? kind : 'any'} ${name}`
}

/** Waits with equal times keep the order in which the handler has asked for them. */
function sorted(waits: Wait[]): readonly Wait[] {
  return waits.sort((a, b) => (a.untilMs ?? Number.MAX_SAFE_INTEGER) - (b.untilMs ?? Number.MAX_SAFE_INTEGER))
}
