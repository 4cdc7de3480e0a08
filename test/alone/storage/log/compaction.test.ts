// Removing entries from the log: a snapshot of the leader replaces the whole log, and a compaction removes the entries
// that a snapshot covers.

import assert from 'node:assert/strict'
import test from 'node:test'
import { segmentName, segmentNumber } from '../../../../src/server/storage/log/segment.ts'
import { entry } from '../../../tools/entries.ts'
import { MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import type { Opened } from '../../../tools/storage/storage-kit.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  hold,
  ids,
  isIoError,
  open,
  pieces,
  readAll,
  readSnapshot,
  receive,
  runTurnsUntil,
  snapshotMetadata,
} from '../../../tools/storage/storage-kit.ts'

const at = (term: number) => ({ currentTerm: term, votedFor: null })
const segments = (disk: MemoryDisk) =>
  [...disk.files().keys()].map((path) => segmentNumber(path.slice(directory.length + 1))).filter((one) => one !== null)

async function install({ storage, save }: Opened, index: number, term: number, list = entries(1, 0, 1)) {
  const snapshot = encodeSnapshot(snapshotMetadata(index, term), [Buffer.from(`state at ${index}`)])
  await receive(storage, snapshot)
  await save(list, at(term), snapshot.metadata)
}

const logs: readonly [name: string, last: number, term: number][] = [
  ['an empty log', 0, 1],
  ['a shorter log', 30, 1],
  ['a log that ends with the same index', 50, 1],
  ['a longer log of another term', 80, 1],
  ['a longer log that holds the snapshot’s last entry', 80, 2],
]
for (const [name, last, term] of logs) {
  test(`an installed snapshot replaces ${name}, which then begins after the snapshot`, async () => {
    const disk = new MemoryDisk()
    const opened = await open(disk.mount())
    const { storage, save } = opened
    await save([], at(2))
    await save(entries(1, last, term, 200))
    await install(opened, 50, 2)
    assert.deepEqual(await storage.read(1, 100, 1e6), [])
    assert.equal(storage.newestSnapshot?.lastIncluded.index, 50)
    await save(entries(51, 60, 2))
    assert.deepEqual(ids(await storage.read(51, 100, 1e6)), ids(entries(51, 60, 2)))
    assert.deepEqual(await storage.read(50, 60, 1e6), [])
    await storage.close()
    const again = await open(disk.mount())
    const { recovered } = again.storage
    assert.deepEqual(recovered.base, { index: 50, term: 2 })
    assert.deepEqual(recovered.termRuns, [{ from: 51, term: 2 }])
    assert.equal(recovered.lastIndex, 60)
    assert.deepEqual(ids(await readAll(again.storage)), ids(entries(51, 60, 2)))
    assert.deepEqual(await readSnapshot(again.storage), { id: '2/50', application: 'state at 50' })
    if (last > 0) assert(!segments(disk).includes(1), 'old segments are removed')
  })
}

test('hard state, snapshot and entries of one save are all recovered after a restart', async () => {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount())
  await opened.save(entries(1, 5, 1), at(1))
  await install(opened, 20, 4, entries(21, 23, 4))
  await opened.storage.close()
  const { recovered } = (await open(disk.mount())).storage
  assert.deepEqual(recovered, {
    hardState: at(4),
    snapshot: snapshotMetadata(20, 4),
    base: { index: 20, term: 4 },
    termRuns: [{ from: 21, term: 4 }],
    lastIndex: 23,
    lastTimes: { timestampMs: 1023, clusterTimeMs: 2023 },
    configurations: [snapshotMetadata(20, 4).configuration],
  })
})

test('a snapshot can replace a log that another snapshot has just replaced', async () => {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount())
  await opened.save(entries(1, 5, 1), at(1))
  await install(opened, 20, 2)
  await install(opened, 30, 3, entries(31, 33, 3))
  await install(opened, 40, 3)
  await opened.storage.close()
  const { recovered } = (await open(disk.mount())).storage
  assert.deepEqual(recovered.base, { index: 40, term: 3 })
  assert.equal(recovered.lastIndex, 40)
})

