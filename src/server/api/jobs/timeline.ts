// The steps, waits and messages of a job as people see them, from the records in its meta. Any client can write the
// meta, so nothing here relies on the form of a record.

import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Static, Type } from 'typebox'
import { finishedStepIn } from '../../../common/job-words.ts'
import { prefixes, type Records, type StepError, waitKinds } from '../../../common/workflow.ts'
import { fieldsOf, parseJson } from '../../json/json.ts'
import { unixMs } from '../../store/commands/fields.ts'
import { ofKind, sentMsOf } from '../../store/jobs/inbox.ts'
import { hasEnded, type Job, type Wait } from '../../store/jobs/job.ts'
import { isPast } from '../../store/jobs/job-error.ts'
import { unreadTestOf } from '../../store/jobs/unread.ts'
import { awaitedNamesOf, wasSleptByWorker } from '../../store/jobs/waits.ts'
import type { StoreView } from '../../store/store.ts'
import { timeText } from '../http/fields.ts'
import { nullable } from '../http/schemas.ts'
import { Unread } from '../store/workflow-changes.ts'

type Families = StoreView['queues']['families']

/** Timeline items handled per turn of the event loop, about 20 ms of work. A job may have 100,000 steps. */
const itemsPerTurn = 1000

const Time = Type.String({ format: 'date-time' })

const anyFields = {
  messages: Type.Optional(
    Type.Array(Type.String(), {
      description: 'For `waitForAny`: the names that it waits for. Empty once it has ended',
    }),
  ),
  message: Type.Optional(Type.String({ description: 'For `waitForAny`: the name of the message that has won' })),
}

export const WaitResponse = Type.Object({
  kind: Type.Enum([...waitKinds], { description: '`backoff` is the pause between two tries of a step' }),
  name: Type.String(),
  startedAt: Time,
  until: nullable(Time, 'When it ends at the latest. Null for children'),
  ...anyFields,
})

export const MessageResponse = Type.Object({ name: Type.String(), sentAt: Time, unread: Unread })

export const TimelineItem = Type.Object(
  {
    kind: Type.Enum(['step', 'sleep', 'message', 'children']),
    name: Type.String(),
    state: Type.Enum(['done', 'failed', 'retrying', 'waiting', 'timed-out', 'abandoned'], {
      description: '`abandoned`: the job has ended without it',
    }),
    startedAt: nullable(Time, 'For a step: by the clock of its worker. Null if the worker has not saved the time'),
    endedAt: nullable(Time),
    until: Type.Optional(Type.String({ format: 'date-time', description: 'The end of its wait, or of its backoff' })),
    attempts: Type.Optional(Type.Integer({ description: 'For a step: how often its work has run' })),
    error: Type.Optional(Type.String()),
    stack: Type.Optional(Type.String()),
    children: Type.Optional(Type.Object({ total: Type.Integer(), open: Type.Integer() })),
    ...anyFields,
    passedBy: Type.Optional(
      Type.Literal(true, { description: 'A later run of the handler has passed it by, so its path may have changed' }),
    ),
  },
  { $id: 'TimelineItem' },
)
export type TimelineItem = Static<typeof TimelineItem>

/** Returns the job's open waits in their API form, earliest first, and at most `most` of them. */
export function waitsOf(job: Job, most = Number.POSITIVE_INFINITY): Static<typeof WaitResponse>[] {
  return (hasEnded(job) ? [] : openWaitsOf(job)).slice(0, most).map((wait) => ({
    kind: wait.kind,
    name: wait.name,
    startedAt: timeText(wait.startedMs),
    until: timeOf(wait.untilMs),
    ...waitForAnyFields(wait),
  }))
}

export function messagesOf(job: Job): Static<typeof MessageResponse>[] {
  const { meta } = job.details
  if (!meta?.messages) return []
  const isUnread = unreadTestOf(job)
  return ofKind(meta, 'message').map(([name]) => ({
    name,
    sentAt: timeOf(sentMsOf(meta, name)) ?? timeText(0),
    ...(isUnread(name) && { unread: true }),
  }))
}

/**
 * Counts the job's unfinished children. Children that a step has announced but not yet added count too, so that the
 * number does not rise while they are added.
 */
export function openChildrenOf(families: Families, job: Job): number {
  const { family } = job.details
  let open = families.openIn(family)
  for (const [step, { count }] of hasEnded(job) ? [] : parseMetaRecords(job, 'childList'))
    open += Math.max(countOf(count) - families.countAt(family, step), 0)
  return open
}

