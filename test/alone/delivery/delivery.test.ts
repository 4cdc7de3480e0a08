// The order of delivery, its retries, and how delivery continues when the application is at another position.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HookFailure } from '../../../src/server/delivery/hooks.ts'
import { FakeLog, jsonEntry } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import {
  command,
  commands,
  down,
  failure,
  MemoryCursor,
  type Reply,
  ScriptedHooks,
  setUp,
  setUpAt,
  take,
} from './kit.ts'

test('commands are delivered in order, and other entries only move the applied index', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(
    entry({ term: 3, index: 1, kind: 'noop' }),
    command(2),
    entry({ term: 3, index: 3, kind: 'store' }),
    command(4),
    entry({ term: 3, index: 5, kind: 'noop' }),
    entry({ term: 3, index: 6, kind: 'store' }),
  )
  start()
  for (const index of [2, 5, 6]) {
    delivery.commit(index)
    await clock.settle()
  }
  assert.deepEqual(hooks.calls, ['position', '0: 2', '2: 4'])
  assert.deepEqual(events, ['2 [2] ["r2"]', '5 [4] ["r4"]', '6 [] []'])
  assert.equal(delivery.appliedIndex, 6)
  assert.equal(delivery.blocked, null)
})

test('delivery reads and sends one batch at a time, however many commands are committed', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp({ maxBatchCommands: 10 })
  hooks.holds = true
  log.append(...commands(1, 1000))
  start()
  await clock.settle()
  for (let index = 1; index <= 1000; index++) delivery.commit(index)
  for (let i = 0; i < 20; i++) await clock.settle()
  assert.equal(log.reads.length, 1)
  while (delivery.appliedIndex < 1000) {
    hooks.release()
    await clock.settle()
    assert.equal(hooks.mostInFlight, 1)
    assert.ok(log.reads.every(({ from, through }) => through - from < 10))
    assert.ok((log.reads.at(-1)?.from ?? 0) <= delivery.appliedIndex + 1)
  }
  const delivered = events.flatMap((event) => /\[(.*?)\]/.exec(event)?.[1]?.split(' ').map(Number) ?? [])
  assert.deepEqual(
    delivered,
    Array.from({ length: 1000 }, (_, i) => i + 1),
  )
})

for (const asynchronous of [false, true]) {
  test(`batches from a log that is read ${asynchronous ? 'from disk' : 'from memory'} are bounded by commands and by bytes`, async () => {
    const { hooks, log, clock, delivery, start } = setUp({ maxBatchCommands: 3, maxBatchBytes: 100 })
    log.asynchronous = asynchronous
    log.append(...commands(1, 4), jsonEntry(5, 'x'.repeat(90)), jsonEntry(6, 'x'.repeat(300)), command(7))
    start()
    delivery.commit(7)
    await clock.settle()
    assert.deepEqual(hooks.calls, ['position', '0: 1 2 3', '3: 4 5', '5: 6', '6: 7'])
    assert.ok(log.reads.every(({ maxBytes }) => maxBytes === 100))
  })
}

test('a request has at most 32 MiB, where the helpers for applications stop, whatever APPLY_BATCH_BYTES says', async () => {
  const MiB = 1024 * 1024
  const { hooks, log, clock, delivery, start } = setUp({ maxBatchBytes: 64 * MiB })
  const large = Buffer.alloc(12 * MiB, 'x')
  // Opaque bytes grow by a third in the request.
  log.append(
    entry({ term: 3, index: 1, payload: large }),
    entry({ term: 3, index: 2, payload: large }),
    entry({ term: 3, index: 3, kind: 'bytes', payload: large }),
    entry({ term: 3, index: 4, kind: 'bytes', payload: large }),
  )
  start()
  delivery.commit(4)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '0: 1 2', '2: 3', '3: 4'])
})

