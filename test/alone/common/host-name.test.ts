// What a host name costs, and what its connections do when look-ups fail.

import assert from 'node:assert/strict'
import dns, { type LookupAddress } from 'node:dns'
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { HostName, hostNameOf } from '../../../src/common/host-name.ts'

function start(t: TestContext) {
  const questions: ((error: Error | null, found: LookupAddress[]) => void)[] = []
  t.mock.method(dns, 'lookup', (_name: string, _options: unknown, done: never) => questions.push(done))
  const timers = new Set<() => void>()
  const name = new HostName('app.test', (_delayMs, act) => {
    timers.add(act)
    return () => timers.delete(act)
  })
  return {
    name,
    questions,
    timers,
    ask: () =>
      new Promise((resolve) => name.lookup('app.test', {}, (error, address) => resolve(error?.code ?? address))),
    /** Takes an address, or the code of an error. */
    async answer(text: string) {
      const error = text.startsWith('E') ? Object.assign(new Error(text), { code: text }) : null
      questions.shift()?.(error, [{ address: text, family: 4 }])
      await turn()
    },
    fireTimers() {
      for (const act of [...timers]) if (timers.delete(act)) act()
    },
  }
}

const socketAt = (remoteAddress: string) => Object.assign(new EventEmitter(), { remoteAddress }) as Socket

test('an IP address and localhost are never looked up', () => {
  for (const host of ['10.0.0.1', '::1', 'localhost']) assert.equal(hostNameOf(host, assert.fail), null)
})

test('a silent name server gets one question at a time, and new connections get the last address', async (t) => {
  const { name, questions, ask, answer, fireTimers } = start(t)
  await Promise.all([ask(), answer('10.0.0.1')])
  name.follow(socketAt('10.0.0.1'), assert.fail)
  for (let round = 0; round < 3; round++) {
    const addresses = Promise.all([ask(), ask()])
    fireTimers()
    assert.deepEqual(await addresses, ['10.0.0.1', '10.0.0.1'])
  }
  assert.equal(questions.length, 1)
})

test('a name that no longer exists keeps its connections, but gets no new one', async (t) => {
  const { name, ask, answer } = start(t)
  await Promise.all([ask(), answer('10.0.0.1')])
  name.follow(socketAt('10.0.0.1'), assert.fail)
  for (const code of ['ENOTFOUND', 'EAI_AGAIN']) assert.equal((await Promise.all([ask(), answer(code)]))[0], code)
})

test('look-ups continue after a failure, and end with the last connection', async (t) => {
  const { name, timers, ask, answer, fireTimers } = start(t)
  await Promise.all([ask(), answer('10.0.0.1')])
  const moved = t.mock.fn()
  name.follow(socketAt('10.0.0.1'), moved)
  for (const text of ['EAI_AGAIN', '10.0.0.1', '10.0.0.2']) {
    assert.equal(moved.mock.callCount(), 0)
    fireTimers()
    await answer(text)
  }
  assert.deepEqual([moved.mock.callCount(), timers.size], [1, 0])
  const socket = socketAt('10.0.0.2')
  name.follow(socket, assert.fail)
  assert.equal(timers.size, 1)
  socket.emit('close')
  assert.equal(timers.size, 0)
})
