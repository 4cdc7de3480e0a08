// A node's own snapshots: each is stored completely or not at all, while the log continues.

import assert from 'node:assert/strict'
import test from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { StorageFullError } from '../../../../src/server/base/errors.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import {
  maxChunkBytes,
  SnapshotVerifier,
  snapshotName,
} from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import type { OperationKind } from '../../../tools/storage/memory-disk.ts'
import { MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  hold,
  ids,
  isDataError,
  isIoError,
  open,
  pieces,
  readAll,
  readSnapshot,
  readStore,
  receive,
  runTurnsUntil,
  snapshotMetadata,
  temporaryDirectory,
  turn,
} from '../../../tools/storage/storage-kit.ts'

const term1 = { currentTerm: 1, votedFor: 'n1' }
const path = (index: number, term = 1) => `${directory}/${snapshotName({ index, term })}`

/** A storage with 30 entries and no work in the background. */
async function started() {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount(), { segmentBytes: 65_536 })
  await opened.save(entries(1, 30, 1), term1)
  await runTurnsUntil(() => disk.count('rename') === 3)
  const take = (
    index: number,
    application: AsyncIterable<Uint8Array> = pieces(`state at ${index}`),
    store: AsyncIterable<Uint8Array> = pieces(`store at ${index}`),
  ) => opened.storage.takeSnapshot(snapshotMetadata(index, 1), store, application)
  const snapshots = () => [...disk.files().keys()].filter((name) => name.includes('snapshot'))
  return { ...opened, disk, take, snapshots }
}

for (const [name, makeDisk] of [
  ['memory', async () => ({ disk: new MemoryDisk().mount(), directory })],
  ['the real disk', async (t: test.TestContext) => ({ disk: nodeDisk, directory: await temporaryDirectory(t) })],
] as const) {
  test(`on ${name} a snapshot can be read completely, before and after a restart`, async (t) => {
    const where = await makeDisk(t)
    const first = await open(where.disk, where)
    await first.save(entries(1, 9, 1), term1)
    assert.equal(first.storage.newestSnapshot, null)
    assert.equal(await first.storage.openSnapshot(), null)
    const metadata = snapshotMetadata(8, 1, { timestampMs: 5_000, clusterTimeMs: 6_000 })
    const large = Buffer.alloc(3 * maxChunkBytes, 'large')
    const store = Buffer.alloc(maxChunkBytes + 1, 'keys')
    const taken = await first.storage.takeSnapshot(
      metadata,
      pieces(store.subarray(0, 9), '', store.subarray(9)),
      pieces('small', large, '', 'end'),
    )
    await first.storage.close()

    const { storage } = await open(where.disk, where)
    assert.deepEqual(storage.newestSnapshot, taken)
    assert.deepEqual(storage.recovered.snapshot, metadata)
    assert.deepEqual(storage.recovered.base, { term: 0, index: 0 })
    assert.deepEqual(storage.recovered.lastTimes, { timestampMs: 5_000, clusterTimeMs: 6_000 })
    assert.equal((await readAll(storage)).length, 9)
    const snapshot = await storage.openSnapshot()
    assert(snapshot)
    assert.deepEqual(snapshot.metadata, metadata)
    assert.deepEqual(snapshot.file, taken)
    assert.equal((await readSnapshot(storage))?.application, `small${large}end`)
    assert.equal(await readStore(storage), store.toString())
    const bytes = Buffer.alloc(taken.sizeBytes + 10)
    assert.equal(await snapshot.read(bytes, 0), taken.sizeBytes)
    const verifier = new SnapshotVerifier('orders')
    verifier.push(bytes.subarray(0, taken.sizeBytes))
    assert.deepEqual(verifier.end().file, taken)
    await snapshot.close()
    await storage.close()
  })
}

