import assert from 'node:assert/strict'
import test from 'node:test'
import { foundingDigest } from '../../../../src/server/storage/founding-digest.ts'
import { Cursor } from '../../../../src/server/storage/small-files/cursor.ts'
import { Metafile } from '../../../../src/server/storage/small-files/metafile.ts'
import type { SlotState } from '../../../../src/server/storage/small-files/slot-file.ts'
import { readSlotValue, SlotFile, slotStates } from '../../../../src/server/storage/small-files/slot-file.ts'
import {
  losesEverything,
  losesNothing,
  losesSome,
  MemoryDisk,
  systemError,
} from '../../../tools/storage/memory-disk.ts'
import { directory, founding, isDataError, isIoError, seeded } from '../../../tools/storage/storage-kit.ts'

const format = { version: 1, slotBytes: 4096 }
const path = `${directory}/value`
const identity = {
  cluster: 'orders',
  nodeId: 'n1',
  incarnation: '0011223344556677',
  foundingConfiguration: founding,
  founders: {},
  foundingDigest: foundingDigest(founding),
  after: { index: 0, term: 0 },
  joinedIndex: 0,
  restoredFrom: null,
}

async function create(machine: MemoryDisk, value = 'first'): Promise<SlotFile> {
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  return SlotFile.create(disk, directory, 'value', format, Buffer.from(value))
}

function reopen(machine: MemoryDisk, expected = format): Promise<SlotFile> {
  return SlotFile.open(machine.mount(), directory, 'value', expected)
}

function slot(machine: MemoryDisk, number: 0 | 1): Buffer {
  return (machine.files().get(path) as Buffer).subarray(number * 4096, (number + 1) * 4096)
}

function putSlots(machine: MemoryDisk, zero: Buffer, one: Buffer): void {
  machine.put(path, Buffer.concat([zero, one]))
}

test('writes alternate between the slots, and the newest value is read', async () => {
  const machine = new MemoryDisk()
  let file = await create(machine)
  const positions: number[] = []
  for (const value of ['a', 'b', 'c', 'd']) {
    machine.before = ({ kind, position }) => {
      if (kind === 'write') positions.push(position)
    }
    await file.write(Buffer.from(value))
    machine.before = () => {}
    assert.equal(file.value.toString(), value)
  }
  assert.deepEqual(positions, [0, 4096, 0, 4096])
  machine.failPower(losesEverything)
  file = await reopen(machine)
  assert.equal(file.value.toString(), 'd')
})

test('a second copy that is requested during a write holds the new value', async () => {
  const machine = new MemoryDisk()
  const file = await create(machine)
  await file.write(Buffer.from('second'))
  await Promise.all([file.write(Buffer.from('third')), file.double()])
  machine.failPower(losesEverything)
  assert.equal((await reopen(machine)).value.toString(), 'third')
})

test('crashes while a slot file is being opened never lose its newest value', async () => {
  for (let seed = 1; seed <= 100; seed++) {
    const machine = new MemoryDisk()
    const random = seeded(seed)
    const first = await create(machine, 'x'.repeat(2000))
    await first.write(Buffer.from('y'.repeat(2000)))
    for (let crash = 0; crash < 4; crash++) {
      machine.failPower(losesSome(random))
      machine.haltAfter(Math.floor(random() * 8))
      await reopen(machine).catch(() => {})
      machine.before = () => {}
    }
    machine.failPower(losesSome(random))
    assert.equal((await reopen(machine)).value.toString(), 'y'.repeat(2000), `seed ${seed}`)
  }
})

test('a torn write leaves the old or the new value, and a short slot is ignored', async () => {
  for (let seed = 1; seed <= 50; seed++) {
    const machine = new MemoryDisk()
    const file = await create(machine, 'x'.repeat(3000))
    machine.turn = ({ kind }) => (kind === 'sync' ? new Promise(() => {}) : Promise.resolve())
    void file.write(Buffer.from('y'.repeat(3000)))
    machine.failPower(losesSome(seeded(seed)))
    machine.turn = async () => {}
    assert.match((await reopen(machine)).value.toString(), /^(x{3000}|y{3000})$/)
  }
  const machine = new MemoryDisk()
  await (await create(machine)).write(Buffer.from('second'))
  const whole = machine.files().get(path) as Buffer
  machine.put(path, whole.subarray(0, 4096 + 20))
  assert.match((await reopen(machine)).value.toString(), /first|second/)
})

test('a value that an opened file returns is durable, even if the last sync had failed', async () => {
  const machine = new MemoryDisk()
  const file = await create(machine)
  machine.before = ({ kind }) => {
    if (kind === 'sync') throw systemError('EIO', 'broken', path)
  }
  await assert.rejects(file.write(Buffer.from('second')))
  machine.before = () => {}
  machine.killProcesses()
  assert.equal((await reopen(machine)).value.toString(), 'second')
  machine.failPower(losesEverything)
  assert.equal((await reopen(machine)).value.toString(), 'second')
})

test('damage to one slot does not bring back an older value when both slots hold the newest one', async () => {
  const machine = new MemoryDisk()
  const file = await create(machine)
  await file.write(Buffer.from('second'))
  await file.double()
  for (const number of [0, 1] as const) {
    const damaged = machine.files().get(path) as Buffer
    damaged.fill(0x55, number * 4096, number * 4096 + 30)
    const copy = MemoryDisk.holding(new Map([[path, damaged]]))
    assert.equal((await reopen(copy)).value.toString(), 'second')
    // Opening the file repairs the damaged slot.
    assert.equal(slot(copy, 0).includes('second') && slot(copy, 1).includes('second'), true)
  }
})