test('reads return no old entries once a snapshot is being installed, and new entries once they are durable', async () => {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount(), { segmentBytes: 65_536 })
  const { save, storage } = opened
  await save(entries(1, 9, 1), at(2))
  const snapshot = encodeSnapshot(snapshotMetadata(20, 2), [])
  await receive(storage, snapshot)
  const syncs = hold(disk, ({ kind, path }) => kind === 'sync' && path.endsWith('.segment'))
  const inFlight = save(entries(10, 12, 1))
  await runTurnsUntil(() => syncs.held === 1)
  const installing = save(entries(21, 25, 2), null, snapshot.metadata)
  const following = save(entries(24, 26, 2))
  syncs.release()
  await inFlight
  assert.deepEqual(await storage.read(1, 30, 1e6), [])
  await runTurnsUntil(() => syncs.held === 1)
  assert.deepEqual(await storage.read(21, 30, 1e6), [], 'the new beginning of the log is not durable yet')
  disk.turn = async () => {}
  syncs.release()
  await Promise.all([installing, following])
  assert.deepEqual(ids(await storage.read(21, 30, 1e6)), ids(entries(21, 26, 2)))
})

for (const kind of ['open', 'read'] as const) {
  test(`a read returns fewer entries when a snapshot replaces the log during its ${kind} operation`, async () => {
    const disk = new MemoryDisk()
    const opened = await open(disk.mount())
    await opened.save(entries(1, 60, 1, 200), at(2))
    const reads = hold(disk, (operation) => operation.kind === kind && operation.path.endsWith(segmentName(1)))
    const reading = opened.storage.read(1, 60, 1e6)
    await runTurnsUntil(() => reads.held === 1)
    await install(opened, 70, 2)
    await runTurnsUntil(() => !segments(disk).includes(1))
    disk.turn = async () => {}
    reads.release()
    assert.deepEqual(await reading, [])
  })
}

/** Entries 1 to 40 over many segments, and a snapshot through 30. */
async function grown() {
  const disk = new MemoryDisk()
  const opened = await open(disk.mount())
  for (let from = 1; from <= 40; from += 4) await opened.save(entries(from, from + 3, from < 20 ? 1 : 2, 300), at(2))
  const configuration = { index: 3, configuration: { members: [] } }
  await opened.storage.takeSnapshot(snapshotMetadata(30, 2, { configuration }), pieces(), pieces('state'))
  return { disk, ...opened }
}

test('a compaction hides entries immediately, and removes only segments that hold no other entries', async () => {
  const { disk, storage, save } = await grown()
  const before = segments(disk)
  storage.compact({ index: 25, term: 2 })
  assert.deepEqual(await storage.read(25, 40, 1e6), [])
  assert.deepEqual(ids(await storage.read(26, 40, 1e6)), ids(entries(26, 40, 2)))
  await runTurnsUntil(() => segments(disk).length < before.length)
  await save(entries(41, 45, 2))
  assert.deepEqual(ids(await storage.read(38, 50, 1e6)), ids(entries(38, 45, 2)))
  storage.compact({ index: 25, term: 2 })
  storage.compact({ index: 10, term: 1 })
  await storage.close()

  const again = await open(disk.mount())
  const { recovered } = again.storage
  assert(recovered.base.index > 15 && recovered.base.index <= 25, `from ${recovered.base.index}`)
  assert.deepEqual(recovered.base.term, recovered.base.index < 21 ? 1 : 2)
  assert.equal(recovered.lastIndex, 45)
  assert.deepEqual(await readAll(again.storage), [
    ...entries(recovered.base.index + 1, 20, 1, 300),
    ...entries(Math.max(recovered.base.index + 1, 21), 40, 2, 300),
    ...entries(41, 45, 2),
  ])
  assert.deepEqual(recovered.configurations, [{ index: 3, configuration: { members: [] } }])
  assert.equal(recovered.snapshot?.lastIncluded.index, 30)
})

test('a log can be compacted through its last entry and then continue', async () => {
  const { disk, storage, save } = await grown()
  await storage.takeSnapshot(snapshotMetadata(40, 2), pieces(), pieces('state'))
  storage.compact({ index: 40, term: 2 })
  await storage.close()
  assert(segments(disk).length <= 3)
  const again = await open(disk.mount())
  const { recovered } = again.storage
  assert(recovered.base.index <= 40 && recovered.lastIndex === 40)
  again.storage.compact({ index: 40, term: 2 })
  assert.deepEqual(await again.storage.read(40, 40, 1000), [])
  await again.save(entries(41, 42, 2))
  assert.deepEqual(ids(await again.storage.read(41, 42, 1000)), ['2/41', '2/42'])
  await assert.rejects(
    Promise.resolve().then(() => save(entries(43, 43, 2))),
    /closed/,
  )
})

