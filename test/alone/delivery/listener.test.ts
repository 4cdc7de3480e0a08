// Delivery to a listener, with a scripted route and a fake clock.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { FatalError } from '../../../src/server/base/errors.ts'
import { UnsentError } from '../../../src/server/delivery/http/no-answer.ts'
import { Place } from '../../../src/server/delivery/listener/place.ts'
import { diskFailure } from '../../../src/server/storage/damage.ts'
import { FakeClock } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { command, commands, recordLog } from './kit.ts'
import { type Answer, setUp, strictAt } from './listener-kit.ts'

test('any 2xx other than a web page acknowledges a batch, and a restart continues after it', async () => {
  for (const answer of [[200, '{"ok":true}'], [201, '<saved/>'], [202], [204]] as const) {
    const { log, route, start } = setUp()
    route.answer = () => answer
    await (await start()).close()
    log.append(command(7))
    await start()
    assert.deepEqual(route.calls, ['0: 1 2 4 5 6', '6: 7'])
  }
})

test('the other nodes are told only a place that is saved', async () => {
  const { log, clock, start } = setUp()
  const listener = await start()
  log.append(command(7))
  listener.commit(7)
  await clock.settle()
  assert.deepEqual([listener.progress.deliveredIndex, listener.progress.safeIndex], [7, 6])
  await clock.advance(1000)
  assert.equal(listener.progress.safeIndex, 7)
})

test('a failed disk under the saved place ends the node, and a full one does not', async () => {
  for (const [code, count] of [
    ['EIO', 1],
    ['ENOSPC', 0],
  ] as const) {
    const clock = new FakeClock()
    const fatal: FatalError[] = []
    const error = diskFailure('save', Object.assign(new Error(code), { code }))
    const place = { load: () => ({ index: 0 }), save: () => Promise.reject(error) }
    new Place({ place, clock, logger: recordLog([]), onFatal: (each) => fatal.push(each) }).move({ index: 1 })
    await clock.settle()
    assert.equal(fatal.length, count)
  }
})

test('every failure is retried within two seconds, however long it has lasted', async () => {
  for (const status of [301, 400, 401, 404, 409, 422, 500]) {
    const { clock, route, start } = setUp()
    route.answer = () => [status]
    const listener = await start()
    await clock.advance(60_000)
    assert.match(listener.progress.blocked ?? '', new RegExp(`answered ${status}`))
    route.answer = () => [200]
    await clock.advance(2000)
    assert.deepEqual([listener.progress.deliveredIndex, listener.progress.blocked], [6, null])
  }
})

test('Retry-After holds for up to 30 seconds', async () => {
  for (const [retryAfter, waitMs] of [
    ['7', 7000],
    ['3600', 30_000],
  ] as const) {
    const { clock, route, start } = setUp()
    route.answer = () => [503, '', retryAfter]
    await start()
    assert.deepEqual(clock.dueInMs, [waitMs])
  }
})

test('a command that fails is named, and delivery continues when it is skipped', async () => {
  const { log, clock, route, start } = setUp()
  route.answer = ({ commands }) => [commands.some(({ index }) => index === 4) ? 500 : 200]
  const listener = await start()
  await clock.advance(5000)
  assert.equal(listener.progress.stopsAt, 4)
  log.skipped.add(4)
  await clock.advance(2000)
  assert.deepEqual([route.calls.slice(-2), listener.progress.stopsAt], [['2: 5', '5: 6'], null])
})

test('after a gap, requests say missed until one is acknowledged, also across a restart', async () => {
  const { log, clock, route, start, compact } = setUp(1)
  compact(3, 2)
  route.answer = () => [500]
  await (await start()).close()
  route.answer = () => [200]
  const listener = await start()
  log.append(command(7))
  listener.commit(7)
  await clock.settle()
  assert.deepEqual(route.calls, ['missed 2: 4 5 6', 'missed 2: 4 5 6', '6: 7'])
  assert.equal(listener.progress.missedAtMs, clock.unixMs())
})

test('the warning of a gap ends when a copied database fills it, and stays if the listener has accepted it', async () => {
  for (const accepts of [false, true]) {
    const { log, clock, route, start, compact } = setUp(1)
    compact(3, 2)
    route.answer = accepts ? () => [200] : strictAt(1)
    const listener = await start()
    assert.notEqual(listener.progress.missedAtMs, null)
    route.answer = strictAt(5)
    log.append(command(7))
    listener.commit(7)
    await clock.advance(2000)
    assert.deepEqual([route.calls.at(-1), listener.progress.missedAtMs !== null], ['5: 6 7', accepts])
  }
})

for (const [name, position, commandBeforeLog, call] of [
  ['a new listener is told of the gap', 0, 2, 'missed 2: 4 5 6'],
  ['a gap without commands is not a loss', 2, 2, '2: 4 5 6'],
  ['a command whose predecessor is unknown becomes after', 0, null, 'missed 4: 5 6'],
] as const) {
  test(`${name}, without a warning`, async () => {
    const { route, start, compact } = setUp(position)
    compact(3, commandBeforeLog)
    const listener = await start()
    assert.deepEqual([route.calls, listener.progress.missedAtMs], [[call], null])
  })
}

