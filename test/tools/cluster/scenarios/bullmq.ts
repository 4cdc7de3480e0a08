// A BullMQ application while sidecars and workers are killed: plain jobs, flows and schedulers. None is lost, and each
// is completed once.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { FlowProducer, type Job, Queue } from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import type { Actor } from './actor.ts'
import type { Result } from './bullmq-workers.ts'
import { killInShares } from './jobs.ts'
import type { Contest } from './sessions.ts'
import type { Figure, Stage, StageNode } from './stage.ts'

type BullQueue = Queue<number, Result>

const options = { connection: {} }
const part = { type: 'bullmq', queues: ['parcels', 'pieces', 'ticks'], concurrency: 16, waits: false } as const
const repeats = { interval: { every: 200 }, pattern: { pattern: '* * * * * *' } }
/** Of ten numbers, the first four are a parent and its children, and the others are plain jobs. */
const unit = { jobs: 10, children: [1, 2, 3], plain: [4, 5, 6, 7, 8, 9] }

export async function runningBullMqJob(stage: Stage, here: StageNode, there: StageNode): Promise<Contest> {
  const name = randomUUID()
  const part = { type: 'bullmq', queues: [name], concurrency: 1 } as const
  async function withQueue<T>(use: (queue: BullQueue) => Promise<T>): Promise<T> {
    useSidecar({ url: stage.cluster.get(there.id).apiUrl })
    const queue: BullQueue = new Queue(name, options)
    return await use(queue).finally(() => queue.close())
  }
  const { id = '' } = await withQueue((queue) => queue.add('long', 1))
  const owner = stage.actor(here, { ...part, waits: true })
  await owner.said('started')
  const rival = stage.actor(there, { ...part, waits: false })
  await rival.said('ready')
  async function assertCompleted(by: Actor, token: number): Promise<void> {
    await by.said('completed')
    const job = await withQueue((queue) => queue.getJob(id))
    assert.deepEqual([job?.returnvalue, job?.stalledCounter], [{ sum: 1, token }, token - 1])
  }
  async function passedOn(): Promise<number> {
    await assertCompleted(rival, 2)
    return (await rival.said('started')).atMs
  }
  async function assertKept(): Promise<void> {
    owner.order({ type: 'finish' })
    await assertCompleted(owner, 1)
    assert.deepEqual([owner.all('started').length, owner.all('trouble'), rival.all('started')], [1, [], []])
  }
  return { owner, rival, passedOn, assertKept }
}

export async function bullMqUnderKills(stage: Stage, jobs: number, kills: number): Promise<Figure[]> {
  useSidecar({ url: stage.cluster.get(stage.nodes[0].id).apiUrl })
  const queues = part.queues.map((name): BullQueue => new Queue(name, options))
  const flows = new FlowProducer(options)
  try {
    return await addAndCheck(stage, queues as [BullQueue, BullQueue, BullQueue], flows, jobs, kills)
  } finally {
    await Promise.all([flows, ...queues].map((each) => each.close()))
  }
}

async function addAndCheck(
  stage: Stage,
  [parcels, pieces, ticks]: readonly [BullQueue, BullQueue, BullQueue],
  flows: FlowProducer,
  jobs: number,
  kills: number,
): Promise<Figure[]> {
  for (const [name, repeat] of Object.entries(repeats)) await ticks.upsertJobScheduler(name, repeat, { data: 0 })
  const { killed, survivors } = await killInShares(stage, part, jobs / unit.jobs, kills, 16, async (at) => {
    const first = at * unit.jobs
    const children = unit.children.map((offset) => ({ queueName: pieces.name, name: 'child', data: first + offset }))
    await flows.add({ queueName: parcels.name, name: 'parent', data: first, children })
    for (const offset of unit.plain) await parcels.add('plain', first + offset)
  })
  const lastKillMs = Date.now()
  for (const name of Object.keys(repeats)) {
    await until(`the scheduler "${name}" to go on after the last kill`, async () => {
      const newest = await ticks.getCompleted(0, 50)
      return newest.some(({ repeatJobKey, timestamp }) => repeatJobKey === name && timestamp > lastKillMs)
    })
    await ticks.removeJobScheduler(name)
  }

  const added = [...(await completedJobs(pieces)), ...(await completedJobs(parcels))].sort((a, b) => a.data - b.data)
  assert.equal(added.length, jobs, 'Jobs were lost, or added twice')
  for (const [number, { name, data, returnvalue }] of added.entries()) {
    const children = name === 'parent' ? unit.children : []
    assert.deepEqual([data, returnvalue.sum], [number, children.reduce((sum, offset) => sum + number + offset, number)])
  }
  const scheduled = await completedJobs(ticks)
  for (const name of Object.keys(repeats)) {
    const counts = scheduled.filter((job) => job.repeatJobKey === name).map(({ opts }) => Object(opts).repeat.count)
    assert.deepEqual(
      counts.sort((a, b) => a - b),
      counts.map((_, at) => at + 1),
      `The scheduler "${name}" skipped or repeated a job: ${counts}`,
    )
  }

  // The store counts every finish, also one whose worker died before it could report it.
  const stored = (await stage.nodes[0].client.status()).store?.queues ?? []
  const own = stored.filter(({ name }) => part.queues.some((queue) => name.endsWith(queue)))
  const finishes = own.reduce((sum, { totals }) => sum + totals.done, 0)
  assert.equal(finishes, jobs + scheduled.length, 'The store has counted another number of completions')
  for (const worker of survivors) await worker.kill()
  const tokens = new Map([...added, ...scheduled].map((job) => [`${job.queueName} ${job.id}`, job.returnvalue.token]))
  const workers = [...killed, ...survivors]
  const starts = workers.flatMap((worker) => worker.all('started'))
  assert.equal(new Set(starts.map(({ id, token }) => `${id} ${token}`)).size, starts.length, 'An attempt ran twice')
  const inVain = (actors: readonly Actor[], type: 'started' | 'completed') =>
    actors.flatMap((actor) => actor.all(type)).filter(({ id, token }) => tokens.get(id) !== token).length
  assert.equal(inVain(workers, 'completed'), 0, 'A worker completed a job that has the result of another attempt')
  const troubles = workers.flatMap((worker) => worker.all('trouble')).map(({ message }) => message)
  return [
    { name: 'jobs, each completed once', value: added.length },
    { name: '  parents, each with the sum of its children', value: jobs / unit.jobs },
    { name: 'jobs of two schedulers, without a gap or a repeat', value: scheduled.length },
    { name: 'killed sidecars', value: kills - killed.length },
    { name: 'killed workers', value: killed.length },
    { name: 'repeated attempts that a killed worker had started', value: inVain(killed, 'started') },
    { name: 'repeated attempts that a surviving worker had started', value: inVain(survivors, 'started'), atMost: 0 },
    { name: ['errors that workers reported', ...new Set(troubles)].join('; '), value: troubles.length, atMost: 0 },
  ]
}

/** Waits until the queue has only completed jobs. */
async function completedJobs(queue: BullQueue): Promise<Job<number, Result>[]> {
  for (let before = -1, open = 1; open > 0;) {
    await until(`more than ${before} completed jobs in ${queue.name}`, async () => {
      const { completed = 0, failed, ...others } = await queue.getJobCounts()
      assert.equal(failed, 0, `Jobs of ${queue.name} have failed`)
      open = Object.values(others).reduce((sum, count) => sum + count)
      const hasMoved = completed > before || open === 0
      before = completed
      return hasMoved
    })
  }
  return await queue.getCompleted()
}