test('a held snapshot is kept in place of the one before the newest, until it is released', async () => {
  const { storage, take, snapshots } = await started()
  await take(10)
  await take(15)
  assert.equal(storage.holdSnapshot({ from: 11, through: 14 }), null)
  assert.equal(storage.holdSnapshot({ from: 10, through: 14 }), 10)
  await take(20)
  await runTurnsUntil(() => snapshots().length === 2)
  const held = await storage.openSnapshot('held')
  assert.equal(held?.file.lastIncluded.index, 10)
  await held.close()
  storage.holdSnapshot(null)
  await take(25)
  await runTurnsUntil(() => snapshots().length === 2)
  assert.deepEqual(snapshots(), [path(20), path(25)])
  await storage.close()
})

test('the two newest snapshots are kept, and an open snapshot stays readable after its removal', async () => {
  const { disk, storage, take, snapshots } = await started()
  await take(10)
  const oldest = await storage.openSnapshot()
  assert(oldest)
  await take(15)
  await take(20)
  await runTurnsUntil(() => snapshots().length === 2)
  assert.deepEqual(snapshots(), [path(15), path(20)])
  const application: Uint8Array[] = []
  for await (const part of oldest.application()) application.push(part)
  assert.equal(Buffer.concat(application).toString(), 'state at 10')
  await oldest.close()
  await storage.close()
  const again = await open(disk.mount())
  assert.deepEqual(await readSnapshot(again.storage), { id: '1/20', application: 'state at 20' })
})

test('an older snapshot that is finished later does not become the newest one', async () => {
  const { storage, take } = await started()
  await take(20)
  await take(10)
  assert.equal(storage.newestSnapshot?.lastIncluded.index, 20)
  await take(20, pieces('another state for the same entry'))
  assert.deepEqual(await readSnapshot(storage), { id: '1/20', application: 'state at 20' })
})

for (const part of ['application', 'store'] as const) {
  test(`a snapshot whose ${part} fails reports the error and leaves no file`, async () => {
    const { failures, storage, take, snapshots, save } = await started()
    const failure = new Error('nothing today')
    const failing = async function* () {
      yield Buffer.alloc(500_000)
      throw failure
    }
    const taking = part === 'store' ? take(10, pieces('state'), failing()) : take(10, failing())
    await assert.rejects(taking, failure)
    assert.deepEqual(snapshots(), [])
    assert.equal(storage.newestSnapshot, null)
    assert.deepEqual(failures, [])
    await save(entries(31, 31, 1))
    await take(10)
    assert.equal((await readSnapshot(storage))?.id, '1/10')
    assert.equal(await readStore(storage), 'store at 10')
  })
}

test('the store is read completely before the state of the application is requested', async () => {
  const { take } = await started()
  const asked: string[] = []
  const giving = async function* (what: string) {
    for (let piece = 1; piece <= 2; piece++) {
      asked.push(`${what} ${piece}`)
      yield Buffer.from(what)
    }
  }
  await take(10, giving('application'), giving('store'))
  assert.deepEqual(asked, ['store 1', 'store 2', 'application 1', 'application 2'])
})

test('the store and the state of the application can be read separately', async () => {
  const { disk, take, storage } = await started()
  const [storeBytes, applicationBytes] = [700_000, 900_000]
  await take(10, pieces(Buffer.alloc(applicationBytes, 'a')), pieces(Buffer.alloc(storeBytes, 's')))
  let read = 0
  disk.before = ({ kind, bytes }) => {
    if (kind === 'read') read += bytes
  }
  assert.equal((await readStore(storage))?.length, storeBytes)
  assert(read < storeBytes + 1000, `${read} bytes were read for the store`)
  read = 0
  assert.equal((await readSnapshot(storage))?.application.length, applicationBytes)
  assert(read < applicationBytes + 1000, `${read} bytes were read for the application`)
})

