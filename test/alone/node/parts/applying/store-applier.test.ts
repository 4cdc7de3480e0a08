// The store follows the commit index, even while a snapshot is loaded or installed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { since } from '../../../../../src/common/cluster-version.ts'
import { StoreApplier } from '../../../../../src/server/node/applying/store-applier.ts'
import type { StoredSnapshot } from '../../../../../src/server/node/ports.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import { encodeStore } from '../../../../../src/server/store/snapshot.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { entry } from '../../../../tools/entries.ts'
import { digest, otherOrigin } from '../../../../tools/node/node-kit.ts'
import { snapshotOf } from '../../../../tools/raft/kit/entries.ts'
import { commandOf } from '../../../../tools/store/store-kit.ts'
import { some } from '../../some.ts'

function keyed(index: number): Entry {
  return entry({ term: 1, index, clusterTimeMs: index, origin: otherOrigin, key: `key-${index}` })
}

/** Entries from 1 on, each under a key. */
function keyedLog(through: number): Entry[] {
  return Array.from({ length: through }, (_, i) => keyed(i + 1))
}

/** A snapshot through this index. Its store can be read after `ready` resolves. */
async function snapshotAt(index: number, ready: Promise<void> = Promise.resolve()): Promise<StoredSnapshot> {
  const store = new Store(digest, null)
  for (const entry of keyedLog(index)) store.apply(entry)
  const parts: Uint8Array[] = []
  for await (const part of encodeStore(store.copy(), async () => {})) parts.push(part)
  return {
    file: { lastIncluded: { term: 1, index }, sizeBytes: 0, checksum: 0 },
    metadata: snapshotOf(1, index),
    async *store() {
      await ready
      yield* parts
    },
    read: async () => 0,
    async *application() {},
    async verify() {},
    async close() {},
  }
}

class Bench {
  log: Entry[] = []
  /** Maximum number of entries per read. */
  readSize = Number.POSITIVE_INFINITY
  newest: StoredSnapshot | null = null
  turns = 0
  installed = 0
  /** The time that each entry seems to take. */
  entryMs = 0
  readonly failures: unknown[] = []
  /** The index of every entry that was applied, in order. */
  readonly applied: number[] = []
  readonly core = some<Core & { state: 'running' | 'stopped' }>({
    state: 'running',
    beginning: { index: 0, isEmpty: true },
    options: {
      version: 0,
      clock: { monotonicMs: () => this.appliedIndex * this.entryMs },
      storage: { openSnapshot: async () => this.newest },
      digest,
    },
    store: new Store(digest, null),
    nextTurn: () => {
      this.turns++
      return new Promise((resolve) => setImmediate(resolve))
    },
    readLog: async (from, through) => {
      const wanted = this.log.filter(({ index }) => index >= from && index <= through)
      return wanted.slice(0, this.readSize)
    },

    schedule: () => {},
    guard: (run: () => void) => run(),
    fail: (error: unknown) => this.core.state === 'running' && this.failures.push(error),
  })
  readonly applier = new StoreApplier(this.core, {
    readers: some({
      storeApplied: (entries) => this.applied.push(...entries.map(({ index }) => index)),
      storeInstalled: () => this.installed++,
    }),
    services: [],
    digests: some({ applied: () => {} }),
    ownResults: some({}),
  })

  get appliedIndex(): number {
    return this.core.store.appliedIndex
  }

  commit(index: number, entries: readonly Entry[]): void {
    this.applier.postpone(index, entries)
    this.applier.applyPostponed()
  }

  async settle(): Promise<void> {
    for (let i = 0; i < 40; i++) await turn()
  }
}

test('the next committed entries are applied synchronously', () => {
  const bench = new Bench()
  bench.commit(3, keyedLog(3))
  assert.deepEqual(bench.applied, [1, 2, 3])
})

test('slow entries are applied in several turns, each once and in order', async () => {
  const bench = new Bench()
  const payload = commandOf({ op: 'delete', key: 'k', ifModifiedIndex: null })
  bench.log = keyedLog(7).map(({ index, key }) => entry({ term: 1, index, key, kind: 'store', payload }))
  bench.entryMs = 30
  bench.commit(5, bench.log.slice(0, 5))
  assert.deepEqual(bench.applied, [1, 2])
  bench.commit(7, bench.log.slice(5))
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[1, 2, 3, 4, 5, 6, 7], []])
})

test('a slow entry ends the turn even if no other entry waits yet', async () => {
  const bench = new Bench()
  const payload = commandOf({ op: 'delete', key: 'k', ifModifiedIndex: null })
  bench.entryMs = 60
  for (const index of [1, 2]) bench.commit(index, [entry({ term: 1, index, kind: 'store', payload })])
  assert.deepEqual(bench.applied, [1])
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[1, 2], []])
})

test('quick entries with large jobs are applied in several turns', async () => {
  const bench = new Bench()
  const json = `"${'x'.repeat(3_000_000)}"`
  const payload = commandOf({ op: 'transactions', list: [{ changes: [{ op: 'add', queue: 'q', json }] }] })
  const version = commandOf({ op: 'version', version: since.tables })
  Object.assign(bench.core.options, { version: since.tables })
  bench.log = [1, 2, 3, 4].map((index) =>
    entry({ term: 1, index, kind: 'store', payload: index > 1 ? payload : version }),
  )
  bench.commit(4, bench.log)
  assert.deepEqual(bench.applied, [1, 2, 3])
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[1, 2, 3, 4], []])
})

