// A full disk, for a moment or for long, at every operation of the storage. No acknowledged data may be lost, and the
// storage must continue when there is room.

import assert from 'node:assert/strict'
import test from 'node:test'
import { exitCodes, FatalError, StorageFullError } from '../../../../src/server/base/errors.ts'
import { recordHeaderBytes } from '../../../../src/server/storage/log/record.ts'
import { segmentName } from '../../../../src/server/storage/log/segment.ts'
import { snapshotName } from '../../../../src/server/storage/snapshots/snapshot-file.ts'
import type { Operation, OperationKind, PowerFailure } from '../../../tools/storage/memory-disk.ts'
import {
  losesEverything,
  losesNothing,
  losesSome,
  MemoryDisk,
  systemError,
} from '../../../tools/storage/memory-disk.ts'
import { fireTimersUntil, rest } from '../../../tools/storage/pace.ts'
import type { Opened } from '../../../tools/storage/storage-kit.ts'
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
  receive,
  runTurnsUntil,
  seeded,
  snapshotMetadata,
} from '../../../tools/storage/storage-kit.ts'

const segmentBytes = 4096
const reserveBytes = 3 * segmentBytes
const term1 = { currentTerm: 1, votedFor: 'n1' }
const last = 24
const all = Array.from({ length: last }, (_, at) => `1/${at + 1}`)

interface Filling extends Opened {
  /** Each change of `isFull`. */
  readonly changes: boolean[]
}

async function openFilling(machine: MemoryDisk): Promise<Filling> {
  const changes: boolean[] = []
  const opened = await open(machine.mount(), { reserveBytes, onSpace: (isFull) => changes.push(isFull) })
  return { ...opened, changes }
}

/** Opens a storage and waits until the reserve and the second segment exist. */
async function openWhole(machine: MemoryDisk): Promise<Filling> {
  const opened = await openFilling(machine)
  const names = () => [...machine.files().keys()]
  await fireTimersUntil(opened.time, () => names().length === 4 && !names().some((name) => name.endsWith('.tmp')))
  return opened
}

function isOfSegment({ path }: Operation): boolean {
  return path.includes('.segment')
}

function isOfNewSegment({ path }: Operation): boolean {
  return path.endsWith('.segment.tmp')
}

/** Whether the operation is an append, not the header of a new segment. */
function isAppend(operation: Operation): boolean {
  return operation.kind === 'write' && operation.path.endsWith('.segment')
}

const meetings: readonly [name: string, (operation: Operation) => boolean, shortBytes?: number][] = [
  ['a segment is created', (operation) => operation.kind === 'open' && isOfNewSegment(operation)],
  ['the header of a segment is written', (operation) => operation.kind === 'write' && isOfNewSegment(operation)],
  ['a segment is zeroed', (operation) => operation.kind === 'zeroFill' && isOfNewSegment(operation)],
  ['a segment is zeroed in part', (operation) => operation.kind === 'zeroFill' && isOfNewSegment(operation), 1000],
  ['a new segment is synced', (operation) => operation.kind === 'sync' && isOfNewSegment(operation)],
  ['a segment gets its name', (operation) => operation.kind === 'rename' && isOfSegment(operation)],
  ['the name of a segment is synced', ({ kind }) => kind === 'syncDirectory'],
  ['a batch is written', isAppend],
  ['a batch is written in part, with an incomplete header', isAppend, 30],
  ['a batch is written in part, with a complete header', isAppend, 600],
  ['a batch is written without its last byte', isAppend, 1103],
  ['anything is written', ({ kind }) => kind === 'write' || kind === 'zeroFill'],
]

/**
 * Makes up to `times` matching operations fail on a full disk, after `after` successful ones, until `end` is called.
 */
