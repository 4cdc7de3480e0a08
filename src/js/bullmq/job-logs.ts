// The log lines and the progress of a job, which are entries of its meta. The lines are `log:N` with consecutive
// numbers, so conditions on the first and the last one tell whether another process has changed them.

import type { JobProgress } from 'bullmq'
import { pushAll } from '../../common/lists.ts'
import { failedWith } from '../client/error.ts'
import { inTurn, lastEditOf } from './edit-order.ts'
import { refusals } from './errors.ts'
import type { ApiFields, Plan } from './plan.ts'
import type { BullMeta } from './records.ts'
import { senderFor, tryInAttempt } from './reserve.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'
import type { TakenJob } from './workers/holds.ts'

interface Lines {
  /** Number of the oldest line. */
  readonly first: number
  readonly sizes: readonly number[]
}

/**
 * Log lines and progress values of one job that are sent together, because they arrived while an earlier edit was in
 * progress.
 */
interface Notes {
  readonly lines: string[]
  readonly progress: JobProgress[]
  readonly keep: number
  length: number
  /** Resolves with the number of log lines that precede these lines, or with null if the job does not exist. */
  readonly saved: Promise<number | null>
}

const prefix = 'log:'
/**
 * Limit on the size of a job's log: half of the room in its meta. The rest stays free, so the job can record its
 * failure.
 */
const maxBytes = 8 * 1024 * 1024
const maxNotes = 100
const maxNotesLength = 128 * 1024
/** Limit on the log lines that one write drops, because a change sets or deletes at most 2,000 meta entries. */
const maxDeleted = 1800

/**
 * The batches of log lines and progress values that further calls can still join, by the function that will send them.
 */
const open = new WeakMap<object, Notes>()
/**
 * The state of each running job's log after this process last wrote to it. So a handler does not reread the whole log
 * for each line.
 */
const written = new WeakMap<TakenJob, Lines>()

export const jobLogs = {
  async updateProgress(queue, id, progress) {
    // The program may change its object before the transaction is sent.
    const text = JSON.stringify(progress) ?? 'null'
    const notes = notesOf(queue, id, text.length)
    notes.progress.push(JSON.parse(text))
    if ((await notes.saved) === null) throw refusals.missingJob(id, 'updateProgress')
  },

  async addLog(queue, id, row, keepLogs) {
    const line = String(row ?? '')
    const notes = notesOf(queue, id, line.length, keepLogs || Number.POSITIVE_INFINITY)
    const added = notes.lines.push(line)
    const before = await notes.saved
    if (before === null) throw refusals.missingJob(id, 'addLog')
    return Math.min(before + added, notes.keep)
  },

  async clearLogs(queue, id, keepLogs) {
    await inTurn(queue, id, () => save(queue, id, [], [], keepLogs || 0))
  },

  async getJobLogs(queue, id, start, end, isAscending) {
    await lastEditOf(queue, id)?.end
    const { texts } = textsOf((await queue.job(id))?.meta)
    if (!isAscending) texts.reverse()
    return { logs: texts.slice(start, end === -1 ? undefined : end + 1), count: texts.length }
  },
} satisfies Methods

/**
 * Returns the batch that a new log line or progress value joins. `keep` limits the number of lines in the log. A
 * progress value passes no `keep`, so it can join a batch with any limit.
 */
function notesOf(queue: SidecarQueue, id: string, length: number, keep?: number): Notes {
  const last = lastEditOf(queue, id)
  const joined = last && open.get(last.act)
  const hasRoom = ({ lines, progress, length: used }: Notes) =>
    lines.length + progress.length < maxNotes && used + length <= maxNotesLength
  if (joined !== undefined && (keep ?? joined.keep) === joined.keep && hasRoom(joined)) {
    joined.length += length
    return joined
  }
  const act = () => {
    open.delete(act)
    const { lines, progress } = notes
    return save(queue, id, lines, progress, lines.length === 0 ? null : notes.keep)
  }
  const saved = inTurn(queue, id, act)
  const notes: Notes = { lines: [], progress: [], keep: keep ?? Number.POSITIVE_INFINITY, length, saved }
  open.set(act, notes)
  return notes
}

/**
 * Writes log lines and progress to the job. Resolves with the number of lines before the added ones, or with null if
 * the job does not exist. `keep` limits the number of lines, and null leaves the log unchanged.
 */