test('a 409 moves delivery back or ahead', async () => {
  for (const [position, call] of [
    [0, '0: 1 2 4 5 6'],
    [1, '1: 2 4 5 6'],
    [5, '5: 6'],
  ] as const) {
    const { route, start } = setUp(4)
    route.answer = strictAt(position)
    await start()
    assert.deepEqual(route.calls, ['4: 5 6', call])
  }
})

test('a listener that needs commands which are gone is retried until it has the database of another instance', async () => {
  const { clock, route, start, compact } = setUp(4)
  compact(3, 2)
  route.answer = strictAt(1)
  const listener = await start()
  await clock.advance(60_000)
  assert.match(
    listener.progress.blocked ?? '',
    /is at 1, and the log no longer has .* a copy of a working instance's database/,
  )
  route.answer = strictAt(2)
  await clock.advance(2000)
  assert.deepEqual([route.calls.at(-1), listener.progress.blocked], ['2: 4 5 6', null])
})

// Seed 419452470: the node had forgotten a delivery in a crash, and a full disk then freed the log.
describe('a listener is ahead of its node, and the log drops the batch that was read', () => {
  async function dropBatch(position: number, failingMs = 0) {
    const { log, clock, route, start, compact } = setUp(1)
    route.answer = () => [500]
    const listener = await start()
    await clock.advance(failingMs)
    log.append(...commands(7, 9))
    listener.commit(9)
    compact(8, 8)
    route.answer = strictAt(position)
    route.calls.length = 0
    await clock.advance(2000)
    return { calls: route.calls, ...listener.progress }
  }

  test('it gets the rest of that batch', async () => {
    assert.deepEqual((await dropBatch(4)).calls.slice(0, 2), ['1: 2 4 5 6', '4: 5 6'])
  })

  test('beyond that batch, it is not advised to move its position back', async () => {
    assert.match((await dropBatch(7)).blocked ?? '', /is at 7, .* set its position to 8 to accept the gap/)
  })

  test('a command that it has passed is no longer named as the cause', async () => {
    assert.equal((await dropBatch(7, 10_000)).stopsAt, null)
  })
})

test('a listener that has taken a skipped command continues after that command has left the log', async () => {
  const { log, clock, route, start, compact } = setUp(5)
  log.skipped.add(6)
  log.append(entry({ term: 3, index: 7, kind: 'noop' }))
  const listener = await start()
  compact(7, null)
  route.answer = strictAt(6)
  log.append(command(8))
  listener.commit(8)
  await clock.settle()
  assert.deepEqual([route.calls, listener.progress.blocked], [['5: 8', '6: 8'], null])
})

test('a position that is not a committed command moves nothing', async () => {
  for (const [position, why] of [
    [3, /another cluster/],
    [99, /does not know yet/],
  ] as const) {
    const { clock, route, start } = setUp()
    route.answer = strictAt(position)
    const listener = await start()
    await clock.advance(10_000)
    assert.match(listener.progress.blocked ?? '', why)
    assert.equal(listener.progress.deliveredIndex, 0)
  }
})