function fillAt(
  machine: MemoryDisk,
  isMet: (operation: Operation) => boolean,
  shortBytes: number | undefined,
  after: number,
  times: number,
): { readonly met: number; end(): void } {
  let seen = 0
  let met = 0
  const meets = (operation: Operation) => {
    if (!isMet(operation) || seen++ < after || met >= times) return false
    met++
    return true
  }
  if (shortBytes === undefined) {
    machine.before = (operation) => {
      if (meets(operation)) throw systemError('ENOSPC', 'no space left', operation.path)
    }
  } else {
    machine.takes = (operation) => (meets(operation) ? Math.min(shortBytes, operation.bytes) : operation.bytes)
  }
  return {
    get met() {
      return met
    },
    end: () => {
      machine.before = () => {}
      machine.takes = ({ bytes }) => bytes
    },
  }
}

/**
 * Saves all entries, one per batch and three per segment. `acknowledged` is the index of the last acknowledged entry.
 */
function saveAll({ save }: Opened): { readonly acknowledged: number; readonly saved: Promise<unknown> } {
  const progress = { acknowledged: 0, saved: Promise.resolve() as Promise<unknown> }
  progress.saved = (async () => {
    await save([], term1)
    for (let index = 1; index <= last; index++) {
      await save(entries(index, index, 1, 1016))
      progress.acknowledged = index
    }
  })()
  // The promise stays pending when the process is killed.
  progress.saved.catch(() => {})
  return progress
}

async function found(machine: MemoryDisk): Promise<string[]> {
  const { storage } = await open(machine.mount())
  return ids(await readAll(storage))
}

for (const [name, isMet, shortBytes] of meetings) {
  test(`the storage continues after the disk was full for a moment while ${name}`, async () => {
    for (let after = 0; after < 4; after++) {
      const machine = new MemoryDisk()
      const opened = await openWhole(machine)
      const full = fillAt(machine, isMet, shortBytes, after, 1)
      const progress = saveAll(opened)
      await fireTimersUntil(opened.time, () => progress.acknowledged === last)
      assert.equal(full.met, 1)
      full.end()
      await fireTimersUntil(opened.time, () => !opened.storage.isFull)
      assert.deepEqual(opened.changes, [true, false])
      assert.deepEqual(ids(await readAll(opened.storage, last)), all)
      await opened.storage.close()
      assert.deepEqual(opened.failures, [])
      machine.failPower(losesEverything)
      assert.deepEqual(await found(machine), all)
    }
  })

  test(`saves wait for room when the disk stays full while ${name}`, async () => {
    for (let after = 0; after < 4; after++) {
      const machine = new MemoryDisk()
      const opened = await openWhole(machine)
      const full = fillAt(machine, isMet, shortBytes, after, Number.POSITIVE_INFINITY)
      const progress = saveAll(opened)
      await fireTimersUntil(opened.time, () => full.met > 3)
      await rest(opened.time)
      const waitingAt = progress.acknowledged
      await rest(opened.time)
      assert(progress.acknowledged < last)
      assert.equal(progress.acknowledged, waitingAt)
      assert.equal(opened.storage.isFull, true)
      assert.deepEqual(ids(await readAll(opened.storage, last)), all.slice(0, waitingAt), 'reads must continue')
      full.end()
      await fireTimersUntil(opened.time, () => progress.acknowledged === last && !opened.storage.isFull)
      assert.deepEqual(opened.changes, [true, false])
      await opened.storage.close()
      assert.deepEqual(opened.failures, [])
      machine.failPower(losesEverything)
      assert.deepEqual(await found(machine), all)
    }
  })

  test(`a crash loses no acknowledged entry when the disk is full while ${name}`, async () => {
    const failures: readonly (PowerFailure | null)[] = [
      null,
      losesEverything,
      losesNothing,
      ...[1, 2, 3].map((seed) => losesSome(seeded(seed))),
    ]
    for (const [after, failure] of [0, 1, 2, 3, 4].flatMap((count) => failures.map((each) => [count, each] as const))) {
      const machine = new MemoryDisk()
      const opened = await openWhole(machine)
      const full = fillAt(machine, isMet, shortBytes, after, Number.POSITIVE_INFINITY)
      const progress = saveAll(opened)
      await fireTimersUntil(opened.time, () => full.met > 3)
      await rest(opened.time)
      const { acknowledged } = progress
      assert(acknowledged < last)
      if (failure === null) machine.killProcesses()
      else machine.failPower(failure)
      full.end()
      const left = await found(machine)
      assert.deepEqual(
        left,
        all.slice(0, acknowledged),
        `${after}: a partly written batch must be cut off as a torn tail`,
      )
      machine.failPower(losesEverything)
      assert.deepEqual(await found(machine), left)
    }
  })
}

