// Runs all jobs to their end, with the public API alone. Whenever no job runs, the next delayed jobs become due. So a
// debounced job runs once, and a reminder after an hour comes before the expiry after a day.

import { unreadQueue } from '../../common/workflow.ts'
import type { QueueInfo } from '../client/answers.ts'
import { refuseUnknown } from '../client/calls/refuse-unknown.ts'
import { pause } from '../client/calls/waiting.ts'
import { type Client, createClient, type JobInfo, type QueueSettings } from '../client/client.ts'
import { nowMs } from '../client/clock.ts'
import { HeldJobWatch } from './held-jobs.ts'
import { SkippedTime } from './skipped-time.ts'

export interface DrainOptions {
  /** Only these queues. By default, all, but `raft-sidecar.unread` only while it has a worker. */
  readonly queues?: readonly string[]
  /** With `idle`, it resolves when every job has ended or waits, and skips no time. Default: `ended`. */
  readonly until?: 'ended' | 'idle'
  /** Default: 30,000. */
  readonly timeoutMs?: number
}

export class DrainError extends Error {
  override readonly name = 'DrainError'
  readonly code: 'no-workers' | 'paused' | 'endless' | 'held' | 'timeout'

  constructor(code: DrainError['code'], reason: string) {
    super(`Cannot drain: ${reason}`)
    this.code = code
  }
}

interface Plan extends Required<Omit<DrainOptions, 'queues'>> {
  readonly queues: readonly string[] | undefined
}

const pollMs = 3
/** A worker that has just been started needs a moment. Test runners give up after 5 s, without naming a cause. */
const workerGraceMs = 2000
/**
 * A handler that runs this long may be waiting for a delayed job that it has added. Older jobs keep their order, until
 * nothing has happened for a third of the time-out.
 */
const handlerGraceMs = 1000

export async function drain(url: string, options?: DrainOptions): Promise<void> {
  const given = refuseUnknown('drain', options, { queues: true, until: true, timeoutMs: true })
  const { queues, until = 'ended', timeoutMs = 30_000 } = given
  if (until !== 'ended' && until !== 'idle')
    throw new TypeError("Cannot call drain with this `until`: give 'ended' or 'idle'")
  if (queues !== undefined && !Array.isArray(queues))
    throw new TypeError('Cannot call drain with these `queues`: give an array of names')
  if (!(timeoutMs > 0)) throw new TypeError('Cannot call drain with this `timeoutMs`: give a number above 0')
  // The test may have closed its own client. A node that has stopped does not come back.
  const client = createClient({ url, retryUnreachable: false })
  const lifted = new Map<string, QueueSettings>()
  try {
    await runAll(client, { queues, until, timeoutMs }, lifted)
  } finally {
    const restored = [...lifted].map(([name, rates]) => client.queue(name).configure(rates))
    await Promise.all(restored).finally(() => client.close())
  }
}

async function runAll(
  client: Client,
  { queues: names, until, timeoutMs }: Plan,
  lifted: Map<string, QueueSettings>,
): Promise<void> {
  const time = new SkippedTime(client)
  const holds = new HeldJobWatch(client)
  const beganMs = nowMs()
  let seen = { counts: '', sinceMs: nowMs() }
  const unservedSinceMs = new Map<string, number>()
  for (; ; await pause(pollMs)) {
    // One answer shows all queues at the same moment, so a job that adds another one cannot slip through.
    const askedMs = nowMs()
    const all = await client.queues()
    const open = all.filter((queue) => (names?.includes(queue.name) ?? needsDraining(queue)) && countsOf(queue) !== '')
    if (open.length === 0) return
    if (askedMs > beganMs + timeoutMs) throw timeoutError(open, timeoutMs)
    if (until === 'ended' && (await liftRates(client, open, lifted))) continue

    const counts = JSON.stringify(open.map((queue) => [queue.name, countsOf(queue), queue.done, queue.failed]))
    if (counts !== seen.counts) seen = { counts, sinceMs: nowMs() }
    const quietMs = askedMs - seen.sinceMs
    const { isPausing, refused } = await holds.offer(open, quietMs > workerGraceMs)
    if (refused && askedMs - beganMs > Math.min(workerGraceMs, timeoutMs / 2)) throw heldError(refused)
    // No time is skipped meanwhile, because a held job may be about to send the message that another job waits for.
    if (isPausing) continue
    const isRunning = open.some(({ running }) => running > 0)
    const unserved = open.find((queue) => queue.waiting > 0 && !isServed(queue))
    if (unserved === undefined) unservedSinceMs.clear()
    else {
      const sinceMs = unservedSinceMs.getOrInsert(unserved.name, nowMs())
      if (askedMs - sinceMs < workerGraceMs) continue
    }
    // Slots get a waiting job at once. A worker that asks for it needs a moment, and no delayed job may overtake it.
    const mayBeTaken = open.some((queue) => queue.waiting > 0 && queue.takers && isServed(queue))
    if ((isRunning || mayBeTaken) && quietMs < handlerGraceMs) continue

    const isStarting = !isRunning && quietMs < workerGraceMs && (await hasFreeJob(client, open))
    if (until === 'idle') {
      if (isRunning || isStarting) continue
      if (unserved !== undefined) throw unservedError(unserved)
      const [limited] = await holds.find(open, 'waiting')
      if (limited !== undefined) throw heldError(limited)
      return
    }
    const delayed = open.filter((queue) => queue.delayed > 0).map(({ name }) => name)
    if (delayed.length > 0) {
      const addedFrom = isRunning && quietMs < timeoutMs / 3 ? await earliestStart(client, open) : ''
      const endless = addedFrom === null ? null : await time.skip(delayed, addedFrom, !isStarting)
      if (endless === null) continue
      // It may be waiting for what another job does.
      if (isRunning) continue
      if (unserved !== undefined) throw unservedError(unserved)
      const job = `the job ${JSON.stringify(endless.id)} of the queue ${endless.queue}`
      const advice = 'Provide what it waits for, give its name a handler, or remove it'
      throw new DrainError('endless', `${job} snoozes again and again. ${advice}`)
    }
    if (unserved !== undefined && !isRunning) throw unservedError(unserved)
  }
}

