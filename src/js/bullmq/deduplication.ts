// Deduplication. A key names the job that holds an id, and changes in the same transaction as that job. The key alone
// keeps no job out: its job must still be there, or must have ended in a worker. So a job that was deleted in the
// dashboard blocks nothing. A `ttl` has a second key, because a new value would restart the time of the first.

import type { DeduplicationOptions, JobsOptions } from 'bullmq'

import { hashOf, isStorableKey } from './names.ts'
import { apiDuration, type Plan } from './plan.ts'
import { addChangeOf, dueTimeOf, type Ending, type JobRecord, type NewJob } from './records.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

/** BullMQ has `reschedule` from 6.9 on. */
type Options = DeduplicationOptions & { readonly reschedule?: boolean }

interface Claim {
  readonly job: string
  /** With it, the claim lasts as long as the second key. Without it, until the job ends. */
  readonly ttlMs?: number | undefined
  /** A worker has ended the job within the `ttl`, so the claim holds even if the job is gone. */
  readonly hasEnded?: true
  /** For `keepLastIfActive`: the job that is added when this one ends. */
  readonly next?: NewJob & { readonly id: string }
  /** The program has removed the key. The claim stays only for `next`. */
  readonly isReleased?: true
}

/** The two keys of one deduplication id, as they were read. */
class Keys {
  readonly #names: readonly [claim: string, time: string]
  readonly #version: number
  readonly #isInTime: boolean
  readonly claim: Claim | undefined

  static async read(queue: SidecarQueue, id: string): Promise<Keys> {
    const fits = isStorableKey(queue.key(`deduplication-time/${id}`))
    const end = fits ? `/${id}` : `-hash/${hashOf(id)}`
    const names = [queue.key(`deduplication${end}`), queue.key(`deduplication-time${end}`)] as const
    const [item, time] = await Promise.all(names.map((name) => queue.connection.kv.get<Claim>(name, queue.callOptions)))
    return new Keys(names, item?.modifiedIndex ?? 0, time !== null, item?.value)
  }

  private constructor(names: readonly [string, string], version: number, isInTime: boolean, claim: Claim | undefined) {
    this.#names = names
    this.#version = version
    this.#isInTime = isInTime
    this.claim = claim
  }

