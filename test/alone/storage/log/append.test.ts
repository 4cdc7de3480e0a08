import assert from 'node:assert/strict'
import test from 'node:test'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { maxBatchBytes } from '../../../../src/server/storage/log/log.ts'
import { recordHeaderBytes } from '../../../../src/server/storage/log/record.ts'
import { metafileFormat, metafileName } from '../../../../src/server/storage/small-files/metafile.ts'
import { entry } from '../../../tools/entries.ts'
import { MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import type { Opened } from '../../../tools/storage/storage-kit.ts'
import {
  directory,
  entries,
  founding,
  hold,
  ids,
  isIoError,
  open,
  readAll,
  runTurnsUntil,
  temporaryDirectory,
  turn,
} from '../../../tools/storage/storage-kit.ts'

const term1 = { currentTerm: 1, votedFor: 'n1' }

function holdSyncs(disk: MemoryDisk): { readonly held: number; release(): void } {
  return hold(disk, ({ kind, path }) => kind === 'sync' && path.endsWith('.segment'))
}

test('a new directory holds an empty log, the founding configuration and no vote', async () => {
  const { storage } = await open(new MemoryDisk().mount())
  assert.deepEqual(storage.recovered, {
    hardState: { currentTerm: 0, votedFor: null },
    snapshot: null,
    base: { term: 0, index: 0 },
    termRuns: [],
    lastIndex: 0,
    lastTimes: { timestampMs: 0, clusterTimeMs: 0 },
    configurations: [{ index: 0, configuration: founding }],
  })
  assert.equal(storage.isNew, true)
  assert.equal(storage.identity.incarnation, '00112233aabbccdd')
  assert.deepEqual(await storage.read(1, 10, 1000), [])
})

for (const [name, makeDisk] of [
  ['memory', async () => ({ disk: new MemoryDisk().mount(), directory: '/data' })],
  [
    'the real disk',
    async (t: test.TestContext) => ({ disk: nodeDisk, directory: `${await temporaryDirectory(t)}/a/b` }),
  ],
] as const) {
  test(`on ${name} saved entries in many segments are recovered after a restart, and can be read in any portion`, async (t) => {
    const { disk, directory } = await makeDisk(t)
    const first = await open(disk, { directory })
    const list = [...entries(1, 60, 1, 100), ...entries(61, 300, 2)]
    await first.save(list.slice(0, 60), term1)
    await first.save([], { currentTerm: 2, votedFor: null })
    for (let from = 60; from < list.length; from += 13) await first.save(list.slice(from, from + 13))
    await first.storage.close()

    const { storage, tornTails } = await open(disk, { directory })
    assert.deepEqual(tornTails, [])
    assert.equal(storage.isNew, false)
    assert.deepEqual(storage.recovered, {
      hardState: { currentTerm: 2, votedFor: null },
      snapshot: null,
      base: { term: 0, index: 0 },
      termRuns: [
        { from: 1, term: 1 },
        { from: 61, term: 2 },
      ],
      lastIndex: 300,
      lastTimes: { timestampMs: 1300, clusterTimeMs: 2300 },
      configurations: [{ index: 0, configuration: founding }],
    })
    assert.deepEqual(await storage.read(1, 300, 1e9), list)
    assert.deepEqual(await storage.read(55, 190, 1e9), list.slice(54, 190))
    assert.deepEqual(await storage.read(300, 999, 1), list.slice(299))
    assert.deepEqual(await storage.read(301, 999, 1), [])
    for (const maxBytes of [1, 145, 146, 147, 292, 1000, 5000]) {
      for (let from = 1; from <= 300;) {
        const read = await storage.read(from, 300, maxBytes)
        assert.deepEqual(read, list.slice(from - 1, from - 1 + read.length))
        const bytes = read.reduce((sum, { record }) => sum + record.length, 0)
        assert(read.length === 1 || (read.length > 1 && bytes <= maxBytes))
        from += read.length
      }
    }
    await storage.close()
  })
}

test('a reader that takes the log in portions gets no record from the disk twice', async () => {
  const disk = new MemoryDisk()
  const { storage, save } = await open(disk.mount(), { segmentBytes: 50_000 })
  const list = entries(1, 20, 1, 10_000)
  for (let from = 0; from < list.length; from += 2) await save(list.slice(from, from + 2), term1)
  for (const [maxBytes, portion] of [
    [1, 1],
    [15_000, 1],
    [25_000, 2],
    [55_000, 5],
  ] as const) {
    let readBytes = 0
    disk.before = ({ kind, bytes }) => {
      if (kind === 'read') readBytes += bytes
    }
    for (let at = 0; at < list.length; at += portion)
      assert.deepEqual(await storage.read(at + 1, list.length, maxBytes), list.slice(at, at + portion))
    assert.equal(Math.floor(readBytes / 10_000), list.length)
  }
})

test('records can have any size, even larger than a segment or a batch', async () => {
  const disk = new MemoryDisk()
  const sizes = [
    0,
    1,
    7,
    8,
    9,
    500,
    3900,
    4000,
    4096,
    5000,
    70_000,
    0,
    maxBatchBytes - recordHeaderBytes,
    maxBatchBytes,
    3 * maxBatchBytes,
    1,
  ]
  const list = sizes.map((size, at) =>
    entry({ term: 1, index: at + 1, kind: 'bytes', payload: Buffer.alloc(size, at + 1) }),
  )
  const first = await open(disk.mount())
  await first.save(list.slice(0, 5), term1)
  for (const one of list.slice(5, 12)) await first.save([one])
  await first.save(list.slice(12))
  assert.deepEqual(await readAll(first.storage, list.length), list)
  await first.storage.close()
  const { storage } = await open(disk.mount())
  assert.deepEqual(await readAll(storage), list)
})

test('saves that arrive during a write share the next writes, which have a limited size', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 8 * maxBatchBytes })
  await save([], term1)
  await turn()
  const syncs = holdSyncs(disk)
  const list = entries(1, 6, 1, 0.4 * maxBatchBytes)
  const durable: number[] = []
  for (const one of list) void save([one]).then(() => durable.push(one.index))
  for (const expected of [[], [1], [1, 2, 3], [1, 2, 3, 4, 5]]) {
    await runTurnsUntil(() => syncs.held === 1)
    assert.deepEqual(durable, expected)
    syncs.release()
  }
  await runTurnsUntil(() => durable.length === list.length)
  assert.deepEqual(await readAll(storage, list.length), list)
})

