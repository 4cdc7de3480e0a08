// Commands that the application rejects, and commands that the cluster holds or skips.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FakeSnapshot } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { watch } from '../node/watched.ts'
import { command, commands, down, MemoryCursor, type Reply, setUp, setUpAt, take } from './kit.ts'

const rejecting =
  (index: number): Reply =>
  (after, batch) =>
    batch.some((each) => each.index === index)
      ? { type: 'rejected', index, reason: 'no such account' }
      : take(after, batch)

// Rejected commands

test('delivery sends the commands before a rejected command, and stops there', async () => {
  const { hooks, log, clock, alarms, delivery, start } = setUp()
  log.append(command(1), command(2), entry({ term: 3, index: 3, kind: 'noop' }), command(4), command(5))
  hooks.script.push(rejecting(4), rejecting(4), rejecting(4))
  start()
  delivery.commit(5)
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2 4 5', '0: 1 2'])
  assert.equal(delivery.appliedIndex, 3)
  assert.deepEqual(delivery.rejected, { index: 4, reason: 'no such account' })
  assert.match(delivery.blocked ?? '', /rejects command 4: no such account\. Fix .* "raft-sidecar skip 4"/)
  await clock.advance(31_000)
  assert.deepEqual(hooks.takeCalls(), ['position', '2: 4 5', 'position'])
  assert.equal(delivery.appliedIndex, 3)
  assert.equal(alarms.length, 1)
  // The application now accepts the command.
  await clock.advance(30_000)
  assert.equal(delivery.appliedIndex, 5)
  assert.equal(delivery.rejected, null)
  assert.equal(delivery.blocked, null)
})

test('an application that lost its state is refilled up to the command that it rejects', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(3)
  log.append(command(4))
  hooks.script.push(rejecting(4), take)
  delivery.commit(4)
  await clock.settle()
  hooks.moveTo(0)
  hooks.script.push(rejecting(4), take)
  await clock.advance(1000)
  assert.deepEqual(hooks.takeCalls(), ['3: 4', 'position', '0: 1 2 3 4'])
  assert.equal(delivery.appliedIndex, 4)
})

test('delivery reports the rejected command until it is applied, even while the application is unavailable', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(0)
  log.append(command(1))
  hooks.script.push(rejecting(1), down)
  delivery.commit(1)
  while (delivery.blocked !== 'down') await clock.advance(50)
  assert.equal(delivery.rejected?.index, 1)
  await clock.advance(100)
  assert.equal(delivery.appliedIndex, 1)
  assert.equal(delivery.rejected, null)
})

// Skipped commands

test('a skipped command is not delivered, and the commands around it are', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 3), entry({ term: 3, index: 4, kind: 'store' }), command(5))
  log.skipped.add(2)
  start()
  delivery.commit(5)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '0: 1 3 5'])
  assert.deepEqual(events, ['5 [1 3 5] ["r1","r3","r5"]'])
})

test('a batch of skipped commands is not sent, and the next request follows the last delivered command', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp({ maxBatchCommands: 2 })
  log.append(...commands(1, 6))
  log.skipped.add(3).add(4)
  start()
  delivery.commit(6)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '0: 1 2', '2: 5 6'])
  assert.deepEqual(events, ['2 [1 2] ["r1","r2"]', '4 [] []', '6 [5 6] ["r5","r6"]'])
})

test('a command is skipped again after the application lost its state', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 4))
  log.skipped.add(2)
  start()
  delivery.commit(3)
  await clock.settle()
  hooks.script.push({ type: 'elsewhere', position: 0 })
  delivery.commit(4)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '0: 1 3', '3: 4', '0: 1 3 4'])
  assert.deepEqual(events.slice(1), ['rewound 0', '4 [1 3 4] ["r1","r3","r4"]'])
})

test('skipped commands are also left out after a restore from a snapshot', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 9))
  log.compact(6)
  // Commands 5 and 6 had been skipped when the snapshot was taken.
  log.snapshot = new FakeSnapshot(6, 4, 'state at 4')
  log.skipped.add(5).add(6).add(8)
  start()
  delivery.commit(9)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', 'restore 4', 'position', '4: 7 9'])
  assert.deepEqual(events, ['restored 6', '9 [7 9] ["r7","r9"]'])
})

test('the highest position is never a skipped command', async () => {
  const highest = new MemoryCursor()
  const { log, clock, delivery, start } = setUp({ highest })
  log.append(...commands(1, 2))
  log.skipped.add(2)
  start()
  delivery.commit(2)
  await clock.advance(5000)
  assert.equal(delivery.appliedIndex, 2)
  assert.deepEqual(highest.saves, [1])
})