test('a long run of store entries does not block the event loop', async () => {
  const { log, clock, delivery, start } = setUp({ maxBatchCommands: 10 })
  log.append(...Array.from({ length: 100 }, (_, i) => entry({ term: 3, index: i + 1, kind: 'store' })))
  start()
  delivery.commit(100)
  const seen = new Set<number>()
  for (let turn = 0; turn < 20; turn++) {
    await clock.microtasks()
    seen.add(delivery.appliedIndex)
    clock.turn()
  }
  assert.deepEqual([...seen], [10, 20, 30, 40, 50, 60, 70, 80, 90, 100])
})

// Retries

for (const [name, random, waits] of [
  ['doubles from 100 ms to 30 s', () => 1, [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000]],
  ['has full jitter', () => 0.25, [25, 50, 100]],
] as const) {
  test(`a failed command is sent again, and the backoff ${name}`, async () => {
    const { hooks, log, clock, delivery, start } = setUp({ random })
    log.append(command(1))
    hooks.script.push(...waits.map(() => down))
    start()
    delivery.commit(1)
    for (const waitMs of waits) {
      await clock.settle()
      assert.deepEqual(hooks.takeCalls(), ['position', '0: 1'])
      // Commands that are committed meanwhile do not change the batch.
      log.append(command(log.entries.length + 1))
      delivery.commit(log.entries.length)
      assert.match(delivery.blocked ?? '', /down/)
      await clock.advance(waitMs - 1)
      assert.deepEqual(hooks.takeCalls(), waitMs > 1000 ? ['position'] : [])
      await clock.advance(1)
    }
    assert.deepEqual(hooks.takeCalls().slice(0, 2), ['position', '0: 1'])
    assert.equal(delivery.appliedIndex, log.entries.length)
    assert.equal(delivery.blocked, null)
  })
}

test('the backoff starts over after a success, and each obstacle is logged once', async () => {
  const { hooks, log, clock, alarms, delivery, start } = setUp()
  log.append(...commands(1, 2))
  hooks.script.push(down, down, take, down)
  start()
  delivery.commit(1)
  await clock.advance(300)
  assert.equal(delivery.appliedIndex, 1)
  delivery.commit(2)
  await clock.settle()
  assert.deepEqual(clock.dueInMs, [100, 1000])
  await clock.advance(100)
  assert.deepEqual(alarms, ['unavailable: down', 'resumed', 'unavailable: down', 'resumed'])
})

for (const kind of ['unavailable', 'malformed', 'misconfigured'] as const) {
  test(`delivery sends the same batch again after the delay that a failure (${kind}) asks for`, async () => {
    const { hooks, log, clock, alarms, delivery, start } = setUp()
    log.append(...commands(1, 2))
    hooks.script.push(failure(kind, 'not now', 7000))
    start()
    delivery.commit(2)
    await clock.advance(6999)
    assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2', 'position'])
    assert.equal(delivery.blocked, 'not now')
    await clock.advance(1)
    assert.deepEqual(hooks.takeCalls(), ['position', '0: 1 2'])
    assert.equal(delivery.appliedIndex, 2)
    assert.deepEqual(alarms, [`${kind}: not now`, 'resumed'])
  })
}

test('an application that does not report its position is asked again, and gets no command until it answers', async () => {
  const { hooks, log, clock, alarms, delivery, start } = setUp()
  log.append(command(1))
  hooks.told = new Error('refused')
  start()
  delivery.commit(1)
  await clock.advance(1000)
  assert.deepEqual(hooks.takeCalls(), ['position'])
  assert.match(delivery.blocked ?? '', /Cannot learn the position of the application: refused/)
  hooks.told = 0
  await clock.advance(30_000)
  assert.equal(delivery.appliedIndex, 1)
  assert.equal(alarms.length, 2)
})

test('an application that starts after a long time gets its commands within a second', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  const cause = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })
  hooks.told = new Error('GET /position got no answer', { cause })
  log.append(command(1))
  start()
  delivery.commit(1)
  await clock.advance(600_000)
  hooks.told = 0
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 1)
})

