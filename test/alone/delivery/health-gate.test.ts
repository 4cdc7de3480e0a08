// Delivery to an application with a health check, and how delivery recognises an application that may have been
// restarted.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FakeSnapshot } from '../../tools/delivery/fixtures.ts'
import { command, commands, down, FakeGate, failure, setUp, setUpAt } from './kit.ts'

function setUpGated() {
  const gate = new FakeGate()
  return { gate, ...setUp({ gate }) }
}

test('an application gets no request before its first successful health check', async () => {
  const { gate, hooks, log, clock, alarms, delivery, start } = setUpGated()
  log.append(...commands(1, 3))
  start()
  delivery.commit(3)
  await clock.advance(600_000)
  assert.deepEqual(hooks.calls, [])
  assert.equal(delivery.blocked, 'not asked yet')
  gate.become('healthy')
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '0: 1 2 3'])
  assert.equal(delivery.blocked, null)
  assert.deepEqual(alarms, [])
})

test('an unhealthy application gets no command, and each new reason is logged once', async () => {
  const { gate, hooks, log, clock, alarms, delivery, start } = setUpGated()
  log.append(command(1))
  start()
  delivery.commit(1)
  for (const reason of ['GET answered 503', 'GET answered 503', 'GET got no answer']) {
    gate.become('unhealthy', reason)
    await clock.advance(60_000)
  }
  assert.equal(delivery.blocked, 'GET got no answer')
  assert.deepEqual(hooks.calls, [])
  gate.become('healthy')
  await clock.settle()
  assert.equal(delivery.appliedIndex, 1)
  assert.deepEqual(alarms, ['unhealthy: GET answered 503', 'unhealthy: GET got no answer', 'resumed'])
})

test('a batch in flight still counts when the application becomes unhealthy, and no other batch follows', async () => {
  const { gate, hooks, log, clock, events, delivery, start } = setUpGated()
  log.append(...commands(1, 4))
  start()
  gate.become('healthy')
  hooks.holds = true
  delivery.commit(2)
  await clock.settle()
  gate.become('unhealthy', 'tired')
  delivery.commit(4)
  hooks.release()
  await clock.advance(60_000)
  assert.deepEqual(events, ['2 [1 2] ["r1","r2"]'])
  assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2'])
  assert.equal(delivery.blocked, 'tired')
  hooks.holds = false
  gate.become('healthy')
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '2: 3 4'])
  assert.equal(delivery.blocked, null)
})

for (const [name, outcome, doubts] of [
  ['a failed request', down, 1],
  ['a malformed answer', failure('malformed', 'x'), 1],
  ['an answer that shows a wrong setting', failure('misconfigured', 'x'), 1],
  ['a rejected command', { type: 'rejected', index: 1, reason: 'x' }, 0],
] as const) {
  test(`after ${name}, the last health check ${doubts === 0 ? 'still' : 'no longer'} counts`, async () => {
    const { gate, hooks, log, clock, delivery, start } = setUpGated()
    log.append(command(1))
    hooks.script.push(outcome)
    start()
    gate.become('healthy')
    delivery.commit(1)
    await clock.settle()
    assert.equal(gate.doubts, doubts)
  })
}

test('a failed batch is sent again after its backoff and after a health check, whichever is later', async () => {
  const { gate, hooks, log, clock, delivery, start } = setUpGated()
  log.append(command(1))
  hooks.script.push(down, down)
  start()
  gate.become('healthy')
  delivery.commit(1)
  await clock.settle()
  hooks.takeCalls()
  await clock.advance(5000)
  assert.deepEqual(hooks.takeCalls(), [])
  assert.equal(delivery.blocked, 'down')
  gate.become('healthy')
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '0: 1'])
  gate.become('healthy')
  await clock.advance(199)
  assert.deepEqual(hooks.takeCalls(), [])
  await clock.advance(1)
  assert.deepEqual(hooks.takeCalls(), ['position', '0: 1'])
  assert.equal(delivery.appliedIndex, 1)
})