test('a save replaces entries that are still waiting for several writes', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 8 * maxBatchBytes })
  await save([], term1)
  const syncs = holdSyncs(disk)
  const saves = entries(1, 6, 1, 0.4 * maxBatchBytes).map((one) => save([one]))
  saves.push(save(entries(3, 3, 2), { currentTerm: 2, votedFor: null }))
  for (let writes = 0; writes < 3; writes++) {
    await runTurnsUntil(() => syncs.held === 1)
    assert(
      (await readAll(storage, 6)).every(({ index }) => index < 3),
      'replaced entries are never returned',
    )
    syncs.release()
  }
  disk.turn = async () => {}
  syncs.release()
  await Promise.all(saves)
  const expected = ['1/1', '1/2', '2/3']
  assert.deepEqual(ids(await readAll(storage, 6)), expected)
  await storage.close()
  assert.deepEqual(ids(await readAll((await open(disk.mount())).storage)), expected)
})

test('a save replaces the tail from its first index on, with its terms and configurations', async () => {
  const disk = new MemoryDisk()
  const payload = Buffer.from(JSON.stringify({ members: [{ id: 'n9', peerAddress: 'c:1', role: 'voter' }] }))
  const first = await open(disk.mount())
  await first.save(entries(1, 5, 1), term1)
  await first.save([entry({ term: 1, index: 6, kind: 'configuration', payload }), ...entries(7, 90, 1)])
  await first.save([entry({ term: 2, index: 4, kind: 'configuration', payload })], { currentTerm: 2, votedFor: null })
  const expected = ['1/1', '1/2', '1/3', '2/4']
  assert.deepEqual(ids(await first.storage.read(1, 90, 1e6)), expected)
  await first.storage.close()
  const second = await open(disk.mount())
  const { termRuns, lastIndex, configurations, lastTimes } = second.storage.recovered
  assert.deepEqual(termRuns, [
    { from: 1, term: 1 },
    { from: 4, term: 2 },
  ])
  assert.equal(lastIndex, 4)
  assert.deepEqual(lastTimes, { timestampMs: 1004, clusterTimeMs: 2004 })
  assert.deepEqual(
    configurations.map(({ index }) => index),
    [0, 4],
  )
  await second.save(entries(1, 2, 3), { currentTerm: 3, votedFor: null })
  await second.storage.close()
  const third = await open(disk.mount())
  assert.deepEqual(ids(await readAll(third.storage)), ['3/1', '3/2'])
  assert.deepEqual(
    third.storage.recovered.configurations.map(({ index }) => index),
    [0],
  )
})

