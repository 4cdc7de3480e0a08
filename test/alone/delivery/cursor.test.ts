import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CursorSaver, type CursorStore } from '../../../src/server/delivery/shared/cursor.ts'
import { FakeClock } from '../../tools/delivery/fixtures.ts'
import { MemoryCursor, recordLog } from './kit.ts'

/** Each save stays in progress until the test calls `finish`. */
class SlowCursor implements CursorStore {
  readonly started: number[] = []
  #finish: (() => void) | null = null

  load(): number {
    return 5
  }

  save(position: number): Promise<void> {
    assert.equal(this.#finish, null, 'two saves are in flight')
    this.started.push(position)
    return new Promise((resolve) => {
      this.#finish = resolve
    })
  }

  async finish(clock: FakeClock): Promise<void> {
    this.#finish?.()
    this.#finish = null
    await clock.settle()
  }
}

function setUp() {
  const store = new SlowCursor()
  const clock = new FakeClock()
  const saver = new CursorSaver(store, clock, recordLog([]))
  return { store, clock, saver }
}

test('the cursor is saved at most once per second, one save at a time, with the newest position', async () => {
  const { store, clock, saver } = setUp()
  for (let position = 6; position <= 20; position++) saver.note(position)
  assert.deepEqual(store.started, [6])
  await clock.advance(5000)
  assert.deepEqual(store.started, [6])
  await store.finish(clock)
  saver.note(21)
  await clock.advance(999)
  assert.deepEqual(store.started, [6])
  await clock.advance(1)
  assert.deepEqual(store.started, [6, 21])
})

test('a saved position is not saved again', async () => {
  const { store, clock, saver } = setUp()
  assert.equal(saver.position, 5)
  saver.note(5)
  saver.note(6)
  await store.finish(clock)
  saver.note(6)
  await clock.advance(5000)
  assert.deepEqual(store.started, [6])
})

test('a lower position is saved immediately, or right after the save in flight', async () => {
  const { store, clock, saver } = setUp()
  saver.note(8)
  saver.note(2)
  await store.finish(clock)
  assert.deepEqual(store.started, [8, 2])
  await store.finish(clock)
  saver.note(1)
  await clock.settle()
  assert.deepEqual(store.started, [8, 2, 1])
})

test('closing saves the latest position immediately', async () => {
  const { store, clock, saver } = setUp()
  saver.note(6)
  saver.note(7)
  const closed = saver.close()
  await store.finish(clock)
  assert.deepEqual(store.started, [6, 7])
  await store.finish(clock)
  await closed
  assert.deepEqual(clock.dueInMs, [])
})

test('a position that cannot be saved is reported and saved later', async () => {
  const cursor = new MemoryCursor()
  cursor.fails = true
  const clock = new FakeClock()
  const alarms: string[] = []
  new CursorSaver(cursor, clock, recordLog(alarms)).note(2)
  await clock.settle()
  assert.match(alarms[0] ?? '', /^cursor-unsaved: .*disk on fire/)
  cursor.fails = false
  await clock.advance(1000)
  assert.equal(cursor.saved, 2)
})
