// Job schedulers. A key holds the template and names the next run, which is a delayed job. Both change together.
// The worker that takes a run adds the following one before it calls the handler. If it dies earlier, the run returns
// and the next worker does so. Afterwards the key names a later run, so a repeated attempt adds nothing.

import type { JobsOptions, RepeatableOptions } from 'bullmq'
import { failedWith } from '../client/error.ts'
import { inTurn } from './edit-order.ts'
import { refusals, unsupported } from './errors.ts'
import { apiDuration, type Plan } from './plan.ts'
import { addChangeOf, type JobRecord } from './records.ts'
import { senderFor } from './reserve.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

/** What the program gives. */
interface Template extends RepeatableOptions {
  readonly id: string
  /** JSON */
  readonly data: string
  readonly opts: JobsOptions
}

interface Scheduler extends Template {
  readonly nextMs: number
  /** The time of the last run that a worker has taken. */
  readonly lastMs?: number | undefined
  /** How many runs it has added. */
  readonly count: number
}

interface Upsert {
  readonly template: Template
  /** The next time of the pattern. */
  readonly patternMs: number
  readonly runOptions: JobsOptions
  readonly old: Scheduler | undefined
}

const folder = 'scheduler/'
/** How many later times a scheduler tries when jobs have the ids of its next runs. */
const maxSkipped = 32
/** The id of a job has at most 200 characters, and that of a run holds the id of its scheduler. */
const maxIdLength = 175

export const schedulers = {
  async addJobScheduler(queue, id, patternMs, data, opts, timing, runOptions) {
    if (String(id).length > maxIdLength)
      throw unsupported(`a job scheduler whose id has more than ${maxIdLength} characters`, 'choose a shorter id')
    const template = { ...timing, id: String(id), data, opts }
    let seen: Scheduler | undefined
    const decide = async (plan: Plan) => {
      const old = await read(queue, template.id, plan)
      // The workers of a fast scheduler would fail the conditions in every round.
      if (old && seen && old.nextMs !== seen.nextMs && isUnchanged(old, template)) return nextRunOf(old)
      seen = old
      return await planUpsert(queue, { template, patternMs, runOptions, old }, plan)
    }
    try {
      return (await inTurn(queue, keyOf(queue, id), () => queue.optimistically(decide))).value
    } catch (error) {
      // Workers upsert when they start, and only they can make room.
      const isFull = failedWith(error, 'store-full') || failedWith(error, 'queue-full')
      const run = isFull ? await runOfUnchanged(queue, template) : undefined
      if (run === undefined) throw error
      return run
    }
  },

  async updateJobSchedulerNextMillis(queue, id, patternMs, _data, runOptions, producerId) {
    const decide = async (plan: Plan) => {
      const old = await read(queue, id, plan)
      if (old === undefined || runIdOf(old) !== producerId) return null
      const nextMs = old.every ? timeAfter(old.nextMs, old.every, old) : patternMs
      // A promoted run is an extra one, so an upsert brings its time back.
      const wasPromoted = queue.connection.holds.find(queue.storeName, producerId)?.job.meta?.delay === 0
      const lastMs = wasPromoted ? old.lastMs : old.nextMs
      return (await planRun(queue, { ...old, nextMs, lastMs, count: old.count + 1 }, runOptions, plan))[0]
    }
    return (await queue.optimistically(decide, senderFor(queue, producerId ?? ''))).value
  },

  async removeJobScheduler(queue, id) {
    const decide = async (plan: Plan) => {
      const old = await read(queue, id, plan)
      if (old === undefined) return 1
      const next = await queue.job(runIdOf(old))
      if (next?.state === 'delayed') {
        planDeletion(queue, next, plan)
        plan.changes.push(queue.event('removed', { jobId: next.id, prev: 'delayed' }))
      }
      plan.changes.push({ delete: keyOf(queue, id) })
      return 0
    }
    return (await inTurn(queue, keyOf(queue, id), () => queue.optimistically(decide))).value
  },

  async getJobScheduler(queue, id) {
    const scheduler = await read(queue, id)
    return scheduler === undefined
      ? [null, null]
      : [Object.entries(textsOf(scheduler)).flat(), String(scheduler.nextMs)]
  },

  async isJobScheduler(queue, id) {
    return (await read(queue, id)) !== undefined
  },

  async getJobSchedulerData(queue, id) {
    const scheduler = await read(queue, id)
    return scheduler === undefined ? {} : textsOf(scheduler)
  },

  async getJobSchedulersRange(queue, start, end, isAscending) {
    const all = (await allOf(queue)).sort((a, b) => a.nextMs - b.nextMs || (a.id < b.id ? -1 : 1))
    if (!isAscending) all.reverse()
    return all.slice(start, end === -1 ? undefined : end + 1).flatMap(({ id, nextMs }) => [id, String(nextMs)])
  },

  async getJobSchedulersCount(queue) {
    return (await allOf(queue)).length
  },
} satisfies Methods

