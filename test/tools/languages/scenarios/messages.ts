// Waiting for a message, and several waits of one job.

import assert from 'node:assert/strict'
import type { Fields, Scope } from '../protocol.ts'
import { assertHas, type Scenarios, type Scene } from '../scene.ts'
import { hour, runStep, savedStep, suspend } from './steps.ts'

const paid = { name: 'paid', timeout: hour }

async function send(s: Scene, name: string, args?: Fields): Promise<unknown> {
  return (await s.queue('send', { id: 'a', name, ...args })).status
}

async function assertReceives(attempt: Scope, args: Fields, value: unknown): Promise<void> {
  assertHas(await attempt.call('waitFor', args), { received: true, value })
}

export const messages: Scenarios = {
  async 'a message wakes the job that waits for it, and every later run gets it too'(s) {
    const { worker, attempt } = await s.running({ attempts: 2, minBackoff: 0 })
    const value = { id: 2n ** 60n + 1n }
    await runStep(attempt, 'charge', 1)
    await suspend(attempt, 'waitFor', paid)
    const job = await s.jobWhen('a', 'delayed')
    assertHas(job, { attempts: 0 })
    assertHas(job.waits, [{ kind: 'message', name: 'paid' }])
    assert.equal(await send(s, 'paid', { value }), 'accepted')
    for (const end of ['fail', 'return'] as const) {
      const next = await worker.next()
      assert.equal(await savedStep(next, 'charge'), 1)
      await assertReceives(next, paid, value)
      next.end(end, { message: 'once more' })
    }
    await s.jobWhen('a', 'done')
  },

  async 'a message that comes before the start is kept, and its repeat changes nothing'(s) {
    await assert.rejects(send(s, 'paid'), { code: 'job-not-found' })
    await s.add('a')
    assert.equal(await send(s, 'paid', { value: 'first' }), 'accepted')
    assert.equal(await send(s, 'paid', { value: 'second' }), 'duplicate')
    const worker = s.work()
    await suspend(await worker.next(), 'waitFor', paid)
    await assertReceives(await worker.next(), paid, 'first')
  },

  async 'a message without a value differs from a timeout, and one after the timeout is late'(s) {
    const { worker, attempt } = await s.running()
    const shipped = { name: 'shipped', timeout: 1 }
    await suspend(attempt, 'waitFor', paid)
    assert.equal(await send(s, 'paid'), 'accepted')
    const second = await worker.next()
    await assertReceives(second, paid, null)
    await suspend(second, 'waitFor', shipped)
    const third = await worker.next()
    assert.equal(await send(s, 'shipped', { value: 1 }), 'late')
    await assertReceives(third, paid, null)
    assertHas(await third.call('waitFor', shipped), { received: false, value: null })
  },

  async 'a transaction and a step send messages, and a message ends no other wait'(s) {
    const { worker, attempt } = await s.running()
    const message = (name: string) => ({ sendMessage: 'a', queue: s.name, name, value: name })
    await suspend(attempt, 'waitFor', paid)
    const { at } = await s.jobWhen('a', 'delayed')
    await s.call('transaction', { changes: [message('other')] })
    assertHas(await s.job('a'), { state: 'delayed', at })
    await s.add('b')
    const sender = await worker.next()
    const step = sender.begin('step', { name: 'tell' })
    const work = await step.next()
    await work.call('onFinish', { changes: [message('paid')] })
    work.end('return')
    await step.value()
    sender.end('return')
    await assertReceives(await worker.next(), paid, 'paid')
    assertHas((await s.job('a')).messages, [{ name: 'other' }, { name: 'paid' }])
  },

  async 'typescript, python asyncio, go: several waits have their own times, and the job wakes for the earliest'(s) {
    const { worker, attempt } = await s.running()
    const calls = [
      { call: 'sleep', args: { name: 'expiry', duration: 2 * hour } },
      { call: 'sleep', args: { name: 'reminder', duration: 1 } },
      { call: 'waitFor', args: paid },
    ]
    await suspend(attempt, 'together', { calls })
    const second = await worker.next()
    const { waits } = await s.job('a')
    assertHas(waits, [{ name: 'paid' }, { name: 'expiry' }])
    await suspend(second, 'together', { calls })
    assert.deepEqual((await s.jobWhen('a', 'delayed')).waits, waits)
    await s.queue('update', { id: 'a', delay: 0 })
    await suspend(await worker.next(), 'together', { calls })
    assertHas((await s.jobWhen('a', 'delayed')).waits, [{ name: 'expiry' }])
    await s.queue('update', { id: 'a', delay: 0 })
    const values = await (await worker.next()).call<unknown[]>('together', { calls })
    assertHas(values[2], { received: false })
  },
}
