// A handler that catches the error of a step without `attempts` takes only one way: the step, or its fallback.

import assert from 'node:assert/strict'
import type { Scope } from '../protocol.ts'
import { assertHas, type Scenarios } from '../scene.ts'
import { assertHeld, failStep, hour, runStep, savedStep, suspended } from './steps.ts'
import { failing, inBranches } from './together.ts'

/** A call after the caught error gets the end of the run. In TypeScript, it may get that error again. */
function isRefusal(error: Error & { code?: string }): boolean {
  return error.code === suspended.code || error.message === 'no card'
}

/** The card is declined, and the invoice does not begin. The run ends, although its handler returns. */
export async function declineAndFallBack(run: Scope): Promise<void> {
  await failStep(run, 'card')
  await assert.rejects(savedStep(run, 'invoice'), isRefusal)
  run.end('return')
}

export const fallbacks: Scenarios = {
  async 'a fallback begins only when its step has no attempt left, and then has all attempts of the job'(s) {
    const driver = await s.start()
    const { worker, attempt } = await s.running({ attempts: 2, minBackoff: hour })
    await declineAndFallBack(attempt)
    const paused = await s.jobWhen('a', 'delayed')
    assertHas(paused, { attempts: 1 })
    assert.match(String(paused.error), /no card\n.*"invoice" only when no attempt is left.*attempts/i)
    await driver.until('the report', () => driver.reports.find((text) => /no card/.test(text)))
    await s.queue('update', { id: 'a', delay: 0 })
    await declineAndFallBack(await worker.next())

    const third = await worker.next()
    assertHas(third.given, { attempt: 1 })
    await assert.rejects(savedStep(third, 'card'), /no card/)
    await failStep(third, 'invoice', { retryIn: 1 })
    third.end('rethrow')
    const last = await worker.next()
    await assert.rejects(savedStep(last, 'card'), /no card/)
    await runStep(last, 'invoice', 'sent')
    const outcomes = [
      { name: 'card', state: 'failed' },
      { name: 'invoice', state: 'done' },
    ]
    assertHas((await s.job('a')).timeline, outcomes)
    last.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 2 })
  },

  async 'a step in a finally does not make one failure final'(s) {
    const { worker, attempt } = await s.running()
    await failStep(attempt, 'card', { retryIn: 1 })
    await assert.rejects(savedStep(attempt, 'unlock'), isRefusal)
    attempt.end('rethrow')
    const second = await worker.next()
    await runStep(second, 'card', 'paid')
    await runStep(second, 'unlock', null)
    second.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 2 })
  },

  async 'no wait and no child begins after a caught error'(s) {
    const queue = `${s.name}-children`
    const worker = s.work()
    for (const [call, args] of Object.entries({
      sleep: { duration: hour },
      waitFor: { timeout: hour },
      waitForAny: { messages: ['paid'], timeout: hour },
      children: { jobs: [{ queue, data: 1 }] },
    })) {
      await s.add(call, { minBackoff: hour })
      const run = await worker.next()
      await failStep(run, 'card')
      await assert.rejects(run.call(call, { name: 'next', ...args }), isRefusal)
      run.end('rethrow')
      assertHas(await s.jobWhen(call, 'delayed'), { attempts: 1, waits: null })
    }
    assert.ok(!(await s.call('count', { queue, filter: {} })))
  },

  async 'a handler may return after a caught error, and gets no warning'(s) {
    const driver = await s.start()
    const { attempt } = await s.running()
    await failStep(attempt, 'card')
    attempt.end('return', { value: 'unpaid' })
    assert.equal(await s.queue('result', { id: 'a' }), 'unpaid')
    assert.deepEqual(driver.reports, [])
  },

  async 'a job that has saved its fallback keeps to it'(s) {
    const { worker, attempt } = await s.running({ meta: { 'step:invoice': { n: 1, result: 'sent' } } })
    await failStep(attempt, 'card')
    assert.equal(await savedStep(attempt, 'invoice'), 'sent')
    await assert.rejects(savedStep(attempt, 'ship'), suspended)
    attempt.end('rethrow')
    const second = await worker.next()
    await assert.rejects(savedStep(second, 'card'), /no card/)
    await savedStep(second, 'invoice')
    await runStep(second, 'ship', 1)
    second.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },

  async 'typescript, go: a job that has waited after such a fallback is held before its step runs again'(s) {
    const slept = { n: 2, until: '2020-01-01T00:00:00.000Z' }
    const { attempt } = await s.running({ meta: { 'step:invoice': { n: 1, result: 'sent' }, 'step:nap': slept } })
    await assert.rejects(savedStep(attempt, 'card'), suspended)
    attempt.end('rethrow')
    assert.match(await assertHeld(s, { step: 'card' }), /without calling "nap"/)
  },

  async 'a catch around together runs after the last attempt'(s) {
    const { worker, attempt } = await s.running({ attempts: 1 })
    await assert.rejects(inBranches(s, attempt, [failing('card', {})]), /no card/)
    await assert.rejects(savedStep(attempt, 'invoice'), suspended)
    attempt.end('rethrow')
    const second = await worker.next()
    await assert.rejects(inBranches(s, second, [failing('card', {})]), /no card/)
    await runStep(second, 'invoice', 'sent')
  },

  async 'a fallback within a step begins only after the last try of that step'(s) {
    const { worker, attempt } = await s.running()
    const pay = { name: 'pay', attempts: 2, minBackoff: 1 }
    let run = attempt
    for (let count = 0; count < 2; count++) {
      const outer = run.begin('step', pay)
      await declineAndFallBack(await outer.next())
      await assert.rejects(outer.value(), suspended)
      run.end('rethrow')
      run = await worker.next()
    }
    const outer = run.begin('step', pay)
    const work = await outer.next()
    await assert.rejects(savedStep(work, 'card'), /no card/)
    await runStep(work, 'invoice', 'sent')
    work.end('return')
    await outer.value()
    run.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },
}