test('the log uses the reserve when other files fill the disk, then waits, and recreates the reserve when there is room', async () => {
  const machine = new MemoryDisk()
  machine.capacityBytes = 100 * segmentBytes
  const { save, storage, time, changes, failures } = await openWhole(machine)
  await save([], term1)
  const fillUp = () => machine.put('/elsewhere/filler', Buffer.alloc(machine.freeBytes))
  fillUp()
  assert.equal(storage.isFull, false, 'no operation has failed yet')
  // The first segment has room and the second exists. The third is created when the second is used.
  for (let index = 1; index <= 4; index++) await save(entries(index, index, 1, 1016))
  await fireTimersUntil(time, () => machine.files().has(`${directory}/${segmentName(3)}`))
  assert.equal(storage.isFull, true)
  assert.deepEqual(changes, [true])
  assert.equal(machine.files().has(`${directory}/reserve`), false)
  // The reserve has the size of three segments, which become segments 3, 4 and 5.
  let acknowledged = 4
  const saving = (async () => {
    for (let index = 5; index <= 18; index++) {
      await save(entries(index, index, 1, 1016))
      acknowledged = index
    }
  })()
  await fireTimersUntil(time, () => machine.files().has(`${directory}/${segmentName(5)}`))
  await rest(time)
  assert.equal(machine.freeBytes, 0)
  assert.equal(acknowledged, 15)
  assert.deepEqual(changes, [true])
  machine.take('/elsewhere/filler')
  await fireTimersUntil(time, () => acknowledged === 18 && !storage.isFull)
  await saving
  assert.deepEqual(changes, [true, false])
  assert.equal(machine.files().get(`${directory}/reserve`)?.length, reserveBytes)
  await storage.close()
  assert.deepEqual(failures, [])
  assert.equal((await found(machine)).length, 18)
})

test('the preparation of the next segment is repeated without waiting for appends, which may be refused until then', async () => {
  const machine = new MemoryDisk()
  const full = fillAt(
    machine,
    (operation) => operation.kind === 'zeroFill' && operation.path.includes(segmentName(2)),
    1000,
    0,
    1,
  )
  const { storage, time } = await open(machine.mount(), { segmentBytes: 1024 * 1024, reserveBytes })
  await fireTimersUntil(time, () => full.met === 1)
  await fireTimersUntil(time, () => !storage.isFull)
  assert.equal(machine.files().get(`${directory}/${segmentName(2)}`)?.length, 1024 * 1024)
})

test('a vote is saved on a full disk, even if the log has no room for a mark', async () => {
  const machine = new MemoryDisk()
  const { save, storage, time } = await openWhole(machine)
  machine.capacityBytes = 0
  // Fill both segments to their last byte. With a capacity of 0, the freed reserve does not make room for a segment.
  const record = segmentBytes - 32 - 48 - recordHeaderBytes
  await save(entries(1, 1, 1, record), term1)
  await save(entries(2, 2, 1, record))
  await fireTimersUntil(time, () => storage.isFull)
  await rest(time)
  let isSaved = false
  save([], { currentTerm: 2, votedFor: 'n2' }).then(() => {
    isSaved = true
  })
  await fireTimersUntil(time, () => isSaved)
  machine.failPower(losesEverything)
  const again = await open(machine.mount())
  assert.deepEqual(again.storage.recovered.hardState, { currentTerm: 2, votedFor: 'n2' })
  assert.deepEqual(ids(await readAll(again.storage)), ['1/1', '1/2'])
})

