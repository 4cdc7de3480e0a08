// What a worker does with its jobs, its slots, and the outcomes of its handlers.

import assert from 'node:assert/strict'
import { until } from '../../../../scripts/harness/until.ts'
import type { Fields } from '../protocol.ts'
import { assertHas, type Scenarios } from '../scene.ts'

const hour = 3_600_000

export const workers: Scenarios = {
  async 'a handler learns when a job without a name was added, in each attempt'(s) {
    const { worker, attempt } = await s.running()
    attempt.end('fail', { message: 'not yet', retryIn: 1 })
    const second = await worker.next()
    second.end('return', { value: 1 })
    const addedMs = Date.parse(String((await s.jobWhen('a', 'done')).addedAt))
    assert(addedMs > 0)
    for (const { given } of [attempt, second]) assert.equal(Date.parse(String(given.addedAt)), addedMs)
  },

  async 'a handler gets its job, and its changes take effect only together with a result'(s) {
    const { worker, attempt } = await s.running({ name: 'mail' })
    assertHas(attempt.given, { id: 'a', name: 'mail', data: 'a', attempt: 1 })
    await attempt.call('onFinish', { changes: [{ set: `${s.name}/first`, value: 1 }] })
    attempt.end('fail', { message: 'not yet', retryIn: 1 })
    const second = await worker.next()
    assertHas(second.given, { attempt: 2 })
    await second.call('onFinish', { changes: [{ set: s.name, value: 2 }] })
    await second.call('onFinish', { changes: [{ addJob: s.name, data: 3, id: 'next', delay: hour }] })
    assertHas(await s.key(s.name), { code: 'key-not-found' })
    second.end('return', { value: [] })
    assertHas(await s.jobWhen('a', 'done'), { result: [], attempts: 2 })
    assertHas(await s.key(s.name), { value: 2 })
    assertHas(await s.key(`${s.name}/first`), { code: 'key-not-found' })
    assertHas(await s.job('next'), { state: 'delayed', data: 3 })
  },

  async 'a worker has one slot by default, and takes higher priorities first'(s) {
    await s.add('low')
    await s.add('high', { priority: 1 })
    const worker = s.work()
    const first = await worker.next()
    await s.hasSlots(1)
    assertHas(first.given, { id: 'high' })
    first.end('return')
    assertHas((await worker.next()).given, { id: 'low' })
  },

  async 'a worker fills its slots, but runs the jobs of a group one after the other'(s) {
    for (const id of ['a', 'b']) await s.add(id, { group: 'g' })
    await s.add('c')
    const worker = s.work({ slots: 3 })
    const running = [await worker.next(), await worker.next()]
    assert.deepEqual(running.map(({ given }) => given.id).sort(), ['a', 'c'])
    assertHas(await s.job('b'), { state: 'waiting', waitsFor: 'a' })
    running.find(({ given }) => given.id === 'a')?.end('return')
    assertHas((await worker.next()).given, { id: 'b' })
  },

  async 'a worker with a handler for each name fails a job without a name at once'(s) {
    s.work({ names: ['mail'] })
    await s.add('a', { attempts: 1 })
    assert.match(String((await s.jobWhen('a', 'failed')).error), /has no handler for/)
  },

  async 'a worker chooses its handler by the name, and snoozes a job whose name it does not know'(s) {
    await s.add('unknown', { name: 'telex' })
    await s.add('a', { name: 'fax' })
    await s.add('b', { name: 'mail' })
    const worker = s.work({ names: ['mail', 'fax'] })
    for (const [id, handler] of [
      ['a', 'fax'],
      ['b', 'mail'],
    ]) {
      const attempt = await worker.next()
      assertHas(attempt.given, { id, handler })
      attempt.end('return')
    }
    assertHas(await s.jobWhen('unknown', 'delayed'), { attempts: 0 })
    await s.driver.until('a report of the name', () => s.driver.reports.some((text) => text.includes('telex')))
  },

  async 'a handler that throws leaves its message and its stack, and the worker continues'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    attempt.end('throw', { message: 'the printer is on fire' })
    const { error, history } = await s.jobWhen('a', 'failed')
    assert.match(String(error), /the printer is on fire/)
    assert.match(String((history as Fields[])[0]?.stack), /drivers?\b.*\d/)
    await s.driver.until('a report of the error', () => s.driver.reports.some((text) => text.includes('on fire')))
    await s.add('b')
    assertHas((await worker.next()).given, { id: 'b' })
  },

  async 'an error that names no pause gets the backoff of the queue, and retryIn replaces it'(s) {
    await s.queue('configure', { settings: { minBackoff: 10 * hour, maxBackoff: 10 * hour } })
    const worker = s.work({ slots: 3 })
    const cases = [
      ['fail', undefined, 10],
      ['throw', undefined, 10],
      ['fail', 2 * hour, 2],
    ] as const
    for (const [at, [call, retryIn, hours]] of cases.entries()) {
      await s.add(`job-${at}`)
      ;(await worker.next()).end(call, { message: 'busy', retryIn })
      const job = await s.jobWhen(`job-${at}`, 'delayed')
      const pauseHours = (Date.parse(String(job.at)) - Date.parse(String((job.history as Fields[])[0]?.endedAt))) / hour
      assert.ok(pauseHours > 0.7 * hours && pauseHours < 1.3 * hours, `${call} pauses for ${pauseHours} hours`)
    }
  },

  async 'an outcome that can never be stored fails the job at once, and changes nothing'(s) {
    const worker = s.work({ slots: 3 })
    const cases = [
      ['invalid', { invalid: true }, [], /json/i],
      ['huge', { value: 'x'.repeat(1_500_000) }, [], /MAX_COMMAND_BYTES/],
      ['impossible', {}, [{ addJob: 'not a queue', data: 1 }], /not a queue/],
    ] as const
    for (const [id, outcome, changes, reason] of cases) {
      await s.add(id)
      const attempt = await worker.next()
      await attempt.call('onFinish', { changes: [{ set: s.name, value: id }, ...changes] })
      attempt.end('return', outcome)
      const job = await s.jobWhen(id, 'failed')
      assert.match(String(job.error), reason)
      assert.equal(job.attempts, 1)
    }
    assertHas(await s.key(s.name), { code: 'key-not-found' })
  },

  async 'a worker reports a follow-up job that has the id of its own job'(s) {
    const { attempt } = await s.running()
    await attempt.call('onFinish', { changes: [{ addJob: s.name, data: 0, id: 'a' }] })
    attempt.end('return')
    await s.jobWhen('a', 'done')
    await s.driver.until('the report', () => s.driver.reports.some((text) => /follow-up|own id/.test(text)))
  },

  async 'a worker for an invalid queue ends with the refusal, and reports it'(s) {
    await assert.rejects(s.work({ queue: 'no such worker' }).value(), { code: 'invalid-parameter' })
    await s.driver.until('the report', () => s.driver.reports.some((text) => text.includes('no such worker')))
  },

  async 'a delay whose end has passed is none'(s) {
    const { worker, attempt } = await s.running({ delay: -5000 })
    await attempt.call('onFinish', { changes: [{ addJob: s.name, data: 0, id: 'next', delay: -5000 }] })
    attempt.end('return')
    assertHas((await worker.next()).given, { id: 'next' })
  },

  async 'progress that is not JSON is reported once, and the job succeeds'(s) {
    const driver = await s.start()
    const { attempt } = await s.running()
    for (const args of [{ invalid: true }, { invalid: true }, { value: 1 }]) await attempt.call('progress', args)
    attempt.end('return')
    await s.queue('result', { id: 'a' })
    assert.match(driver.reports.map((text) => text.replaceAll('\n', ' ')).join('\n'), /^.*Cannot save the progress.*$/)
  },

  async 'progress shows the newest value while the job runs, and the last one after it'(s) {
    const { attempt } = await s.running()
    await attempt.call('progress', { value: 1 })
    await until(async () => (await s.queue('get', { id: 'a' })).progress === 1)
    for (const value of [2, 3, { of: 4 }]) await attempt.call('progress', { value })
    attempt.end('fail', { message: 'stopped', retryIn: 'never' })
    assertHas(await s.jobWhen('a', 'failed'), { progress: { of: 4 } })
  },

  async 'a snooze ends the attempt without spending it'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    await assert.rejects(attempt.call('snooze', { duration: hour }), { code: 'job-suspended' })
    attempt.end('rethrow')
    assertHas(await s.jobWhen('a', 'delayed'), { attempts: 0 })
    await s.queue('update', { id: 'a', delay: 0 })
    assertHas((await worker.next()).given, { id: 'a', attempt: 1 })
  },

  async 'a cancelled handler is told why, its outcome does not count, and its group waits until it returns'(s) {
    const { worker, attempt } = await s.running({ group: 'g' }, { slots: 2 })
    await s.add('b', { group: 'g' })
    await attempt.call('onFinish', { changes: [{ set: s.name, value: 1 }] })
    await s.queue('remove', { id: 'a' })
    assert.equal(await attempt.call('aborted'), 'job-cancelled')
    attempt.end('return')
    assertHas((await worker.next()).given, { id: 'b' })
    assertHas(await s.job('a'), { state: 'cancelled' })
    assertHas(await s.key(s.name), { code: 'key-not-found' })
  },

  async 'a handler that hangs beyond maxRun keeps its slot, and costs other jobs no attempt'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    await s.add('b', { attempts: 1, maxRun: hour })
    // With the limit set from the start, the job could time out before its handler is called.
    await s.queue('configure', { settings: { maxRun: 1 } })
    assert.equal(await attempt.call('aborted'), 'job-timed-out')
    await s.jobWhen('a', 'failed')
    await s.hasSlots(0)
    assertHas(await s.jobWhen('b', 'waiting'), { attempts: 0 })
    assert.equal(worker.scopes.length, 1)
    attempt.end('return')
    ;(await worker.next()).end('return')
    assertHas(await s.jobWhen('b', 'done'), { attempts: 1 })
  },

  async 'a worker that stops takes no more jobs, and finishes those that run'(s) {
    const { worker, attempt } = await s.running({}, { slots: 2, grace: hour })
    const stop = s.driver.begin('stop', { queue: s.name })
    await s.hasSlots(0)
    await s.add('b')
    assert.equal(stop.end, null)
    attempt.end('return', { value: 'late' })
    await Promise.all([stop.value(), worker.value()])
    assertHas(await s.job('a'), { state: 'done', result: 'late' })
    assertHas(await s.job('b'), { state: 'waiting', history: [] })
  },

  async 'after the grace, a worker aborts its handlers and releases their jobs, even if they hang'(s) {
    const { worker, attempt } = await s.running({}, { slots: 2, grace: 100 })
    await s.add('b')
    const hanging = await worker.next()
    const stopped = s.queue('stop')
    assert.equal(await attempt.call('aborted'), 'worker-stopped')
    attempt.end('throw', { message: 'interrupted' })
    await stopped
    for (const id of ['a', 'b']) assertHas(await s.jobWhen(id, 'waiting'), { attempts: 0 })
    hanging.end('return')
  },

  async 'SIGTERM ends the process only after its jobs have finished'(s) {
    const driver = await s.start()
    const { attempt } = await s.running()
    driver.signal('SIGTERM')
    await s.hasSlots(0)
    attempt.end('return', { value: 'late' })
    await until(() => driver.hasEnded)
    assertHas(await s.job('a'), { state: 'done', result: 'late', attempts: 1 })
  },

  async 'python: a child that a handler forks ends on SIGTERM, and its worker continues'(s) {
    await s.start()
    const { worker, attempt } = await s.running()
    assert.equal(await attempt.call('fork'), -15)
    attempt.end('return')
    await s.add('b')
    assertHas((await worker.next()).given, { id: 'b' })
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },
}