test('an obstacle ends when the application answers again, even if there is nothing to deliver', async () => {
  const { hooks, clock, delivery, start } = setUp()
  hooks.told = new Error('refused')
  start()
  await clock.settle()
  assert.notEqual(delivery.blocked, null)
  hooks.told = 0
  await clock.advance(100)
  assert.equal(delivery.blocked, null)
})

const failing =
  (kind: HookFailure['kind'], index: number): Reply =>
  (after, batch) =>
    batch.some((each) => each.index === index) ? failure(kind, 'answered 500') : take(after, batch)

for (const kind of ['unavailable', 'malformed'] as const) {
  test(`a batch that keeps failing (${kind}) is delivered one command at a time, and the failing command is named`, async () => {
    const { hooks, log, clock, delivery, start } = setUp()
    log.append(...commands(1, 5))
    hooks.script.push(...Array(7).fill(failing(kind, 3)))
    start()
    delivery.commit(5)
    await clock.advance(300)
    assert.equal(delivery.blocked, 'answered 500')
    log.append(command(6))
    delivery.commit(6)
    await clock.advance(400)
    assert.deepEqual(
      hooks.takeCalls().filter((call) => call !== 'position'),
      ['0: 1 2 3 4 5', '0: 1 2 3 4 5', '0: 1 2 3 4 5', '0: 1', '1: 2', '2: 3'],
    )
    assert.deepEqual([delivery.stopsAt, delivery.blocked], [3, 'answered 500'])
    assert.equal(delivery.rejected, null)
    await clock.advance(300)
    assert.deepEqual(hooks.takeCalls(), ['position', '2: 3', 'position', '2: 3', '3: 4', '4: 5', '5: 6'])
    assert.equal(delivery.blocked, null)
  })
}

test('a command that makes an application in memory restart empty is named, and the commands before it take effect', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  const crash: Reply = (after, batch) => {
    if (!batch.some(({ index }) => index === 4)) return take(after, batch)
    hooks.moveTo(0)
    return down
  }
  log.append(...commands(1, 6))
  hooks.script.push(...Array(100).fill(crash))
  start()
  delivery.commit(6)
  await clock.advance(1000)
  assert.deepEqual([delivery.stopsAt, delivery.blocked], [4, 'down'])
  log.skipped.add(4)
  await clock.advance(10_000)
  assert.equal(delivery.appliedIndex, 6)
  assert.equal(delivery.blocked, null)
})

test('batches get smaller before the application reaches its limits for time and size, and grow again', async () => {
  const { hooks, log, clock, delivery, start } = setUp({ maxBatchCommands: 100 })
  const limit = 50
  const reply: Reply = (after, batch) => {
    const load = Math.min(batch.length / limit, 1)
    return { ...(load === 1 ? failure('malformed', 'too long') : take(after, batch)), load }
  }
  hooks.script.push(...Array(40).fill(reply))
  log.append(...commands(1, 2000))
  start()
  delivery.commit(1000)
  await clock.advance(1000)
  const sizes = () =>
    hooks.takeCalls().flatMap((call) => (call === 'position' ? [] : [call.split(': ')[1]?.split(' ').length ?? 0]))
  const all = sizes()
  assert.equal(delivery.appliedIndex, 1000)
  assert.deepEqual(all.slice(0, 3), [100, 50, 25])
  assert.ok(all.slice(2).every((size) => size <= limit / 2))
  hooks.script.length = 0
  delivery.commit(2000)
  await clock.advance(1000)
  assert.equal(Math.max(...sizes()), 100)
})

// Positions

test('delivery begins after the position of the application', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 5))
  hooks.told = 3
  start()
  delivery.commit(5)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['position', '3: 4 5'])
  assert.deepEqual(events, ['3 [] null', '5 [4 5] ["r4","r5"]'])
})

