// When and how often a node takes snapshots of its own state, and what happens when a snapshot fails or is cancelled.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { exitCodes, FatalError, SnapshotError, StorageFullError } from '../../../../../src/server/base/errors.ts'
import { SnapshotTaker } from '../../../../../src/server/node/disk/snapshot-taker.ts'
import type { NodeEvent } from '../../../../../src/server/node/ports.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import type { Entry } from '../../../../../src/server/raft/entry.ts'
import { encodeSet, encodeStoreCommand, type StoreCommand } from '../../../../../src/server/store/command.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { entry, entryFields } from '../../../../tools/entries.ts'
import { FakeDelivery, FakeStorage, ManualClock } from '../../../../tools/node/fakes.ts'
import { digest, recoveredOf } from '../../../../tools/node/node-kit.ts'
import { some } from '../../some.ts'
import { watch } from '../../watched.ts'
import { metadataAt, settle } from './transfer-kit.ts'

const threshold = 100

class Bench {
  readonly clock = new ManualClock()
  readonly journal: string[] = []
  readonly storage = new FakeStorage(this.journal, recoveredOf({}), [])
  readonly delivery = new FakeDelivery(this.journal)
  readonly store = new Store(digest, null)
  readonly events: NodeEvent[] = []
  readonly taken: number[] = []
  readonly failures: unknown[] = []
  readonly log = {
    lastIndex: 0,
    durableIndex: Number.POSITIVE_INFINITY,
    termAt: (): number | null => 1,
    lastTimes: { timestampMs: threshold, clusterTimeMs: threshold },
    configurationAt: (index: number) => metadataAt(index).configuration,
    historyThrough: (from: number) => [{ from }],
  }
  readonly core = some<Core & { state: 'running' | 'stopped' }>({
    state: 'running',
    gate: { orderedSnapshot: null },
    beginning: { index: 0 },
    options: {
      storage: this.storage,
      delivery: this.delivery,
      clock: this.clock,
      observer: { event: (event) => this.events.push(event) },
      snapshots: { threshold },
      transport: { peers: () => [] },
    },
    raft: { log: this.log, durableTerm: 1, currentTerm: 1 },
    store: this.store,
    nextTurn: async () => {},
    enqueue: () => {},
    fail: (error: unknown) => this.failures.push(error),
  })
  readonly taker = new SnapshotTaker(
    this.core,
    some({ publish: (change) => change.type === 'snapshot' && this.taken.push(change.snapshot.index) }),
    some({ ask: () => true, leave: () => {} }),
  )

  /** Each entry sets the key `last` to its index. */
  applyThrough(index: number): void {
    for (let at = this.store.appliedIndex + 1; at <= index; at++) {
      this.apply('store', encodeSet('last', Buffer.from(String(at)), null))
    }
  }

  apply(kind: Entry['kind'], payload: Uint8Array = Buffer.from('1')): void {
    const index = this.store.appliedIndex + 1
    const next = entry({ term: 1, index, clusterTimeMs: index, kind, payload })
    this.store.apply(next)
    this.taker.count([next])
  }

  change(command: StoreCommand): void {
    this.apply('store', encodeStoreCommand(command))
  }

  /** Sets a key, and returns the application's part of a backup. If the application is asked, it answers `state`. */
  async backUp(state: string): Promise<string> {
    this.delivery.state = async () => this.delivery.stateOf([state])
    this.applyThrough(this.store.appliedIndex + 1)
    await this.taker.take({ isBackup: true })
    const stored = await this.storage.openSnapshot()
    assert.equal(stored?.file.lastIncluded.index, this.store.appliedIndex)
    return await textOf(stored.application()).finally(() => stored.close())
  }

  async tick(appliedIndex = this.store.appliedIndex): Promise<void> {
    this.applyThrough(appliedIndex)
    this.taker.tick()
    await settle()
  }