for (const isPartial of [false, true]) {
  test(`close rejects saves that wait for room${isPartial ? ' after a partly written batch' : ''}`, async () => {
    const machine = new MemoryDisk()
    const { save, storage, time, failures } = await openWhole(machine)
    await save(entries(1, 1, 1, 1016), term1)
    fillAt(machine, isAppend, isPartial ? 700 : undefined, 0, Number.POSITIVE_INFINITY)
    const waiting = [save(entries(2, 3, 1, 1016)), save([], { currentTerm: 2, votedFor: null }), save([])]
    await rest(time)
    const closing = storage.close()
    for (const one of waiting) await assert.rejects(one, StorageFullError)
    await closing
    await assert.rejects(save([]), /closed/)
    assert.deepEqual(failures, [])
    assert.equal(time.pending, 0)
    const open2 = await open(MemoryDisk.holding(machine.files()).mount())
    assert.deepEqual(ids(await readAll(open2.storage)), ['1/1'])
    assert.equal(open2.tornTails.length, isPartial ? 1 : 0)
  })
}

for (const shortBytes of [undefined, 700]) {
  test(`close leaves a valid log when a new segment has room for ${shortBytes ?? 0} bytes and the mark`, async () => {
    const machine = new MemoryDisk()
    const { save, storage, time, failures } = await openWhole(machine)
    for (let index = 1; index <= 3; index++) await save(entries(index, index, 1, 1016), term1)
    const isLarge = (operation: Operation) => isAppend(operation) && operation.bytes > 48
    const full = fillAt(machine, isLarge, shortBytes, 0, Number.POSITIVE_INFINITY)
    const waiting = save(entries(4, 4, 1, 1016))
    await fireTimersUntil(time, () => full.met > 3)
    const closing = storage.close()
    await assert.rejects(waiting, StorageFullError)
    await closing
    assert.deepEqual(failures, [])
    full.end()
    assert.deepEqual(await found(machine), ['1/1', '1/2', '1/3'])
  })
}

test('a vote waits when even the metafile has no room, as on a copy-on-write file system, and the earlier vote is kept', async () => {
  const isOfMetafile = ({ kind, path }: Operation) => kind === 'write' && path.endsWith('metafile')
  for (const shortBytes of [undefined, 20, 200]) {
    const machine = new MemoryDisk()
    const opened = await openWhole(machine)
    await opened.save(entries(1, 1, 1), term1)
    const full = fillAt(machine, isOfMetafile, shortBytes, 0, Number.POSITIVE_INFINITY)
    let isSaved = false
    const saved = opened.save(entries(2, 2, 2), { currentTerm: 2, votedFor: 'n2' }).then(() => {
      isSaved = true
    })
    await fireTimersUntil(opened.time, () => full.met > 3)
    assert.equal(isSaved, false)
    assert.equal(opened.storage.isFull, true)
    const { storage } = await open(MemoryDisk.holding(machine.files()).mount())
    assert.deepEqual([storage.recovered.hardState, ids(await readAll(storage))], [term1, ['1/1']])
    full.end()
    await fireTimersUntil(opened.time, () => isSaved)
    await saved
    await opened.storage.close()
    assert.deepEqual(opened.failures, [])
    machine.failPower(losesEverything)
    const again = await open(machine.mount())
    assert.deepEqual(again.storage.recovered.hardState, { currentTerm: 2, votedFor: 'n2' })
    assert.deepEqual(ids(await readAll(again.storage)), ['1/1', '2/2'])
  }
})

test('close finishes saves that fit into existing segments of a full disk, and needs no room for a mark', async () => {
  const machine = new MemoryDisk()
  const { save, storage, time, failures } = await openWhole(machine)
  machine.capacityBytes = 0
  // Fill one segment to its last byte. The next one begins with a short entry, and keeps room for a mark. There is no
  // room for a third segment.
  await save(entries(1, 1, 1, segmentBytes - 32 - 48 - recordHeaderBytes), term1)
  await save(entries(2, 2, 1, 128 - recordHeaderBytes))
  await fireTimersUntil(time, () => storage.isFull)
  const small = save(entries(3, 3, 1, segmentBytes - 32 - 48 - 48 - 48 - 128 - recordHeaderBytes))
  await storage.close()
  await small
  assert.deepEqual(failures, [])
  const again = await open(machine.mount())
  assert.deepEqual(ids(await readAll(again.storage)), ['1/1', '1/2', '1/3'])
  assert.deepEqual(again.tornTails, [])
})

