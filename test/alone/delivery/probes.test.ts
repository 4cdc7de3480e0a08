// When a listener is probed, and what follows from its answer. The route is scripted, and the clock is fake.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ListenerRequest } from '../../../src/server/delivery/listener/parts.ts'
import { someUnixMs } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { command, FakeGate } from './kit.ts'
import { type Answer, setUp, strictAt } from './listener-kit.ts'

const timestamp = new Date(someUnixMs).toISOString()

/** The node has delivered the commands through 6 before its start, and the database is at `position`. */
async function withDatabase({ position = 6, hasHealth = false } = {}) {
  const kit = setUp(6)
  const database = { position, timestamp }
  kit.route.answer = (request) => {
    const answer = strictAt(database.position, database.timestamp)(request)
    if (answer[0] === 204) database.position = request.commands.at(-1).index
    return answer
  }
  const gate = new FakeGate()
  gate.become('healthy')
  const listener = await kit.start({ probes: true, gate: hasHealth ? gate : null })
  async function commit(index: number) {
    kit.log.append(command(index))
    listener.commit(index)
    await kit.clock.settle()
  }
  return { ...kit, database, gate, listener, commit }
}

/** Returns a route that answers only when the test calls `release`. */
function held(answer: (request: ListenerRequest) => Answer) {
  const open: (() => void)[] = []
  return {
    answer: (request: ListenerRequest) => new Promise<Answer>((resolve) => open.push(() => resolve(answer(request)))),
    release: () => open.shift()?.(),
  }
}

test('a listener that has shown no knowledge of probes is not probed', async () => {
  const { route, clock, start } = setUp(6)
  const gate = new FakeGate()
  const listener = await start({ gate })
  gate.become('healthy')
  listener.probeSoon()
  await clock.advance(10_000)
  assert.deepEqual([route.calls, listener.acknowledgedIndex, 'confirmedMs' in listener.progress], [[], 6, false])
})

test('without a health check, an idle listener gets one probe at the start, and none after a command', async () => {
  const { route, clock, listener, commit } = await withDatabase()
  await commit(7)
  await clock.advance(600_000)
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [['probe', '6: 7'], 7])
})

test('barriers wait for the first probe, which refills a database that was set back', async () => {
  const { route, clock, start } = setUp(6)
  const { answer, release } = held(strictAt(4))
  route.answer = answer
  const listener = await start({ probes: true })
  assert.deepEqual([listener.acknowledgedIndex, listener.progress.confirmedMs], [0, null])
  release()
  await clock.settle()
  assert.equal(listener.acknowledgedIndex, 4)
  release()
  await clock.settle()
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [['probe', '4: 5 6'], 6])
})

test('with a health check, each loaded dump is refilled within a second, without a warning', async () => {
  const { clock, database, listener } = await withDatabase({ hasHealth: true })
  for (const position of [2, 4, 0]) {
    database.position = position
    await clock.advance(1000)
    assert.deepEqual([database.position, listener.blocked], [6, null])
  }
})

test('entries that are not commands cause no further probes', async () => {
  const { log, route, clock, listener } = await withDatabase({ hasHealth: true })
  for (let index = 7; index < 47; index++) {
    log.append(entry({ term: 3, index, kind: 'noop' }))
    listener.commit(index)
    await clock.advance(100)
  }
  assert.deepEqual(route.calls, Array(5).fill('probe'))
})

test('a probe is sent although every turn of the event loop commits another entry', async () => {
  const { log, route, clock, start } = setUp(6)
  log.append(entry({ term: 3, index: 7, kind: 'noop' }))
  const gate = new FakeGate()
  const listener = await start({ probes: true, gate })
  for (let index = 8; index < 12; index++) {
    log.append(entry({ term: 3, index, kind: 'noop' }))
    listener.commit(index)
    if (index === 8) gate.become('healthy')
    clock.turn()
    await clock.microtasks()
  }
  assert.deepEqual(route.calls, ['probe'])
})

test('barriers cause at most one probe a second, and do not wait for it', async () => {
  const { route, clock, listener } = await withDatabase()
  for (let count = 0; count < 30; count++) {
    listener.probeSoon()
    assert.equal(listener.acknowledgedIndex, 6)
    await clock.advance(100)
  }
  await clock.advance(60_000)
  assert.equal(route.calls.length, 4)
})

test('an answer to a request from before the health check passed again confirms nothing', async () => {
  const { route, clock, gate, listener } = await withDatabase({ hasHealth: true })
  const { answer, release } = held(strictAt(6))
  route.answer = answer
  await clock.advance(1000)
  gate.become('unhealthy', 'down')
  gate.become('healthy')
  release()
  await clock.settle()
  assert.equal(listener.acknowledgedIndex, 0)
  release()
  await clock.settle()
  assert.equal(listener.acknowledgedIndex, 6)
})