test('the retry of a failed batch leaves out a command that was skipped meanwhile', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 3), entry({ term: 3, index: 4, kind: 'store' }))
  hooks.script.push(down)
  start()
  delivery.commit(3)
  await clock.settle()
  log.skipped.add(2)
  delivery.commit(4)
  await clock.advance(100)
  assert.deepEqual(hooks.calls, ['position', '0: 1 2 3', 'position', '0: 1 3'])
  assert.deepEqual(events, ['3 [1 3] ["r1","r3"]', '4 [] []'])
})

test('delivery continues immediately when the rejected command is skipped', async () => {
  const { hooks, log, clock, events, alarms, delivery } = await setUpAt(2)
  log.append(...commands(3, 4), entry({ term: 3, index: 5, kind: 'store' }))
  hooks.script.push(rejecting(3))
  delivery.commit(4)
  await clock.settle()
  log.skipped.add(3)
  delivery.commit(5)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['2: 3 4', '2: 4'])
  assert.deepEqual(events, ['4 [4] ["r4"]', '5 [] []'])
  assert.equal(delivery.rejected, null)
  assert.equal(delivery.blocked, null)
  assert.equal(alarms.at(-1), 'resumed')
})

// Held commands

test('delivery stops before a held command, and continues when the cluster has decided about it', async () => {
  for (const isSkipped of [false, true]) {
    const { hooks, log, clock, delivery, start } = setUp()
    log.append(...commands(1, 4))
    log.held.add(3)
    start()
    delivery.commit(4)
    await clock.settle()
    assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2'])
    assert.match(delivery.blocked ?? '', /waits before command 3 until the cluster has decided/)
    log.held.delete(3)
    if (isSkipped) log.skipped.add(3)
    delivery.commit(4)
    await clock.settle()
    assert.deepEqual(hooks.takeCalls(), [isSkipped ? '2: 4' : '2: 3 4'])
    assert.equal(delivery.blocked, null)
  }
})

test('a failed batch is not sent again while its first command is held', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  log.append(...commands(2, 3))
  hooks.script.push(down)
  delivery.commit(3)
  await clock.settle()
  log.held.add(2)
  await clock.advance(60_000)
  assert.deepEqual(hooks.calls, ['1: 2 3', 'position'])
})

// What the application has done with a held command

test('the state of a held command in a batch in flight is reported after the application has answered', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  hooks.holds = true
  log.append(...commands(2, 3))
  delivery.commit(3)
  await clock.settle()
  log.held.add(2)
  const state = delivery.stateOfCommand(2)
  const watched = watch(state)
  await clock.settle()
  assert.equal(watched.state, 'pending')
  hooks.release()
  assert.equal(await state, 'applied')
})

test('a held command that the application rejected is reported as rejected', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  log.append(command(2))
  hooks.script.push(rejecting(2))
  delivery.commit(2)
  await clock.settle()
  log.held.add(2)
  assert.equal(await delivery.stateOfCommand(2), 'rejected')
  delivery.commit(2)
  await clock.advance(60_000)
  assert.equal(await delivery.stateOfCommand(2), 'rejected')
  assert.deepEqual(
    hooks.calls.filter((call) => call !== 'position'),
    ['1: 2'],
  )
})

test('a command stays applied after the application has lost it, also after a restart of the node', async () => {
  const highest = new MemoryCursor()
  const before = await setUpAt(2, { highest })
  before.log.append(command(3))
  before.delivery.commit(3)
  await before.clock.settle()
  await before.delivery.close()

  const { log, clock, delivery } = await setUpAt(1, { highest })
  log.append(...commands(2, 4))
  log.held.add(2)
  delivery.commit(4)
  await clock.settle()
  assert.equal(delivery.position, 1)
  assert.deepEqual([await delivery.stateOfCommand(3), await delivery.stateOfCommand(4)], ['applied', 'waiting'])
})

test('a command that keeps failing is reported as waiting before its next retry', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  log.append(command(2))
  hooks.script.push(...Array(9).fill(down))
  delivery.commit(2)
  await clock.advance(10_000)
  log.held.add(2)
  assert.equal(await delivery.stateOfCommand(2), 'waiting')
})

test('the state of a held command is unknown while the application does not answer', async () => {
  const { hooks, clock, delivery } = await setUpAt(1)
  hooks.told = new Error('refused')
  await assert.rejects(delivery.stateOfCommand(2), /refused/)
  await clock.settle()
  await assert.rejects(delivery.stateOfCommand(2), /refused/)
})