test('damage to the last batch of a segment is detected, although the log waits for room for the next segment', async () => {
  const machine = new MemoryDisk()
  const { save, time, storage } = await openWhole(machine)
  machine.capacityBytes = 0
  const payloadBytes = segmentBytes - 32 - 48 - 48 - recordHeaderBytes
  await save(entries(1, 1, 1, payloadBytes), term1)
  await save(entries(2, 2, 1, payloadBytes))
  const waiting = assert.rejects(save(entries(3, 3, 1)), StorageFullError)
  await rest(time)
  const files = machine.files()
  const path = `${directory}/${segmentName(2)}`
  const damaged = Buffer.from(files.get(path) ?? [])
  damaged[1000] = (damaged[1000] as number) ^ 1
  await assert.rejects(open(MemoryDisk.holding(new Map(files).set(path, damaged)).mount()), isDataError)
  await storage.close()
  await waiting
})

test('a sync of the log that fails on a full disk is fatal, because the contents of the disk are unknown', async () => {
  const machine = new MemoryDisk()
  const { save, failures, changes } = await openWhole(machine)
  machine.before = ({ kind, path }) => {
    if (kind === 'sync' && path.endsWith('.segment')) throw systemError('ENOSPC', 'no space left', path)
  }
  await assert.rejects(save(entries(1, 1, 1), term1), isIoError)
  assert.equal(failures.length, 1)
  assert.deepEqual(changes, [])
})

test('a save that waits for room is rejected when the disk fails', async () => {
  const machine = new MemoryDisk()
  const { save, storage, time, failures } = await openWhole(machine)
  fillAt(machine, isAppend, undefined, 0, Number.POSITIVE_INFINITY)
  const waiting = save(entries(1, 1, 1), term1)
  await rest(time)
  machine.before = ({ path }) => {
    throw systemError('EIO', 'broken', path)
  }
  const rejected = assert.rejects(waiting, isIoError)
  await fireTimersUntil(time, () => failures.length === 1)
  await rejected
  machine.before = () => {}
  await storage.close()
  assert.equal(time.pending, 0)
})

test('a founding on a full disk is refused with instructions, and succeeds at a later start', async () => {
  const kinds: readonly OperationKind[] = ['open', 'write', 'zeroFill', 'sync', 'rename', 'syncDirectory']
  let refused = 0
  for (let after = 0; ; after++) {
    const machine = new MemoryDisk()
    const full = fillAt(machine, ({ kind }) => kinds.includes(kind), undefined, after, Number.POSITIVE_INFINITY)
    const opening = open(machine.mount())
    const error = await opening.then(
      () => null,
      (reason: unknown) => reason,
    )
    full.end()
    const isFounded = machine.files().has(`${directory}/metafile`)
    if (!isFounded) {
      assert(error instanceof FatalError)
      assert.equal(error.exitCode, exitCodes.ioError)
      assert.match(error.message, /^Cannot create a node in \/data: ENOSPC.*free some disk space and start again\.$/)
      refused++
    }
    machine.killProcesses()
    const { storage, save } = await open(machine.mount())
    assert.equal(storage.isNew, !isFounded)
    await save(entries(1, 1, 1), term1)
    await storage.close()
    assert.deepEqual(await found(machine), ['1/1'])
    if (error === null) break
  }
  assert(refused >= 12, `only ${refused} were refused`)
})