const isTemporary = (name: string) => name.endsWith('.snapshot.tmp')
const faults: readonly (readonly [kind: OperationKind, strikes: (name: string) => boolean])[] = [
  ['open', isTemporary],
  ['write', isTemporary],
  ['sync', isTemporary],
  ['rename', isTemporary],
]
for (const [kind, strikes] of faults) {
  test(`a disk that is full at ${kind} causes a StorageFullError and leaves no file, and the storage continues`, async () => {
    for (const code of ['ENOSPC', 'EDQUOT']) {
      const { disk, failures, storage, take, snapshots, save } = await started()
      await take(5)
      disk.before = (operation) => {
        if (operation.kind === kind && strikes(operation.path)) throw systemError(code, 'no room', operation.path)
      }
      await assert.rejects(take(10), (error) => error instanceof StorageFullError && error.message.includes('full'))
      assert.deepEqual(snapshots(), [path(5)])
      assert.equal(storage.newestSnapshot?.lastIncluded.index, 5)
      disk.before = () => {}
      await save(entries(31, 31, 1))
      await take(10)
      assert.equal((await readSnapshot(storage))?.id, '1/10')
      assert.deepEqual(failures, [])
    }
  })
}

for (const [kind, strikes] of [...faults, ['syncDirectory', () => true] as const]) {
  test(`the storage fails when the disk fails at ${kind}`, async () => {
    const { disk, failures, take, save, storage } = await started()
    disk.before = (operation) => {
      if (operation.kind === kind && strikes(operation.path)) throw systemError('EIO', 'broken', operation.path)
    }
    await assert.rejects(take(10), isIoError)
    assert.equal(failures.length, 1)
    disk.before = () => {}
    await assert.rejects(save(entries(31, 31, 1)), isIoError)
    await assert.rejects(take(10), isIoError)
    await assert.rejects(storage.openSnapshot(), isIoError)
    assert.equal(failures.length, 1)
    await storage.close()
  })
}

test('appends continue while a snapshot waits for the disk', async () => {
  const { disk, take, save, storage } = await started()
  const syncs = hold(disk, ({ kind, path: name }) => kind === 'sync' && isTemporary(name))
  const taking = take(10)
  await runTurnsUntil(() => syncs.held === 1)
  await save(entries(31, 40, 1))
  assert.equal((await storage.read(31, 40, 1e6)).length, 10)
  syncs.release()
  await taking
})

test('a snapshot is written in small chunks with regular syncs, whatever the size of its pieces', async () => {
  const { disk, take } = await started()
  let largest = 0
  let unsynced = 0
  let mostUnsynced = 0
  disk.before = ({ kind, path: name, bytes }) => {
    if (!isTemporary(name)) return
    if (kind === 'sync') unsynced = 0
    if (kind !== 'write') return
    largest = Math.max(largest, bytes)
    unsynced += bytes
    mostUnsynced = Math.max(mostUnsynced, unsynced)
  }
  const small = () => Array.from({ length: 100 }, () => Buffer.alloc(50_000))
  await take(10, pieces(Buffer.alloc(10 * 1024 * 1024), ...small()), pieces(Buffer.alloc(5 * 1024 * 1024), ...small()))
  assert(largest <= maxChunkBytes + 9, `a write of ${largest} bytes`)
  assert(mostUnsynced < 1.5 * 1024 * 1024, `${mostUnsynced} bytes before a sync`)
})

/** A part of a snapshot that waits until the test provides text or an error. */
function slowPart() {
  let settle: { give(text: string): void; fail(error: Error): void } = { give: () => {}, fail: () => {} }
  let isAsked = false
  const part: AsyncIterable<Uint8Array> = {
    [Symbol.asyncIterator]: () => ({
      next: () => {
        if (isAsked) return Promise.resolve({ done: true, value: undefined })
        isAsked = true
        return new Promise((resolve, reject) => {
          settle = { give: (text) => resolve({ done: false, value: Buffer.from(text) }), fail: reject }
        })
      },
    }),
  }
  return {
    part,
    asked: () => runTurnsUntil(() => isAsked),
    give: (text: string) => settle.give(text),
    fail: (error: Error) => settle.fail(error),
  }
}