test('no probe is sent while a batch is in progress or keeps failing', async () => {
  const { route, clock, listener, commit } = await withDatabase({ hasHealth: true })
  const { answer, release } = held(() => [500])
  route.answer = answer
  await commit(7)
  for (let count = 0; count < 3; count++) {
    listener.probeSoon()
    await clock.advance(4000)
    release()
  }
  assert.deepEqual(route.calls, ['probe', '6: 7', '6: 7', '6: 7'])
})

test('a cache acknowledges a gap by its answer to a probe', async () => {
  const { route, compact, start } = setUp(2)
  compact(6, 6)
  const listener = await start({ probes: true })
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [['missed probe'], 6])
  assert.notEqual(listener.progress.missedAtMs, null)
})

test('an empty database that may lack commands passes barriers, and is still told with the next batch', async () => {
  const { log, route, clock, compact, start } = setUp(0)
  compact(6, 0)
  route.answer = strictAt(0)
  const listener = await start({ probes: true })
  await clock.advance(10_000)
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [['missed probe'], 6])
  log.append(command(7))
  listener.commit(7)
  await clock.settle()
  assert.deepEqual([route.calls.slice(1), listener.acknowledgedIndex], [['missed 0: 7'], 7])
})

test('a copied database ends a gap and its warning, although its command has left the log', async () => {
  const { route, clock, compact, start } = setUp(2)
  compact(6, 6)
  route.answer = strictAt(2, timestamp)
  const listener = await start({ probes: true })
  assert.match(listener.blocked ?? '', /no longer has the commands/)
  assert.equal(listener.acknowledgedIndex, 0)
  route.answer = strictAt(6, timestamp)
  await clock.advance(2000)
  assert.deepEqual([listener.acknowledgedIndex, listener.blocked, listener.progress.missedAtMs], [6, null, null])
})

test('a database from another history gets no commands, even if it has the expected index', async () => {
  const { route, clock, database, listener, commit } = await withDatabase({ hasHealth: true })
  database.timestamp = '2020-01-01T00:00:00.000Z'
  await clock.advance(1000)
  await commit(7)
  await clock.advance(10_000)
  assert.deepEqual([new Set(route.calls), listener.acknowledgedIndex], [new Set(['probe']), 0])
  assert.match(listener.blocked ?? '', /positionTimestamp/)
  database.timestamp = timestamp
  await clock.advance(2000)
  assert.deepEqual([database.position, listener.acknowledgedIndex, listener.blocked], [7, 7, null])
})

test('a failed probe is repeated after two seconds, and commands do not wait for that', async () => {
  const { log, route, clock, start } = setUp(6)
  route.answer = ({ commands }) => (commands.length === 0 ? [503] : [204])
  const listener = await start({ probes: true })
  await clock.advance(3999)
  assert.deepEqual([route.calls, listener.acknowledgedIndex], [['probe', 'probe'], 0])
  assert.match(listener.blocked ?? '', /answered 503/)
  log.append(command(7))
  listener.commit(7)
  await clock.settle()
  assert.deepEqual([listener.acknowledgedIndex, listener.blocked, listener.progress.probeFailure], [7, null, undefined])
})

test('a listener that refuses probes holds back no barrier, and its position stays unconfirmed', async () => {
  for (const status of [400, 422]) {
    const { route, clock, start } = setUp(6)
    route.answer = () => [status]
    const listener = await start({ probes: true })
    assert.deepEqual([listener.acknowledgedIndex, listener.blocked, listener.progress.confirmedMs], [6, null, null])
    assert.match(listener.progress.probeFailure ?? '', /set APP_WEBHOOK_PROBE=false/)
    route.answer = strictAt(6)
    await clock.advance(2000)
    assert.deepEqual([listener.progress.probeFailure, listener.progress.confirmedMs], [undefined, 2000])
  }
})

test('a listener that echoes the position of a probe is refused, and its report still fits the wire', async () => {
  const { route, log, start } = setUp(6)
  log.confirmed = Promise.resolve(6)
  route.answer = ({ after }) => [409, JSON.stringify({ position: after })]
  const listener = await start({ probes: true })
  assert.deepEqual([listener.acknowledgedIndex, listener.progress.ownPosition], [0, 2 ** 48 - 1])
})

test('once a batch has confirmed the position, an earlier failed probe no longer delays the probe of a barrier', async () => {
  const { log, route, clock, start } = setUp(6)
  route.answer = () => [503]
  const listener = await start({ probes: true })
  route.answer = () => [204]
  log.append(command(7))
  listener.commit(7)
  await clock.settle()
  listener.probeSoon()
  await clock.advance(1000)
  assert.deepEqual(route.calls, ['probe', '6: 7', 'probe'])
})