test('a directory can be opened on a full disk, and the storage reports that the disk is full', async () => {
  const machine = new MemoryDisk()
  const first = await openWhole(machine)
  await first.save(entries(1, 2, 1, 1016), term1)
  await first.storage.close()
  machine.take(`${directory}/reserve`)
  machine.capacityBytes = 0
  const { storage, changes, save, time } = await openFilling(machine)
  assert.equal(storage.isFull, true)
  assert.deepEqual(ids(await readAll(storage)), ['1/1', '1/2'])
  await save(entries(3, 3, 1, 500))
  machine.capacityBytes = Number.POSITIVE_INFINITY
  await fireTimersUntil(time, () => !storage.isFull)
  assert.deepEqual(changes, [false])
})

// Snapshots, which make room by allowing compaction.

/** Opens a storage with 12 entries and one segment of free space. */
async function openNearlyFull(machine: MemoryDisk) {
  const filling = await openWhole(machine)
  const { save, storage, time } = filling
  await save([], term1)
  for (let index = 1; index <= 12; index++) await save(entries(index, index, 1, 1016))
  await fireTimersUntil(time, () => machine.files().has(`${directory}/${segmentName(5)}`))
  machine.capacityBytes = sizeOf(machine) + segmentBytes
  const take = (index: number, segments: number) =>
    storage.takeSnapshot(snapshotMetadata(index, 1), pieces('store'), pieces(Buffer.alloc(segments * segmentBytes)))
  return { ...filling, take, hasReserve: () => machine.files().has(`${directory}/reserve`) }
}

test('a snapshot uses the space of the reserve, which compaction frees again, and the disk never counts as full', async () => {
  const machine = new MemoryDisk()
  const { storage, time, changes, take, hasReserve } = await openNearlyFull(machine)
  assert.equal((await take(12, 2.5)).lastIncluded.index, 12)
  assert(!hasReserve())
  storage.compact({ index: 12, term: 1 })
  await fireTimersUntil(time, hasReserve)
  assert.deepEqual(changes, [])
})

test('the disk is full when compaction does not free enough space for the reserve after a snapshot', async () => {
  const machine = new MemoryDisk()
  const { storage, time, take } = await openNearlyFull(machine)
  await take(12, 2.5)
  await fireTimersUntil(time, () => storage.isFull)
  storage.compact({ index: 12, term: 1 })
  await fireTimersUntil(time, () => !storage.isFull)
})

test('a snapshot that does not fit, even with the reserve, leaves the disk to the log', async () => {
  const machine = new MemoryDisk()
  const { save, time, changes, take, hasReserve } = await openNearlyFull(machine)
  for (let attempt = 0; attempt < 3; attempt++) {
    await assert.rejects(
      take(12, 5),
      (error) => error instanceof StorageFullError && /needs more than/.test(error.message),
    )
    await save(entries(13 + attempt, 13 + attempt, 1, 100))
    await fireTimersUntil(time, hasReserve)
  }
  assert.deepEqual(changes, [])
  machine.capacityBytes += 5 * segmentBytes
  assert.equal((await take(12, 5)).lastIncluded.index, 12)
})

test('the snapshot before the newest one is removed when the next one does not fit otherwise', async () => {
  const machine = new MemoryDisk()
  const { storage, time, take } = await openNearlyFull(machine)
  machine.capacityBytes += 4 * segmentBytes
  await take(4, 2)
  await take(8, 2)
  await assert.rejects(take(12, 4.5), StorageFullError)
  await assert.rejects(take(12, 4.5), StorageFullError)
  await storage.room()
  await fireTimersUntil(time, () => !machine.files().has(`${directory}/${snapshotName({ index: 4, term: 1 })}`))
  assert.equal((await take(12, 4.5)).lastIncluded.index, 12)
})