for (const name of ['application', 'store'] as const) {
  test(`closing the storage does not wait for a slow ${name}, and removes the unfinished snapshot`, async () => {
    const { take, storage, snapshots } = await started()
    const slow = slowPart()
    const begun = name === 'store' ? take(10, pieces('state'), slow.part) : take(10, slow.part)
    const taking = assert.rejects(begun, /closed/)
    await slow.asked()
    await storage.close()
    await taking
    assert.deepEqual(snapshots(), [])
    await assert.rejects(take(10), /closed/)
    await assert.rejects(storage.openSnapshot(), /closed/)
  })
}

test('a snapshot that waits for a slow application delays no other work', async () => {
  const { disk, save, settle, storage, take } = await started()
  await take(5)
  const slow = slowPart()
  const taking = take(20, slow.part)
  await slow.asked()

  await save(entries(31, 400, 1, 1_000))
  storage.compact({ index: 5, term: 1 })
  await settle()
  assert.equal((await storage.read(400, 400, 1e6)).length, 1)
  assert.deepEqual(await readSnapshot(storage), { id: '1/5', application: 'state at 5' })
  const incoming = await storage.receiveSnapshot(encodeSnapshot(snapshotMetadata(500, 1), []).file)
  await incoming.append(Buffer.alloc(10))
  const background = await storage.background.open(`${directory}/other`, 'create')
  await background.sync()
  await background.close()

  slow.give('state at last')
  await taking
  await storage.close()
  const again = await open(disk.mount())
  assert.deepEqual(await readSnapshot(again.storage), { id: '1/20', application: 'state at last' })
  assert.equal(await readStore(again.storage), 'store at 20')
})

test('the captured store waits for a slow application on disk, not in memory', async () => {
  const { take } = await started()
  const slow = slowPart()
  // A generator holds its parameters as long as it is referenced, even after its end.
  const partOf = async function* (store: Buffer) {
    yield store
  }
  const begin = () => {
    const store = Buffer.from('a large store')
    return { taking: take(20, slow.part, partOf(store)), store: new WeakRef(store) }
  }
  const { taking, store } = begin()
  await slow.asked()
  setFlagsFromString('--expose-gc')
  const collectGarbage: () => void = runInNewContext('gc')
  for (let collections = 0; store.deref() !== undefined; collections++) {
    assert(collections < 100, 'the store is still in memory')
    await turn()
    collectGarbage()
  }
  slow.give('state')
  await taking
})

test('a slow application that fails leaves no file, and the next snapshot can begin', async () => {
  const { failures, snapshots, storage, take } = await started()
  const slow = slowPart()
  const taking = take(10, slow.part)
  await slow.asked()
  const failure = new Error('the application was restored')
  slow.fail(failure)
  await assert.rejects(taking, failure)
  await take(10)
  assert.deepEqual(snapshots(), [path(10)])
  assert.equal((await readSnapshot(storage))?.application, 'state at 10')
  assert.deepEqual(failures, [])
})

