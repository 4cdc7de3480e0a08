// The waits of a workflow: sleeps, waits for a message or for children, and the pauses between the tries of a step.
//
// A handler that can do nothing more ends its attempt, and lists what it waits for. The job is then suspended. Each
// wait gets its time when it is first listed, and the job wakes for the earliest. At its next start, the store ends all
// waits that are over. It writes their records into the meta, numbered in the order of their times. So the log decides
// once which wait has won a race, and no worker's clock does.
//
// For example, a handler races a sleep of an hour against a message. No worker runs for a day, and the message comes
// after two hours. At the next start the sleep gets the lower number, so every run of the handler sees it win.

import { maxWaits, prefixes, type Records, sleepRecord } from '../../protocol/workflow.ts'
import type { AskedWait, FinishJob } from '../commands/job-changes.ts'
import { limits } from '../commands/limits.ts'
import type { RefusalCode } from '../commands/refusals.ts'
import type { Families } from './families.ts'
import { type Details, detailsBytes, type Job, type Wait } from './job.ts'
import { type Meta, patched } from './meta.ts'

export function suspends({ outcome, waits }: FinishJob): boolean {
  return waits !== undefined && waits.length > 0 && (outcome === 'snoozed' || outcome === 'blocked')
}

/** A wait that is open already keeps its time. It also stays if the handler does not list it this time. */
export function withWaits(details: Details, { waits = [], nextOutcome = 0 }: FinishJob, nowMs: number): Details {
  const { meta } = details
  const open = new Map<string, Wait>()
  for (const wait of details.waits?.open ?? []) if (!wasSleptByWorker(wait, meta)) open.set(keyOf(wait), wait)
  for (const asked of waits) if (!open.has(keyOf(asked))) open.set(keyOf(asked), begun(asked, meta, nowMs))
  return { ...details, waits: { open: sorted([...open.values()]), nextOutcome } }
}

/** A worker of release 0.5 knows no open waits. It sleeps on its own, and saves the record itself. */
export function wasSleptByWorker({ kind, name }: Wait, meta: Meta | null): boolean {
  return kind === 'sleep' && meta !== null && meta.entries.has(prefixes.success + name)
}

/** Each wait will leave a record, so it must fit into the meta now. */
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
  const open = (details.waits?.open ?? []).map((one) => (one === wait ? { ...one, untilMs } : one))
  return { ...details, waits: { open: sorted(open), nextOutcome: details.waits?.nextOutcome } }
}

/** The details with which a job starts. */
export function withEndedWaits({ details, atMs }: Job, families: Families, nowMs: number): Details {
  const { waits, meta, family } = details
  if (waits?.nextOutcome === undefined) return details
  // Children have no time of their own. If they have woken the job, they have ended when it began to wait for a worker.
  const ended = waits.open
    .filter(({ name, untilMs }) => (untilMs === null ? families.openAt(family, name) === 0 : untilMs <= nowMs))
    .sort((a, b) => (a.untilMs ?? atMs) - (b.untilMs ?? atMs))
  const first = waits.nextOutcome
  const records = ended
    .filter(({ kind }) => kind !== 'backoff')
    .map((wait, at) => recordOf({ ...wait, untilMs: wait.untilMs ?? atMs }, first + at, meta))
  const gone = new Set(ended)
  const open = waits.open.filter((wait) => !gone.has(wait))
  return { ...details, meta: patched(meta, records), waits: open.length === 0 ? undefined : { open } }
}

function recordOf({ kind, name, startedMs, untilMs }: Wait & { untilMs: number }, n: number, meta: Meta | null) {
  // A message may have come before its wait began.
  const ms = [startedMs, Math.max(startedMs, untilMs)] as const
  if (kind === 'children') return entryOf('childrenEnd', name, { n, ms })
  if (kind === 'sleep') return entryOf('success', name, sleepRecord(n, ms))
  return entryOf('waitEnd', name, { n, ms, received: sentMsOf(meta, name) !== undefined })
}

function entryOf<Kind extends keyof Records>(
  kind: Kind,
  name: string,
  record: Records[Kind],
): readonly [string, string] {
  return [prefixes[kind] + name, JSON.stringify(record)]
}

function begun({ kind, name, durationMs = 0 }: AskedWait, meta: Meta | null, startedMs: number): Wait {
  if (kind === 'children') return { kind, name, startedMs, untilMs: null }
  const sentMs = kind === 'message' ? sentMsOf(meta, name) : undefined
  return { kind, name, startedMs, untilMs: sentMs === undefined ? startedMs + durationMs : Math.min(sentMs, startedMs) }
}

export function messageJson(valueJson: string, sentMs: number): string {
  return `{"sentMs":${sentMs},"value":${valueJson}}`
}

/** Undefined without such a message. The value may be large, so it is not parsed. */
export function sentMsOf(meta: Meta | null, name: string): number | undefined {
  const json = meta?.entries.get(prefixes.message + name)
  return json === undefined ? undefined : Number(/^\{"sentMs":(\d{1,15}),/.exec(json)?.[1] ?? 0)
}

function keyOf({ kind, name }: Pick<Wait, 'kind' | 'name'>): string {
  return `${kind} ${name}`
}

/** Waits with equal times keep the order in which the handler has asked for them. */
function sorted(waits: Wait[]): readonly Wait[] {
  return waits.sort((a, b) => (a.untilMs ?? Number.MAX_SAFE_INTEGER) - (b.untilMs ?? Number.MAX_SAFE_INTEGER))
}