test('commands whose acknowledgement was lost are not delivered again', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  log.append(...commands(1, 5))
  hooks.script.push(() => {
    hooks.told = 3
    return down
  })
  start()
  delivery.commit(5)
  await clock.advance(100)
  assert.deepEqual(hooks.calls, ['position', '0: 1 2 3 4 5', 'position', '3: 4 5'])
  assert.deepEqual(events, ['3 [1 2 3] null', '5 [4 5] ["r4","r5"]'])
  assert.equal(delivery.blocked, null)
})

test('an application that lost its state is refilled within a second, even if no command is proposed', async () => {
  const { hooks, clock, events, refills } = await setUpAt(3)
  hooks.moveTo(0)
  await clock.advance(1000)
  assert.deepEqual(hooks.calls, ['position', '0: 1 2 3'])
  assert.deepEqual(events, ['rewound 0', '3 [1 2 3] ["r1","r2","r3"]'])
  assert.deepEqual(refills, [3])
})

test('delivery reports within a second that an idle application does not answer', async () => {
  const { hooks, clock, delivery } = await setUpAt(3)
  hooks.told = new Error('refused')
  await clock.advance(1000)
  assert.match(delivery.blocked ?? '', /refused/)
})

test('an application that answers with another position immediately gets the commands after that position', async () => {
  const { hooks, log, clock, events, delivery } = await setUpAt(3)
  hooks.script.push({ type: 'elsewhere', position: 1 })
  log.append(command(4))
  delivery.commit(4)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['3: 4', '1: 2 3 4'])
  assert.deepEqual(events, ['rewound 1', '4 [2 3 4] ["r2","r3","r4"]'])
})

test('an application whose position is before store entries has not lost its state', async () => {
  const { hooks, log, clock, events, delivery } = await setUpAt(1)
  log.append(entry({ term: 3, index: 2, kind: 'store' }), command(3))
  delivery.commit(2)
  await clock.settle()
  hooks.script.push(down)
  delivery.commit(3)
  await clock.advance(100)
  assert.deepEqual(hooks.calls, ['1: 3', 'position', '1: 3'])
  assert.deepEqual(events, ['2 [] []', '3 [3] ["r3"]'])
})

test('an application that keeps answering 409 with other positions does not cause a tight loop of requests', async () => {
  const { hooks, log, clock, alarms, delivery } = await setUpAt(3)
  log.append(command(4))
  hooks.script.push(...[1, 2, 1, 2, 1, 2].map((position) => ({ type: 'elsewhere', position }) as const))
  delivery.commit(4)
  await clock.settle()
  assert.equal(hooks.takeCalls().filter((call) => call !== 'position').length, 2)
  assert.match(alarms[0] ?? '', /^malformed: .* 2 times in a row with another position/)
  await clock.advance(10_000)
  assert.equal(delivery.appliedIndex, 4)
})

test('an application ahead of the commit index gets no command until the commit index has passed its position', async () => {
  const { hooks, log, clock, alarms, delivery, start } = setUp()
  log.append(...commands(1, 6))
  hooks.told = 4
  let answer = (_index: number) => {}
  log.confirmed = new Promise((resolve) => {
    answer = resolve
  })
  start()
  delivery.commit(2)
  await clock.settle()
  assert.match(delivery.blocked ?? '', /is at 4, and .* delivery waits until a majority of the members answers$/)
  assert.doesNotMatch(delivery.blocked ?? '', /reset|another cluster/i)
  assert.equal(delivery.appliedIndex, 0)
  delivery.commit(3)
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position'])
  answer(5)
  delivery.commit(6)
  await clock.settle()
  assert.deepEqual(hooks.takeCalls(), ['position', '4: 5 6'])
  assert.equal(delivery.blocked, null)
  assert.deepEqual(alarms.length, 2)
})

