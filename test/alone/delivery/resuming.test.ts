// When a pause ends, and how the command at which delivery stops is found.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command, commands, down, FakeGate, failure, type Reply, Saved, setUp, setUpAt, take } from './kit.ts'

const hourMs = 3_600_000
const isBatch = (call: string) => call !== 'position'

/** The application has command 1, and has asked for a pause of an hour before command 2. */
async function paused(gate?: FakeGate) {
  gate?.become('healthy')
  const kit = await setUpAt(1, gate && { gate })
  kit.hooks.script.push(failure('unavailable', 'later', hourMs))
  kit.log.append(command(2))
  kit.delivery.commit(2)
  await kit.clock.settle()
  gate?.become('healthy')
  await kit.clock.advance(60_000)
  assert.equal(kit.delivery.appliedIndex, 1, 'the Retry-After of a working application holds')
  return kit
}

test('a pause ends within a second when the position is back after no answer', async () => {
  const { hooks, clock, delivery } = await paused()
  hooks.told = new Error('refused')
  await clock.advance(5000)
  assert.equal(delivery.appliedIndex, 1)
  hooks.told = 1
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 2)
})

test('a pause ends within a second when the position falls', async () => {
  const { hooks, clock, delivery } = await paused()
  hooks.moveTo(0)
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 2)
})

test('a pause ends when a failed health check succeeds again', async () => {
  const gate = new FakeGate()
  const { clock, delivery } = await paused(gate)
  gate.become('unhealthy', 'it restarts')
  await clock.settle()
  gate.become('healthy')
  await clock.settle()
  assert.equal(delivery.appliedIndex, 2)
})

test('a rejected command is offered again as soon as the application is back from a restart', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  hooks.script.push({ type: 'rejected', index: 2, reason: 'unknown' })
  log.append(command(2))
  delivery.commit(2)
  await clock.settle()
  hooks.told = new Error('refused')
  await clock.advance(2000)
  hooks.told = 1
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 2)
})

function failingAt(index: number, answer: Reply): Reply[] {
  return Array(50).fill(((after, batch) =>
    (batch.some((each) => each.index === index) ? answer : take)(after, batch)) as Reply)
}

test('a 409 with the position that the batch follows is a failure, and leads to the command', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  hooks.script.push(...failingAt(2, (position) => ({ type: 'elsewhere', position })))
  log.append(...commands(1, 3))
  start()
  delivery.commit(3)
  await clock.settle()
  assert.deepEqual(hooks.calls.filter(isBatch), ['0: 1 2 3'])
  await clock.advance(1000)
  assert.deepEqual([delivery.appliedIndex, delivery.stopsAt], [1, 2])
})

test('after one timeout, the commands go one at a time, and the name stays while the position fails too', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  hooks.script.push(...failingAt(2, () => ({ ...down, cause: 'timeout' })))
  log.append(...commands(1, 3))
  start()
  delivery.commit(3)
  await clock.advance(100)
  assert.deepEqual(hooks.calls.filter(isBatch), ['0: 1 2 3', '0: 1', '1: 2'])
  hooks.told = new Error('no answer')
  await clock.advance(10_000)
  assert.equal(delivery.stopsAt, 2)
})

test('a refused connection and a missing route name no command', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  hooks.script.push(...Array(5).fill({ ...down, cause: 'refused' }), ...Array(50).fill(failure('misconfigured', '404')))
  log.append(command(1))
  start()
  delivery.commit(1)
  await clock.advance(60_000)
  assert.deepEqual([delivery.blocked, delivery.stopsAt], ['404', null])
})

test('a batch that hangs at a stop goes one at a time after the start, and its command is named until it passes', async () => {
  const suspicion = new Saved(null)
  async function run(holds: boolean) {
    const kit = setUp({ suspicion })
    kit.log.append(...commands(1, 3))
    kit.hooks.holds = holds
    kit.start()
    const namedAtStart = kit.delivery.stopsAt
    kit.delivery.commit(3)
    await kit.clock.settle()
    return { ...kit, namedAtStart }
  }
  const first = await run(true)
  await Promise.all([first.delivery.close(), first.clock.advance(2000)])
  const second = await run(true)
  second.hooks.release()
  await second.clock.advance(5000)
  assert.deepEqual(
    [second.namedAtStart, second.hooks.calls.filter(isBatch), second.delivery.stopsAt],
    [null, ['0: 1', '1: 2'], 2],
  )
  const third = await run(false)
  assert.deepEqual([third.namedAtStart, third.delivery.stopsAt, suspicion.saved], [2, null, null])
})
