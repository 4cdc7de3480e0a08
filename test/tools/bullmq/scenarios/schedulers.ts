// Job schedulers. The clock decides the ids of their jobs, so no events are compared.

import type { Job } from 'bullmq'
import { hourMs, reaches, type Scenarios } from './scene.ts'

/** So far away that no test sees its jobs start. */
const startDate = Date.UTC(2090, 0, 1)

export const schedulers: Scenarios = {
  async 'a scheduler with an interval adds jobs from its template, up to its limit'(scene, queue) {
    scene.ignoreEvents()
    await queue.upsertJobScheduler('tick', { every: 50, limit: 3 }, { name: 'report', data: 7, opts: { attempts: 2 } })
    const runs: unknown[] = []
    scene.work(queue, async ({ name, data, opts, repeatJobKey }: Job) => {
      runs.push([name, data, opts.attempts, repeatJobKey, Object(opts).repeat.count])
    })
    await reaches(queue, { completed: 3 })
    scene.note('runs', runs)
    scene.note('counts', await queue.getJobCounts())
  },

  async 'a scheduler with a pattern has one next job, which follows its changes'(scene, queue) {
    scene.ignoreEvents()
    async function noteAll(name: string): Promise<void> {
      const jobs = (await queue.getDelayed()).map(({ id, name, data }) => [id, name, data]).sort()
      const all = await queue.getJobSchedulers(0, -1, true)
      scene.note(name, { jobs, all, count: await queue.getJobSchedulersCount() })
    }
    await queue.upsertJobScheduler('night', { pattern: '0 3 * * *', tz: 'Asia/Tokyo', startDate }, { data: { a: 1 } })
    await queue.upsertJobScheduler('noon', { pattern: '0 12 * * *', tz: 'UTC', startDate })
    await noteAll('added')
    await queue.upsertJobScheduler('night', { pattern: '0 4 * * *', tz: 'UTC', startDate }, { name: 'late', data: 2 })
    await noteAll('changed')
    await scene.noteRefusal(
      'removal of its job',
      ((await queue.getDelayed()).find(({ name }) => name === 'late') as Job).remove(),
    )
    scene.note('removed', [await queue.removeJobScheduler('noon'), await queue.removeJobScheduler('noon')])
    scene.note('the removed one', await queue.getJobScheduler('noon'))
    await noteAll('left')
  },

  async 'every instance may upsert the same scheduler at once'(scene, queue) {
    scene.ignoreEvents()
    const upsert = () => queue.upsertJobScheduler('hourly', { every: hourMs, startDate })
    await Promise.all([upsert(), upsert(), upsert()])
    scene.note('counts', [await queue.getJobCounts(), await queue.getJobSchedulersCount()])
  },
}