  /** Number of times that the application was asked for its state. */
  get asked(): number {
    return this.journal.filter((line) => line.startsWith('state at')).length
  }

  get skipped(): string[] {
    return this.events.flatMap((event) => (event.type === 'snapshotSkipped' ? [event.reason] : []))
  }

  /** Takes a snapshot that lasts `ms`. */
  async takeFor(ms: number, appliedIndex: number): Promise<void> {
    this.storage.shelf.gates.take.shut()
    await this.tick(appliedIndex)
    this.clock.nowMs += ms
    this.storage.shelf.gates.take.open()
    await settle()
  }
}

test('a snapshot is taken at every threshold of applied entries, and holds the store and the application at the same index', async () => {
  const b = new Bench()
  b.delivery.state = async () => b.delivery.stateOf(['first ', 'second'])
  await b.tick(threshold - 1)
  assert.equal(b.asked, 0)
  await b.tick(threshold)
  assert.deepEqual(b.taken, [threshold])
  assert.deepEqual(b.journal, [`state at ${threshold}`, `take snapshot ${threshold}`])
  const stored = await b.storage.openSnapshot()
  assert(stored !== null, 'No snapshot was taken')
  assert.deepEqual(stored.metadata, { ...metadataAt(threshold), history: [{ from: threshold }] })
  assert.equal(await textOf(stored.application()), 'first second')
  assert.match(await textOf(stored.store()), /\ni \["last",1,100\]\t100\n/)
  await b.tick(2 * threshold - 1)
  assert.equal(b.asked, 1)
  await b.tick(2 * threshold)
  assert.deepEqual(b.taken, [threshold, 2 * threshold])
  assert.equal(b.delivery.openStates, 0)
})

test('no snapshot is taken before the first entry is applied, and the reason says why there is none', async () => {
  const b = new Bench()
  await assert.rejects(b.taker.take(), { code: 'snapshot-failed', message: /the log is empty/ })
  b.log.lastIndex = 7
  await assert.rejects(b.taker.take(), { code: 'snapshot-failed', message: /has reached no majority/ })
  assert.equal(b.storage.newestSnapshot, null)
})

test('the threshold counts from the newest snapshot, even if the leader sent that one', async () => {
  const b = new Bench()
  b.storage.shelf.put(metadataAt(500))
  await b.tick(599)
  assert.equal(b.asked, 0)
  await b.tick(600)
  assert.deepEqual(b.taken, [600])
})

test('a large snapshot is taken again only when the log has grown by about as much', async () => {
  const b = new Bench()
  const sizeBytes = 2 * 1024 * 1024
  b.delivery.state = async () => b.delivery.stateOf(['x'.repeat(sizeBytes)])
  await b.tick(threshold)
  await b.tick(3 * threshold)
  assert.deepEqual(b.taken, [threshold])
  b.taker.count([{ ...entryFields({ term: 1, index: 1 }), record: Buffer.alloc(sizeBytes) }])
  await b.tick()
  assert.deepEqual(b.taken, [threshold, 3 * threshold])
})

test('only one snapshot is taken at a time', async () => {
  const b = new Bench()
  b.storage.shelf.gates.take.shut()
  await b.tick(100)
  await b.tick(1000)
  b.taker.hurry()
  assert.equal(b.asked, 1)
})

test('after a slow snapshot, the next one waits four times as long as the slow one took', async () => {
  const b = new Bench()
  await b.takeFor(3000, 100)
  for (; b.clock.nowMs < 15_000; b.clock.nowMs += 500) {
    await b.tick(1000)
    assert.equal(b.asked, 1, `Another snapshot after ${b.clock.nowMs} ms`)
  }
  await b.tick()
  assert.equal(b.asked, 2)
})

