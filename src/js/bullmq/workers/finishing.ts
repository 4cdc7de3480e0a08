// The end of an attempt. It is one transaction, with all that follows from it, and with the take of the next job.
// BullMQ fails a job on any error of this call. So an outcome is sent until the cluster has it, or can never take it.

import { type KeepJobs, UnrecoverableError } from 'bullmq'
import { failedWith, SidecarError } from '../../client/error.ts'
import { isFinal } from '../../client/jobs/outcomes.ts'
import { Resends } from '../../client/jobs/resends.ts'
import { planEndOfDeduplicated } from '../deduplication.ts'
import { lastEditOf } from '../edit-order.ts'
import { refusals, unsupported } from '../errors.ts'
import { planEndInFlow } from '../flows/flows.ts'
import { patiently } from '../options.ts'
import { withoutNulls } from '../parameters.ts'
import { type ApiFields, apiDuration, maxCount, type Plan, type PlanAnswer, transactionJson } from '../plan.ts'
import { limitedForMs } from '../rate-limits.ts'
import { countEnd } from '../reading/metrics.ts'
import type { BullMeta, Ending } from '../records.ts'
import { type Methods, type SidecarQueue, yieldToRivals } from '../sidecar-queue.ts'
import { lockLost, type TakenJob } from './holds.ts'
import { fetcherOf, type NextJob, nextOf } from './working.ts'

/** Adds to the plan, and returns the fields of `finishJob`. Null leaves the job running. */
type Decide = (plan: Plan, meta: BullMeta, round: number) => Finish | null | Promise<Finish | null>
type Finish = ApiFields & { readonly meta?: BullMeta }
type Updates = { readonly failedReason?: string; readonly stacktrace?: string; readonly tm?: string } | undefined

/** With this token, Redis checks no lock. */
const anyLock = '0'

export const finishing = {
  async moveToCompleted(queue, { id = '' }, value, keep, lock, fetchesNext) {
    const retention = retentionOf(keep ?? withoutNulls(queue.options.removeOnComplete))
    const decide: Decide = async (plan, meta, round) => {
      await planEnd(queue, { id, meta, round, state: 'completed', value, isRemoved: 'delete' in retention }, plan)
      return { result: value, ...retention }
    }
    const result = await endAttempt(queue, id, lock, 'moveToFinished', decide, fetchesNext)
    countEnd(queue, 'completed')
    return { result: result || undefined, finishedOn: Date.now() }
  },

  async moveToFailed(queue, { id = '', opts }, reason, keep, lock, fetchesNext, updates) {
    const retention = retentionOf(keep ?? withoutNulls(queue.options.removeOnFail))
    const decide: Decide = async (plan, meta, round) => {
      const failure = failureOf(meta, { ...updates, failedReason: reason })
      const { attemptsMade = 0 } = failure.meta
      await planEnd(queue, { id, meta, round, state: 'failed', value: reason, isRemoved: 'delete' in retention }, plan)
      if (attemptsMade >= (opts.attempts ?? 0))
        plan.changes.push(queue.event('retries-exhausted', { jobId: id, attemptsMade: String(attemptsMade) }))
      return { ...failure, retryIn: 'never', deleteMeta: ['deferredFailure'], ...retention }
    }
    const result = await endAttempt(queue, id, lock, 'moveToFinished', decide, fetchesNext)
    countEnd(queue, 'failed')
    return { result: result || undefined, finishedOn: Date.now() }
  },

  async moveToDelayed(queue, id, _timestamp, delay, lock = anyLock, options = {}) {
    const decide: Decide = (_plan, meta) => {
      if (options.skipAttempt) return { snooze: apiDuration(delay), toBack: true, meta: { delay } }
      const failure = failureOf(meta, options.fieldsToUpdate)
      return { ...failure, retryIn: apiDuration(delay), toBack: true, meta: { ...failure.meta, delay } }
    }
    const next = await endAttempt(queue, id, lock, 'moveToDelayed', decide, options.fetchNext)
    return next && next[0] !== 0 ? next : []
  },

  async retryJob(queue, id, isLifo, lock = anyLock, options = {}) {
    const place = isLifo ? { toFront: true } : { toBack: true }
    const decide: Decide = (_plan, meta) => ({ ...failureOf(meta, options.fieldsToUpdate), retryIn: '0s', ...place })
    await endAttempt(queue, id, lock, 'retryJob', decide)
  },

  async moveJobFromActiveToWait(queue, id, lock = anyLock) {
    await endAttempt(queue, id, lock, 'moveJobFromActiveToWait', () => ({ release: true, toFront: true }))
    return await limitedForMs(queue)
  },
} satisfies Methods