test('saves that arrive during a write share the next one, and resolve in order', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 65_536 })
  await save([], term1)
  await runTurnsUntil(() => disk.count('rename') === 3)
  const syncs = holdSyncs(disk)
  const before = { write: disk.count('write'), sync: disk.count('sync') }
  const order: number[] = []
  const saves = Array.from({ length: 100 }, (_, at) => save(entries(at + 1, at + 1, 1)).then(() => order.push(at + 1)))
  await runTurnsUntil(() => syncs.held === 1)
  assert.deepEqual(order, [])
  syncs.release()
  await runTurnsUntil(() => syncs.held === 1)
  assert.deepEqual(order, [1])
  assert.deepEqual(ids(await storage.read(1, 100, 1e6)), ['1/1'], 'only durable entries are returned')
  syncs.release()
  await Promise.all(saves)
  assert.deepEqual(
    order,
    Array.from({ length: 100 }, (_, at) => at + 1),
  )
  assert.equal(disk.count('write') - before.write, 2)
  assert.equal(disk.count('sync') - before.sync, 2)
  assert.equal((await storage.read(1, 100, 1e6)).length, 100)
})

test('merged saves have the same result as separate ones', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 65_536 })
  const syncs = holdSyncs(disk)
  const saves = [
    save(entries(1, 5, 1), term1),
    save(entries(6, 9, 1)),
    save(entries(8, 10, 2), { currentTerm: 2, votedFor: null }),
    save(entries(3, 4, 3), { currentTerm: 3, votedFor: 'n2' }),
    save(entries(5, 6, 3)),
  ]
  await runTurnsUntil(() => syncs.held === 1)
  syncs.release()
  await saves[0]
  // Entries 3 to 5 were durable for a moment, but are replaced by what is being written.
  assert.deepEqual(ids(await storage.read(1, 9, 1e6)), ['1/1', '1/2'])
  await runTurnsUntil(() => syncs.held === 1)
  syncs.release()
  await Promise.all(saves)
  const expected = ['1/1', '1/2', '3/3', '3/4', '3/5', '3/6']
  assert.deepEqual(ids(await storage.read(1, 9, 1e6)), expected)
  disk.turn = async () => {}
  await storage.close()
  const again = await open(disk.mount())
  assert.deepEqual(ids(await readAll(again.storage)), expected)
  assert.deepEqual(again.storage.recovered.hardState, { currentTerm: 3, votedFor: 'n2' })
})

