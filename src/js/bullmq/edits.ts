// Changes of one job. Each is one transaction, whose conditions name the state in which the change is right.

import { planRemovalOfDeduplicated } from './deduplication.ts'
import { inTurn } from './edit-order.ts'
import { refusals, unsupported } from './errors.ts'
import { isInFlow, removeTree } from './flows/flow-removal.ts'
import { planRetryInFlow, readParent } from './flows/flows.ts'
import { type ApiFields, apiDuration, type Plan } from './plan.ts'
import { readTogether } from './reading/reading-together.ts'
import { countsAfterRetry, type JobRecord, metaWithData, stateOf } from './records.ts'
import { sendInAttempt } from './reserve.ts'
import { isNextOfScheduler } from './schedulers.ts'
import type { Methods, SidecarQueue } from './sidecar-queue.ts'

export const edits = {
  async updateData(queue, { id = '' }, given) {
    const data = JSON.parse(JSON.stringify(given) ?? '{}')
    const replace = { data, deleteMeta: ['data', 'replacedData'] }
    await inTurn(queue, id, async () => {
      const changes = [{ updateJob: id, queue: queue.storeName, ...replace }]
      if ((await sendInAttempt(queue, id, { if: [], changes })) !== null) return
      // The store takes no data for a job that is done or runs elsewhere.
      await update(queue, id, 'updateData', (record) =>
        ['running', 'done', 'cancelled'].includes(record.state) ? { meta: metaWithData(record, data) } : replace,
      )
    })
  },

  async changeDelay(queue, id, delay) {
    await inTurn(queue, id, async () => {
      if (await updateIf(queue, id, { state: 'delayed' }, { delay: apiDuration(delay), meta: { delay } })) return
      if ((await queue.job(id)) === null) throw refusals.missingJob(id, 'changeDelay')
      throw refusals.notInState(id, 'changeDelay', 'delayed')
    })
  },

  async promote(queue, id) {
    const change = { delay: '0s', toBack: true, meta: { delay: 0 } }
    if (!(await inTurn(queue, id, () => updateIf(queue, id, { state: 'delayed' }, change))))
      throw refusals.notInState(id, 'promote', 'delayed')
  },

  async changePriority(queue, id, priority = 0, isLifo = false) {
    await inTurn(queue, id, () =>
      update(queue, id, 'changePriority', ({ state }) => {
        if (state === 'done' || state === 'cancelled')
          throw unsupported(`changePriority for job ${id}, which has ended,`, 'retry the job first')
        return { priority: -priority, ...(state === 'waiting' && placeOf(isLifo)) }
      }),
    )
  },

  async retryFinishedJob(queue, { id = '', opts }, state, options = {}) {
    await inTurn(queue, id, () =>
      update(queue, id, 'reprocessJob', async (record, plan) => {
        if (stateOf(record) !== state) throw refusals.notInState(id, 'reprocessJob', state)
        if (record.data === undefined)
          throw unsupported(`retry for job ${id}, which was cancelled or has lost its data,`, 'add the job again')
        planRetryInFlow(queue, record, await readParent(queue, record), plan)
        return {
          retry: true,
          meta: countsAfterRetry(record, options.resetAttemptsMade, options.resetAttemptsStarted),
          deleteMeta: state === 'failed' ? ['failedReason'] : undefined,
          ...placeOf(opts.lifo === true && record.priority === 0),
        }
      }),
    )
  },

  async remove(queue, id, removesChildren) {
    const { value } = await inTurn(queue, id, () =>
      queue.optimistically(async (plan) => {
        const record = await readTogether(queue, String(id))
        if (record === null) return 1
        if (await isNextOfScheduler(queue, record)) throw refusals.ofScheduler(id, 'removeJob')
        if (record.state === 'running' && !queue.connection.holds.isAbandoned(queue.storeName, id)) return 0
        if (isInFlow(record)) return Number(await removeTree({ queue, id }, removesChildren))
        await planRemovalOfDeduplicated(queue, record, plan)
        plan.if.push({ job: id, queue: queue.storeName, version: record.version })
        const prev = stateOf(record) === 'waiting' ? 'wait' : stateOf(record)
        plan.changes.push({ deleteJob: id, queue: queue.storeName }, queue.event('removed', { jobId: id, prev }))
        return 1
      }),
    )
    return value
  },
} satisfies Methods

function placeOf(isLifo: boolean): ApiFields {
  return isLifo ? { toFront: true } : { toBack: true }
}

async function updateIf(queue: SidecarQueue, id: string, condition: ApiFields, change: ApiFields): Promise<boolean> {
  const { storeName } = queue
  const changes = [{ updateJob: id, queue: storeName, ...change }]
  return (await queue.transact({ if: [{ job: id, queue: storeName, ...condition }], changes })).succeeded
}

/** `decide` returns the fields of `updateJob`. It runs again when the job has changed meanwhile. */
async function update(
  queue: SidecarQueue,
  id: string,
  command: string,
  decide: (record: JobRecord, plan: Plan) => ApiFields | Promise<ApiFields>,
): Promise<void> {
  await queue.optimistically(async (plan) => {
    const record = await queue.job(id)
    if (record === null) throw refusals.missingJob(id, command)
    const { state, version } = record
    // A running job may change its version with each report of progress, so a condition on it might never hold.
    plan.if.push({ job: id, queue: queue.storeName, ...(state === 'running' ? { state } : { version }) })
    plan.changes.unshift({ updateJob: id, queue: queue.storeName, ...(await decide(record, plan)) })
  })
}