describe('a position of another history', () => {
  const timestampOf = ({ timestampMs }: { timestampMs: number }) => new Date(timestampMs).toISOString()

  test('stays refused when the log passes it, also after a crash, until the database is replaced', async () => {
    const { log, clock, route, start } = setUp(4)
    log.confirmed = Promise.resolve(6)
    route.answer = strictAt(8)
    await start()
    log.append(...commands(7, 9))
    log.confirmed = Promise.resolve(9)
    const listener = await start()
    await clock.advance(10_000)
    assert.match(listener.blocked ?? '', /is at 8\..* database is from another history.* a working instance's database/)
    assert.deepEqual([listener.progress.deliveredIndex, listener.acknowledgedIndex], [4, 0])
    route.answer = strictAt(8, timestampOf(log.entries[7]))
    await clock.advance(2000)
    assert.deepEqual([listener.blocked, listener.acknowledgedIndex], [null, 9])
  })

  test('is refused although the log passes it while the majority is being asked', async () => {
    const { log, clock, route, start } = setUp(4)
    log.confirmed = new Promise((resolve) => clock.after(5000, () => resolve(6)))
    route.answer = strictAt(8)
    const listener = await start()
    log.append(...commands(7, 9))
    listener.commit(9)
    await clock.advance(10_000)
    assert.match(listener.blocked ?? '', /another cluster/)
  })

  test('is recognised by its timestamp, and blames no command', async () => {
    const { clock, route, start } = setUp(1)
    route.answer = () => [500]
    const listener = await start()
    await clock.advance(10_000)
    route.answer = strictAt(5, '2001-01-01T00:00:00.000Z')
    await clock.advance(2000)
    assert.match(listener.blocked ?? '', /positionTimestamp is 2001-01-01T00:00:00.000Z, but that entry has/)
    assert.deepEqual([listener.progress.deliveredIndex, listener.stopsAt], [1, null])
  })

  test('may be too large for the file', async () => {
    const { log, route, disk, start } = setUp()
    log.confirmed = Promise.resolve(6)
    route.answer = strictAt(Number.MAX_SAFE_INTEGER)
    assert.match((await start()).blocked ?? '', /another cluster/)
    assert.equal(disk.saved.foreign, 2 ** 48 - 1)
  })

  test('is not suspected when only this node is behind', async () => {
    const { log, clock, route, start } = setUp(4)
    log.confirmed = Promise.resolve(8)
    route.answer = strictAt(8)
    const listener = await start()
    log.append(...commands(7, 9))
    listener.commit(9)
    await clock.advance(2000)
    assert.deepEqual([route.calls.at(-1), listener.blocked], ['8: 9', null])
  })
})

test('nothing counts as acknowledged during an open gap, until a 2xx or a 409 that goes past the gap', async () => {
  for (const answer of [(): Answer => [204], strictAt(6)]) {
    const { clock, route, start, compact } = setUp(1)
    compact(3, 2)
    route.answer = () => [500]
    const listener = await start()
    assert.equal(listener.acknowledgedIndex, 0)
    route.answer = answer
    await clock.advance(2000)
    assert.equal(listener.acknowledgedIndex, 6)
  }
})

test('a connection that takes long and then fails blames no command, and is not an answer', async () => {
  const { clock, route, start } = setUp(5)
  route.isConnecting = true
  route.answer = () => new Promise((resolve) => clock.after(6000, () => resolve(new UnsentError('no route'))))
  const listener = await start()
  await clock.advance(60_000)
  assert.deepEqual([listener.blocked, listener.stopsAt, listener.progress.lastAnswer], ['no route', null, null])
  assert.equal(await Promise.race([listener.stateOfCommand(6), clock.advance(10_000)]), 'waiting')
})

test('the state of a command follows the answer to the request in progress, and is unknown without one', async () => {
  for (const [answer, wanted] of [
    [[204], 'applied'],
    [[409, '{"position":6}'], 'applied'],
    [[500], 'waiting'],
    [[504], 'unknown'],
    [new Error('reset'), 'unknown'],
  ] as const) {
    const { clock, route, start } = setUp(4)
    route.answer = () => new Promise((resolve) => clock.after(100, () => resolve(answer)))
    const state = (await start()).stateOfCommand(5).catch(() => 'unknown')
    await clock.advance(100)
    assert.equal(await state, wanted)
  }
})

test('a command without an answer is still unknown after a restart', async () => {
  const { route, start } = setUp(4)
  route.answer = () => new Error('reset')
  await (await start()).close()
  route.answer = () => [500]
  await assert.rejects((await start()).stateOfCommand(5), /may have taken/)
})

test('the advice to accept a gap keeps every command that is still in the log', async () => {
  const { clock, route, start, compact } = setUp(5)
  compact(3, null)
  route.answer = strictAt(2)
  assert.match(
    (await start()).blocked ?? '',
    /may no longer have all .* set its position to 4 to accept.* apply command 4 yourself/,
  )
  route.answer = strictAt(4)
  await clock.advance(2000)
  assert.equal(route.calls.at(-1), '4: 5 6')
})

test('neither a missing timestamp nor a redelivery ends the refusal of a position, and the status says what does', async () => {
  const { clock, route, start } = setUp(5)
  route.answer = strictAt(2, '2001-01-01T00:00:00.000Z')
  const listener = await start()
  route.answer = strictAt(2)
  await clock.advance(2000)
  await assert.rejects(listener.redeliver(2, 5000), /was refused at that position/)
  route.answer = strictAt(2, /set its positionTimestamp to (\S+Z)/.exec(listener.blocked ?? '')?.[1])
  await clock.advance(2000)
  assert.equal(route.calls.at(-1), '2: 4 5 6')
})

// Seed 993: the only earlier command was from before the store counted commands.
test('a crash that sets delivery back to position 0 says missed only on a shortened log', async () => {
  for (const isShortened of [true, false]) {
    const { log, route, start, compact } = setUp(6)
    log.savedCommitIndex = 3
    if (isShortened) compact(3, 0)
    await start()
    assert.deepEqual(route.calls, [isShortened ? 'missed 0: 4 5 6' : '2: 4 5 6'])
  }
})

test('a node that loses every race for a shared database does not add up its dumps to a warning', async () => {
  const { log, route, clock, start } = setUp(6)
  const listener = await start()
  for (const index of [7, 8, 9]) {
    // A dump is loaded, and another node refills the database before this node's second request arrives.
    const positions = [2, index]
    route.answer = () => [409, JSON.stringify({ position: positions.shift() })]
    log.append(command(index))
    listener.commit(index)
    await clock.settle()
    assert.deepEqual([listener.blocked, listener.acknowledgedIndex], [null, index])
  }
})