for (const [entries, durationMs, isFull, restMs] of [
  [5000, 10, false, 400],
  [10_000, 100, false, 2000],
  [100, 5, false, 40],
  [5000, 10, true, 40],
] as const) {
  const disk = isFull ? ' on a full disk' : ''
  test(`with a threshold of ${entries}, a snapshot of ${durationMs} ms${disk} causes a pause of ${restMs} ms`, async () => {
    const b = new Bench()
    Object.assign(b.core.options.snapshots, { threshold: entries })
    b.storage.isFull = isFull
    await b.takeFor(durationMs, entries)
    b.clock.nowMs += restMs - 1
    await b.tick(2 * entries)
    assert.equal(b.asked, 1)
    b.clock.nowMs += 1
    await b.tick()
    assert.equal(b.asked, 2)
  })
}

test('a snapshot is reported with its duration', async () => {
  const b = new Bench()
  await b.takeFor(700, 100)
  assert.deepEqual(b.events, [{ type: 'snapshotTaken', file: b.storage.newestSnapshot, durationMs: 700 }])
})

for (const { name, fail, reason } of [
  {
    name: 'the application cannot provide its state',
    fail: (b: Bench) => {
      b.delivery.state = () => Promise.reject(new Error('The application answers 503'))
    },
    reason: 'Cannot take a snapshot: The application answers 503',
  },
  {
    name: 'the application closes the connection',
    fail: (b: Bench) => {
      b.delivery.state = async () =>
        b.delivery.stateOf(
          (async function* () {
            yield 'first'
            throw new Error('The connection was closed')
          })(),
        )
    },
    reason: 'Cannot take a snapshot: The connection was closed',
  },
  {
    name: 'there is no room',
    fail: (b: Bench) => b.storage.shelf.gates.take.fail(new StorageFullError('Cannot take a snapshot: no room')),
    reason: 'Cannot take a snapshot: no room',
  },
  {
    name: 'the log does not confirm the entry',
    fail: (b: Bench) => {
      b.log.termAt = () => null
    },
    reason: 'Cannot take a snapshot through 100: a snapshot from the leader has replaced this entry',
  },
]) {
  test(`when ${name}, the reason is reported, the state is closed, and a later tick tries again`, async () => {
    const b = new Bench()
    fail(b)
    await b.tick(100)
    assert.deepEqual([b.skipped, b.taken, b.failures], [[reason], [], []])
    assert.equal(b.delivery.openStates, 0)
    b.delivery.state = async () => b.delivery.stateOf(['state'])
    b.log.termAt = () => 1
    const { asked } = b
    await b.tick(109)
    b.clock.nowMs += 60_000
    await b.tick(109)
    assert.equal(b.asked, asked)
    await b.tick(110)
    assert.deepEqual(b.taken, [110])
  })
}

test('a full disk triggers a snapshot immediately, even below the threshold', async () => {
  const b = new Bench()
  await b.takeFor(3000, 100)
  b.storage.isFull = true
  b.applyThrough(101)
  b.taker.hurry()
  await b.tick()
  assert.deepEqual(b.taken, [100, 101])
  b.taker.hurry()
  await b.tick()
  assert.equal(b.asked, 2, 'no new entry was applied')
})

test('a failed snapshot on a full disk is repeated after a second, even if no new entry is applied', async () => {
  const b = new Bench()
  b.storage.isFull = true
  b.applyThrough(50)
  b.storage.shelf.gates.take.fail(new StorageFullError('No room'))
  b.taker.hurry()
  await b.tick()
  for (let ms = 0; ms < 990; ms += 30) {
    await b.tick()
    b.clock.nowMs += 30
  }
  assert.equal(b.asked, 1)
  b.clock.nowMs += 10
  await b.tick()
  assert.deepEqual(b.taken, [50])
  b.clock.nowMs += 60_000
  await b.tick()
  assert.equal(b.asked, 2)
})

