// A client decides by the fields of an error, and never by its text.

import assert from 'node:assert/strict'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'

const hour = 3_600_000
const slowRetries = { minBackoff: hour, maxBackoff: hour }

function refusing(request: RegExp, status: number, problem: object) {
  return { request, status, body: JSON.stringify({ outcome: 'not_applied', ...problem }) }
}

async function startWorker(s: Scene) {
  const proxy = await NodeProxy.withDriver(s)
  const worker = s.work({ slots: 4 })
  async function run(id: string) {
    await s.add(id, slowRetries)
    return await worker.next()
  }
  return { proxy, run }
}

export const refusals: Scenarios = {
  async 'a client behaves as before when every error of its node has other words'(s) {
    const { proxy, run } = await startWorker(s)
    proxy.rewords = true
    ;(await run('pause')).end('fail', { message: 'busy', retryIn: 20 * 366 * 24 * hour })
    assert.match(String((await s.jobWhen('pause', 'delayed')).error), /busy\n.*was ignored: \?+$/)
    ;(await run('huge')).end('return', { value: 'x'.repeat(1_500_000) })
    assertHas(await s.jobWhen('huge', 'failed'), { attempts: 1 })
    assert.equal(await s.queue('get', { id: 'missing' }), null)
    assert.equal(await s.call('getKey', { key: s.name }), null)
    await s.call('setKey', { key: s.name, value: 1 })
    await assert.rejects(s.call('setKey', { key: s.name, value: 2, ifNoneMatch: true }), { code: 'condition-failed' })
    await assert.rejects(s.call('add', { queue: 'not a queue', data: 0 }), {
      code: 'invalid-parameter',
      message: /\?\?/,
    })
  },

  async 'a worker leaves out a pause that its node refuses'(s) {
    const { proxy, run } = await startWorker(s)
    const problem = { code: 'invalid-parameter', detail: 'Other words.', reason: 'wrong-value', field: 'retryIn' }
    await proxy.answer(refusing(/"retryIn"/, 400, problem))
    ;(await run('a')).end('fail', { message: 'busy', retryIn: hour })
    assert.match(String((await s.jobWhen('a', 'delayed')).error), /busy\n.*was ignored/)
  },

  async 'a worker keeps the result of a step while an upgrade is pending, and saves it afterwards'(s) {
    const { proxy, run } = await startWorker(s)
    const attempt = await run('a')
    const step = attempt.begin('step', { name: 'charge' })
    const work = await step.next()
    const detail = 'A member holds the version back.'
    await proxy.answer(refusing(/"step:charge"/, 503, { code: 'upgrade-pending', detail }))
    work.end('return', { value: 'paid' })
    // The report comes only after the retries within one call have ended.
    await s.driver.until('the report', () => s.driver.reports.some((text) => text.includes(detail)))
    await proxy.answer(null)
    assert.equal(await step.value(), 'paid')
    attempt.end('return')
    assertHas(await s.jobWhen('a', 'done'), { attempts: 1 })
  },

  async 'a client advises an upgrade when its node lacks a route'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const problem = { code: 'not-found', detail: 'Other words.', reason: 'unknown-path' }
    await proxy.answer(refusing(/^GET \/v1\/leader/, 404, problem))
    await assert.rejects(s.call('leader'), { code: 'not-found', message: /upgrade/ })
  },

  async 'a worker ignores the text of an error'(s) {
    const { proxy, run } = await startWorker(s)
    await proxy.answer(refusing(/x{200}/, 400, { code: 'invalid-command', reason: 'other', detail: '`retryIn`' }))
    ;(await run('a')).end('fail', { message: 'x'.repeat(200), retryIn: 100 * hour })
    const { at } = await s.jobWhen('a', 'delayed')
    assert.ok(Date.parse(String(at)) > Date.now() + 50 * hour, 'The pause of the handler was dropped')
  },
}
