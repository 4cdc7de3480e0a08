// An operator sets a listener back.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setUp, strictAt } from './listener-kit.ts'

test('a redelivery is saved before its first request, and leaves out skipped commands', async () => {
  const { log, route, disk, start } = setUp(6)
  log.skipped.add(4)
  route.answer = () => [disk.saved.position === 1 ? 204 : 500]
  assert.deepEqual(await (await start()).redeliver(1, 5000), { outcome: 'taken' })
  assert.deepEqual(route.calls, ['1: 2 5 6'])
})

test('a failing redelivery continues after a crash, and its commands still count as applied', async () => {
  const { route, start } = setUp(6)
  route.answer = () => [500, 'no']
  const first = await (await start()).redeliver(0, 5000)
  assert.deepEqual(first, { outcome: 'failing', reason: 'The application answered 500 "no"' })
  const listener = await start()
  assert.deepEqual(route.calls, ['0: 1 2 4 5 6', '0: 1 2 4 5 6'])
  assert.deepEqual([await listener.stateOfCommand(6), listener.acknowledgedIndex], ['applied', 0])
})

test('a listener with a position overrules a redelivery', async () => {
  const { route, start } = setUp(6)
  route.answer = strictAt(6)
  const listener = await start()
  assert.deepEqual(await listener.redeliver(2, 5000), { outcome: 'overruled', position: 6 })
  assert.deepEqual(await listener.redeliver(6, 5000), { outcome: 'nothing-to-deliver' })
})

test('the answer to a request in progress does not undo a redelivery, and one that waits too long is dropped', async () => {
  const { clock, route, start } = setUp(4)
  route.answer = () => new Promise((resolve) => clock.after(1000, () => resolve([204])))
  const listener = await start()
  const dropped = assert.rejects(listener.redeliver(0, 100), /earlier request is still in progress/)
  await assert.rejects(listener.redeliver(1, 100), /another redelivery/)
  await clock.advance(100)
  await dropped
  const outcome = listener.redeliver(2, 5000)
  await clock.advance(3000)
  assert.deepEqual([await outcome, route.calls], [{ outcome: 'taken' }, ['4: 5 6', '2: 4 5 6']])
})

test('a wrong position is refused with the oldest choice, and that choice works', async () => {
  for (const [commandBeforeLog, oldest] of [
    [2, 2],
    [null, 4],
  ] as const) {
    const { route, start, compact } = setUp(6)
    compact(3, commandBeforeLog)
    const listener = await start()
    for (const after of [0, 1, 3, 7, Number.MAX_SAFE_INTEGER])
      await assert.rejects(listener.redeliver(after, 5000), new RegExp(`oldest choice is ${oldest}\\. .* through 6`))
    assert.deepEqual(route.calls, [])
    assert.deepEqual(await listener.redeliver(oldest, 5000), { outcome: 'taken' })
  }
})

test('a redelivery that cannot be saved changes nothing', async () => {
  const { clock, route, disk, start } = setUp(6)
  const listener = await start()
  disk.isFull = true
  await assert.rejects(listener.redeliver(0, 5000), /Free some space/)
  await clock.advance(5000)
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [[], 6])
})

test('a listener that returns to 0 on a shortened log is told that it may have missed commands', async () => {
  for (const isRedelivered of [true, false]) {
    const { route, start, compact } = setUp(isRedelivered ? 6 : 5)
    compact(3, 0)
    route.answer = ({ after }) => (after === 0 ? [204] : [409, '{"position":0}'])
    const listener = await start()
    if (isRedelivered) await listener.redeliver(0, 5000)
    assert.equal(route.calls.at(-1), 'missed 0: 4 5 6')
  }
})

// Seed 516353064: a nearly full disk compacted the log, and the operator heard that there was nothing to deliver.
test('a redelivery fails when its commands leave the log while the new position is saved', async () => {
  const { disk, start, compact } = setUp(6)
  const listener = await start()
  Object.defineProperty(disk, 'isFull', { get: () => void compact(6, 6) })
  const reason = 'The listener misses the commands after 2 through 6, which have left the log'
  assert.deepEqual(await listener.redeliver(2, 5000), { outcome: 'failing', reason })
})

// Seed 596701168: the operator asked for all commands, and heard that there was nothing to deliver.
test('a redelivery of all commands fails when they leave the log while the new position is saved', async () => {
  const { disk, start, compact } = setUp(6)
  const listener = await start()
  Object.defineProperty(disk, 'isFull', { get: () => void compact(6, 6) })
  const reason = 'The listener misses the commands after 0 through 6, which have left the log'
  assert.deepEqual(await listener.redeliver(0, 5000), { outcome: 'failing', reason })
})

// Seed 960812720: the operator heard that there was nothing to deliver.
test('a redelivery is refused when its commands have left the log, also if the store has no record of them', async () => {
  const { route, disk, start, compact } = setUp(6)
  const listener = await start()
  compact(6, 0)
  for (const after of [0, 6])
    await assert.rejects(listener.redeliver(after, 5000), /the log no longer has any command that the listener has got/)
  assert.deepEqual([route.calls, disk.saved.position], [[], 6])
})
