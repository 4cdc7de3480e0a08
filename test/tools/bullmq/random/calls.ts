// The calls of a random program. Each is drawn once, and then made on both backends.
//
// Every job gets an id, because the backends number jobs differently. The ids come from a short list, so that calls
// meet each other's jobs. The calls avoid the differences that docs/jobs/bullmq.md and its backend's README list.

import type { FlowJob, Job, JobsOptions, JobType, Queue } from 'bullmq'
import type { Redis } from 'ioredis'
import type { Random } from '../../random.ts'
import { hourMs } from '../scenarios/scene.ts'
import { lineOf, lock, type Side, type Slot } from './side.ts'

export interface Call {
  readonly text: string
  make(side: Side): Promise<unknown>
}

/** What a call is drawn from. `reference` is the side on Redis. */
export interface Draw {
  readonly random: Random
  readonly step: number
  /** A parent keeps waiting for a failed child that retention deletes. So a program has only one of the two. */
  readonly trimsFailed: boolean
  readonly reference: Side
  readonly freeIds: readonly string[]
}

type OfQueue = (queue: Queue, side: Side) => Promise<unknown>

const ids = ['a', 'b', 'c', 'd', 'e', 'f']
const deduplicationIds = ['x', 'y']
const onFailure = ['failParent', 'ignoreDependency', 'removeDependency', 'continueParent']

/** The ids that no job of `keepLastIfActive` waits with. Redis would later write that job over the new one. */
export async function freeIdsOf(reference: Side, redis: Redis): Promise<string[]> {
  const keys = reference.queues.flatMap((queue) => deduplicationIds.map((id) => queue.toKey(`dn:${id}`)))
  const kept = await Promise.all(keys.map((key) => redis.hget(key, 'jid')))
  return ids.filter((id) => !kept.includes(id))
}

export function drawCall(draw: Draw): Call {
  const kinds = [add, add, add, addFlow, work, work, work, work, work, work, edit, edit, read, changeQueue]
  return draw.random.pick(kinds)(draw)
}

function onQueue({ random }: Draw, text: string, make: OfQueue): Call {
  const at = random.pick([0, 0, 1])
  return { text: `queue ${at}: ${text}`, make: (side) => make(side.queues[at] as Queue, side) }
}

function optionsOf({ random, step, trimsFailed }: Draw, number = 0): JobsOptions {
  const sometimes = (options: JobsOptions) => (random.chance(0.2) ? options : {})
  return {
    ...sometimes({ priority: 1 + random.integer(2) }),
    ...sometimes({ attempts: 2 }),
    ...sometimes({ removeOnComplete: random.pick([true, 1, 2]) }),
    ...sometimes({ removeOnFail: random.pick([true, trimsFailed ? 1 : true]) }),
    // Jobs with the same delay would be in the order of the clock.
    ...random.pick([{}, {}, {}, {}, { lifo: true }, { delay: (100 * step + number + 1) * hourMs }]),
  }
}

function add(draw: Draw): Call {
  const { random, step } = draw
  const mode = random.pick([{}, { ttl: hourMs }, { replace: true }, { keepLastIfActive: true }])
  const deduplication = { id: random.pick(deduplicationIds), ...mode }
  const options = { ...optionsOf(draw), jobId: random.pick(draw.freeIds), ...(random.chance(0.3) && { deduplication }) }
  return onQueue(
    draw,
    `add ${JSON.stringify(options)}`,
    async (queue) => (await queue.add('job', { step }, options)).id,
  )
}

function addFlow(draw: Draw): Call {
  const { random, step, reference } = draw
  let count = 0
  function nodeOf(depth: number): FlowJob {
    const number = ++count
    const jobId = depth === 0 && random.chance(0.5) ? random.pick(draw.freeIds) : `flow-${step}-${number}`
    const failure =
      depth > 0 && (draw.trimsFailed || random.chance(0.5)) ? { [`${random.pick(onFailure)}OnFailure`]: true } : {}
    // More than one transaction takes.
    const width = depth === 0 && random.chance(0.03) ? 70 : 1 + random.integer(2)
    const hasChildren = depth === 0 || (depth === 1 && count < 5 && random.chance(0.3))
    // When its last child is removed, a parent on Redis loses these. The manual says so.
    const plain = hasChildren ? { delay: 0, priority: 0 } : {}
    const opts = { ...optionsOf(draw, number), ...plain, ...failure, jobId }
    const children = hasChildren ? { children: Array.from({ length: width }, () => nodeOf(depth + 1)) } : {}
    return { name: 'node', queueName: random.pick(reference.queues).name, data: { step }, opts, ...children }
  }
  const text = JSON.stringify(nodeOf(0))
  return { text: `flow ${text}`, make: async ({ flows }) => (await flows.add(JSON.parse(text))).job.id }
}

