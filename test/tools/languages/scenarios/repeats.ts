// Nothing repeats finished work unless the caller asks for that. These calls are given no option.

import assert from 'node:assert/strict'
import { assertHas, type Scenarios } from '../scene.ts'
import { runStep, savedStep } from './steps.ts'

export const repeats: Scenarios = {
  async 'new data for a job with saved steps is refused, and the job keeps its data and steps'(s) {
    const { worker, attempt } = await s.running()
    await runStep(attempt, 'charge', 990)
    attempt.end('fail', { message: 'wrong address', retryIn: 'never' })
    const before = await s.jobWhen('a', 'failed')
    await assert.rejects(s.queue('update', { id: 'a', data: 'corrected' }), {
      code: 'job-has-steps',
      message: /keepSteps: true/,
    })
    assert.deepEqual(await s.job('a'), before)
    await s.queue('retry', { id: 'a' })
    assert.equal(await savedStep(await worker.next(), 'charge'), 990)
  },

  async 'an attempt fails at once if its finish gives new data to a job with saved steps'(s) {
    await s.add('other', { delay: 3_600_000, meta: { 'step:charge': { result: 990 } } })
    const { attempt } = await s.running({ attempts: 1 })
    await attempt.call('onFinish', { changes: [{ updateJob: 'other', queue: s.name, data: 'corrected' }] })
    attempt.end('return')
    assert.match(String((await s.jobWhen('a', 'failed')).error), /has saved steps/)
  },

  async 'retryAll changes nothing if onFailure has added a job for a match'(s) {
    const { worker, attempt } = await s.running({ onFailure: { queue: `${s.name}-refunds` } })
    attempt.end('fail', { message: 'sold out', retryIn: 'never' })
    await s.add('b')
    ;(await worker.next()).end('fail', { message: 'timeout', retryIn: 'never' })
    const before = [await s.jobWhen('a', 'failed'), await s.jobWhen('b', 'failed')]
    await assert.rejects(s.queue('retryAll', { filter: {} }), { code: 'retry-risk', message: /1 of 2 jobs/ })
    assert.deepEqual([await s.job('a'), await s.job('b')], before)
    assertHas(await s.queue('retryAll', { filter: { retryRisk: false } }), { count: 1 })
    assertHas((await worker.next()).given, { id: 'b' })
  },
}