test('entries of several commits wait together, and are applied without reading the log', () => {
  const bench = new Bench()
  bench.applier.postpone(2, keyedLog(2))
  bench.applier.postpone(3, [keyed(3)])
  assert.deepEqual(bench.applied, [])
  bench.applier.applyPostponed()
  assert.deepEqual(bench.applied, [1, 2, 3])
})

test('a snapshot replaces the entries that wait', async () => {
  const bench = new Bench()
  bench.applier.postpone(2, keyedLog(2))
  bench.newest = await snapshotAt(10)
  bench.applier.install(10, Promise.resolve())
  bench.log = [keyed(11)]
  bench.applier.postpone(11, bench.log)
  bench.applier.applyPostponed()
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[11], []])
})

test('after a start, the store applies every entry of the log once and in order, while more are committed', async () => {
  const bench = new Bench()
  bench.log = keyedLog(9)
  bench.readSize = 2
  bench.commit(6, [keyed(6)])
  bench.commit(7, [keyed(7)])
  await turn()
  bench.commit(9, [keyed(8), keyed(9)])
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[1, 2, 3, 4, 5, 6, 7, 8, 9], []])
})

test('many entries that are committed together do not block the event loop, and are not read again', async () => {
  const bench = new Bench()
  bench.commit(5000, keyedLog(5000))
  bench.log = [keyed(5001)]
  bench.commit(5001, bench.log)
  await bench.settle()
  assert.deepEqual([bench.appliedIndex, bench.failures], [5001, []])
  assert(bench.turns >= 4, `${bench.turns} turns`)
})

test('a second snapshot that is installed while the store of the first is being read replaces the first', async () => {
  const bench = new Bench()
  let letFirstGo = () => {}
  const first = new Promise<void>((resolve) => {
    letFirstGo = resolve
  })
  bench.newest = await snapshotAt(10, first)
  bench.applier.install(10, Promise.resolve())
  await bench.settle()
  bench.newest = await snapshotAt(20)
  bench.applier.install(20, Promise.resolve())
  await bench.settle()
  assert.deepEqual([bench.appliedIndex, bench.installed], [20, 1])
  letFirstGo()
  await bench.settle()
  assert.deepEqual([bench.appliedIndex, bench.installed], [20, 1])
  bench.commit(21, [keyed(21)])
  assert.deepEqual([bench.core.store.idempotencyKeys.size, bench.applied, bench.failures], [21, [21], []])
})

test('entries after a snapshot are applied only when the store of the snapshot is loaded', async () => {
  const bench = new Bench()
  bench.newest = await snapshotAt(10)
  let confirm = () => {}
  const durable = new Promise<void>((resolve) => {
    confirm = resolve
  })
  bench.applier.install(10, durable)
  bench.log = [keyed(11), keyed(12)]
  bench.commit(12, bench.log)
  await bench.settle()
  assert.equal(bench.appliedIndex, 0)
  confirm()
  await bench.settle()
  assert.deepEqual([bench.applied, bench.failures], [[11, 12], []])
})

for (const first of ['snapshot', 'read'])
  test(`a read of the log from before a snapshot is discarded, when the ${first} ends first`, async () => {
    const bench = new Bench()
    const ends = { snapshot: () => {}, read: () => {} }
    const { readLog } = bench.core
    bench.core.readLog = () =>
      new Promise((resolve) => {
        ends.read = () => resolve(keyedLog(3))
      })
    bench.commit(3, [keyed(3)])
    bench.core.readLog = readLog
    bench.newest = await snapshotAt(10)
    bench.applier.install(
      10,
      new Promise((resolve) => {
        ends.snapshot = resolve
      }),
    )
    bench.log = [keyed(11)]
    bench.commit(11, bench.log)
    for (const end of first === 'read' ? [ends.read, ends.snapshot] : [ends.snapshot, ends.read]) {
      assert.deepEqual(bench.applied, [])
      end()
      await bench.settle()
    }
    assert.deepEqual([bench.applied, bench.installed, bench.failures], [[11], 1, []])
  })

test('a large store in a snapshot does not block the event loop while it is loaded', async () => {
  const bench = new Bench()
  bench.newest = await snapshotAt(10_000)
  await bench.applier.load()
  assert.equal(bench.core.store.idempotencyKeys.size, 10_000)
  assert(bench.turns >= 5, `${bench.turns} turns`)
})

test('a snapshot with a damaged store stops the start, and the error says what to do', async () => {
  const bench = new Bench()
  const damaged = async function* () {
    yield Buffer.from('nothing\n')
  }
  bench.newest = { ...(await snapshotAt(3)), store: damaged }
  await assert.rejects(bench.applier.load(), { exitCode: 65, message: /snapshot at 3: Line 1 .* restore a backup/ })
})

test('a node that stops while its store replays the log applies nothing more', async () => {
  const bench = new Bench()
  bench.log = keyedLog(9)
  bench.readSize = 1
  bench.commit(9, [keyed(9)])
  await turn()
  bench.core.state = 'stopped'
  const { appliedIndex } = bench
  await bench.settle()
  assert.deepEqual([bench.appliedIndex, bench.failures], [appliedIndex, []])
})
