// Reading a queue, and emptying it.

import { type Job, type Queue, QueueEventsProducer } from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { hourMs, idsOf, reaches, type Scenarios, type Scene } from './scene.ts'

/** Ids rise with the times, because Redis orders jobs of the same millisecond by id. */
async function fillEveryState(scene: Scene, queue: Queue): Promise<() => Promise<unknown>> {
  const worker = scene.work(queue, null)
  const add = (jobId: string, opts = {}) => queue.add('job', jobId, { jobId, ...opts })
  async function start(jobId: string): Promise<Job> {
    await add(jobId)
    return (await worker.getNextJob('token')) as Job
  }
  for (const id of ['c1', 'c2', 'c3']) await (await start(id)).moveToCompleted(id, 'token', false)
  for (const id of ['f1', 'f2']) await (await start(id)).moveToFailed(new Error(id), 'token', false)
  const active = await start('a1')
  for (const id of ['w1', 'w2', 'w3', 'w4']) await add(id)
  for (const priority of [2, 1]) await add(`p${priority}`, { priority })
  for (const hours of [2, 1]) await add(`d${hours}`, { delay: hours * hourMs })
  return () => active.moveToCompleted('end', 'token', false)
}

export const getters: Scenarios = {
  async 'getters list and count the jobs of each state, in both directions and in pages'(scene, queue) {
    const finish = await fillEveryState(scene, queue)
    for (const state of ['waiting', 'prioritized', 'delayed', 'active', 'completed', 'failed'] as const) {
      const page = async (start: number, end: number, asc: boolean) =>
        idsOf(await queue.getJobs(state, start, end, asc))
      scene.note(state, [
        await page(0, -1, true),
        await page(0, -1, false),
        await page(1, 2, true),
        await page(1, 1, false),
      ])
    }
    scene.note('count', [await queue.count(), await queue.getJobCountByTypes('completed', 'failed')])
    scene.note('no job', [await queue.getJob('none'), await queue.getJobState('none'), await queue.getJobLogs('none')])
    await scene.noteJobs('jobs', queue)
    await finish()
  },

  async 'remove, clean and drain take only the jobs that they name'(scene, queue) {
    const finish = await fillEveryState(scene, queue)
    scene.note('removed', [await queue.remove('w2'), await queue.remove('a1'), await queue.remove('none')])
    scene.note('too young', await queue.clean(hourMs, 0, 'completed'))
    const cleanedMs = Date.now()
    await until(() => Date.now() > cleanedMs)
    scene.note('cleaned', [(await queue.clean(0, 2, 'completed')).sort(), (await queue.clean(0, 0, 'failed')).sort()])
    await queue.drain()
    await scene.noteJobs('drained', queue)
    await queue.drain(true)
    await finish()
    await scene.noteJobs('drained with delayed jobs', queue)
  },

  async 'obliterate refuses while a job is active, and otherwise leaves nothing'(scene, queue) {
    // Redis deletes the events too, so a listener may miss the last ones.
    scene.ignoreEvents()
    const finish = await fillEveryState(scene, queue)
    await scene.noteRefusal('with an active job', queue.obliterate())
    await finish()
    await queue.obliterate()
    await scene.noteJobs('obliterated', queue)
    await queue.add('new', 1, { jobId: 'c1' })
    await scene.noteJobs('used again', queue)
  },

  async 'a queue knows its workers, and counts their jobs in its metrics'(scene, queue) {
    scene.note('no workers', await queue.getWorkersCount())
    scene.work(queue, async ({ data }) => data || Promise.reject(new Error('no')), { metrics: { maxDataPoints: 60 } })
    for (const data of [true, true, false]) await queue.add('job', data)
    await reaches(queue, { completed: 2, failed: 1 })
    await until(async () => (await queue.getWorkersCount()) === 1)
    for (const state of ['completed', 'failed'] as const) scene.note(state, (await queue.getMetrics(state)).meta.count)
  },

  async 'listeners get published events, and hear when the queue is drained'(scene, queue) {
    const producer = new QueueEventsProducer(queue.name, { connection: scene.connection })
    await producer.publishEvent({ eventName: 'custom', text: 'hello', number: 7 })
    await producer.close()
    let isDrained = false
    scene.eventsOf(queue).on('drained', () => {
      isDrained = true
    })
    await queue.add('only', {})
    scene.work(queue, async () => {})
    await reaches(queue, { completed: 1 })
    await until(() => isDrained)
  },
}