function work({ random, step, reference }: Draw): Call {
  const at = random.integer(reference.slots.length)
  const running = reference.slots[at]?.job
  const ends: Record<string, (job: Job) => Promise<unknown>> = {
    complete: (job) => job.moveToCompleted({ step }, lock, false),
    fail: (job) => job.moveToFailed(new Error(`error ${step}`), lock, false),
    delay: (job) => job.moveToDelayed(Date.now() + (100 * step + 1) * hourMs, lock),
    return: (job) => job.moveToWait(lock),
  }
  const end = random.pick(['complete', 'complete', 'complete', 'complete', 'fail', 'fail', 'delay', 'return'])
  async function make(side: Side): Promise<unknown> {
    const slot = side.slots[at] as Slot
    if (slot.job === undefined) {
      slot.job = await slot.worker.getNextJob(lock, { block: false })
      return slot.job && [lineOf(slot.job), slot.job.deferredFailure]
    }
    await ends[end]?.(slot.job)
    slot.job = undefined
    return undefined
  }
  return { text: `slot ${at}: ${running === undefined ? 'take' : `${end} ${running.id}`}`, make }
}

/** The call picks one of the jobs that exist. */
function onJob(draw: Draw, acts: Record<string, (job: Job, queue: Queue) => Promise<unknown>>): Call {
  const [name, act] = draw.random.pick(Object.entries(acts))
  const share = draw.random.next()
  return onQueue(draw, `${name} of the job at ${share.toFixed(2)}`, async (queue) => {
    const jobs = (await queue.getJobs()).sort((a, b) => (String(a.id) < String(b.id) ? -1 : 1))
    const job = jobs[Math.floor(share * jobs.length)]
    return job && [job.id, await act(job, queue).catch(({ message }) => `refused: ${message}`)]
  })
}

function edit(draw: Draw): Call {
  const { random, step } = draw
  const priority = random.integer(3)
  return onJob(draw, {
    remove: ({ id = '' }, queue) => queue.remove(id),
    'remove alone': ({ id = '' }, queue) => queue.remove(id, { removeChildren: false }),
    retry: async (job) => job.retry((await job.isCompleted()) ? 'completed' : 'failed'),
    promote: (job) => job.promote(),
    changeDelay: (job) => job.changeDelay((100 * step + 1) * hourMs),
    [`priority ${priority}`]: async (job) =>
      !job.finishedOn && !(await job.isWaitingChildren()) && (await job.changePriority({ priority })),
    updateData: (job) => job.updateData({ edited: step }),
    updateProgress: (job) => job.updateProgress(step),
    log: async (job, queue) => [await job.log(`line ${step}`), await queue.getJobLogs(job.id ?? '')],
    removeChildDependency: async (job) => job.parentKey !== undefined && (await job.removeChildDependency()),
    removeUnprocessedChildren: (job) => job.removeUnprocessedChildren(),
  })
}

function read(draw: Draw): Call {
  return onJob(draw, {
    async read(job, queue) {
      const { unprocessed, failed, ...ended } = await job.getDependencies()
      const holders = await Promise.all(deduplicationIds.map((id) => queue.getDeduplicationJobId(id)))
      return [await job.getState(), unprocessed?.sort(), failed?.sort(), ended, holders]
    },
  })
}

function changeQueue(draw: Draw): Call {
  const { random, step } = draw
  const type = random.pick(['completed', 'failed', 'wait', 'delayed', 'prioritized'] as const)
  const id = random.pick(deduplicationIds)
  const template = { data: { step } }
  const [name, make] = random.pick<[string, OfQueue]>([
    ['drain', withOneParent((queue) => queue.drain())],
    ['drain with delayed', withOneParent((queue) => queue.drain(true))],
    [`clean ${type}`, withOneParent(async (queue) => (await queue.clean(-1000, 0, type)).sort())],
    ['retryJobs', withoutPriorities('failed', (queue) => queue.retryJobs({ timestamp: Date.now() + 1000 }))],
    ['promoteJobs', withoutPriorities('delayed', (queue) => queue.promoteJobs())],
    [`removeDeduplicationKey ${id}`, (queue) => queue.removeDeduplicationKey(id)],
    ['upsert', async (queue) => (await queue.upsertJobScheduler('leap', { pattern: '0 0 29 2 *' }, template)).id],
    ['removeJobScheduler', (queue) => queue.removeJobScheduler('leap')],
  ])
  return onQueue(draw, name, make)
}

/** Parents that one call frees in the other queue line up in any order. */
function withOneParent(make: OfQueue): OfQueue {
  return async (queue, side) => {
    const other = side.queues.find((each) => each !== queue) as Queue
    return (await other.getWaitingChildrenCount()) > 1 ? 'left out' : await make(queue, side)
  }
}

/** On Redis, these calls put a job with a priority among the jobs without one. */
function withoutPriorities(type: JobType, make: OfQueue): OfQueue {
  return async (queue, side) =>
    (await queue.getJobs(type)).some(({ priority }) => priority > 0) ? 'left out' : await make(queue, side)
}
