// Snapshots of a leader: received in pieces, verified as a whole, and installed by a save.

import assert from 'node:assert/strict'
import test from 'node:test'
import { InvalidSnapshotError, StorageFullError } from '../../../../src/server/base/errors.ts'
import type { CheckStore, SnapshotFile } from '../../../../src/server/node/ports.ts'
import { MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import type { Encoded } from '../../../tools/storage/storage-kit.ts'
import {
  acceptsStore,
  encodeSnapshot,
  entries,
  hold,
  ids,
  isIoError,
  open,
  readSnapshot,
  readStore,
  receive,
  runTurnsUntil,
  snapshotMetadata,
} from '../../../tools/storage/storage-kit.ts'

const term2 = { currentTerm: 2, votedFor: null }

function snapshot(index: number, term = 2, cluster = 'orders'): Encoded {
  const store = [Buffer.from(`store at ${index}`)]
  return encodeSnapshot(snapshotMetadata(index, term), [Buffer.from(`state at ${index}`)], cluster, store)
}

async function started() {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount(), { segmentBytes: 65_536 })
  await opened.save(entries(1, 9, 1), term2)
  await runTurnsUntil(() => disk.count('rename') === 3)
  const files = () => [...disk.files().keys()].filter((name) => name.includes('snapshot'))
  return { ...opened, disk, files }
}

test('a snapshot with an invalid store must be received again', async () => {
  const { storage, failures } = await open(new MemoryDisk().mount())
  const { bytes, file, metadata } = snapshot(30)
  const incoming = await storage.receiveSnapshot(file)
  await incoming.append(bytes)
  const refuses: CheckStore = async (store, found) => {
    const pieces: Uint8Array[] = []
    for await (const piece of store) pieces.push(piece)
    assert.equal(Buffer.concat(pieces).toString(), 'store at 30')
    assert.deepEqual(found, metadata)
    throw new InvalidSnapshotError('no store')
  }
  await assert.rejects(incoming.finish(refuses), /no store/)
  assert.deepEqual([incoming.sizeBytes, failures], [0, []])
})

test('a transfer continues at its last offset until another snapshot is begun', async () => {
  const { storage, files } = await started()
  const { file, bytes } = snapshot(20)
  const first = await storage.receiveSnapshot(file)
  assert.equal(first.sizeBytes, 0)
  await first.append(bytes.subarray(0, 50))
  assert.equal((await storage.receiveSnapshot({ ...file })).sizeBytes, 50)
  const other = await storage.receiveSnapshot(snapshot(30).file)
  assert.equal(other.sizeBytes, 0)
  assert.deepEqual(files(), [])
  await assert.rejects(first.append(bytes.subarray(50)), InvalidSnapshotError)
  await other.append(snapshot(30).bytes)
  assert.deepEqual(await other.finish(acceptsStore), snapshot(30).metadata)
  assert.equal((await storage.receiveSnapshot(snapshot(30).file)).sizeBytes, snapshot(30).bytes.length)
  assert.deepEqual(await other.finish(acceptsStore), snapshot(30).metadata, 'a second call returns the same')
  assert.equal((await storage.receiveSnapshot(file)).sizeBytes, 0, 'the earlier transfer starts from the beginning')
})

test("an installed snapshot is the newest one, with its store and the application's state, even after a restart", async () => {
  const { disk, storage, save } = await started()
  await receive(storage, snapshot(20))
  await save([], null, snapshot(20).metadata)
  for (const one of [storage, (await open(disk.mount())).storage]) {
    assert.deepEqual(await readSnapshot(one), { id: '2/20', application: 'state at 20' })
    assert.equal(await readStore(one), 'store at 20')
  }
})