test('an application with the state of another cluster gets no command until its state is reset, and then within a second', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  log.append(...commands(1, 9))
  log.confirmed = Promise.resolve(2)
  hooks.told = 4
  start()
  delivery.commit(2)
  await clock.advance(60_000)
  assert.match(delivery.blocked ?? '', /was at 4 before this cluster .* start it with an empty one/)
  // The log passes the position, but the application still lacks the commands before it.
  delivery.commit(9)
  await clock.advance(60_000)
  assert.deepEqual(hooks.takeCalls(), ['position'])
  assert.equal(delivery.appliedIndex, 0)
  hooks.told = 0
  await clock.advance(1000)
  assert.equal(delivery.appliedIndex, 9)
  assert.equal(delivery.blocked, null)
})

test('an application that was emptied may reach the position that it had in another cluster', async () => {
  const { hooks, log, clock, delivery, start } = setUp()
  log.append(...commands(1, 5))
  log.confirmed = Promise.resolve(2)
  hooks.told = 4
  start()
  delivery.commit(2)
  await clock.advance(1000)
  assert.match(delivery.blocked ?? '', /another cluster/)
  hooks.told = 0
  await clock.advance(1000)
  delivery.commit(4)
  await clock.advance(2000)
  assert.equal(delivery.blocked, null)
  delivery.commit(5)
  await clock.settle()
  assert.equal(delivery.appliedIndex, 5)
})

// The log

test('delivery reads the log again after a failed read', async () => {
  const log = new FakeLog()
  const { read } = log
  let failures = 1
  const failingLog = Object.assign(log, {
    read: async (from: number, through: number, maxBytes: number) => {
      if (failures-- > 0) throw new Error('EIO')
      return read(from, through, maxBytes)
    },
  })
  const { clock, delivery, start } = setUp({ log: failingLog })
  log.append(command(1))
  start()
  delivery.commit(1)
  await clock.settle()
  assert.equal(delivery.blocked, 'Cannot read the log from 1 on: EIO')
  await clock.advance(100)
  assert.equal(delivery.appliedIndex, 1)
})

// Closing

test('closing waits for the answer to the batch in flight, counts that answer, and saves the position', async () => {
  const highest = new MemoryCursor()
  const hooks = new ScriptedHooks()
  hooks.holds = true
  const { log, clock, delivery, start } = setUp({ hooks, highest, maxBatchCommands: 1 })
  log.append(...commands(1, 2))
  start()
  delivery.commit(2)
  await clock.settle()
  const closed = delivery.close()
  assert.equal(delivery.close(), closed)
  await clock.settle()
  hooks.release()
  await closed
  assert.equal(delivery.appliedIndex, 1)
  assert.equal(highest.saved, 1)
  await clock.advance(60_000)
  assert.deepEqual(hooks.calls, ['position', '0: 1'])
  assert.deepEqual(clock.dueInMs, [])
})

test('closing waits for at most 2 seconds, and a later answer does not count', async () => {
  const { hooks, log, clock, events, delivery, start } = setUp()
  hooks.holds = true
  log.append(command(1))
  start()
  delivery.commit(1)
  await clock.settle()
  const closed = delivery.close()
  await clock.advance(2000)
  await closed
  hooks.release()
  await clock.settle()
  assert.deepEqual(events, [])
  assert.equal(delivery.appliedIndex, 0)
})

for (const [name, prepare] of [
  ['before the start', () => {}],
  ['when idle', () => {}],
  ['during the wait for a retry', (hooks: ScriptedHooks) => hooks.script.push(down)],
  ['when the application is ahead', (hooks: ScriptedHooks) => (hooks.told = 9)],
  ['when the application is asked for its position', (hooks: ScriptedHooks) => (hooks.told = new Error('refused'))],
] as const) {
  test(`closing ${name} leaves no timer`, async () => {
    const { hooks, log, clock, delivery, start } = setUp()
    prepare(hooks)
    log.append(command(1))
    if (name !== 'before the start') start()
    delivery.commit(1)
    if (!name.includes('asked')) await clock.settle()
    await delivery.close()
    hooks.takeCalls()
    await clock.advance(100_000)
    assert.deepEqual(clock.dueInMs, [])
    assert.deepEqual(hooks.calls, [])
  })
}
