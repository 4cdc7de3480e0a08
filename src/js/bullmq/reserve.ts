// What a running job writes: its logs, progress and data, and the next run of its scheduler. An error would fail or
// stall the job, and only running jobs can empty a full store. So these writes carry the token of the attempt, which
// lets them use the store's reserve.

import { failedWith } from '../client/error.ts'
import { Resends } from '../client/jobs/resends.ts'
import { type Plan, type PlanAnswer, transactionJson } from './plan.ts'
import type { SidecarQueue } from './sidecar-queue.ts'

/** Resolves with null, and changes nothing, unless this process runs the job. */
export async function tryInAttempt(queue: SidecarQueue, id: string, plan: Plan): Promise<PlanAnswer | null> {
  const { connection, storeName, callOptions } = queue
  const token = connection.holds.find(storeName, id)?.job.token
  if (token === undefined) return null
  const line = transactionJson({ ...plan, if: [{ job: id, queue: storeName, token }, ...plan.if] })
  const answer = await connection.transactions.sendForAttempt(line, callOptions)
  return answer.failed?.condition === 0 ? null : answer
}

/** Like `tryInAttempt`, but it waits for room when the reserve is used up too. */
export async function sendInAttempt(queue: SidecarQueue, id: string, plan: Plan): Promise<PlanAnswer | null> {
  const resends = new Resends(`a change for job ${id}`, queue.connection.caller.report)
  for (;;) {
    try {
      return await tryInAttempt(queue, id, plan)
    } catch (error) {
      if (!failedWith(error, 'store-full')) throw error
      await resends.pauseAfter(error)
    }
  }
}

/** Sends the plans of `optimistically` for a job that may be running in this process. */
export function senderFor(queue: SidecarQueue, id: string): (plan: Plan) => Promise<PlanAnswer> {
  return async (plan) => (await sendInAttempt(queue, id, plan)) ?? (await queue.transact(plan))
}