/** Returns the JSON of each item. A long timeline takes several turns of the event loop. */
export async function timelineTexts(families: Families, job: Job): Promise<readonly string[]> {
  const items = new Map<string, TimelineItem>()
  let count = 0
  // The order of these generators matters: for the same step or wait, later fields override earlier fields.
  for (const source of [failedAttempts, announcedChildren, failedSteps, openWaits, outcomes]) {
    for (const item of source(job)) {
      const key = `${item.messages === undefined ? item.kind : 'any'} ${item.name}`
      const earlier = item.state === 'done' && item.kind === 'step' ? undefined : items.get(key)
      items.set(key, { ...earlier, ...item, startedAt: earlier?.startedAt ?? item.startedAt })
      if (++count % itemsPerTurn === 0) await nextTurn()
    }
  }
  const all: { readonly atMs: number; readonly text: string }[] = []
  for (const item of items.values()) {
    const atMs = Date.parse(item.startedAt ?? item.endedAt ?? '') || 0
    all.push({ atMs, text: JSON.stringify(completed(families, job, item)) })
    if (all.length % itemsPerTurn === 0) await nextTurn()
  }
  return all.sort((a, b) => a.atMs - b.atMs).map(({ text }) => text)
}

/** Returns the timeline item with what depends on the job's current state: child counts, final state and error. */
function completed(families: Families, job: Job, item: TimelineItem): TimelineItem {
  const { kind, name } = item
  const { family, failedStep } = job.details
  let { state, children, until } = item
  if (kind === 'children' && family !== undefined && families.get(family) !== undefined) {
    const added = families.countAt(family, name)
    const total = Math.max(children?.total ?? 0, added)
    children = { total, open: state === 'done' ? 0 : families.openAt(family, name) + total - added }
  }
  if (job.state === 'failed' && (failedStep === name || job.runs.history.at(-1)?.step === name)) state = 'failed'
  else if ((job.state === 'done' || job.state === 'cancelled') && (state === 'waiting' || state === 'retrying'))
    state = 'abandoned'
  if (state !== 'waiting' && state !== 'retrying') until = undefined
  // If the children are done, a saved error is from an attempt before a retry, so it is hidden.
  const { error, stack } = state === 'done' ? { error: undefined, stack: undefined } : item
  const passedBy = job.details.meta?.entries.has(prefixes.passed + name) || undefined
  return { ...item, state, children, until, error, stack, passedBy } as TimelineItem
}

/**
 * Yields the step failures that only the job's history records: those of steps without their own `attempts` option.
 * Failures before the job's last wait are left out, because reaching that wait shows that the job got past them.
 */
function* failedAttempts(job: Job): Generator<TimelineItem, void, undefined> {
  const counts = new Map<string, number>()
  const hasChildren = (step: string) => job.details.meta?.entries.has(prefixes.childList + step)
  const { history } = job.runs
  for (const { step: name, error, stack, endedMs } of history.slice(history.findLastIndex(isPast) + 1)) {
    if (name === undefined) continue
    const attempts = (counts.get(name) ?? 0) + 1
    counts.set(name, attempts)
    const failure = {
      name,
      state: 'retrying',
      startedAt: null,
      endedAt: timeText(endedMs),
      ...textsOf(error, stack),
    } as const
    yield hasChildren(name) ? { ...failure, kind: 'children' } : { ...failure, kind: 'step', attempts }
  }
}

/** Yields a timeline item for each step that has recorded how many child jobs it adds. */
function* announcedChildren(job: Job): Generator<TimelineItem, void, undefined> {
  for (const [name, { ms, count }] of parseMetaRecords(job, 'childList'))
    yield { kind: 'children', name, state: 'waiting', ...timesOf(ms), children: { total: countOf(count), open: 0 } }
}

function* failedSteps(job: Job): Generator<TimelineItem, void, undefined> {
  for (const kind of ['tries', 'failure'] as const) {
    for (const [name, { ms, attempts, error }] of parseMetaRecords(job, kind)) {
      const { message, stack } = fieldsOf<StepError>(error)
      const state = kind === 'tries' ? 'retrying' : 'failed'
      yield { kind: 'step', name, state, ...timesOf(ms), attempts: countOf(attempts), ...textsOf(message, stack) }
    }
  }
}

function* openWaits(job: Job): Generator<TimelineItem, void, undefined> {
  for (const wait of openWaitsOf(job)) {
    const { kind, name, startedMs, untilMs } = wait
    const until = timeOf(untilMs)
    const open = { name, startedAt: timeText(startedMs), endedAt: null, ...(until !== null && { until }) }
    if (kind !== 'backoff') yield { ...open, kind, state: 'waiting', ...waitForAnyFields(wait) }
    else if (job.details.meta?.entries.has(prefixes.tries + name)) yield { ...open, kind: 'step', state: 'retrying' }
  }
}