test('a snapshot that waits for the application is cancelled when the disk is full, and the next one follows soon', async () => {
  const b = new Bench()
  let giveOldState = () => {}
  b.delivery.state = () =>
    new Promise((resolve) => {
      giveOldState = () => resolve(b.delivery.stateOf(['old state']))
    })
  await b.tick(100)
  b.clock.nowMs += 3_600_000
  await b.tick()
  assert.deepEqual(b.skipped, [], 'the snapshot keeps waiting while the disk has room')
  b.storage.isFull = true
  await b.tick()
  assert.deepEqual(b.skipped, ['Cannot take a snapshot: the disk is full, and the application has not caught up'])
  giveOldState()
  b.delivery.state = async () => b.delivery.stateOf(['state'])
  b.clock.nowMs += 1000
  await b.tick()
  assert.deepEqual([b.taken, b.delivery.openStates], [[100], 0])
})

test('a snapshot without the state of the application never replaces one that has it', async () => {
  const b = new Bench()
  await b.tick(100)
  b.delivery.state = async () => null
  await b.tick(200)
  b.clock.nowMs += 60_000
  await b.tick(300)
  assert.deepEqual([b.taken, b.storage.hasApplicationState], [[100], true])
  assert.match(b.taker.problem ?? '', /no longer offers its state/)
  b.delivery.state = async () => b.delivery.stateOf(['state'])
  b.clock.nowMs += 60_000
  await b.tick(400)
  assert.deepEqual([b.taken, b.taker.problem], [[100, 400], null])
})

test('a request takes a snapshot only if the newest one does not cover every applied entry', async () => {
  const b = new Bench()
  b.applyThrough(7)
  const first = await b.taker.take()
  assert.equal(first.lastIncluded.index, 7)
  assert.deepEqual(await b.taker.take(), first)
  assert.equal(b.asked, 1)
})

test('a request waits for the snapshot in progress, and takes another one if that began too early', async () => {
  const b = new Bench()
  b.storage.shelf.gates.take.shut()
  await b.tick(100)
  const enough = watch(b.taker.take())
  b.applyThrough(105)
  const more = watch(b.taker.take())
  const again = watch(b.taker.take())
  await settle()
  b.storage.shelf.gates.take.letOne()
  await settle()
  assert.deepEqual([enough.value?.lastIncluded.index, more.state], [100, 'pending'])
  b.storage.shelf.gates.take.open()
  await settle()
  assert.deepEqual([more.value?.lastIncluded.index, again.value?.lastIncluded.index, b.asked], [105, 105, 2])
})

test('a request does not fail with the snapshot in progress, only with its own', async () => {
  const b = new Bench()
  b.storage.shelf.gates.take.shut()
  await b.tick(100)
  const asked = watch(b.taker.take())
  b.storage.shelf.gates.take.fail(new Error('It went wrong'))
  b.storage.shelf.gates.take.open()
  await settle()
  assert.equal(asked.value?.lastIncluded.index, 100)
})

for (const { name, prepare, code } of [
  {
    name: 'there is no room',
    prepare: (b: Bench) => b.storage.shelf.gates.take.fail(new StorageFullError('No room')),
    code: 'storage-full',
  },
  {
    name: 'the application cannot provide its state',
    prepare: (b: Bench) => {
      b.delivery.state = () => Promise.reject(new Error('Not now'))
    },
    code: 'snapshot-failed',
  },
]) {
  test(`a request is refused with ${code} when ${name}`, async () => {
    const b = new Bench()
    prepare(b)
    b.applyThrough(1)
    await assert.rejects(b.taker.take(), (error) => error instanceof SnapshotError && error.code === code)
    assert.deepEqual([b.failures, b.skipped], [[], []])
  })
}

test('a disk that fails stops this node, and the request is refused', async () => {
  const b = new Bench()
  const failure = new FatalError(exitCodes.ioError, 'fdatasync failed')
  b.storage.shelf.gates.take.fail(failure)
  b.applyThrough(1)
  const asked = watch(b.taker.take())
  await settle()
  assert.deepEqual([asked.state, b.failures], ['snapshot-failed', [failure]])
})