test('segments are removed in order, and each removal is durable before the next', async () => {
  const { disk, storage } = await grown()
  const removed: string[] = []
  let isDurable = true
  disk.before = ({ kind, path }) => {
    if (kind === 'syncDirectory') isDurable = true
    if (kind !== 'remove') return
    assert(isDurable, `${path} is removed before the removal of the previous segment is durable`)
    isDurable = false
    removed.push(path)
  }
  storage.compact({ index: 30, term: 2 })
  await storage.close()
  assert(removed.length > 1 && isDurable)
  assert.deepEqual(
    removed,
    removed.map((_, before) => `${directory}/${segmentName(before + 1)}`),
  )
})

test('a read returns fewer entries when its segment is removed at the same time', async () => {
  const { disk, storage } = await grown()
  const opens = hold(disk, ({ kind, path }) => kind === 'open' && path.endsWith(segmentName(2)))
  const reading = storage.read(1, 40, 1e6)
  await runTurnsUntil(() => opens.held === 1)
  storage.compact({ index: 30, term: 2 })
  await runTurnsUntil(() => !segments(disk).includes(2))
  opens.release()
  disk.turn = async () => {}
  // The read may return entries of the first segment that it had read before the compaction.
  const read = ids(await reading)
  assert.deepEqual(read, ids(entries(1, read.length, 1)))
  assert(read.length < 10)
  assert.deepEqual(await storage.read(1, 5, 1e6), [])
  assert.equal((await storage.read(31, 40, 1e6)).length, 10)
})

test('a read fails when a segment that is still needed is missing', async () => {
  const { disk, storage } = await grown()
  disk.take(`${directory}/${segmentName(2)}`)
  await assert.rejects(storage.read(1, 40, 1e6), isIoError)
})

test('the log is never compacted past the newest snapshot', async () => {
  const { storage } = await grown()
  assert.throws(() => storage.compact({ index: 31, term: 2 }), { code: 'ERR_ASSERTION' })
  storage.compact({ index: 30, term: 2 })
})

test('a save never replaces compacted entries', async () => {
  const { storage, save } = await grown()
  storage.compact({ index: 30, term: 2 })
  assert.throws(() => save(entries(30, 30, 3), at(3)), { code: 'ERR_ASSERTION' })
})

test('the removal of segments is repeated when the disk is too full for it', async () => {
  const { disk, storage, failures } = await grown()
  disk.before = ({ kind, path }) => {
    if (kind === 'remove') throw systemError('ENOSPC', 'no room', path)
  }
  storage.compact({ index: 20, term: 1 })
  await runTurnsUntil(() => disk.count('remove') > 0)
  for (let turns = 0; turns < 20; turns++) await Promise.resolve()
  assert(segments(disk).includes(1))
  disk.before = () => {}
  storage.compact({ index: 30, term: 2 })
  await storage.close()
  assert.deepEqual(failures, [])
  const left = segments(disk)
  assert(!left.includes(1))
  assert.deepEqual(
    left,
    left.map((_, after) => (left[0] as number) + after),
  )
})

for (const kind of ['remove', 'syncDirectory'] as const) {
  test(`the storage fails when the disk fails at ${kind} after a compaction`, async () => {
    const { disk, storage, save, failures } = await grown()
    disk.before = ({ kind: current, path }) => {
      if (current === kind) throw systemError('EIO', 'broken', path)
    }
    storage.compact({ index: 30, term: 2 })
    await runTurnsUntil(() => failures.length === 1)
    await assert.rejects(save(entries(41, 41, 2)), isIoError)
    disk.before = () => {}
    await storage.close()
  })
}

test('a log is recovered when later batches have replaced its first remaining batches', async () => {
  const disk = new MemoryDisk()
  const first = await open(disk.mount())
  // Segment 1 holds 1 to 10, and segment 2 begins with 11 to 16. Later batches replace every entry from 9 on.
  await first.save(entries(1, 10, 1, 300), at(1))
  await first.save(entries(11, 16, 1, 300))
  await first.save(entries(9, 12, 2, 300), at(2))
  await first.save(entries(13, 40, 2, 300))
  await first.storage.takeSnapshot(snapshotMetadata(30, 2), pieces(), pieces('state'))
  assert(segments(disk).includes(1))
  first.storage.compact({ index: 12, term: 2 })
  await first.storage.close()
  assert(!segments(disk).includes(1))
  const { storage, save } = await open(disk.mount())
  assert.equal(storage.recovered.base.term, storage.recovered.base.index < 9 ? 1 : 2)
  assert(storage.recovered.base.index <= 12)
  assert.deepEqual((await readAll(storage)).slice(-28), entries(13, 40, 2, 300))
  await save([entry({ term: 2, index: 41 })])
})