/** Whether the scheduler of this job would end without it. */
export async function isNextOfScheduler(queue: SidecarQueue, { id, meta }: Pick<JobRecord, 'id' | 'meta'>) {
  const scheduler = meta?.repeatJobKey === undefined ? undefined : await read(queue, meta.repeatJobKey)
  return scheduler !== undefined && runIdOf(scheduler) === id
}

/**
 * Replaces the run that has not started. Resolves with the id and the delay of the next run. Every process of a program
 * does this when it starts, so the same timing must never bring back a time that has had its run.
 */
async function planUpsert(queue: SidecarQueue, upsert: Upsert, plan: Plan): Promise<[string, number]> {
  const { template, patternMs, runOptions, old } = upsert
  const { every } = template
  const run = old && (await queue.job(runIdOf(old)))
  const replaced = run && ['delayed', 'waiting', 'cancelled'].includes(run.state) ? run : undefined
  const same = old !== undefined && hasSameTiming(old, template) ? old : undefined
  let { offset } = template
  let nextMs = patternMs
  if (every) {
    nextMs = same && replaced ? same.nextMs : timeAfter(same?.nextMs, every, template)
    if (replaced === undefined) offset ||= Math.floor(nextMs % every)
  } else if (same !== undefined && patternMs <= (same.lastMs ?? 0)) nextMs = same.nextMs
  const scheduler = {
    ...template,
    offset: offset || old?.offset || 0,
    nextMs,
    lastMs: same?.lastMs,
    count: old?.count ?? 1,
  }
  if (same !== undefined && run?.state === 'running' && nextMs <= same.nextMs && isAlike(same, template)) {
    // Its worker is about to add the next run.
    return [run.id, 0]
  }
  if (!every && replaced === undefined && (await queue.job(runIdOf(scheduler))) !== null)
    throw refusals.schedulerIdInUse('addJobScheduler')
  if (replaced !== undefined) planDeletion(queue, replaced, plan)
  return await planRun(queue, scheduler, runOptions, plan, replaced)
}

/** The next run, if the scheduler has this template already and has not stopped. */
async function runOfUnchanged(queue: SidecarQueue, template: Template): Promise<[string, number] | undefined> {
  const old = await read(queue, template.id)
  if (old === undefined || !isUnchanged(old, template)) return undefined
  const run = await queue.job(runIdOf(old))
  return run !== null && ['delayed', 'waiting', 'running'].includes(run.state) ? nextRunOf(old) : undefined
}

function nextRunOf(scheduler: Scheduler): [id: string, delay: number] {
  return [runIdOf(scheduler), Math.max(scheduler.nextMs - Date.now(), 0)]
}

function isUnchanged(old: Template, template: Template): boolean {
  return hasSameTiming(old, template) && isAlike(old, template)
}

function hasSameTiming(one: Template, other: Template): boolean {
  return one.every === other.every && one.pattern === other.pattern && one.tz === other.tz
}

function isAlike(one: Template, other: Template): boolean {
  const textOf = ({ name, data, opts, limit, startDate, endDate }: Template) =>
    JSON.stringify([name, data, opts, limit, startDate, endDate])
  return textOf(one) === textOf(other)
}

function keyOf(queue: SidecarQueue, id: string): string {
  return queue.key(folder + id)
}

function runIdOf({ id, nextMs }: Scheduler): string {
  return `repeat:${id}:${nextMs}`
}

