import assert from 'node:assert/strict'
import test from 'node:test'
import { StorageFullError } from '../../../../src/server/base/errors.ts'
import type { Standing } from '../../../../src/server/node/ports.ts'
import { KnownPeersFile, knownPeersName } from '../../../../src/server/storage/small-files/known-peers.ts'
import { SlotFile } from '../../../../src/server/storage/small-files/slot-file.ts'
import { losesEverything, losesNothing, MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import { directory, isDataError, isIoError } from '../../../tools/storage/storage-kit.ts'

const n2: Standing = {
  incarnation: '00112233aabbccdd',
  run: { number: 4, id: '8899aabbccddeeff', former: [] },
  currentTerm: 3,
  lastIndex: 17,
}
const n3: Standing = {
  incarnation: 'ffeeddcc00112233',
  run: { number: Number.MAX_SAFE_INTEGER, id: '7766554433221100', former: [] },
  currentTerm: Number.MAX_SAFE_INTEGER,
  lastIndex: 2 ** 48,
}

async function machineWithDirectory(): Promise<MemoryDisk> {
  const machine = new MemoryDisk()
  await machine.mount().makeDirectory(directory)
  return machine
}

function open(machine: MemoryDisk): Promise<KnownPeersFile> {
  return KnownPeersFile.open(machine.mount(), directory)
}

test('the file is empty at first, and keeps saved members in order over a power failure', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  assert.deepEqual(file.load(), new Map())
  await file.save(new Map([['n2', n2]]))
  const both = new Map([
    ['n3', n3],
    ['n2', n2],
  ])
  await file.save(both)
  assert.deepEqual(file.load(), both)
  machine.failPower(losesEverything)
  const again = await open(machine)
  assert.deepEqual([...again.load()], [...both])
})

test('the file keeps the number and ID of a run, but not the IDs of earlier runs', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  await file.save(new Map([['n2', { ...n2, run: { ...n2.run, former: ['a', 'b'] } }]]))
  await file.close()
  assert.deepEqual((await open(machine)).load().get('n2'), n2)
})

test('saves are written in order, each with the members that it was given', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  const standings = new Map([['n2', n2]])
  const first = file.save(standings)
  standings.set('n3', n3)
  const second = file.save(standings)
  standings.clear()
  await first
  await second
  await file.close()
  machine.failPower(losesEverything)
  assert.deepEqual([...(await open(machine)).load().keys()], ['n2', 'n3'])
})

test('the file has room for the maximum number of members with the longest names', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  const many = new Map<string, Standing>()
  const widest = '\u0001'.repeat(64)
  for (let i = 0; i < 64; i++)
    many.set(String(i).padStart(64, '\u0001'), {
      ...n3,
      incarnation: widest,
      run: { ...n3.run, id: widest },
      lastIndex: i,
    })
  await file.save(many)
  machine.failPower(losesEverything)
  assert.deepEqual((await open(machine)).load(), many)
})

test('a torn save leaves the members of the save before it', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  await file.save(new Map([['n2', n2]]))
  machine.turn = ({ kind }) => (kind === 'sync' ? new Promise(() => {}) : Promise.resolve())
  void file.save(new Map([['n3', n3]]))
  await new Promise((resolve) => setImmediate(resolve))
  machine.failPower(losesEverything)
  machine.turn = async () => {}
  assert.deepEqual((await open(machine)).load(), new Map([['n2', n2]]))
})

test('every save fails after a failed one, and load returns none of their members', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  machine.before = ({ kind }) => {
    if (kind === 'write') throw systemError('EIO', 'broken', directory)
  }
  await assert.rejects(file.save(new Map([['n2', n2]])), isIoError)
  machine.before = () => {}
  await assert.rejects(file.save(new Map([['n3', n3]])), isIoError)
  assert.deepEqual(file.load(), new Map())
  await file.close()
  machine.failPower(losesNothing)
  assert.deepEqual((await open(machine)).load(), new Map())
})

test('a save that fails on a full disk can be repeated, and leaves the earlier members unchanged', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  await file.save(new Map([['n2', n2]]))
  machine.takes = ({ kind, bytes }) => (kind === 'write' ? Math.min(bytes, 30) : bytes)
  await assert.rejects(file.save(new Map([['n3', n3]])), StorageFullError)
  await assert.rejects(file.save(new Map([['n3', n3]])), StorageFullError)
  assert.deepEqual((await open(MemoryDisk.holding(machine.files()))).load(), new Map([['n2', n2]]))
  machine.takes = ({ bytes }) => bytes
  await file.save(new Map([['n3', n3]]))
  machine.failPower(losesEverything)
  assert.deepEqual((await open(machine)).load(), new Map([['n3', n3]]))
})

test('every save fails after a sync that fails on a full disk, because the contents of the disk are unknown', async () => {
  const machine = await machineWithDirectory()
  const file = await open(machine)
  machine.before = ({ kind }) => {
    if (kind === 'sync') throw systemError('ENOSPC', 'no space left', directory)
  }
  await assert.rejects(file.save(new Map([['n2', n2]])), isIoError)
  machine.before = () => {}
  await assert.rejects(file.save(new Map([['n3', n3]])), isIoError)
})

test('a disk error while the file is being opened is reported as an I/O error', async () => {
  const machine = await machineWithDirectory()
  machine.before = ({ kind }) => {
    if (kind === 'sync') throw systemError('EIO', 'broken', directory)
  }
  await assert.rejects(open(machine), isIoError)
})

const foreign: readonly (readonly [name: string, value: string])[] = [
  ['invalid JSON', 'n2'],
  ['an object', '{}'],
  ['a row that is a number', '[1]'],
  ['a row without an id', JSON.stringify([n2])],
  ['a row with a term that is not a number', JSON.stringify([{ id: 'n2', ...n2, currentTerm: '3' }])],
  ['a row without an index', JSON.stringify([{ id: 'n2', incarnation: 'x', run: n2.run, currentTerm: 3 }])],
  ['a row without a run', JSON.stringify([{ id: 'n2', incarnation: 'x', currentTerm: 3, lastIndex: 1 }])],
  ['a row with an incomplete run', JSON.stringify([{ id: 'n2', ...n2, run: { number: 1 } }])],
]
for (const [name, value] of foreign) {
  test(`a file of another program that holds ${name} is refused`, async () => {
    const machine = await machineWithDirectory()
    const format = { version: 1, slotBytes: 24 * 4096 }
    const slots = await SlotFile.create(machine.mount(), directory, knownPeersName, format, Buffer.from(value))
    await slots.close()
    await assert.rejects(open(machine), isDataError)
  })
}

test('a file with two damaged slots is refused', async () => {
  const machine = await machineWithDirectory()
  await (await open(machine)).close()
  machine.put(`${directory}/${knownPeersName}`, Buffer.alloc(48 * 4096, 1))
  await assert.rejects(open(machine), isDataError)
})