for (const { name, prepare } of [
  {
    name: 'while the application is asked',
    prepare: async (b: Bench) => {
      let give = () => {}
      b.delivery.state = () =>
        new Promise((resolve) => {
          give = () => resolve(b.delivery.stateOf(['state']))
        })
      return () => give()
    },
  },
  {
    name: 'while the state is read',
    prepare: async (b: Bench) => {
      let go = () => {}
      const wait = new Promise<void>((resolve) => {
        go = resolve
      })
      b.delivery.state = async () =>
        b.delivery.stateOf(
          (async function* () {
            yield 'first'
            await wait
            yield 'second'
            assert.fail('The rest of the state must not be requested')
          })(),
        )
      return () => go()
    },
  },
]) {
  test(`a snapshot that is stopped ${name} is cancelled, its state is closed, and no other one begins`, async () => {
    const b = new Bench()
    const goOn = await prepare(b)
    b.applyThrough(100)
    const first = watch(b.taker.take())
    await settle()
    b.applyThrough(105)
    const second = watch(b.taker.take())
    await settle()
    b.core.state = 'stopped'
    goOn()
    await settle()
    assert.deepEqual([first.state, second.state], ['shutting-down', 'shutting-down'])
    assert.deepEqual([b.asked, b.taken, b.delivery.openStates, b.failures], [1, [], 0, []])
    assert.equal(b.storage.newestSnapshot, null)
  })
}

async function textOf(parts: AsyncIterable<Uint8Array>): Promise<string> {
  const all: Uint8Array[] = []
  for await (const part of parts) all.push(part)
  return Buffer.concat(all).toString()
}

test('backups of an idle application reuse its part, and a requested snapshot asks for it again', async () => {
  const b = new Bench()
  for (const state of ['old', 'new', 'new']) assert.equal(await b.backUp(state), 'old')
  assert.deepEqual([b.asked, b.storage.shelf.opened], [1, 0])
  b.apply('noop', Buffer.alloc(0))
  await b.taker.take()
  assert.equal(await b.backUp('newer'), 'new')
})

test('a backup asks for the state again after anything that concerns the application', async () => {
  const changes: Record<string, (b: Bench) => unknown> = {
    'a command': (b) => b.apply('json'),
    'a binary command': (b) => b.apply('bytes'),
    'a command during the last snapshot': (b) => {
      b.apply('json')
      const taking = b.taker.take()
      b.apply('json')
      return taking
    },
    'a skip': (b) => b.store.skips.skip({ index: 1, reason: 'wrong' }),
    'a new version': (b) => b.change({ op: 'application-version', version: 2 }),
    'an upgrade of the state': (b) => Object.assign(b.delivery.instance, { report: { upgradedAt: 2 } }),
    'another release': (b) => Object.assign(b.delivery.instance, { machine: { version: 2 } }),
    'an erasure': (b) => b.change({ op: 'erase' }),
    'a finding': (b) => b.change({ op: 'instances', revision: 0, instances: [] }),
    'a repair': (b) => b.change({ op: 'repair', member: 'n2', from: 'n1' }),
    'a received snapshot at the same index': (b) => b.storage.shelf.put(metadataAt(b.store.appliedIndex)),
    'an obstacle': (b) => Object.assign(b.delivery, { blocked: 'It refuses the snapshot' }),
    'a doubt': (b) => Object.assign(b.delivery, { warning: 'The state may be cut short' }),
  }
  for (const [what, change] of Object.entries(changes)) {
    const b = new Bench()
    b.change({ op: 'version', version: newestVersion })
    await b.backUp('old')
    await change(b)
    assert.equal(await b.backUp('new'), 'new', what)
  }
})

