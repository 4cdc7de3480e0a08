// Steps that run in parallel outside `together`. A client that gives out outcomes in turns delays the `catch` until the
// other steps have ended. Threads and goroutines have no turns, so they warn.

import assert from 'node:assert/strict'
import type { Call, Fields, Scope } from '../protocol.ts'
import type { Scenarios, Scene } from '../scene.ts'
import { hour, suspended } from './steps.ts'

function beginAll(run: Scope, ...steps: Fields[]): Call<unknown> {
  return run.begin('together', { calls: steps.map((args) => ({ call: 'step', args })), loose: true })
}

function workOf(s: Scene, all: Call<unknown>, name: string): Promise<Scope> {
  return s.driver.until(`the work of ${name}`, () => all.scopes.find(({ given }) => given.name === name))
}

export const parallel: Scenarios = {
  async 'typescript, python asyncio: an order is not shipped after its refund, also without together'(s) {
    const driver = await s.start()
    const { worker, attempt } = await s.running()
    async function refundBesideShipping(run: Scope) {
      const all = beginAll(run, { name: 'ship', attempts: 2, minBackoff: hour }, { name: 'invoice', attempts: 1 })
      const ship = await workOf(s, all, 'ship')
      if (run === attempt) (await workOf(s, all, 'invoice')).end('fail', { message: 'no invoice' })
      await assert.rejects(all.value(), /no invoice/)
      const refund = run.begin('step', { name: 'refund' })
      // A write takes the driver longer than the start of a step.
      await s.call('setKey', { key: s.name, value: 1 })
      assert.deepEqual([refund.scopes, refund.end], [[], null])
      return { ship, refund }
    }

    const first = await refundBesideShipping(attempt)
    first.ship.end('fail', { message: 'no truck' })
    await assert.rejects(first.refund.value(), suspended)
    assert.deepEqual(first.refund.scopes, [])
    attempt.end('rethrow')
    await s.jobWhen('a', 'delayed')
    await s.queue('update', { id: 'a', delay: 0 })

    const run = await worker.next()
    const second = await refundBesideShipping(run)
    second.ship.end('return')
    ;(await second.refund.next()).end('return')
    await second.refund.value()
    run.end('return')
    await s.jobWhen('a', 'done')
    const warnings = driver.reports.filter((text) => /together/.test(text))
    assert.deepEqual(warnings, [])
  },

  async 'python threads, go: calls that overlap outside together give one warning, and their jobs continue'(s) {
    const driver = await s.start()
    const worker = s.work()
    for (const id of ['a', 'b']) {
      await s.add(id)
      const run = await worker.next()
      const all = beginAll(run, { name: 'ship' }, { name: 'invoice' })
      for (const work of [await all.next(), await all.next()]) work.end('return')
      await all.value()
      run.end('return')
      await s.jobWhen(id, 'done')
    }
    await driver.until('the warning', () => driver.reports[0])
    assert.equal(driver.reports.length, 1)
    assert.match(String(driver.reports[0]), /together.* raise the worker's `version`/i)
  },
}
