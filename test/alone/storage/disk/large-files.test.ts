// Large files are written and freed in small steps, on a disk in memory that loses power.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { logFileNamed, readLogFile, writeLogFile } from '../../../../src/server/recovery/backups/log-file.ts'
import { verifySnapshot } from '../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { entry } from '../../../tools/entries.ts'
import {
  losesEverything,
  losesNothing,
  MemoryDisk,
  type Operation,
  systemError,
} from '../../../tools/storage/memory-disk.ts'
import {
  directory,
  encodeSnapshot,
  entries,
  open,
  pieces,
  readSnapshot,
  receive,
  snapshotMetadata,
  turn,
} from '../../../tools/storage/storage-kit.ts'

const MiB = 1024 * 1024
const stepBytes = 5000
/** Its snapshot takes four steps, and the rest goes when the file is closed. */
const state = Buffer.alloc(4.5 * stepBytes, 'x')
const fourSteps = Array(4).fill(stepBytes)

/** A storage with two snapshots, so that the next one removes the first. */
async function withTwoSnapshots() {
  const disk = Object.assign(new MemoryDisk(), { stepBytes })
  const opened = await open(disk.mount())
  const { storage, time } = opened
  await opened.save(entries(1, 9, 1), { currentTerm: 1, votedFor: null })
  const take = (index: number, part = pieces(state)) => storage.takeSnapshot(snapshotMetadata(index, 1), pieces(), part)
  await take(1)
  await take(2)
  const operations: Operation[] = []
  disk.before = (operation) => operations.push(operation)
  return {
    ...opened,
    disk,
    take,
    steps: () => operations.filter(({ kind }) => kind === 'shorten').map(({ bytes }) => bytes),
    isFirstClosed: () => operations.some(({ kind, path }) => kind === 'close' && path.endsWith('1-1.snapshot')),
    async pass() {
      for (let pauses = 0; pauses < 20; pauses++) await turn().then(() => time.fire())
    },
  }
}

test('an old snapshot is freed in steps, and the log is written during the pauses', async () => {
  const { take, save, steps, isFirstClosed, pass } = await withTwoSnapshots()
  await take(3)
  await turn()
  await save(entries(10, 10, 1))
  assert.deepEqual([steps(), isFirstClosed()], [[stepBytes], false])
  await pass()
  assert.deepEqual([steps(), isFirstClosed()], [fourSteps, true])
})

test('a snapshot that is being sent stays whole', async () => {
  const { disk, storage, take, pass } = await withTwoSnapshots()
  const sent = await storage.openSnapshot()
  assert(sent !== null)
  await take(3)
  await take(4)
  await pass()
  assert(![...disk.files().keys()].some((path) => path.endsWith('2-1.snapshot')))
  await sent.verify()
})

test('an abandoned transfer and a failed snapshot are freed in steps', async () => {
  const { storage, take, steps, pass } = await withTwoSnapshots()
  await receive(storage, encodeSnapshot(snapshotMetadata(20, 1), [state]), stepBytes)
  await storage.receiveSnapshot(encodeSnapshot(snapshotMetadata(21, 1), []).file)
  await pass()
  assert.deepEqual(steps(), fourSteps)
  async function* failing() {
    yield Buffer.alloc(MiB)
    throw new Error('The application has stopped')
  }
  await assert.rejects(take(3, failing()), /has stopped/)
  await take(3)
  await pass()
  assert(steps().length > 8)
  assert.equal((await readSnapshot(storage))?.application, state.toString())
})

test('the rest of a file is freed at once when space runs short', async () => {
  const { disk, take, steps, isFirstClosed, pass } = await withTwoSnapshots()
  await take(3)
  await turn()
  disk.capacityBytes = [...disk.files().values()].reduce((sum, { length }) => sum + length, state.length)
  await pass()
  assert.deepEqual([steps(), isFirstClosed()], [[stepBytes], true])
})

test('a stop does not wait for the remaining steps', async () => {
  const { storage, take, steps, isFirstClosed } = await withTwoSnapshots()
  await take(3)
  await turn()
  await storage.close()
  assert.deepEqual([steps(), isFirstClosed()], [[stepBytes], true])
})

test('a step that finds the disk full stops nothing, and any other failed step stops the node', async () => {
  for (const code of ['ENOSPC', 'EIO']) {
    const { disk, take, failures, isFirstClosed, pass } = await withTwoSnapshots()
    disk.turn = async ({ kind, path }) => {
      if (kind === 'shorten') throw systemError(code, 'injected', path)
    }
    await take(3)
    await pass()
    assert.deepEqual([failures.length, isFirstClosed()], [code === 'EIO' ? 1 : 0, true])
  }
})

test('a power cut at any step of a removal leaves only whole snapshots', async () => {
  for (let operations = 0, isCut = true; isCut; operations++) {
    const { disk, take, pass } = await withTwoSnapshots()
    disk.haltAfter(operations)
    await take(3).catch(() => {})
    await pass()
    isCut = disk.isHalted
    if (!isCut) assert.equal(disk.count('shorten'), 4)
    for (const failure of [losesEverything, losesNothing]) {
      const after = disk.copy()
      after.failPower(failure)
      const paths = [...after.files().keys()].filter((path) => path.endsWith('.snapshot'))
      assert(paths.length >= 2)
      for (const path of paths) await verifySnapshot(after.mount(), path, null)
    }
  }
})

test('a log file of the backups has about 1 MiB unsynced at most, and a power cut leaves all of it or none', async () => {
  const large = (index: number) => entry({ term: 1, index, kind: 'bytes', payload: Buffer.alloc(1.2 * MiB, index) })
  const [first, last] = [large(1), large(2)]
  const content = { termId: 1, first, last, records: Buffer.concat([first.record, last.record]) }
  for (let operations = 0, isSaved = false; !isSaved; operations++) {
    const disk = new MemoryDisk()
    disk.createDirectory(directory)
    let [left, unsyncedBytes] = [operations, 0]
    disk.before = ({ kind, bytes }) => {
      if (left-- === 0) disk.halt()
      unsyncedBytes = kind === 'sync' ? 0 : unsyncedBytes + bytes
    }
    isSaved = await writeLogFile(disk.mount(), directory, content).then(
      () => true,
      () => false,
    )
    assert(unsyncedBytes <= 1.25 * MiB)
    const after = disk.copy()
    after.failPower({ ...losesEverything, keepsNames: (_, changes) => (isSaved ? 0 : changes) })
    const files = (await after.mount().list(directory)).flatMap((name) => logFileNamed(directory, name) ?? [])
    if (isSaved) assert.equal(files.length, 1)
    for (const file of files) assert.equal((await readLogFile(after.mount(), file)).entries.length, 2)
  }
})
