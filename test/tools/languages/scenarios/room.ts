// Attempts that wait for room in a full store, and lose their slot to the lead.

import assert from 'node:assert/strict'
import { NodeProxy } from '../proxy.ts'
import { assertHas, type Scenarios } from '../scene.ts'
import { hour, runStep, savedStep, suspend } from './steps.ts'

export const room: Scenarios = {
  async 'an attempt that waits for room gives its slot to the lead, and runs again without spending an attempt'(s) {
    const cluster = await s.startCluster({ size: 1, env: () => ({ MAX_STORE_BYTES: '160000' }) })
    await Promise.all([cluster.serve(), s.start()])
    const { worker, attempt: lead } = await s.running(undefined, { slots: 2 })
    await s.add('other')
    const other = await worker.next()
    // Its first step saves its version, which needs room too.
    await runStep(other, 'first', 1)
    await s.queue('configure', { settings: { concurrency: 1 } })
    await runStep(lead, 'large', 'x'.repeat(185_000))
    await suspend(lead, 'waitFor', { name: 'go', timeout: hour })
    await s.jobWhen('a', 'delayed')
    const refused = other.begin('step', { name: 'small' })
    ;(await refused.next()).end('return', { value: 1 })
    await s.driver.until('the refusal', () => s.driver.reports.some((text) => text.includes('keeps')))
    await s.queue('send', { id: 'a', name: 'go' })
    await assert.rejects(refused.value())
    assert.equal(await other.call('aborted'), 'job-passed-on')
    other.end('rethrow')
    const woken = await worker.next()
    assertHas(woken.given, { id: 'a' })
    await savedStep(woken, 'large')
    await woken.call('waitFor', { name: 'go', timeout: hour })
    woken.end('return')
    assertHas((await worker.next()).given, { id: 'other', attempt: 1 })
    assert.equal(s.driver.reports.length, 1)
  },

  async 'a worker does not report that a job was passed on while its outcome waited for room'(s) {
    const proxy = await NodeProxy.withDriver(s)
    const { attempt } = await s.running()
    const refusal = (status: number, code: string) => ({
      request: /^POST \/v1\/transactions/,
      status,
      body: JSON.stringify({ code, detail: `Refused with ${code}` }),
    })
    const refused = proxy.answer(refusal(507, 'store-full'), 1)
    attempt.end('return')
    await refused
    await proxy.answer(refusal(409, 'job-passed-on'), 1)
    await proxy.answer(null)
    await s.queue('stop')
    await s.driver.until('the report', () => s.driver.reports.some((text) => text.includes('Refused with store-full')))
    assert.ok(!s.driver.reports.some((text) => text.includes('Refused with job-passed-on')))
  },
}
