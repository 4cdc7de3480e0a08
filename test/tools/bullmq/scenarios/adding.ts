// Adds, their options, and the order in which jobs start.

import type { Queue } from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { gate, hourMs, idsOf, reaches, type Scenarios, type Scene } from './scene.ts'

async function noteOrder(scene: Scene, queue: Queue, completed: number): Promise<void> {
  const names: string[] = []
  const worker = scene.work(queue, async ({ name }) => void names.push(name))
  await reaches(queue, { completed })
  await worker.close()
  scene.note('order', names)
}

export const adding: Scenarios = {
  async 'jobs keep their names, data, options and results'(scene, queue) {
    const values = [{ to: 'zoë@example.com', lines: [1.5, null, { '🙂': '"\n' }] }, 'text', 0, false, [], {}]
    for (const [at, data] of values.entries()) await queue.add(`kind ${at}`, data, { attempts: at + 1 })
    await queue.add('without data', undefined)
    await scene.noteJobs('added', queue)
    scene.work(queue, async ({ data }) => data, { name: 'web-1', concurrency: 3 })
    await reaches(queue, { completed: values.length + 1 })
    await scene.noteJobs('completed', queue)
  },

  async 'an id that exists adds nothing, alone and in bulk'(scene, queue) {
    await queue.add('first', 1, { jobId: 'order/7 ü' })
    scene.note('again', (await queue.add('second', 2, { jobId: 'order/7 ü' })).id)
    const bulk = ['a', 'order/7 ü', 'b', 'a'].map((jobId, data) => ({ name: 'bulk', data, opts: { jobId } }))
    scene.note('bulk', idsOf(await queue.addBulk(bulk)))
    await scene.noteJobs('added', queue)
    await noteOrder(scene, queue, 3)
    await queue.add('after its end', 3, { jobId: 'a' })
    await scene.noteJobs('completed', queue)
  },

  async 'a bulk of 140 jobs starts in its order'(scene, queue) {
    const jobs = await queue.addBulk(Array.from({ length: 140 }, (_, data) => ({ name: `job ${data}`, data })))
    scene.note('ids', idsOf(jobs))
    await noteOrder(scene, queue, 140)
  },

  async 'jobs start by priority, and those with lifo first'(scene, queue) {
    for (const [name, priority] of Object.entries({ low: 9, high: 1, plain: 0, 'high too': 1, raised: 20 }))
      await queue.add(name, {}, { priority })
    await queue.add('newest', {}, { lifo: true })
    await (await queue.getJob('5'))?.changePriority({ priority: 2 })
    scene.note('counts', await queue.getCountsPerPriority([0, 1, 2, 9, 20]))
    await scene.noteJobs('added', queue)
    await noteOrder(scene, queue, 6)
  },

  async 'a delayed job starts at its time, or when it is promoted'(scene, queue) {
    const add = (name: string) => queue.add(name, {}, { delay: hourMs })
    const [promoted, moved] = [await add('promoted'), await add('moved'), await add('left')]
    await scene.noteJobs('added', queue)
    scene.work(queue, async ({ name, timestamp }) => name !== 'short' || Date.now() - timestamp >= 150)
    await queue.add('short', {}, { delay: 150 })
    await promoted.promote()
    await moved.changeDelay(20)
    await reaches(queue, { completed: 3, delayed: 1 })
    await scene.noteRefusal('a second promotion', promoted.promote())
    await scene.noteRefusal('a delay of a completed job', moved.changeDelay(1))
    await queue.promoteJobs()
    await reaches(queue, { completed: 4 })
    await scene.noteJobs('completed', queue)
  },

  async 'queues with the same name and different prefixes are apart'(scene, queue) {
    const other = await scene.queue('', { prefix: '{tenant}', defaultJobOptions: { attempts: 4 } })
    await queue.add('here', 1)
    await other.add('there', 2)
    await noteOrder(scene, other, 1)
    await scene.noteJobs('default prefix', queue)
    await scene.noteJobs('own prefix', other)
  },

  async 'deduplication holds until the job ends'(scene, queue) {
    const add = async (data: number) => (await queue.add('sync', data, { deduplication: { id: 'user 7' } })).id
    const first = await add(1)
    scene.note('while it waits', [(await add(2)) === first, (await queue.getDeduplicationJobId('user 7')) === first])
    const { opened, open } = gate()
    const worker = scene.work(queue, () => opened)
    await reaches(queue, { active: 1 })
    scene.note('while it runs', (await add(3)) === first)
    open()
    await reaches(queue, { completed: 1 })
    await worker.close()
    scene.note('key after the end', await queue.getDeduplicationJobId('user 7'))
    await add(4)
    scene.note('removed keys', [await queue.removeDeduplicationKey('user 7'), await queue.removeDeduplicationKey('no')])
    await add(5)
    await scene.noteJobs('jobs', queue)
  },

  async 'deduplication with a ttl outlasts the job, and a debounce keeps the last data'(scene, queue) {
    const throttle = (jobId: string) =>
      queue.add('throttled', jobId, { jobId, deduplication: { id: 't', ttl: hourMs } })
    await throttle('t1')
    await noteOrder(scene, queue, 1)
    scene.note('after the end', (await throttle('t2')).id)
    const deduplication = { id: 'd', ttl: hourMs, extend: true, replace: true }
    for (const jobId of ['d1', 'd2', 'd3']) await queue.add('debounced', jobId, { jobId, delay: hourMs, deduplication })
    await queue.add('brief', 1, { jobId: 'b1', deduplication: { id: 'b', ttl: 30 } })
    await until(async () => (await queue.getDeduplicationJobId('b')) === null)
    await queue.add('brief', 2, { jobId: 'b2', deduplication: { id: 'b', ttl: 30 } })
    await scene.noteJobs('jobs', queue)
  },
}