const refusals: readonly [name: string, damage: (machine: MemoryDisk) => void][] = [
  ['two damaged slots', (machine) => putSlots(machine, Buffer.alloc(4096, 1), Buffer.alloc(4096, 2))],
  ['no content', (machine) => machine.put(path, Buffer.alloc(0))],
  ['two slots of the same version', (machine) => putSlots(machine, slot(machine, 0), slot(machine, 0))],
]
for (const [name, damage] of refusals) {
  test(`a slot file with ${name} is refused`, async () => {
    const machine = new MemoryDisk()
    await create(machine)
    damage(machine)
    await assert.rejects(reopen(machine), isDataError)
  })
}

test('another format version is refused', async () => {
  const machine = new MemoryDisk()
  await create(machine)
  await assert.rejects(reopen(machine, { ...format, version: 2 }), isDataError)
})

test('the metafile keeps identity, term and vote', async () => {
  const machine = new MemoryDisk()
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const metafile = await Metafile.create(disk, directory, identity)
  await metafile.save({ currentTerm: 3, votedFor: null })
  await metafile.save({ currentTerm: 3, votedFor: 'n2' })
  machine.failPower(losesEverything)
  const again = await Metafile.open(machine.mount(), directory)
  assert.deepEqual(again.content.hardState, { currentTerm: 3, votedFor: 'n2' })
  assert.deepEqual(again.content.identity, identity)
})

test('the metafile refuses an older term and a second vote in the same term', async () => {
  const disk = new MemoryDisk().mount()
  await disk.makeDirectory(directory)
  const metafile = await Metafile.create(disk, directory, identity)
  await metafile.save({ currentTerm: 3, votedFor: 'n2' })
  for (const broken of [
    { currentTerm: 2, votedFor: 'n2' },
    { currentTerm: 3, votedFor: 'n1' },
    { currentTerm: 3, votedFor: null },
  ]) {
    await assert.rejects(metafile.save(broken), { code: 'ERR_ASSERTION' })
  }
})

test('the cursor begins at 0 and saves values in order', async () => {
  const machine = new MemoryDisk()
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const cursor = await Cursor.open(disk, directory)
  assert.equal(cursor.highest.load(), 0)
  await Promise.all([cursor.highest.save(5), cursor.highest.save(2 ** 40), cursor.highest.save(9)])
  assert.equal(cursor.highest.load(), 9)
  await cursor.leadership.save(7)
  machine.failPower(losesEverything)
  const again = await Cursor.open(machine.mount(), directory)
  assert.deepEqual([again.highest.load(), again.leadership.load()], [9, 7])
})

test('the cursor of 0.4 holds only a position', async () => {
  const machine = new MemoryDisk()
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const position = Buffer.from([5, 0, 0, 0, 0, 0])
  await (await SlotFile.create(disk, directory, 'delivery', format, position)).close()
  const cursor = await Cursor.open(disk, directory)
  assert.deepEqual([cursor.highest.load(), cursor.leadership.load()], [5, 0])
})

test('every save of the cursor fails after a failed one', async () => {
  const machine = new MemoryDisk()
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const cursor = await Cursor.open(disk, directory)
  machine.before = ({ kind }) => {
    if (kind === 'write') throw systemError('EIO', 'broken', directory)
  }
  await assert.rejects(cursor.highest.save(5), isIoError)
  machine.before = () => {}
  await assert.rejects(cursor.highest.save(6), isIoError)
  await cursor.close()
  machine.failPower(losesNothing)
  assert.equal((await Cursor.open(machine.mount(), directory)).highest.load(), 0)
})

test('readSlotValue returns the same value as opening the file, slotStates describes each slot, and both change nothing', async () => {
  const machine = new MemoryDisk()
  const file = await create(machine)
  await file.write(Buffer.from('second'))
  await file.close()
  const [zero, one] = [slot(machine, 0), slot(machine, 1)]
  const torn = Buffer.concat([one.subarray(0, 20), Buffer.alloc(4076)])
  const rotten = Buffer.from(one).fill(7, 26, 27)
  const version = (n: number) => ({ version: n })
  const unwritten = { problem: 'It is torn, short or was never written.' }
  const unfit = { problem: 'It does not match its checksum.' }
  const cases: readonly [Buffer, Buffer, readonly SlotState[], value: string | null][] = [
    [zero, one, [version(3), version(2)], 'second'],
    [zero, torn, [version(3), unfit], 'second'],
    [Buffer.alloc(4096), one, [unwritten, version(2)], 'first'],
    [rotten, torn, [unfit, unfit], null],
    [one, one, [version(2), version(2)], null],
  ]
  for (const [a, b, states, value] of cases) {
    putSlots(machine, a, b)
    const before = machine.files()
    const read = readSlotValue(machine.mount(), path, format)
    if (value === null) await assert.rejects(read, isDataError)
    else assert.equal((await read).toString(), value)
    assert.deepEqual(await slotStates(machine.mount(), path, format), states)
    assert.deepEqual(machine.files(), before)
    if (value === null) await assert.rejects(reopen(machine), isDataError)
    else assert.equal((await reopen(machine)).value.toString(), value)
  }
})

test('a metafile keeps the backup from which the cluster was restored', async () => {
  const machine = new MemoryDisk()
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const restoredFrom = { lastIncluded: { index: 40, term: 7 }, sizeBytes: 1234, checksum: 99 }
  await (await Metafile.create(disk, directory, { ...identity, restoredFrom }, 7)).close()
  const restored = await Metafile.open(disk, directory)
  assert.deepEqual(restored.content.identity, { ...identity, restoredFrom })
  assert.deepEqual(restored.content.hardState, { currentTerm: 7, votedFor: null })
  await restored.close()
})
