// What the store keeps of ended jobs, without a setting of their queue.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import { createClient, JobError } from '../../../../src/js/client/client.ts'
import { assertHas, type Scenarios } from '../scene.ts'
import { hour } from './steps.ts'

/** Run it alone, because it keeps its node busy. */
export const manyFailures: Scenarios = {
  async 'a queue keeps more than 10,000 failed jobs, and retryAll takes them all'(s) {
    const { attempt } = await s.running()
    attempt.end('fail', { message: 'the oldest', retryIn: 'never' })
    await s.jobWhen('a', 'failed')
    await s.queue('stop')
    // The driver's handlers take a round trip for each job, so another worker fails the rest.
    const other = createClient({ url: s.url, onError() {} })
    s.t.after(() => other.close())
    await other.queue(s.name).addMany(Array.from({ length: 10_000 }, () => 0))
    const outage = new JobError('an outage', { retryIn: 'never' })
    const worker = other.queue(s.name).work(() => Promise.reject(outage), { slots: 1000 })
    await until('all failures', async () => {
      const { waiting, running } = await s.ask(`queues/${s.name}`)
      return waiting === 0 && running === 0
    })
    await worker.stop()
    // A limit would delete the oldest job within two seconds of its failure.
    await s.outlast(2500)
    assertHas(await s.queue('get', { id: 'a' }), { state: 'failed', error: 'the oldest' })
    assertHas(await s.queue('info'), { failed: 10_001 })
    assertHas(await s.queue('retryAll', { filter: {} }), { count: 10_001 })
    await s.ask(`queues/${s.name}`, 'DELETE')
  },
}

export const retention: Scenarios = {
  async 'a result stays for its keep in a crowded store, which refuses a new job instead'(s) {
    const cluster = await s.startCluster({ size: 1, env: () => ({ MAX_STORE_BYTES: '160000' }) })
    await Promise.all([cluster.serve(), s.start()])
    const result = 'x'.repeat(130_000)
    const { worker, attempt } = await s.running({ keep: hour })
    attempt.end('return', { value: result })
    await s.add('plain')
    ;(await worker.next()).end('return')
    await until('the later result to give way', async () => (await s.job('plain')).code === 'job-not-found')
    assert.equal(await s.queue('result', { id: 'a' }), result)
    await assert.rejects(s.add('new', {}, 'x'.repeat(40_000)), { code: 'store-full' })
  },
}