/** Yields a timeline item for each saved outcome: of a successful step, a sleep, or a wait for messages or children. */
function* outcomes(job: Job): Generator<TimelineItem, void, undefined> {
  for (const [name, { n, ms, until, attempts }] of parseMetaRecords(job, 'success')) {
    if (until === undefined) {
      yield { kind: 'step', name, state: 'done', ...timesOf(ms), attempts: countOf(attempts) || 1 }
      continue
    }
    // Release 0.5 saved a sleep's record when the sleep began, so that sleep may still be in progress.
    const end = n === undefined && typeof until === 'string' ? timeOf(Date.parse(until)) : null
    const isOpen = end !== null && job.state === 'delayed' && Math.abs(Date.parse(end) - job.atMs) < 60_000
    if (isOpen) yield { kind: 'sleep', name, state: 'waiting', ...timesOf(ms), until: timeText(job.atMs) }
    else yield { kind: 'sleep', name, state: 'done', ...timesOf(ms) }
  }
  for (const [name, { ms, received }] of parseMetaRecords(job, 'waitEnd'))
    yield { kind: 'message', name, state: received ? 'done' : 'timed-out', ...timesOf(ms) }
  for (const [name, { ms, message }] of parseMetaRecords(job, 'anyEnd')) {
    const end = typeof message === 'string' ? ({ state: 'done', message } as const) : ({ state: 'timed-out' } as const)
    yield { kind: 'message', name, ...end, ...timesOf(ms), messages: [] }
  }
  for (const [name, { ms }] of parseMetaRecords(job, 'childrenEnd'))
    yield { kind: 'children', name, state: 'done', ...timesOf(ms) }
}

/**
 * Returns the job's open waits. Leaves out sleeps that a worker of release 0.5 has already recorded in the meta, unless
 * the job's waits have a `nextOutcome` number.
 */
function openWaitsOf({ details: { waits, meta } }: Job): readonly Wait[] {
  return waits?.open.filter((wait) => !wasSleptByWorker(wait, meta) || waits.nextOutcome !== undefined) ?? []
}

/** Returns the timeline fields of a `waitForAny`: the awaited message names, and the name that arrived first. */
function waitForAnyFields(wait: Wait): Pick<TimelineItem, 'messages' | 'message'> {
  const { anyOf, winner } = wait
  return {
    ...(anyOf !== undefined && { messages: [...awaitedNamesOf(wait)] }),
    ...(winner !== undefined && { message: winner }),
  }
}

function* parseMetaRecords<Kind extends keyof Records>(job: Job, kind: Kind) {
  for (const [name, json] of ofKind(job.details.meta, kind))
    yield [name, fieldsOf<Records[Kind]>(parseJson(json))] as const
}

/** Converts a record's `[startMs, endMs]` to time texts. An invalid time becomes null. */
function timesOf(ms: unknown): Pick<TimelineItem, 'startedAt' | 'endedAt'> {
  const [startMs, endMs] = Array.isArray(ms) ? ms : []
  return { startedAt: timeOf(startMs), endedAt: timeOf(endMs) }
}

/** Returns a Unix time in ms as text, or null for any other value. */
function timeOf(ms: unknown): string | null {
  return unixMs(ms) ? timeText(ms) : null
}

/** Returns the value if it is a non-negative integer, otherwise 0. */
function countOf(count: unknown): number {
  return Number.isSafeInteger(count) ? Math.max(count as number, 0) : 0
}

/** Returns the fields `error` and `stack`, each only if its value is a string. */
function textsOf(error: unknown, stack: unknown): Pick<TimelineItem, 'error' | 'stack'> {
  return { ...(typeof error === 'string' && { error }), ...(typeof stack === 'string' && { stack }) }
}

export function hasFinishedSteps({ details }: Job): boolean {
  // Only the record of a sleep must be parsed, and it is short. The result of a step may have megabytes.
  for (const [entry, json] of details.meta?.entries ?? [])
    if (finishedStepIn(entry, json.length < 200 ? parseJson(json) : null) !== null) return true
  return false
}

/** The last errors of the steps that are in a backoff. */
export function backoffErrorsOf(job: Job): readonly string[] {
  return (hasEnded(job) ? [] : openWaitsOf(job)).flatMap(({ kind, name }) => {
    const json = kind === 'backoff' ? job.details.meta?.entries.get(prefixes.tries + name) : undefined
    if (json === undefined) return []
    const { message } = fieldsOf<StepError>(fieldsOf<Records['tries']>(parseJson(json)).error)
    return typeof message === 'string' ? message : []
  })
}
