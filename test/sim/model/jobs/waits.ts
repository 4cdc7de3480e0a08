// The waits of a workflow. Each gets its time when it is first listed. The next start of the job ends those that are
// over, and numbers their records in the order of their times.

import { since } from '../../../../src/common/cluster-version.ts'
import type { AskedWait, FinishJob } from '../../../../src/server/store/commands/job-changes.ts'
import { isUnfinished, type Job, type Wait } from './job.ts'
import type { ModelQueue } from './queue.ts'
import { receivableOf } from './unread.ts'

/** All waits of the job after this finish. Null if the finish does not suspend the job. */
export function waitsAfter(job: Job, { outcome, waits = [] }: FinishJob, nowMs: number): readonly Wait[] | null {
  if (waits.length === 0 || (outcome !== 'snoozed' && outcome !== 'blocked')) return null
  // In an old log, a worker may have slept on its own, and saved the record.
  const kept = job.waits.filter(({ kind, name }) => kind !== 'sleep' || !(`step:${name}` in job.meta))
  const added = waits.filter((asked) => !kept.some(({ kind, name }) => kind === asked.kind && name === asked.name))
  return inOrder([...kept, ...added.map((asked) => begin(asked, job, nowMs))])
}

/** A suspended job sleeps until its earliest wait ends. If it waits only for children, it is blocked. */
export function asPlainFinish(finish: FinishJob, [earliest]: readonly Wait[], nowMs: number): FinishJob {
  const untilMs = earliest?.untilMs ?? null
  if (untilMs === null) return { ...finish, outcome: 'blocked' }
  return { ...finish, outcome: 'snoozed', leavesGroup: true, retryInMs: Math.max(untilMs - nowMs, 0) }
}

/** When a suspended job wakes, unless its children wake it earlier. */
export function wakeMsOf({ waits, nextOutcome }: Job): number | null {
  return nextOutcome === null ? null : (waits[0]?.untilMs ?? null)
}

export function receive(job: Job, waits: readonly Wait[], winner: string, untilMs: number): void {
  job.waits = inOrder(job.waits.map((wait) => (waits.includes(wait) ? { ...wait, untilMs, winner } : wait)))
}

export function moveWait(job: Job, moved: Wait, untilMs: number): void {
  job.waits = inOrder(job.waits.map((wait) => (wait === moved ? { ...wait, untilMs } : wait)))
}

/** Call it when the job starts. */
export function endWaits(queue: ModelQueue, job: Job): void {
  const { findings } = queue
  if (job.nextOutcome === null) return
  const over = job.waits.filter((wait) => isOver(queue, job, wait))
  // Children count as ended since the job is due.
  const ended = inOrder(over.map((wait) => ({ ...wait, untilMs: wait.untilMs ?? job.dueSinceMs })))
  const meta = { ...job.meta }
  let n = job.nextOutcome
  const won = receivableOf(job).flatMap((name) => ended.filter(({ winner }) => winner === name))
  const followsLog = queue.around.version >= since.waitForAny
  for (const wait of ended) {
    const { kind, name, startedMs, untilMs, messages, winner } = (followsLog && wait.winner && won.shift()) || wait
    const endMs = Math.max(startedMs, untilMs)
    const ms = [startedMs, endMs]
    const received = winner !== undefined
    if (received && job.fates?.[winner] === 'kept')
      job.fates = { ...job.fates, [winner]: queue.around.version >= since.unseenMessages ? 'handed' : 'received' }
    if (kind === 'sleep') meta[`step:${name}`] = JSON.stringify({ n: n++, ms, until: isoOf(endMs) })
    if (kind === 'children') meta[`kids!${name}`] = JSON.stringify({ n: n++, ms })
    if (messages !== undefined) {
      meta[`any!${name}`] = JSON.stringify({ n: n++, ms, message: winner })
      findings.reached(received ? 'one of several messages won' : 'wait for several messages timed out')
    } else if (kind === 'message') meta[`wait!${name}`] = JSON.stringify({ n: n++, ms, received })
    if (kind === 'message') findings.reached(received ? 'message received' : 'wait timed out')
    if (kind === 'backoff') findings.reached('pause of a step ended')
  }
  if (n > job.nextOutcome + 1) findings.reached('several waits ended at one start')
  if (over.length < job.waits.length) findings.reached('wait stayed open at a start')
  Object.assign(job, { meta, waits: job.waits.filter((wait) => !over.includes(wait)), nextOutcome: null })
}

function isOver({ around: { families, now } }: ModelQueue, job: Job, { name, untilMs }: Wait): boolean {
  if (untilMs !== null) return untilMs <= now.timestampMs
  const children = families.childrenOf(job, name)
  if (children.some(isUnfinished)) return false
  // The store chooses whether the parent starts before or after time has ended a child.
  const isUnknown = children.some(({ timedIndex }) => timedIndex === now.index)
  return !isUnknown || job.seen?.details.meta?.entries.has(`kids!${name}`) === true
}

function begin({ kind, name, durationMs = 0, messages }: AskedWait, job: Job, startedMs: number): Wait {
  if (kind === 'children') return { kind, name, startedMs, untilMs: null }
  const winner = receivableOf(job).find((one) => kind === 'message' && (messages ?? [name]).includes(one))
  const untilMs =
    winner === undefined ? startedMs + durationMs : JSON.parse(job.meta[`sent!${winner}`] as string).sentMs
  return { kind, name, startedMs, untilMs, messages, winner }
}

/** The earliest first, and children last. */
function inOrder<One extends Wait>(waits: readonly One[]): readonly One[] {
  return waits.toSorted((a, b) => (a.untilMs ?? Number.MAX_SAFE_INTEGER) - (b.untilMs ?? Number.MAX_SAFE_INTEGER))
}

function isoOf(unixMs: number): string {
  return new Date(unixMs).toISOString()
}