test('a read during a truncation returns only entries that were not replaced', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 65_536 })
  await save(entries(1, 9, 1), term1)
  const reads = hold(disk, (operation) => operation.kind === 'read')
  const reading = storage.read(2, 8, 1e6)
  await runTurnsUntil(() => reads.held === 1)
  await save(entries(5, 6, 2), { currentTerm: 2, votedFor: null })
  disk.turn = async () => {}
  reads.release()
  assert.deepEqual(ids(await reading), ['1/2', '1/3', '1/4'])
  assert.deepEqual(ids(await storage.read(2, 8, 1e6)), ['1/2', '1/3', '1/4', '2/5', '2/6'])
})

test('the log needs one sync for each save, and none when it becomes idle', async () => {
  const disk = new MemoryDisk()
  const { save, time } = await open(disk.mount(), { segmentBytes: 65_536 })
  await save([], term1)
  await runTurnsUntil(() => disk.count('rename') === 3)
  const syncs = () => disk.count('sync')
  const before = syncs()
  for (let index = 1; index <= 20; index++) {
    await save(entries(index, index, 1))
    await turn()
    time.fire()
  }
  assert.equal(syncs() - before, 21)
  assert.equal(time.pending, 1)
  time.fire()
  await save([])
  assert.equal(syncs() - before, 21)
  assert.equal(time.pending, 0)
})

test('a vote waits longer for its copy on a slow disk, so that the next save rarely waits for that copy', async () => {
  const disk = new MemoryDisk()
  const { save, time } = await open(disk.mount(), { segmentBytes: 65_536 })
  await runTurnsUntil(() => disk.count('rename') === 3)
  const syncs = hold(disk, ({ kind }) => kind === 'sync')
  const slow = save([], term1)
  await runTurnsUntil(() => syncs.held === 1)
  for (let looks = 0; looks < 5; looks++) time.fire()
  syncs.release()
  await slow
  // The first timer only notices the last write.
  for (let looks = 0; looks < 1 + 4 * 5; looks++) {
    await turn()
    time.fire()
  }
  assert.equal(syncs.held, 0)
  time.fire()
  await runTurnsUntil(() => syncs.held === 1)
})

test('a vote is soon written to both slots of the metafile, even if the log is never idle', async () => {
  const disk = new MemoryDisk()
  const { save } = await open(disk.mount(), { segmentBytes: 65_536 })
  const vote = { currentTerm: 7, votedFor: 'n2' }
  await save([], vote)
  // No timer fires in this loop.
  for (let index = 1; index <= 10; index++) await save(entries(index, index, 7))
  const files = disk.files()
  const path = `${directory}/${metafileName}`
  for (const slot of [0, 1]) {
    const from = slot * metafileFormat.slotBytes
    const damaged = Buffer.from(files.get(path) as Buffer).fill(0xff, from, from + 40)
    const { storage } = await open(MemoryDisk.holding(new Map(files).set(path, damaged)).mount())
    assert.deepEqual(storage.recovered.hardState, vote)
  }
})

for (const kind of ['write', 'sync'] as const) {
  test(`every pending and later save rejects after a failed ${kind}, and nothing is repeated`, async () => {
    const disk = new MemoryDisk()
    const { save, failures, storage, time } = await open(disk.mount())
    await save(entries(1, 3, 1), term1)
    await runTurnsUntil(() => disk.count('rename') === 3)
    disk.before = (operation) => {
      if (operation.kind === kind) throw systemError('EIO', 'broken', operation.path)
    }
    const saves = [save(entries(4, 4, 1)), save(entries(5, 5, 1))]
    for (const one of saves) await assert.rejects(one, isIoError)
    disk.before = () => {}
    const count = disk.count('write')
    await assert.rejects(save(entries(6, 6, 1)), isIoError)
    time.fire()
    await storage.close()
    assert.equal(disk.count('write'), count)
    assert.equal(failures.length, 1)
    const again = await open(disk.mount())
    const list = ids(await readAll(again.storage))
    assert.deepEqual(list.slice(0, 3), ['1/1', '1/2', '1/3'])
    const { lastIndex } = again.storage.recovered
    // A failed sync left its bytes in the page cache. Entries that were recovered from there must be durable.
    disk.failPower({ keepsSector: () => false, keepsNames: () => 0 })
    assert.equal((await open(disk.mount())).storage.recovered.lastIndex, lastIndex)
  })
}