async function planEnd(queue: SidecarQueue, ending: Ending, plan: Plan): Promise<void> {
  await planEndInFlow(queue, ending, plan)
  if (ending.meta.opts?.deduplication) await planEndOfDeduplicated(queue, ending, plan)
}

function retentionOf(keep: boolean | number | KeepJobs | undefined): ApiFields {
  if (keep === undefined || keep === false) return {}
  const { count, age }: { readonly count?: number; readonly age?: number } =
    typeof keep === 'object' ? keep : { count: keep === true ? 0 : keep }
  if (count === 0) return { delete: true }
  const trim = {
    ...(count !== undefined && count > 0 && { count: Math.min(Math.ceil(count), maxCount) }),
    ...(age !== undefined && { age: apiDuration(age * 1000) }),
  }
  return Object.keys(trim).length === 0 ? {} : { trim }
}

/** The dashboard shows `error` and `stack`. BullMQ reads the meta, where nothing is shortened. */
function failureOf({ attemptsMade = 0, opts }: BullMeta, updates: Updates): ApiFields & { readonly meta: BullMeta } {
  const stacktrace: string[] | undefined =
    updates?.stacktrace === undefined ? undefined : JSON.parse(updates.stacktrace)
  const failedReason = String(updates?.failedReason ?? '')
  const meta = {
    attemptsMade: attemptsMade + 1,
    failedReason,
    ...(stacktrace && { stacktrace: newestOf(stacktrace) }),
    ...(updates?.tm && { opts: { ...opts, telemetry: { ...opts?.telemetry, metadata: updates.tm } } }),
  }
  return { error: failedReason.slice(0, 2000), stack: stacktrace?.at(-1)?.slice(0, 8000), meta }
}

/** A job with thousands of attempts must still be able to fail. */
const maxStacksLength = 128 * 1024

function newestOf(stacks: readonly string[]): readonly string[] {
  let length = 0
  const last = stacks.findLastIndex((stack) => {
    length += stack.length
    return length > maxStacksLength
  })
  return stacks.slice(last + 1)
}

/**
 * Ends the attempt that this process runs under this lock. `command` names the call in errors. Resolves with the next
 * job if one was asked for, and with false if `decide` has left the job running.
 */