test("the leader's snapshot cancels one that waits for a slow application", async () => {
  const { disk, failures, save, snapshots, storage, take } = await started()
  const slow = slowPart()
  const taking = assert.rejects(take(20, slow.part), /leader's snapshot has replaced the log/)
  await slow.asked()
  const installed = encodeSnapshot(snapshotMetadata(50, 1), [Buffer.from('state at 50')])
  await receive(storage, installed)
  const renames = hold(disk, ({ kind }) => kind === 'rename')
  const saving = save([], null, installed.metadata)
  // The own snapshot ends before the installation is finished, because that may need the room.
  await taking
  await runTurnsUntil(() => renames.held === 1)
  disk.turn = async () => {}
  renames.release()
  await saving
  await runTurnsUntil(() => snapshots().length === 1)
  assert.deepEqual(await readSnapshot(storage), { id: '1/50', application: 'state at 50' })
  await save(entries(51, 60, 1))
  await take(55)
  assert.equal((await readSnapshot(storage))?.id, '1/55')
  assert.deepEqual(failures, [])
})

test('the stream of the application is closed when a snapshot fails', async () => {
  const { disk, take } = await started()
  let isReturned = false
  const application = async function* () {
    try {
      while (true) yield Buffer.alloc(200_000)
    } finally {
      isReturned = true
    }
  }
  disk.before = ({ kind, path: name }) => {
    if (kind === 'sync' && isTemporary(name)) throw systemError('ENOSPC', 'no room', name)
  }
  await assert.rejects(take(10, application()), StorageFullError)
  await runTurnsUntil(() => isReturned)
})

test('reading the state of the application detects bit rot in it', async () => {
  const { disk, take, storage } = await started()
  await take(10, pieces(Buffer.alloc(300_000, 'state')), pieces())
  const bytes = disk.files().get(path(10)) as Buffer
  const headBytes = 32 + bytes.readUInt32LE(16)
  for (const [at, offset] of [
    [headBytes, headBytes],
    [headBytes + 5, headBytes],
    [headBytes + 8, headBytes],
    [headBytes + 100_000, headBytes],
    [bytes.length - 10, bytes.length - 19],
  ] as const) {
    const rotten = Buffer.from(bytes)
    rotten[at] = (rotten[at] as number) ^ 0x40
    disk.put(path(10), rotten)
    await assert.rejects(readSnapshot(storage), (error) => {
      assert(isDataError(error) && error instanceof Error)
      assert(error.message.includes(path(10)) && error.message.includes(`offset ${offset}`), error.message)
      return true
    })
  }
  disk.put(path(10), bytes.subarray(0, bytes.length - 30))
  await assert.rejects(readSnapshot(storage), isDataError)
  disk.put(path(10), bytes)
  assert.equal((await readSnapshot(storage))?.id, '1/10')
})

test('reading the store detects bit rot in it, and reading the application’s state is unaffected', async () => {
  const { disk, take, storage } = await started()
  const store = Buffer.alloc(300_000, 'store')
  await take(10, pieces('state'), pieces(store))
  const bytes = disk.files().get(path(10)) as Buffer
  const first = 32 + bytes.readUInt32LE(16)
  const second = first + 9 + maxChunkBytes
  for (const [at, offset] of [
    [first, first],
    [first + 5, first],
    [first + 8, first],
    [first + 100_000, first],
    [second + 8, second],
    [second + 9, second],
  ] as const) {
    const rotten = Buffer.from(bytes)
    rotten[at] = (rotten[at] as number) ^ 3
    disk.put(path(10), rotten)
    await assert.rejects(readStore(storage), (error) => {
      assert(isDataError(error) && error instanceof Error)
      assert(error.message.includes(path(10)) && error.message.includes(`offset ${offset}`), error.message)
      return true
    })
    assert.equal((await readSnapshot(storage))?.application, 'state')
  }
  disk.put(path(10), bytes)
  assert.equal(await readStore(storage), store.toString())
})

test('an intact chunk in the wrong part is refused', async () => {
  const { disk, take, storage } = await started()
  await take(10, pieces('state'), pieces('keys!'))
  const bytes = disk.files().get(path(10)) as Buffer
  const first = 32 + bytes.readUInt32LE(16)
  const [store, application] = [bytes.subarray(first, first + 14), bytes.subarray(first + 14, first + 28)]
  const end = bytes.subarray(first + 28)
  disk.put(path(10), Buffer.concat([bytes.subarray(0, first), application, store, end]))
  await assert.rejects(readStore(storage), isDataError)
  await assert.rejects(readSnapshot(storage), isDataError)
  disk.put(path(10), Buffer.concat([bytes.subarray(0, first), end]))
  await assert.rejects(readStore(storage), isDataError)
})

test('a snapshot never covers entries that were not saved', async () => {
  const { take, storage } = await started()
  await assert.rejects(take(31), { code: 'ERR_ASSERTION' })
  await assert.rejects(storage.takeSnapshot(snapshotMetadata(10, 2), pieces(), pieces()), { code: 'ERR_ASSERTION' })
  assert.deepEqual(ids(await storage.read(30, 30, 1000)), ['1/30'])
})
