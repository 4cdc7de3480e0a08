// Options and arguments that are rare, long or null.

import type { JobsOptions } from 'bullmq'
import { hourMs, reaches, type Scenarios } from './scene.ts'

export const options: Scenarios = {
  async 'a field of retention that is null keeps the jobs'(scene, queue) {
    const keep = { age: null, count: null } as never
    scene.work(queue, async ({ data }) => data || Promise.reject(new Error('no')), { removeOnComplete: keep })
    for (const data of [true, true, false, false]) await queue.add('job', data, { removeOnFail: keep })
    await reaches(queue, { completed: 2, failed: 2 })
    await scene.noteJobs('jobs', queue)
  },

  async 'an option of a job or a limiter that is null counts as missing'(scene, queue) {
    const names = ['timestamp', 'priority', 'delay', 'lifo', 'attempts', 'backoff', 'keepLogs', 'parent']
    for (const name of [...names, 'removeOnComplete', 'stackTraceLimit', 'sizeLimit', 'deduplication'])
      await queue.add(name, null, { [name]: null })
    const deduplication = { id: 'same', ttl: null, extend: null, replace: null, keepLastIfActive: null }
    for (const data of [1, 2]) await queue.add('once', data, { deduplication } as unknown as JobsOptions)
    await scene.noteJobs('added', queue)
    scene.work(queue, async () => null, { limiter: { max: null, duration: null } as never })
    await reaches(queue, { completed: 13 })
    await scene.noteJobs('completed', queue)
  },

  async 'ids of deduplication may be long, and similar ones stay apart'(scene, queue) {
    for (const [at, stem] of ['x'.repeat(900), 'ü'.repeat(480), 'x'.repeat(5000), '../'].entries()) {
      const add = async (end: string) => (await queue.add('job', {}, { deduplication: { id: stem + end } })).id
      const ids = [await add('a'), await add('b'), await add('a'), await queue.getDeduplicationJobId(`${stem}b`)]
      scene.note(`ids ${at}`, [...ids, await queue.removeDeduplicationKey(`${stem}a`), await add('a')])
    }
  },

  async 'getDelayedCount counts the jobs that are due before a time'(scene, queue) {
    const timestamp = Date.now()
    for (const hours of [1, 10, 100]) await queue.add('job', {}, { timestamp, delay: hours * hourMs })
    const times = [-1, timestamp + hourMs, timestamp + hourMs + 1, timestamp + 11 * hourMs, 2 ** 50, undefined]
    scene.note('counts', await Promise.all(times.map((time) => queue.getDelayedCount(time))))
  },
}