test("a snapshot without an application's state replaces one that has it", async () => {
  const { storage, save } = await started()
  await receive(storage, snapshot(20))
  await save([], null, snapshot(20).metadata)
  assert.equal(storage.hasApplicationState, true)
  const without = encodeSnapshot(snapshotMetadata(30, 2), [], 'orders', [Buffer.from('store at 30')])
  await receive(storage, without)
  await save([], null, without.metadata)
  assert.equal(storage.hasApplicationState, false)
  assert.deepEqual(await readSnapshot(storage), { id: '2/30', application: '' })
  assert.equal(await readStore(storage), 'store at 30')
})

test('a received snapshot is not used before a save installs it, and a restart removes it', async () => {
  const { disk, storage, save, files } = await started()
  await receive(storage, snapshot(20))
  assert.equal(storage.newestSnapshot, null)
  assert.equal(await storage.openSnapshot(), null)
  assert.equal((await storage.read(1, 9, 1e6)).length, 9)
  await save(entries(10, 10, 1))
  disk.killProcesses()
  const again = await open(disk.mount())
  assert.equal(again.storage.recovered.snapshot, null)
  assert.equal(again.storage.recovered.lastIndex, 10)
  assert.deepEqual(files(), [])
})

const { file: announced, bytes: good } = snapshot(20)
const lies: readonly [name: string, file: SnapshotFile, bytes: Uint8Array][] = [
  ['another index', { ...announced, lastIncluded: { index: 21, term: 2 } }, good],
  ['another term', { ...announced, lastIncluded: { index: 20, term: 1 } }, good],
  ['another checksum', { ...announced, checksum: announced.checksum ^ 1 }, good],
  ['fewer bytes', { ...announced, sizeBytes: good.length - 1 }, good.subarray(0, -1)],
  ['more bytes than came', { ...announced, sizeBytes: good.length + 1 }, Buffer.concat([good, Buffer.alloc(1)])],
  ['a size of 0', { ...announced, sizeBytes: 0 }, Buffer.alloc(0)],
  ['a flipped bit', announced, good.map((byte, at) => (at === 60 ? byte ^ 1 : byte))],
  ['another cluster', snapshot(20, 2, 'invoices').file, snapshot(20, 2, 'invoices').bytes],
]
for (const [name, file, bytes] of lies) {
  test(`a snapshot that was offered with ${name} is refused, and can be received again`, async () => {
    const { storage, files, failures } = await started()
    const incoming = await storage.receiveSnapshot(file)
    await incoming.append(bytes)
    await assert.rejects(incoming.finish(acceptsStore), InvalidSnapshotError)
    assert.equal(incoming.sizeBytes, 0)
    assert.deepEqual(files(), [])
    await receive(storage, snapshot(20))
    assert.deepEqual(failures, [])
  })
}

test('bytes past the announced size are refused, and the snapshot can be received again', async () => {
  const { storage, files } = await started()
  const { file, bytes, metadata } = snapshot(20)
  const incoming = await storage.receiveSnapshot(file)
  await incoming.append(bytes)
  await assert.rejects(incoming.append(Buffer.alloc(1)), InvalidSnapshotError)
  assert.equal(incoming.sizeBytes, 0)
  assert.deepEqual(files(), [])
  await incoming.append(bytes)
  assert.deepEqual(await incoming.finish(acceptsStore), metadata)
})

test('the verification reads the snapshot from the disk', async () => {
  const { disk, storage, files } = await started()
  const { file, bytes } = snapshot(20)
  const incoming = await storage.receiveSnapshot(file)
  await incoming.append(bytes)
  disk.put(files()[0] as string, Buffer.from(bytes).fill(0, 70, 71))
  await assert.rejects(incoming.finish(acceptsStore), InvalidSnapshotError)
})