/** Unread messages may stay in their default queue, as failed jobs stay in theirs. */
function needsDraining({ name, workers }: QueueInfo): boolean {
  return name !== unreadQueue || workers > 0
}

function isServed({ slots, takers = 0, settings }: QueueInfo): boolean {
  return slots + takers > 0 && !settings.paused
}

/** Whether a job waits for nothing but a slot. After a failed attempt, a slot pauses for up to a second. */
async function hasFreeJob(client: Client, open: readonly QueueInfo[]): Promise<boolean> {
  for (const { name, waiting } of open.filter((queue) => queue.waiting > 0 && isServed(queue) && !queue.limitedForMs)) {
    let behind = 0
    for await (const { waitsFor } of client.queue(name).list({ state: 'waiting' })) {
      if (waitsFor === null) return true
      behind++
    }
    // A job has started since the queues were read.
    if (behind !== waiting) return true
  }
  return false
}

/** The time at which the oldest running attempt began. Null when all have ended meanwhile. */
async function earliestStart(client: Client, open: readonly QueueInfo[]): Promise<string | null> {
  const times: string[] = []
  for (const { name } of open.filter(({ running }) => running > 0))
    for await (const { at } of client.queue(name).list({ state: 'running' })) times.push(at)
  return times.sort()[0] ?? null
}

/** Resolves with whether it has changed a queue. `lifted` gets the settings to restore. */
async function liftRates(client: Client, open: readonly QueueInfo[], lifted: Map<string, QueueSettings>) {
  const limited = open.filter(({ waiting, settings }) => waiting > 0 && (settings.rate ?? settings.groupRate) !== null)
  for (const { name, settings } of limited) {
    lifted.set(name, { rate: settings.rate, groupRate: settings.groupRate })
    await client.queue(name).configure({ rate: null, groupRate: null })
  }
  // Without a rate, only a timed pause limits a queue. It is skipped like any other wait.
  const pausing = limited.length > 0 ? [] : open.filter(({ waiting, limitedForMs }) => waiting > 0 && limitedForMs)
  for (const { name } of pausing) await client.queue(name).configure({ pauseFor: 0 })
  return limited.length + pausing.length > 0
}

/** Such as `2 waiting, 1 running`. Empty when all jobs have ended. */
function countsOf(queue: QueueInfo): string {
  const states = (['waiting', 'delayed', 'running', 'blocked'] as const).filter((state) => queue[state])
  return states.map((state) => `${queue[state]} ${state}`).join(', ')
}

function unservedError(queue: QueueInfo): DrainError {
  const subject = `the queue ${queue.name} (${countsOf(queue)})`
  const otherwise = 'or name the other queues in the option `queues`'
  return queue.settings.paused
    ? new DrainError('paused', `${subject} is paused. Resume it, ${otherwise}`)
    : new DrainError('no-workers', `${subject} has no worker. Start one with a client of this sidecar, ${otherwise}`)
}

function heldError({ id, queue, held }: JobInfo): DrainError {
  const job = `the job ${JSON.stringify(id)} of the queue ${queue}`
  const step = held?.step === undefined ? '' : ` at the step ${JSON.stringify(held.step)}`
  const advice = held?.forNewerWorker ? 'Start a worker with its version' : 'Correct the handler'
  return new DrainError(
    'held',
    `${job} is held${step}: ${held?.reason.replace(/\.$/, '')}. ${advice}, or remove the job`,
  )
}

function timeoutError(open: readonly QueueInfo[], timeoutMs: number): DrainError {
  const left = open.map((queue) => {
    const note = queue.settings.paused ? '; paused' : queue.workers === 0 ? '; no worker' : ''
    return `${queue.name} (${countsOf(queue)}${queue.held ? `; ${queue.held} held` : ''}${note})`
  })
  const causes = 'A handler may hang or wait for a fake timer, or jobs or schedules may keep adding jobs'
  return new DrainError(
    'timeout',
    `jobs are left after ${timeoutMs} ms in ${left.join(', ')}. ${causes}. Otherwise, raise \`timeoutMs\``,
  )
}
