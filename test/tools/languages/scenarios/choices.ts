// Waiting for one of several messages, and messages that stay unread.

import assert from 'node:assert/strict'
import { assertHas, type Scenarios } from '../scene.ts'
import { assertHeld, hour, runStep, suspend } from './steps.ts'

const answer = { name: 'answer', messages: ['cancel', 'paid'], timeout: hour }

export const choices: Scenarios = {
  async 'the earlier of two messages wins, and later waits can receive both'(s) {
    const { worker, attempt } = await s.running()
    const value = 2n ** 60n + 1n
    const look = { name: 'look', messages: ['cancel'], timeout: 0 }
    await s.queue('send', { id: 'a', name: 'paid', value })
    await s.queue('send', { id: 'a', name: 'cancel' })
    await suspend(attempt, 'waitForAny', answer)
    const second = await worker.next()
    await second.call('waitForAny', answer)
    await suspend(second, 'waitForAny', look)
    const third = await worker.next()
    for (const wait of [answer, look]) await third.call('waitForAny', wait)
    await suspend(third, 'waitFor', { name: 'paid', timeout: hour })
    const last = await worker.next()
    assertHas(await last.call('waitForAny', answer), { received: true, name: 'paid', value })
    assertHas(await last.call('waitForAny', look), { received: true, name: 'cancel', value: null })
    assertHas(await last.call('waitFor', { name: 'paid', timeout: hour }), { value })
  },

  async 'a timeout of waitForAny stays, and the next wait gets the message'(s) {
    const { worker, attempt } = await s.running()
    const look = { ...answer, name: 'look', timeout: 0 }
    await suspend(attempt, 'waitForAny', look)
    const second = await worker.next()
    assertHas(await second.call('waitForAny', look), { received: false })
    await runStep(second, 'remind', 1)
    await suspend(second, 'waitForAny', answer)
    const { waits, meta } = await s.jobWhen('a', 'delayed')
    assertHas(waits, [{ kind: 'message', name: 'answer', messages: answer.messages }])
    assertHas(Object(meta)['step:remind'], { n: 2 })
    assertHas(await s.queue('send', { id: 'a', name: 'paid', value: 990 }), { status: 'accepted' })
    const third = await worker.next()
    assertHas(await third.call('waitForAny', look), { received: false })
    assertHas(await third.call('waitForAny', answer), { name: 'paid', value: 990 })
  },

  async 'waitForAny with an empty list holds the job'(s) {
    const { attempt } = await s.running()
    await suspend(attempt, 'waitForAny', { ...answer, messages: [] })
    assert.match(await assertHeld(s, { step: 'answer' }), /message/)
  },

  async 'an unread message adds a job, and its repeat says that it is unread'(s) {
    const queue = `${s.name}-unread`
    const paid = { id: 'a', name: 'paid', value: 990 }
    const { attempt } = await s.running()
    await s.queue('configure', { settings: { onUnread: { queue, name: 'refund' } } })
    assert(!(await s.queue('send', paid)).unread)
    attempt.end('return')
    const { given } = await s.work({ queue }).next()
    assertHas(given, { name: 'refund' })
    assertHas(given.data, { queue: s.name, id: 'a', message: 'paid', value: 990 })
    assertHas(await s.queue('send', paid), { status: 'duplicate', unread: true })
  },

  async 'without any setting, an unread message waits in the queue raft-sidecar.unread'(s) {
    const paid = { id: 'a', name: 'paid', value: 990 }
    const { attempt } = await s.running()
    assertHas(await s.queue('send', paid), { status: 'accepted' })
    attempt.end('return')
    await s.jobWhen('a', 'done')
    // Other scenarios share that queue.
    const jobs = await s.queue('list', { queue: 'raft-sidecar.unread', filter: { search: `"${s.name}"` } })
    assertHas(jobs, [{ state: 'waiting' }])
    assertHas(Object(jobs)[0].data, { queue: s.name, id: 'a', message: 'paid', value: 990 })
    assertHas(await s.queue('send', paid), { status: 'duplicate', unread: true })
  },

  async 'making all jobs due counts the waits for messages, or leaves them out'(s) {
    const { attempt } = await s.running()
    await suspend(attempt, 'waitForAny', answer)
    await s.jobWhen('a', 'delayed')
    assertHas(await s.queue('runAllNow', { filter: { state: 'delayed', waitsForMessage: false } }), { count: 0 })
    assertHas(await s.queue('runAllNow', { filter: { state: 'delayed' } }), { count: 1, messageWaits: 1 })
  },
}
