// A client decides by the fields of an error. It reads the text only if the node is of release 0.8 or earlier.

import assert from 'node:assert/strict'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'

const hour = 3_600_000
const slowRetries = { minBackoff: hour, maxBackoff: hour }

function refusing(request: RegExp, status: number, problem: object) {
  return { request, status, body: JSON.stringify({ outcome: 'not_applied', ...problem }) }
}

/** A client must act in the same way on the problem of each form. */
function inBothForms(code: string, fields: object, earlierText: string) {
  return [
    { code, detail: 'Other words.', ...fields },
    { code, detail: earlierText },
  ]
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

  async 'a worker leaves out a field that its node does not know'(s) {
    const { proxy, run } = await startWorker(s)
    const problems = [
      ...inBothForms('invalid-command', { reason: 'unknown-field', field: 'step' }, 'It has the unknown field "step"'),
      { code: 'invalid-command', detail: 'It has a wrong `waits/0/messages`: it schema is false.' },
    ]
    for (const [at, problem] of problems.entries()) {
      const attempt = await run(`job-${at}`)
      await proxy.answer(refusing(/"finishJob".*"step":/, 400, problem))
      const step = attempt.begin('step', { name: 'send' })
      ;(await step.next()).end('fail', { message: 'busy' })
      await assert.rejects(step.value())
      attempt.end('rethrow')
      assert.match(String((await s.jobWhen(`job-${at}`, 'delayed')).error), /busy/)
    }
  },

  async 'a worker leaves out a pause that its node refuses'(s) {
    const { proxy, run } = await startWorker(s)
    const problems = inBothForms('invalid-parameter', { reason: 'wrong-value', field: 'retryIn' }, '`retryIn` is "1h"')
    for (const [at, problem] of problems.entries()) {
      await proxy.answer(refusing(/"retryIn"/, 400, problem))
      ;(await run(`job-${at}`)).end('fail', { message: 'busy', retryIn: hour })
      assert.match(String((await s.jobWhen(`job-${at}`, 'delayed')).error), /busy\n.*was ignored/)
    }
  },

  async 'a client advises an upgrade when its node lacks a route'(s) {
    const proxy = await NodeProxy.withDriver(s)
    for (const problem of inBothForms('not-found', { reason: 'unknown-path' }, 'There is nothing at this path.')) {
      await proxy.answer(refusing(/^GET \/v1\/leader/, 404, problem))
      await assert.rejects(s.call('leader'), { code: 'not-found', message: /upgrade/ })
    }
  },

  async 'a worker ignores the text of an error that has a reason'(s) {
    const { proxy, run } = await startWorker(s)
    await proxy.answer(refusing(/x{200}/, 400, { code: 'invalid-command', reason: 'other', detail: '`retryIn`' }))
    ;(await run('a')).end('fail', { message: 'x'.repeat(200), retryIn: 100 * hour })
    const { at } = await s.jobWhen('a', 'delayed')
    assert.ok(Date.parse(String(at)) > Date.now() + 50 * hour, 'The pause of the handler was dropped')
  },
}
