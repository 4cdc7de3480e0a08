// What workers do with jobs: retries, progress, removal, pauses and limits.

import { DelayedError, type Job, UnrecoverableError, Worker } from 'bullmq'
import { until } from '../../../../scripts/harness/until.ts'
import { gate, hourMs, reaches, type Scenarios } from './scene.ts'

export const running: Scenarios = {
  async 'a job is retried with each kind of back-off, until its attempts are used up'(scene, queue) {
    await queue.add('at once', 3, { attempts: 3 })
    await queue.add('fixed', 9, { attempts: 2, backoff: { type: 'fixed', delay: 20 } })
    await queue.add('exponential', 3, { attempts: 5, backoff: { type: 'exponential', delay: 10 } })
    await queue.add('own strategy', 9, { attempts: 9, backoff: { type: 'own' }, stackTraceLimit: 1 })
    await queue.add('much later', 9, { attempts: 2, backoff: hourMs })
    await queue.add('hopeless', 9, { attempts: 9 })
    async function process({ name, data, attemptsMade }: Job) {
      if (name === 'hopeless') throw new UnrecoverableError('no such customer')
      if (attemptsMade + 1 < data) throw new Error(`attempt ${attemptsMade + 1} failed`)
      return 'at last'
    }
    scene.work(queue, process, { settings: { backoffStrategy: (made) => (made < 3 ? 10 : -1) } })
    await reaches(queue, { completed: 2, failed: 3, delayed: 1, active: 0 })
    await scene.noteJobs('jobs', queue)
  },

  async 'a retry waits after the jobs that were already waiting'(scene, queue) {
    for (const name of ['flaky', 'second', 'third']) await queue.add(name, {}, { attempts: 2 })
    const names: string[] = []
    scene.work(queue, async ({ name }) => {
      if (names.push(name) === 1) throw new Error('not yet')
    })
    await reaches(queue, { completed: 3 })
    scene.note('order', names)
  },

  async 'failed and completed jobs are retried by hand'(scene, queue) {
    const jobs = await queue.addBulk([false, false, false, true].map((data) => ({ name: 'try', data })))
    const [fixed, , , done] = jobs as [Job, Job, Job, Job]
    const first = scene.work(queue, async ({ data }) => data || Promise.reject(new Error('wrong data')))
    await reaches(queue, { failed: 3, completed: 1 })
    await first.close()
    await scene.noteRefusal('a completed job as failed', done.retry('failed'))
    await fixed.updateData('right')
    await fixed.retry()
    await done.retry('completed')
    await scene.noteJobs('two retried', queue)
    await queue.retryJobs()
    scene.work(queue, async ({ data }) => data)
    await reaches(queue, { completed: 4 })
    await scene.noteJobs('all retried', queue)
  },

  async 'progress, logs and changed data are visible while the job runs'(scene, queue) {
    await queue.add('import', { step: 0 }, { keepLogs: 3 })
    const [reported, released] = [gate(), gate()]
    scene.work(queue, async (job) => {
      for (const progress of [10, 'half', { rows: 7 }]) await job.updateProgress(progress)
      const counts = []
      for (const line of ['one', 'two', 'three', 'four']) counts.push(await job.log(line))
      await job.updateData({ step: 1 })
      reported.open()
      await released.opened
      return counts
    })
    await reported.opened
    await scene.noteJobs('running', queue)
    scene.note('logs', [await queue.getJobLogs('1'), await queue.getJobLogs('1', 0, 1, false)])
    released.open()
    await reaches(queue, { completed: 1 })
    await (await queue.getJob('1'))?.clearLogs(1)
    scene.note('cleared logs', await queue.getJobLogs('1'))
    await scene.noteRefusal('progress of no job', queue.updateJobProgress('none', 1))
    await scene.noteJobs('completed', queue)
  },

  async 'ended jobs are removed at once, or beyond a count'(scene, queue) {
    for (const data of [true, true, true, false, false])
      await queue.add('counted', data, { removeOnComplete: 2, removeOnFail: { count: 1 } })
    for (const data of [true, false])
      await queue.add('gone', data, { jobId: `is ${data}`, removeOnComplete: true, removeOnFail: true })
    const worker = scene.work(queue, async ({ data }) => data || Promise.reject(new Error('no')))
    await reaches(queue, { waiting: 0, active: 0 })
    await worker.close()
    await queue.add('the id is free', 1, { jobId: 'is true' })
    await scene.noteJobs('jobs', queue)
  },

  async 'waitUntilFinished gives the result or the error, before and after the end'(scene, queue) {
    const jobs = await queue.addBulk([{ sum: 3 }, null].map((data) => ({ name: 'ask', data })))
    const wait = (when: string) =>
      Promise.all(
        jobs.map((job) => scene.noteRefusal(`${job.id} ${when}`, job.waitUntilFinished(scene.eventsOf(queue)))),
      )
    const waiting = wait('before')
    scene.work(queue, async ({ data }) => data?.sum ?? Promise.reject(new Error('no sum')))
    await waiting
    await wait('after')
  },

  async 'a paused queue starts no job, and neither does a paused worker'(scene, queue) {
    await queue.add('before', {})
    await queue.pause()
    await queue.add('during', {})
    const idle = scene.work(queue, null)
    scene.note('paused', [await queue.isPaused(), await idle.getNextJob('token', { block: false })])
    await scene.noteJobs('paused jobs', queue)
    const worker = scene.work(queue, async () => 'done')
    await queue.resume()
    await reaches(queue, { completed: 2 })
    await worker.pause()
    await queue.add('after', {})
    await scene.noteJobs('paused worker', queue)
    await worker.resume()
    await reaches(queue, { completed: 3 })
  },

  async 'the concurrency of a worker and of a queue limit the active jobs'(scene, queue) {
    await queue.addBulk(Array.from({ length: 6 }, (_, data) => ({ name: 'long', data })))
    await queue.setGlobalConcurrency(3)
    const { opened, open } = gate()
    scene.work(queue, () => opened, { concurrency: 2 })
    await reaches(queue, { active: 2 })
    scene.work(queue, () => opened, { concurrency: 5 })
    await reaches(queue, { active: 3 })
    const more = await scene.work(queue, null).getNextJob('token', { block: false })
    scene.note('limit', [await queue.getGlobalConcurrency(), await queue.isMaxed(), more?.id])
    await scene.noteJobs('at the limit', queue)
    open()
    await reaches(queue, { completed: 6 })
  },

  async 'a limiter holds jobs back'(scene, queue) {
    const jobs = Array.from({ length: 3 }, (_, data) => ({ name: 'call', data }))
    await queue.addBulk(jobs)
    const worker = scene.work(queue, async () => {}, { limiter: { max: 2, duration: hourMs } })
    await reaches(queue, { completed: 2 })
    scene.note('is limited', (await queue.getRateLimitTtl(2)) > 0)
    await worker.close()
    await scene.noteJobs('limited', queue)

    const quick = await scene.queue(' quick')
    await quick.addBulk(jobs)
    const beganMs = Date.now()
    scene.work(quick, async () => {}, { limiter: { max: 1, duration: 100 } })
    await reaches(quick, { completed: 3 })
    scene.note('has waited twice', Date.now() - beganMs >= 190)
  },

  async 'a processor gives its job back, for a rate limit or a delay, without using an attempt'(scene, queue) {
    for (const name of ['limited', 'postponed']) await queue.add(name, {})
    async function process(job: Job, token?: string) {
      if (job.attemptsStarted > 1) return 'second start'
      if (job.name === 'postponed') {
        await job.moveToDelayed(Date.now() + 30, token)
        throw new DelayedError()
      }
      await queue.rateLimit(50)
      throw Worker.RateLimitError()
    }
    scene.work(queue, process, { limiter: { max: 100, duration: 100 } })
    await reaches(queue, { completed: 2 })
    await scene.noteJobs('jobs', queue)
  },

  async 'jobs are fetched and finished by hand, and only with their token'(scene, queue) {
    for (const name of ['good', 'bad']) await queue.add(name, {})
    const worker = scene.work(queue, null)
    const [good, bad] = [await worker.getNextJob('a'), await worker.getNextJob('b')] as [Job, Job]
    await scene.noteRefusal('wrong token', good.moveToCompleted('no', 'b', false))
    await scene.noteRefusal('removal of an active job', good.remove())
    scene.note('extended', await good.extendLock('a', 30_000))
    await good.moveToCompleted('yes', 'a', false)
    await bad.moveToFailed(new Error('by hand'), 'b', false)
    await scene.noteJobs('jobs', queue)
  },

  async 'a worker that closes finishes its job, and leaves the others waiting'(scene, queue) {
    for (const name of ['running', 'waiting']) await queue.add(name, {})
    const [started, released] = [gate(), gate()]
    const worker = scene.work(queue, () => {
      started.open()
      return released.opened
    })
    await started.opened
    const closed = worker.close()
    released.open()
    await closed
    await scene.noteJobs('jobs', queue)
  },

  async 'a sandboxed processor reports progress, fails, and adds a job from its own process'(scene, queue) {
    const next = await scene.queue(' next')
    await queue.add('forward', { to: next.name })
    await queue.add('fail', {})
    scene.work(queue, new URL('sandboxed.mjs', import.meta.url))
    await reaches(queue, { completed: 1, failed: 1 })
    await until(async () => (await queue.getJob('1'))?.progress === 50)
    scene.note('logs', await queue.getJobLogs('1'))
    await scene.noteJobs('jobs', queue)
    await scene.noteJobs('forwarded', next)
  },
}
