// Saves in progress: their order, the promises that depend on them, their durations, and silence after a stop.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError } from '../../../../../src/server/base/errors.ts'
import { Saves } from '../../../../../src/server/node/disk/saves.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import type { Message } from '../../../../../src/server/raft/messages.ts'
import type { Save } from '../../../../../src/server/raft/work.ts'
import { FakeStorage, ManualClock } from '../../../../tools/node/fakes.ts'
import { recoveredOf } from '../../../../tools/node/node-kit.ts'
import { accepted } from '../../../../tools/raft/kit/entries.ts'
import { some } from '../../some.ts'
import { settle } from './transfer-kit.ts'

class Bench {
  readonly clock = new ManualClock()
  readonly storage = new FakeStorage([], recoveredOf({}), [])
  readonly journal: string[] = []
  readonly failures: unknown[] = []
  readonly core = some<Core & { state: 'running' | 'stopped' }>({
    state: 'running',
    options: {
      storage: this.storage,
      transport: { send: (message) => this.journal.push(`send ${message.term}`) },
      clock: this.clock,
      observer: { event: (event) => event.type === 'saved' && this.journal.push(`took ${event.durationMs} ms`) },
    },

    schedule: () => {},
    guard: (run: () => void) => {
      try {
        run()
      } catch (error) {
        this.failures.push(error)
      }
    },
    fail: (error: unknown) => this.failures.push(error),
  })
  readonly saves = new Saves(this.core, some({ saved: () => this.journal.push(`saved ${++this.#reported}`) }), some({}))
  #reported = 0

  constructor() {
    this.storage.holdsSaves = true
  }

  begin(id: number): void {
    this.saves.begin(saveOf(id), this.clock.nowMs)
  }

  async durable(): Promise<void> {
    this.storage.held.shift()?.resolve()
    await settle()
  }
}

function saveOf(id: number): Save {
  return { id, hardState: null, snapshot: null, entries: [] }
}

/** A promise that tests recognise by its term. */
function promise(term: number): Message {
  return accepted(term, 0, 'n1')
}

test('a save begins a microtask later, so that messages of the same turn are sent first', async () => {
  const b = new Bench()
  b.begin(1)
  assert.equal(b.storage.saves.length, 0)
  await settle()
  assert.equal(b.storage.saves.length, 1)
})

test('promises leave in order when their save is durable, and before the save is reported', async () => {
  const b = new Bench()
  b.begin(1)
  b.begin(2)
  b.saves.sendAfter(2, [promise(21), promise(22)])
  b.saves.sendAfter(2, [promise(23)])
  await settle()
  await b.durable()
  assert.deepEqual(b.journal, ['took 0 ms', 'saved 1'])
  await b.durable()
  assert.deepEqual(b.journal.slice(2), ['took 0 ms', 'send 21', 'send 22', 'send 23', 'saved 2'])
})

test('a promise that depends on a durable save leaves immediately', async () => {
  const b = new Bench()
  b.saves.sendAfter(0, [promise(1)])
  b.begin(1)
  await settle()
  await b.durable()
  b.journal.length = 0
  b.saves.sendAfter(1, [promise(2)])
  assert.deepEqual(b.journal, ['send 2'])
})

test('the newest durable save is returned once', async () => {
  const b = new Bench()
  assert.equal(b.saves.takeSaved(), null)
  b.begin(1)
  b.begin(2)
  await settle()
  await b.durable()
  await b.durable()
  assert.deepEqual([b.saves.takeSaved(), b.saves.takeSaved()], [2, null])
})

test('the duration of a save counts from its request', async () => {
  const b = new Bench()
  b.clock.nowMs = 100
  b.begin(1)
  b.clock.nowMs = 130
  b.begin(2)
  b.clock.nowMs = 150
  await settle()
  await b.durable()
  await b.durable()
  assert.deepEqual(
    b.journal.filter((line) => line.startsWith('took')),
    ['took 50 ms', 'took 20 ms'],
  )
})

test('a save that ends before an older one is reported as a failure, and releases no promise', async () => {
  const b = new Bench()
  b.begin(1)
  b.begin(2)
  b.saves.sendAfter(2, [promise(2)])
  await settle()
  b.storage.held.reverse()
  await b.durable()
  const [failure] = b.failures
  assert(failure instanceof FatalError, 'The failure must be a FatalError')
  assert.equal(failure.exitCode, exitCodes.software)
  assert.deepEqual(b.journal, [])
})

test('saves that become durable after a stop send and report nothing', async () => {
  const b = new Bench()
  b.begin(1)
  b.saves.sendAfter(1, [promise(1)])
  await settle()
  b.core.state = 'stopped'
  await b.durable()
  assert.deepEqual([b.journal, b.saves.takeSaved(), b.failures], [[], null, []])
})

test('a storage that throws is reported as a failure', async () => {
  const b = new Bench()
  const broken = new Error('It throws')
  b.storage.save = () => {
    throw broken
  }
  b.begin(1)
  await settle()
  assert.deepEqual(b.failures, [broken])
})