async function save(
  queue: SidecarQueue,
  id: string,
  added: readonly string[],
  progress: readonly JobProgress[],
  keep: number | null,
): Promise<number | null> {
  const job = { job: id, queue: queue.storeName }
  const update = { updateJob: id, queue: queue.storeName }
  const meta = progress.length === 0 ? {} : { progress: progress.at(-1) }
  // Listeners get every progress value. The last value is sent after the others, so that a repeated request cannot
  // overwrite it.
  await Promise.all(progress.slice(0, -1).map((value) => report(queue, id, value)))
  if (keep === null) return (await report(queue, id, progress.at(-1))) ? 0 : null
  const hold = queue.connection.holds.find(queue.storeName, id)
  const decide = async (plan: Plan, round: number) => {
    const record = round === 0 && hold !== undefined ? hold.job : await queue.job(id)
    if (record === null) return null
    const before = (round === 0 && hold && written.get(hold)) || linesOf(record.meta)
    const { after, patch } = changed(before, added, keep)
    pushAll(
      plan.if,
      conditionsOf(before).map((condition) => ({ ...job, ...condition })),
    )
    plan.changes.push({ ...update, meta: { ...patch.meta, ...meta }, deleteMeta: patch.deleteMeta })
    return { before, after }
  }
  const { value } = await queue.optimistically(decide, senderFor(queue, id))
  if (value === null) return null
  const { before, after } = value
  if (hold !== undefined) written.set(hold, after)
  if (after.sizes.length > keep) await save(queue, id, [], [], keep)
  return before.sizes.length
}

/** Sends one progress value. Resolves with false if the job does not exist. */
async function report(queue: SidecarQueue, id: string, progress: unknown): Promise<boolean> {
  const { storeName, connection } = queue
  const plan = {
    if: [{ job: id, queue: storeName }],
    changes: [{ updateJob: id, queue: storeName, meta: { progress } }],
  }
  const ofAttempt = await tryInAttempt(queue, id, plan).catch((error) => {
    // Progress is soon outdated, so a job does not wait for room to save it.
    if (!failedWith(error, 'store-full')) throw error
    connection.caller.report(error)
    return { succeeded: true }
  })
  return (ofAttempt ?? (await queue.transact(plan))).succeeded
}

/**
 * Appends `added` to a job's log, and drops the oldest lines beyond `keep` or the size limit. Returns the log's new
 * state, and the patch that makes this change in the job's meta.
 */
function changed({ first, sizes }: Lines, added: readonly string[], keep: number) {
  const all = [...sizes, ...added.map(sizeOf)]
  let bytes = all.reduce((sum, size) => sum + size, 0)
  let dropped = 0
  while (dropped < maxDeleted && (all.length - dropped > keep || bytes > maxBytes)) bytes -= all[dropped++] as number
  const after = { first: first + dropped, sizes: all.slice(dropped) }
  const deleteMeta = sizes.slice(0, dropped).map((_, at) => prefix + (first + at))
  const entries = added.map((line, at) => [prefix + (first + sizes.length + at), line] as const)
  const meta: Record<string, unknown> = Object.fromEntries(entries.slice(Math.max(dropped - sizes.length, 0)))
  if (after.sizes.length === 0) deleteMeta.push('logs')
  else meta.logs = after.sizes.length
  return { after, patch: { meta, deleteMeta } }
}

/** Returns the conditions that the job's log still begins and ends at the same line numbers. */
function conditionsOf({ first, sizes: { length } }: Lines): readonly ApiFields[] {
  if (length === 0) return [{ lacksMeta: 'logs' }]
  return [
    { hasMeta: prefix + first, lacksMeta: prefix + (first - 1) },
    { hasMeta: prefix + (first + length - 1), lacksMeta: prefix + (first + length) },
  ]
}

/** Returns the number of the oldest log line in the job's meta, and the size of each line. */
function linesOf(meta: BullMeta | undefined): Lines {
  const { first, texts } = textsOf(meta)
  return { first, sizes: texts.map(sizeOf) }
}

/** Returns the log lines in the job's meta, oldest first, and the number of the oldest. */
function textsOf(meta: BullMeta = {}): { readonly first: number; readonly texts: string[] } {
  const numbers = Object.keys(meta).flatMap((name) => (/^log:\d+$/.test(name) ? Number(name.slice(prefix.length)) : []))
  numbers.sort((a, b) => a - b)
  return { first: numbers[0] ?? 0, texts: numbers.map((number) => String(meta[prefix + number])) }
}

/** Returns an upper bound on the bytes that the store counts for the log line. */
function sizeOf(line: string): number {
  return 200 + 2 * JSON.stringify(line).length
}