export async function endAttempt(
  queue: SidecarQueue,
  id: string,
  lock: string,
  command: string,
  decide: Decide,
  fetchesNext = false,
): Promise<NextJob | undefined | false> {
  const { holds, session } = queue.connection
  const hold = holds.find(queue.storeName, id)
  if (hold?.lock !== lock) holds.confirmStop(queue.storeName, id, lock)
  if (hold?.state !== 'locked') throw await whyNotHeld(queue, id, lock, command, hold === undefined)
  if (lock !== hold.lock && lock !== anyLock) throw refusals.otherLock(id, command)
  const takes = queue.connection.takesOf(queue.storeName)
  let meta = hold.job.meta ?? {}
  hold.state = 'finishing'
  try {
    const edit = lastEditOf(queue, id)
    if (edit !== undefined) await edit.end
    for (let round = 0; ; round++) {
      const plan: Plan = { if: [], changes: [] }
      const finish = await decide(plan, meta, round)
      if (finish === null) return false
      if (hold.abort?.signal.reason === lockLost && 'error' in finish) {
        // The abort has most likely caused this failure, so it must not use up an attempt.
        await holds.giveBack(hold)
        throw refusals.missingLock(id, command)
      }
      // The finish comes first, so that a repeat is refused with `job-finished`, whatever else has changed.
      plan.changes.unshift(finishOf(queue, hold, finish))
      const sessionId = fetchesNext && queue.isWorker ? session.currentId : undefined
      const take = sessionId === undefined ? undefined : takes.begin(sessionId)
      if (take !== undefined) plan.changes.push(take.change)
      let answer: PlanAnswer | null | undefined
      let taken: ReturnType<typeof takes.end> = []
      try {
        answer = await deliver(queue, plan)
      } finally {
        if (take !== undefined) taken = takes.end(take, answer?.results.at(-1))
      }
      if (answer === null || answer.succeeded) {
        const next = (await taken[0]) ?? null
        holds.drop(hold)
        if (take !== undefined && next === null) fetcherOf(queue).noteShortfall(answer?.results.at(-1))
        return take && nextOf(queue, next, lock, answer?.results.at(-1))
      }
      await yieldToRivals(round)
      const record = await queue.job(id)
      if (record === null) throw refusals.missingJob(id, command)
      if (record.state !== 'running') throw refusals.missingLock(id, command)
      meta = record.meta ?? {}
    }
  } catch (error) {
    if (failedWith(error, 'job-passed-on') || failedWith(error, 'session-ended')) {
      holds.drop(hold)
      throw await whyNotHeld(queue, id, lock, command, false)
    }
    // Another attempt would repeat the work, and most likely end the same way.
    if (isFinal(error)) throw new UnrecoverableError(`The sidecar refused the outcome of job ${id}: ${error.message}`)
    throw error
  } finally {
    if (hold.state === 'finishing') hold.state = 'locked'
  }
}

function finishOf({ options: { name } }: SidecarQueue, { job }: TakenJob, finish: Finish): ApiFields {
  const { id, queue, token, lost = 0, meta: { otherStarts = 0 } = {} } = job
  const isUnspent = finish.release || finish.snooze || finish.waitForChildren
  const meta = (finish.meta || name || isUnspent) && {
    ...finish.meta,
    ...(name && { processedBy: name }),
    ...(isUnspent ? { otherStarts: otherStarts + 1 } : {}),
    ...(lost > 0 && { stalls: lost }),
  }
  return { finishJob: id, queue, token, ...finish, meta: meta || undefined }
}

/** Resolves with null when an earlier copy has taken effect, and its answer is lost. */
async function deliver({ connection }: SidecarQueue, plan: Plan): Promise<PlanAnswer | null> {
  const line = transactionJson(plan)
  for (const { addJob } of plan.changes) if (addJob) await connection.limits.lift(addJob as string, patiently)
  await connection.endOfTurn()
  const resends = new Resends('the outcome', connection.caller.report)
  for (;;) {
    try {
      return await connection.transactions.sendForAttempt(line, patiently)
    } catch (error) {
      if (failedWith(error, 'job-finished')) return null
      const isOver = failedWith(error, 'job-passed-on') || failedWith(error, 'client-closed')
      if (!(error instanceof SidecarError) || isOver || isFinal(error)) throw error
      await resends.pauseAfter(error)
    }
  }
}

async function whyNotHeld(queue: SidecarQueue, id: string, lock: string, command: string, isUnknown: boolean) {
  const record = await queue.job(id)
  if (record === null) return refusals.missingJob(id, command)
  if (record.state !== 'running')
    return lock === anyLock ? refusals.notInState(id, command, 'active') : refusals.missingLock(id, command)
  if (queue.isWorker || !isUnknown) return refusals.otherLock(id, command)
  return unsupported(`${command} for job ${id}, which runs in another process,`, 'call it where the job was fetched')
}
