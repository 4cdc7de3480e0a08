// The past of the application across restarts, and the states that repairs have replaced.

import assert from 'node:assert/strict'
import test from 'node:test'
import { readWhole } from '../../../../src/server/storage/disk/disk.ts'
import { replacedStatesIn } from '../../../../src/server/storage/replaced-states.ts'
import { PastFile, pastName } from '../../../../src/server/storage/small-files/past-file.ts'
import { MemoryDisk } from '../../../tools/storage/memory-disk.ts'
import { directory, open as openStorage } from '../../../tools/storage/storage-kit.ts'

const hashes = Buffer.from([1, 10, 0, 255])

function newDisk() {
  const machine = new MemoryDisk()
  machine.createDirectory(directory)
  const disk = machine.mount()
  const warnings: string[] = []
  const open = (incarnation = 'a') =>
    PastFile.open({ disk, directory, incarnation, warn: (text) => warnings.push(text) })
  return { disk, warnings, open }
}

test('the past of an orderly stop is loaded only once, because it is outdated after that start', async () => {
  const { open } = newDisk()
  await (await open()).save({ hashes, stoppedAt: null })
  assert.deepEqual([(await open()).load(), (await open()).load()], [{ hashes, stoppedAt: null }, null])
})

test('a stop of delivery outlasts every start, until it ends', async () => {
  const { open } = newDisk()
  await (await open()).save({ hashes, stoppedAt: 7 })
  await open()
  const file = await open()
  assert.deepEqual(file.load(), { hashes, stoppedAt: 7 })
  await Promise.all([file.save({ hashes, stoppedAt: 8 }), file.save(null)])
  assert.equal((await open()).load(), null)
})

test('a damaged file, or that of another node, causes one warning', async () => {
  const { disk, warnings, open } = newDisk()
  await (await open('b')).save({ hashes, stoppedAt: 7 })
  const file = await open()
  assert.equal(file.load(), null)
  await file.save({ hashes, stoppedAt: 7 })
  ;(await disk.open(`${directory}/${pastName}`, 'update')).write(Buffer.from('8'), 44)
  assert.deepEqual([(await open()).load(), (await open()).load()], [null, null])
  assert.match(
    warnings.join('\n'),
    /^Cannot use .*: another node or version wrote it.*\nCannot use .*: it is damaged.*$/,
  )
})

test('a repair that is repeated keeps the state that it saved first, and a broken transfer leaves no file', async () => {
  const { disk } = newDisk()
  const states = replacedStatesIn(disk, directory)
  async function* parts(text: string) {
    yield Buffer.from(text)
    if (text === 'broken') throw new Error('the connection was closed')
  }
  await assert.rejects(
    states.save(5, async () => parts('broken')),
    /closed/,
  )
  const path = await states.save(5, async () => parts('old'))
  assert.equal(await states.save(5, async () => parts('new')), path)
  assert.deepEqual([`${await readWhole(disk, path)}`, await disk.list(directory)], ['old', ['replaced-state-5']])
})

const digest = { index: 9, position: 7, version: 1, digest: 0, hasDiffered: false }

test('the digest and a stop keep each other, and the digest outlasts the hashes', async () => {
  const { open } = newDisk()
  await (await open()).save({ hashes, stoppedAt: 7 })
  await (await open()).saveDigest(digest)
  const stopped = await open()
  assert.deepEqual(stopped.load(), { hashes, stoppedAt: 7 })
  await stopped.save({ hashes, stoppedAt: null })
  await open()
  const last = await open()
  assert.deepEqual([last.load()?.hashes.length, last.digest], [0, digest])
})

// Seed 62302861 of the simulator: the node continued after this failure.
test('a failed sync of the directory stops the storage, although a failure of the past only warns', async () => {
  const { disk } = newDisk()
  const { storage, failures } = await openStorage(disk)
  // The storage syncs the directory too, while it prepares the next segment.
  await storage.close()
  const file = await PastFile.open({ disk: storage.background, directory, incarnation: 'a', warn: () => {} })
  disk.syncDirectory = () => Promise.reject(new Error('i/o error'))
  await file.saveDigest(digest)
  assert.match(failures[0]?.message ?? '', /i\/o error/)
})