test("a leader's snapshot without room gets the space of the reserve", async () => {
  const machine = new MemoryDisk()
  const { save, storage, time, changes, failures } = await openWhole(machine)
  await save([], term1)
  const snapshot = encodeSnapshot(snapshotMetadata(50, 1), [Buffer.alloc(2.5 * segmentBytes, 7)])
  machine.capacityBytes = sizeOf(machine) + segmentBytes
  await assert.rejects(receive(storage, snapshot), StorageFullError)
  assert.equal(storage.isFull, true)
  await rest(time)
  await receive(storage, snapshot)
  // The rename of the snapshot and the new log meet a full disk as well.
  const full = fillAt(machine, ({ kind }) => kind === 'rename' || kind === 'write', undefined, 0, 6)
  let isInstalled = false
  const installed = save([], null, snapshot.metadata).then(() => {
    isInstalled = true
  })
  await rest()
  assert.equal(isInstalled, false)
  await fireTimersUntil(time, () => isInstalled)
  await installed
  full.end()
  machine.capacityBytes *= 2
  await fireTimersUntil(time, () => !storage.isFull)
  assert.deepEqual(changes, [true, false])
  assert.deepEqual(failures, [])
  await storage.close()
  machine.failPower(losesEverything)
  const again = await open(machine.mount())
  assert.deepEqual(again.storage.recovered.base, { index: 50, term: 1 })
})

/** Size of all files together. */
function sizeOf(machine: MemoryDisk): number {
  return [...machine.files().values()].reduce((sum, { length }) => sum + length, 0)
}

// Operations that hang.

test('a snapshot that hangs delays neither saves nor the next segment', async () => {
  const machine = new MemoryDisk()
  const { save, storage } = await openWhole(machine)
  await save(entries(1, 1, 1, 1016), term1)
  const held = hold(machine, ({ path }) => path.includes('.snapshot'))
  void storage.takeSnapshot(snapshotMetadata(1, 1), pieces(), pieces('state'))
  await runTurnsUntil(() => held.held === 1)
  for (let index = 2; index <= last; index++) await save(entries(index, index, 1, 1016))
  await save([], { currentTerm: 2, votedFor: 'n2' })
  assert.deepEqual(ids(await readAll(storage, last)), all)
})

test('a disk that hangs on the next segment does not delay appends to the current one', async () => {
  const machine = new MemoryDisk()
  const held = hold(machine, ({ kind, path }) => kind === 'zeroFill' && path.includes(segmentName(2)))
  const { save, storage } = await open(machine.mount(), { segmentBytes: 64 * 1024 })
  await runTurnsUntil(() => held.held === 1)
  for (let index = 1; index <= last; index++) await save(entries(index, index, 1, 1016), index === 1 ? term1 : null)
  assert.deepEqual(ids(await readAll(storage, last)), all)
  assert.equal(held.held, 1)
})

test('the log always finds a free thread, because segments, reads and other work use at most one thread each', async () => {
  const machine = new MemoryDisk()
  const { save, storage, time } = await open(machine.mount(), { segmentBytes: 64 * 1024, reserveBytes })
  await save(entries(1, 12, 1, 1016), term1)
  await fireTimersUntil(time, () => machine.files().has(`${directory}/reserve`))
  await runTurnsUntil(() => machine.files().has(`${directory}/${segmentName(2)}`))
  const hung = new Map<string, number>()
  machine.turn = ({ kind, path }) => {
    const isLog = path.endsWith(segmentName(1)) || path.endsWith(segmentName(2))
    if (isLog && (kind === 'sync' || kind === 'close' || kind === 'write')) return Promise.resolve()
    if (isLog && kind === 'open' && path.endsWith(segmentName(2))) return Promise.resolve()
    const what = path.endsWith('metafile') ? 'log' : isLog ? 'read' : path.includes('.segment') ? 'segment' : 'other'
    if (what === 'log') return Promise.resolve()
    hung.set(what, (hung.get(what) ?? 0) + 1)
    return new Promise(() => {})
  }
  const { background } = storage
  for (let times = 0; times < 5; times++) {
    void storage.read(1, 12, 1e6)
    void background.list(directory)
    void background.open(`${directory}/other`, 'create').then((file) => file.sync())
  }
  // These entries exceed the first segment, so that the storage begins the third.
  for (let index = 13; index <= 70; index++) await save(entries(index, index, 1, 1016))
  await save([], { currentTerm: 2, votedFor: 'n2' })
  await rest(time)
  assert.deepEqual(Object.fromEntries(hung), { read: 1, other: 1, segment: 1 })
})