  /** The claim, unless it has expired or was released. */
  get current(): Claim | undefined {
    const { claim } = this
    return claim?.isReleased || (claim?.ttlMs !== undefined && !this.#isInTime) ? undefined : claim
  }

  planUnchanged(plan: Plan): void {
    plan.if.push({ key: this.#names[0], modifiedIndex: this.#version })
  }

  planClaim(plan: Plan, claim: Claim, time: 'restarts' | 'goes on'): void {
    const ttl = claim.ttlMs === undefined ? undefined : apiDuration(claim.ttlMs)
    this.planUnchanged(plan)
    plan.changes.push({ set: this.#names[0], value: claim, ttl })
    if (ttl !== undefined && time === 'restarts') plan.changes.push({ set: this.#names[1], value: true, ttl })
  }

  planDeletion(plan: Plan): void {
    this.planUnchanged(plan)
    plan.changes.push({ delete: this.#names[0] })
    if (this.#isInTime) plan.changes.push({ delete: this.#names[1] })
  }
}

export const deduplication = {
  async getDeduplicationJobId(queue, id) {
    return (await holderOf(queue, id, await Keys.read(queue, id)))?.claim.job ?? null
  },

  removeDeduplicationKey: release,
  deleteDeduplicationKey: (queue, id) => release(queue, id),
} satisfies Methods

/** With `jobId`, only if that job holds the id. */
async function release(queue: SidecarQueue, id: string, jobId?: string): Promise<number> {
  const { value } = await queue.optimistically(async (plan) => {
    const keys = await Keys.read(queue, id)
    const { current } = keys
    if (current === undefined || (jobId !== undefined && current.job !== jobId)) return 0
    if (current.next === undefined) keys.planDeletion(plan)
    else keys.planClaim(plan, { ...current, isReleased: true }, 'goes on')
    return 1
  })
  return value
}

/** Deletes the claims of jobs that were deleted or cancelled outside of BullMQ. */
export async function removeOrphanedClaims(queue: SidecarQueue): Promise<void> {
  const options = { ...queue.callOptions, prefix: queue.key('deduplication') }
  for await (const { key, value, modifiedIndex } of queue.connection.kv.list<Claim | true>(options)) {
    // These expire.
    if (value === true || value.ttlMs !== undefined) continue
    const record = await queue.job(value.job)
    const hasJob = record?.meta?.opts?.deduplication && !['done', 'failed', 'cancelled'].includes(record.state)
    if (!hasJob) await queue.transact({ if: [{ key, modifiedIndex }], changes: [{ delete: key }] })
  }
}

/** The claim that keeps other jobs out, and its job unless that has ended. */
async function holderOf(queue: SidecarQueue, id: string, { current: claim }: Keys) {
  if (claim === undefined) return undefined
  if (claim.hasEnded) return { claim }
  const record = await queue.job(claim.job)
  if (record === null || record.meta?.opts?.deduplication?.id !== id || record.state === 'cancelled') return undefined
  if (record.state !== 'done' && record.state !== 'failed') return { claim, record }
  return claim.ttlMs === undefined ? undefined : { claim }
}

function claimOf(job: string, { ttl = 0, keepLastIfActive }: Options): Claim {
  return ttl > 0 && !keepLastIfActive ? { job, ttlMs: ttl } : { job }
}

/** Whether an add with these options may change the claim or the job that keeps it out. */
export function changesHolder({ deduplication }: JobsOptions): boolean {
  const { replace, extend, reschedule, keepLastIfActive }: Partial<Options> = deduplication ?? {}
  return Boolean(replace || extend || reschedule || keepLastIfActive)
}

/** Resolves with the job that keeps this one out. Otherwise the caller must add the job with this plan. */
export async function planDeduplication(
  queue: SidecarQueue,
  job: NewJob,
  id: string,
  plan: Plan,
): Promise<{ readonly id: string; readonly record: JobRecord | undefined } | undefined> {
  const options: Options | undefined = job.opts.deduplication
  if (!options) return undefined
  const keys = await Keys.read(queue, options.id)
  const holder = await holderOf(queue, options.id, keys)
  const own = claimOf(id, options)
  if (holder === undefined) {
    keys.planClaim(plan, own, 'restarts')
    return undefined
  }
  const { claim, record } = holder
  const { storeName } = queue
  const tell = (jobId: string, deduplicatedJobId: string) =>
    plan.changes.push(queue.event('deduplicated', { jobId, deduplicationId: options.id, deduplicatedJobId }))
  if (record !== undefined) plan.if.push({ job: record.id, queue: storeName, state: record.state })

  if (options.replace && record?.state === 'delayed') {
    if (own.ttlMs !== undefined && !options.extend) keys.planClaim(plan, { job: id, ttlMs: claim.ttlMs }, 'goes on')
    else keys.planClaim(plan, own, 'restarts')
    plan.changes.push(
      { deleteJob: record.id, queue: storeName },
      queue.event('removed', { jobId: record.id, prev: 'delayed' }),
    )
    tell(id, record.id)
    return undefined
  }

  const isKept = options.keepLastIfActive && record?.state === 'running'
  if (isKept) {
    const { name, data, opts, timestamp } = job
    keys.planClaim(plan, { job: claim.job, next: { id, name, data, opts, timestamp } }, 'goes on')
  } else if (options.extend && !options.replace && (options.ttl ?? 0) > 0) {
    // A claim without an end must not outlive its job, and one with a next job must not expire.
    const ttlMs = claim.next === undefined ? (own.ttlMs ?? (record ? undefined : claim.ttlMs)) : undefined
    keys.planClaim(plan, { ...claim, ttlMs }, 'restarts')
  } else keys.planUnchanged(plan)
  if (isKept || !options.replace) tell(claim.job, id)
  if (options.reschedule && record?.state === 'delayed') {
    const { delay = 0 } = job.opts
    plan.changes.push({ updateJob: record.id, queue: storeName, ...dueTimeOf(job.opts), meta: { delay } })
  }
  return { id: claim.job, record }
}

/** Runs only for a job with `deduplication`. */
export async function planEndOfDeduplicated(queue: SidecarQueue, { id, meta }: Ending, plan: Plan): Promise<void> {
  const keys = await Keys.read(queue, meta.opts?.deduplication?.id ?? '')
  const { claim } = keys
  if (claim?.job !== id) return
  if (claim.next !== undefined) {
    const { next } = claim
    // Its delay counts from now.
    const { timestamp: _, ...opts } = next.opts
    keys.planClaim(plan, { job: next.id }, 'restarts')
    plan.changes.push(addChangeOf(queue.storeName, { ...next, opts, timestamp: Date.now() }, next.id))
  } else if (keys.current?.ttlMs === undefined) keys.planDeletion(plan)
  else keys.planClaim(plan, { ...claim, hasEnded: true }, 'goes on')
}

/** Frees the id that this job holds, in the transaction that deletes the job. */
export async function planRemovalOfDeduplicated(queue: SidecarQueue, { id, meta }: JobRecord, plan: Plan) {
  const options = meta?.opts?.deduplication
  if (!options) return
  const keys = await Keys.read(queue, options.id)
  if (keys.claim?.job === id) keys.planDeletion(plan)
}