test('an unhealthy application gives no snapshot, and the state of its commands is unknown', async () => {
  const { gate, clock, delivery, start } = setUpGated()
  start()
  gate.become('healthy')
  await clock.settle()
  gate.become('unhealthy', 'tired')
  await assert.rejects(delivery.snapshotAt(0), /tired/)
  await assert.rejects(delivery.stateOfCommand(1), /tired/)
})

test('a restore in progress completes even if the application becomes unhealthy', async () => {
  const { gate, hooks, log, clock, events, start } = setUpGated()
  log.append(...commands(1, 7))
  log.compact(7)
  log.snapshot = new FakeSnapshot(7, 7, 'state')
  hooks.holdsSnapshots = true
  start()
  gate.become('healthy')
  await clock.settle()
  gate.become('unhealthy', 'busy')
  hooks.release()
  await clock.settle()
  assert.deepEqual(events, ['restored 7'])
})

// An application that may have been restarted

test('an application that failed is refilled once it has applied every command that was committed when it answered again', async () => {
  const { hooks, log, clock, refills, delivery } = await setUpAt(3, { maxBatchCommands: 1 })
  log.append(...commands(4, 9))
  hooks.script.push(down)
  delivery.commit(5)
  await clock.settle()
  hooks.moveTo(0)
  hooks.holds = true
  await clock.advance(100)
  // Refilling does not wait for commands that are committed later.
  delivery.commit(9)
  for (let i = 0; i < 9; i++) {
    hooks.release()
    await clock.settle()
  }
  assert.deepEqual(refills, [5])
})

test('an application that was unhealthy counts as restarted', async () => {
  const { gate, log, clock, refills, delivery, start } = setUpGated()
  log.append(command(1))
  start()
  gate.become('healthy')
  delivery.commit(1)
  await clock.settle()
  assert.deepEqual(refills, [])
  gate.become('unhealthy', 'gone')
  await clock.settle()
  gate.become('healthy')
  await clock.settle()
  assert.deepEqual(refills, [1])
})

test('an application that never failed is not refilled', async () => {
  const { log, clock, refills, delivery } = await setUpAt(3)
  log.append(command(4))
  delivery.commit(4)
  await clock.advance(10_000)
  assert.deepEqual(refills, [])
})

test('an application that may have restarted is asked for its position, and refilled', async () => {
  const { hooks, clock, refills, delivery } = await setUpAt(3)
  delivery.doubt()
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position'])
  assert.deepEqual(refills, [3])
  hooks.moveTo(0)
  delivery.doubt()
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2 3'])
  assert.deepEqual(refills, [3, 3])
})

test('an application that may have restarted during a batch is asked for its position before the next batch', async () => {
  const { hooks, log, clock, refills, delivery } = await setUpAt(1, { maxBatchCommands: 1 })
  log.append(...commands(2, 4))
  hooks.holds = true
  delivery.commit(4)
  await clock.settle()
  delivery.doubt()
  delivery.doubt()
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['1: 2'])
  hooks.holds = false
  hooks.release()
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '2: 3', '3: 4'])
  assert.deepEqual(refills, [4])
})

test('a position from before a possible restart does not count as that of the restarted application', async () => {
  const { hooks, log, clock, refills, delivery } = await setUpAt(1)
  log.append(command(2))
  hooks.holds = true
  hooks.script.push({ type: 'elsewhere', position: 2 })
  delivery.commit(2)
  await clock.settle()
  hooks.moveTo(0)
  delivery.doubt()
  hooks.holds = false
  hooks.release()
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['1: 2', 'position', '0: 1 2'])
  assert.deepEqual(refills, [2])
})

test('an application that may have restarted and does not answer is asked again after the backoff', async () => {
  const { hooks, clock, refills, delivery } = await setUpAt(0)
  hooks.told = new Error('refused')
  delivery.doubt()
  await clock.settle()
  assert.match(delivery.blocked ?? '', /refused/)
  hooks.told = 0
  await clock.advance(100)
  assert.deepEqual(refills, [0])
  assert.equal(delivery.blocked, null)
})