test('a backup fails when the part to reuse is replaced or damaged, and the next one asks the application', async (t) => {
  const application = () => {
    throw new FatalError(exitCodes.dataError, 'wrong checksum')
  }
  for (const fault of [{ application }, { file: null }]) {
    const b = new Bench()
    await b.backUp('old')
    const stored = await b.storage.openSnapshot()
    t.mock.method(b.storage, 'openSnapshot', async () => ({ ...stored, ...fault }), { times: 1 })
    await assert.rejects(b.backUp('new'), /Cannot copy the last snapshot/)
    assert.deepEqual([await b.backUp('new'), b.failures], ['new', []])
  }
})

test('a backup waits only for its own entry, although the store stays ahead of the disk', async () => {
  const b = new Bench()
  b.delivery.state = async () => b.delivery.stateOf(['state'])
  b.applyThrough(5)
  b.log.durableIndex = 4
  const backup = watch(b.taker.take({ isBackup: true }))
  await settle()
  assert.equal(b.storage.newestSnapshot, null)
  b.applyThrough(9)
  b.log.durableIndex = 5
  b.clock.advanceToTimer(b.clock.nowMs + 100)
  await settle()
  assert.equal(backup.value?.lastIncluded.index, 5)
})

const thresholdBytes = threshold * 16 * 1024

/** Applies one command, whose record has exactly this size. */
async function grow(b: Bench, bytes: number): Promise<void> {
  b.apply(
    'bytes',
    Buffer.alloc(bytes - entry({ term: 1, index: 1, kind: 'bytes', payload: Buffer.alloc(0) }).record.length),
  )
  await b.tick()
}

test('a snapshot is due after 16 KiB for each entry of the threshold, or after twice the last snapshot', async () => {
  for (const stateBytes of [10, thresholdBytes]) {
    const b = new Bench()
    b.storage.shelf.put(metadataAt(0), Buffer.alloc(stateBytes))
    await grow(b, Math.max(thresholdBytes, 2 * (b.storage.newestSnapshot?.sizeBytes ?? 0)) - 1000)
    await grow(b, 504)
    assert.deepEqual(b.taken, [])
    await grow(b, 496)
    assert.deepEqual(b.taken, [3])
  }
})

test('a large log ends the pause between snapshots, but an application keeps four fifths of the time', async () => {
  for (const hasApplication of [false, true]) {
    const b = new Bench()
    if (!hasApplication) Object.assign(b.core.options, { delivery: null })
    await b.takeFor(5, threshold)
    await grow(b, thresholdBytes)
    if (hasApplication) {
      b.clock.nowMs += 19
      await b.tick()
      assert.deepEqual(b.taken, [threshold])
      b.clock.nowMs += 1
      await b.tick()
    }
    assert.deepEqual(b.taken, [threshold, threshold + 1])
  }
})

test('a snapshot that fails for a large log is a problem, and is repeated after a pause and a tenth of the bytes', async () => {
  const b = new Bench()
  b.delivery.state = () => Promise.reject(new Error('it is down'))
  await grow(b, thresholdBytes)
  assert.match(b.taker.problem ?? '', /it is down/)
  await grow(b, thresholdBytes / 10)
  assert.equal(b.asked, 1)
  b.clock.nowMs += 1000
  await b.tick()
  assert.equal(b.asked, 2)
  b.clock.nowMs += 1000
  await grow(b, thresholdBytes / 20)
  assert.equal(b.asked, 2)
  await grow(b, thresholdBytes / 20)
  assert.equal(b.asked, 3)
})

for (const [version, wanted, whose] of [
  [newestVersion, 40, 'its own last entry, although the log has a later one'],
  [5, threshold, "the log's last entry, because the store keeps none"],
] as const)
  test(`at cluster version ${version}, a backup has the timestamp of ${whose}`, async () => {
    const b = new Bench()
    b.change({ op: 'version', version })
    b.store.apply(entry({ term: 1, index: 2, timestampMs: 40, clusterTimeMs: 2 }))
    await b.taker.take({ isBackup: true })
    const stored = await b.storage.openSnapshot()
    await stored?.close()
    assert.equal(stored?.metadata.timestampMs, wanted)
  })