for (const kind of ['open', 'write', 'sync'] as const) {
  test(`a disk that is full at ${kind} causes a StorageFullError, leaves no file, and the transfer can start again`, async () => {
    const { disk, storage, files, failures } = await started()
    await storage.receiveSnapshot(snapshot(20).file)
    disk.before = (operation) => {
      if (operation.kind === kind && operation.path.includes('received'))
        throw systemError('ENOSPC', 'no room', operation.path)
    }
    await assert.rejects(receive(storage, snapshot(20)), StorageFullError)
    assert.deepEqual(files(), [])
    disk.before = () => {}
    await receive(storage, snapshot(20))
    assert.deepEqual(failures, [])
  })

  test(`the storage fails when the disk fails at ${kind}`, async () => {
    const { disk, storage, failures, save } = await started()
    disk.before = (operation) => {
      if (operation.kind === kind && operation.path.includes('received'))
        throw systemError('EIO', 'broken', operation.path)
    }
    await assert.rejects(receive(storage, snapshot(20)), isIoError)
    assert.equal(failures.length, 1)
    await assert.rejects(save(entries(10, 10, 1)), isIoError)
    await assert.rejects(storage.receiveSnapshot(snapshot(20).file), isIoError)
  })
}

test('a snapshot that is being installed is kept when another one is received', async () => {
  const { disk, storage, save } = await started()
  await receive(storage, snapshot(20))
  const renames = hold(disk, ({ kind }) => kind === 'rename')
  const saving = save([], null, snapshot(20).metadata)
  await runTurnsUntil(() => renames.held === 1)
  const next = await storage.receiveSnapshot(snapshot(30).file)
  await next.append(snapshot(30).bytes)
  disk.turn = async () => {}
  renames.release()
  await saving
  assert.deepEqual(await readSnapshot(storage), { id: '2/20', application: 'state at 20' })
  await next.finish(acceptsStore)
  await save([], null, snapshot(30).metadata)
  assert.deepEqual(await readSnapshot(storage), { id: '2/30', application: 'state at 30' })
})

test('only the later of two snapshots is installed when both are saved before a write begins', async () => {
  const { disk, storage, save, files } = await started()
  const syncs = hold(disk, ({ kind, path }) => kind === 'sync' && path.endsWith('.segment'))
  const inFlight = save(entries(10, 12, 1))
  await runTurnsUntil(() => syncs.held === 1)
  const saves = [inFlight]
  for (const index of [20, 30]) {
    await receive(storage, snapshot(index))
    saves.push(save(entries(index + 1, index + 2, 2), null, snapshot(index).metadata))
  }
  assert.deepEqual(ids(await storage.read(1, 40, 1e6)), [])
  disk.turn = async () => {}
  syncs.release()
  await Promise.all(saves)
  assert.deepEqual(ids(await storage.read(31, 40, 1e6)), ['2/31', '2/32'])
  assert.equal(files().length, 1)
  await storage.close()
  const { recovered } = (await open(disk.mount())).storage
  assert.deepEqual(recovered.base, { index: 30, term: 2 })
  assert.equal(recovered.lastIndex, 32)
})

test('a save can only install the snapshot that was received and verified', async () => {
  const { save: saveNothing } = await started()
  assert.throws(() => saveNothing([], null, snapshot(20).metadata), { code: 'ERR_ASSERTION' })
  for (const [index, isFinished] of [
    [20, false],
    [21, true],
  ] as const) {
    const { storage, save } = await started()
    const incoming = await storage.receiveSnapshot(snapshot(20).file)
    await incoming.append(snapshot(20).bytes)
    if (isFinished) await incoming.finish(acceptsStore)
    assert.throws(() => save([], null, snapshot(index).metadata), { code: 'ERR_ASSERTION' })
  }
})

test('closing the storage ends a transfer and removes its file', async () => {
  const { storage, files } = await started()
  const incoming = await storage.receiveSnapshot(snapshot(20).file)
  await incoming.append(good.subarray(0, 30))
  await storage.close()
  assert.deepEqual(files(), [])
  await assert.rejects(incoming.append(good), InvalidSnapshotError)
  await assert.rejects(storage.receiveSnapshot(snapshot(20).file), /closed/)
})