test('close finishes pending saves and refuses later ones', async () => {
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount())
  const saves = [save(entries(1, 3, 1), term1), save(entries(4, 90, 1))]
  const closing = storage.close()
  await assert.rejects(save(entries(91, 91, 1)), /closed/)
  await Promise.all(saves)
  await closing
  const again = await open(disk.mount())
  assert.equal(again.storage.recovered.lastIndex, 90)
})

const brokenSaves: readonly [name: string, save: (opened: Opened) => unknown][] = [
  ['a gap after the log', ({ save }) => save(entries(3, 4, 1))],
  ['a gap among the entries', ({ save }) => save([...entries(2, 2, 1), ...entries(4, 4, 1)])],
  ['an entry of a term that the node has not reached', ({ save }) => save(entries(2, 2, 2))],
  ['a number out of order', ({ storage }) => storage.save({ id: 7, hardState: null, snapshot: null, entries: [] })],
]
for (const [name, broken] of brokenSaves) {
  test(`${name} is never saved`, async () => {
    const opened = await open(new MemoryDisk().mount())
    await opened.save(entries(1, 1, 1), term1)
    assert.throws(() => broken(opened), { code: 'ERR_ASSERTION' })
  })
}

test('the next segment is prepared in step with the use of the current one, and is ready before it is needed', async () => {
  const MiB = 1024 * 1024
  const disk = new MemoryDisk()
  const zeroed = new Map<string, number>()
  disk.before = ({ kind, path }) => {
    if (kind === 'zeroFill') zeroed.set(path, (zeroed.get(path) ?? 0) + 1)
  }
  const { save } = await open(disk.mount(), { segmentBytes: 4 * MiB })
  const chunksOfNext = () => zeroed.get([...zeroed.keys()].find((path) => path.includes('0000000002')) ?? '') ?? 0
  await runTurnsUntil(() => chunksOfNext() === 1)
  await save(entries(1, 1, 1, 0.9 * MiB), term1)
  await runTurnsUntil(() => chunksOfNext() === 8)
  for (let settled = 0; settled < 100; settled++) await turn()
  assert.equal(chunksOfNext(), 8, 'twice what was used, in chunks of a quarter of a MiB')
  await save(entries(2, 2, 1, 0.9 * MiB))
  await save(entries(3, 3, 1, 0.9 * MiB))
  await runTurnsUntil(() => chunksOfNext() === 16)
})

test('an append does not wait until a slow disk has prepared the whole next segment', async () => {
  const MiB = 1024 * 1024
  const disk = new MemoryDisk()
  const { save, storage } = await open(disk.mount(), { segmentBytes: 4 * MiB })
  const zeroFills = hold(disk, ({ kind, path }) => kind === 'zeroFill' && path.includes('0000000002'))
  const list = entries(1, 5, 1, 0.9 * MiB)
  const saved = Promise.all(list.map((one, at) => save([one], at === 0 ? term1 : null)))
  await runTurnsUntil(() => zeroFills.held === 1)
  for (let settled = 0; settled < 100; settled++) await turn()
  // The append waits only for the chunk in progress, not for all sixteen.
  zeroFills.release()
  await saved
  await storage.close()
  assert.deepEqual(await readAll((await open(disk.mount(), { segmentBytes: 4 * MiB })).storage), list)
})

test('a start finds the id of a term in its no-op', async () => {
  const disk = new MemoryDisk().mount()
  const first = await open(disk)
  await first.save([entry({ kind: 'noop', term: 1, index: 1, sequence: 77 }), ...entries(2, 3, 1)], term1)
  await first.storage.close()
  const { storage } = await open(disk)
  assert.deepEqual(storage.recovered.termRuns, [{ from: 1, term: 1, id: 77 }])
})