/** The plan then holds only while the scheduler stays as it was read. */
async function read(queue: SidecarQueue, id: string, plan?: Plan): Promise<Scheduler | undefined> {
  const key = keyOf(queue, id)
  const item = await queue.connection.kv.get<Scheduler>(key, queue.callOptions)
  plan?.if.push({ key, modifiedIndex: item?.modifiedIndex ?? 0 })
  return item?.value
}

async function allOf(queue: SidecarQueue): Promise<Pick<Scheduler, 'id' | 'nextMs'>[]> {
  const all = []
  for await (const { value } of queue.connection.kv.list<Scheduler>({
    ...queue.callOptions,
    prefix: queue.key(folder),
  }))
    all.push({ id: value.id, nextMs: value.nextMs })
  return all
}

/** The time of the next run for `every`. Missed runs are left out. */
function timeAfter(lastMs: number | undefined, every: number, { offset, startDate }: RepeatableOptions): number {
  const nowMs = Date.now()
  if (lastMs === undefined) {
    if (startDate) return Math.max(Number(startDate), nowMs)
    if (!offset || offset < 0) return nowMs
  } else if (lastMs + Number(every) >= nowMs) return Math.floor(lastMs + Number(every))
  const inThisPeriodMs = nowMs - (nowMs % every) + (offset ?? 0)
  return Math.floor(inThisPeriodMs > nowMs ? inThisPeriodMs : inThisPeriodMs + Number(every))
}

/**
 * A job may have the id of the next run, for example one that was promoted. An add would then do nothing, and the
 * scheduler would end. So a job that has not started is replaced, and otherwise the run gets a later id.
 */
async function freeTimeOf(queue: SidecarQueue, wanted: Scheduler, plan: Plan, replaced?: JobRecord) {
  for (let skipped = 0; skipped <= maxSkipped; skipped++) {
    const scheduler = { ...wanted, nextMs: Math.floor(wanted.nextMs + skipped * (wanted.every || 1)) }
    const id = runIdOf(scheduler)
    if (id === replaced?.id) return scheduler.nextMs
    const job = await queue.job(id)
    if (job === null) {
      plan.if.push({ job: id, queue: queue.storeName, missing: true })
      // The store may still keep the id of a job that is gone.
      plan.changes.push({ deleteJob: id, queue: queue.storeName })
      return scheduler.nextMs
    }
    if ((job.state !== 'waiting' && job.state !== 'delayed') || job.history.length > 0) continue
    planDeletion(queue, job, plan)
    plan.changes.push(queue.event('duplicated', { jobId: job.id }))
    return scheduler.nextMs
  }
  throw refusals.schedulerTimesInUse('addJobScheduler')
}

function planDeletion({ storeName }: SidecarQueue, { id, version }: JobRecord, plan: Plan): void {
  plan.if.push({ job: id, queue: storeName, version })
  plan.changes.push({ deleteJob: id, queue: storeName })
}

/** Stores the scheduler together with its next run. Resolves with the id and the delay of that run. */
async function planRun(
  queue: SidecarQueue,
  wanted: Scheduler,
  options: JobsOptions,
  plan: Plan,
  replaced?: JobRecord,
): Promise<[string, number]> {
  const scheduler = { ...wanted, nextMs: await freeTimeOf(queue, wanted, plan, replaced) }
  const { id, name, data, every } = scheduler
  const timestamp = Date.now()
  const delay = Math.max((every ? scheduler : wanted).nextMs - timestamp, 0)
  const jobId = runIdOf(scheduler)
  const job = { name, data, timestamp, repeatJobKey: id, opts: { ...options, jobId, delay, timestamp } }
  // The time comes from the clock of this process, so the run must not be due before that clock reaches it.
  const addition = { ...addChangeOf(queue.storeName, job, jobId), at: undefined, delay: apiDuration(delay) }
  plan.changes.push({ set: keyOf(queue, id), value: scheduler }, addition)
  return [jobId, delay]
}

/** The fields as BullMQ reads them. */
function textsOf({
  id: _id,
  nextMs: _next,
  lastMs: _last,
  count,
  data,
  opts,
  ...timing
}: Scheduler): Record<string, string> {
  const fields = { ...timing, ic: count, data, opts: JSON.stringify(opts) }
  const given = Object.entries(fields).filter(([, value]) => value !== undefined && value !== null && value !== '{}')
  return Object.fromEntries(given.map(([name, value]) => [name, String(value)]))
}
