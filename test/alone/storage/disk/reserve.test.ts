// The reserve file and the state of the disk space: when the reserve is created, removed and created again.

import assert from 'node:assert/strict'
import test from 'node:test'
import { deflateSync } from 'node:zlib'
import { StorageFullError } from '../../../../src/server/base/errors.ts'
import { Space, type SpaceOptions } from '../../../../src/server/storage/disk/space.ts'
import type { Operation } from '../../../tools/storage/memory-disk.ts'
import { losesEverything, MemoryDisk, systemError } from '../../../tools/storage/memory-disk.ts'
import { fireTimersUntil, rest } from '../../../tools/storage/pace.ts'
import { directory, entries, hold, ManualTime, open, runTurnsUntil, turn } from '../../../tools/storage/storage-kit.ts'

const KiB = 1024
const path = `${directory}/reserve`
const term1 = { currentTerm: 1, votedFor: 'n1' }

const isOfReserve = (operation: Operation) => operation.path.startsWith(path)

interface OpenedSpace {
  readonly space: Space
  readonly time: ManualTime
  /** Each change of `isFull`. */
  readonly changes: boolean[]
  readonly failures: unknown[]
  /** The delay of each timer, in order. */
  readonly delays: number[]
}

async function openSpace(machine: MemoryDisk, overrides: Partial<SpaceOptions> = {}): Promise<OpenedSpace> {
  const time = new ManualTime()
  const changes: boolean[] = []
  const failures: unknown[] = []
  const delays: number[] = []
  const disk = machine.mount()
  await disk.makeDirectory(directory)
  const space = await Space.open({
    disk,
    directory,
    reserveBytes: 1000 * KiB,
    besideBytes: 100 * KiB,
    after: (delayMs, run) => {
      delays.push(delayMs)
      return time.after(delayMs, run)
    },
    onSpace: (isFull) => changes.push(isFull),
    onFailure: (error) => failures.push(error),
    ...overrides,
  })
  space.start()
  return { space, time, changes, failures, delays }
}

/** Writes this many bytes outside the data directory. */
function fill(machine: MemoryDisk, bytes: number): void {
  machine.put('/elsewhere/filler', Buffer.alloc(bytes))
}

const sizes = (machine: MemoryDisk) => [...machine.files()].map(([name, bytes]) => [name, bytes.length])

test('the reserve is written in chunks with pauses, and is durable', async () => {
  const machine = new MemoryDisk()
  const filled: number[] = []
  machine.before = ({ kind, bytes }) => {
    if (kind === 'write') filled.push(bytes)
  }
  const { space, time, changes, delays } = await openSpace(machine)
  await fireTimersUntil(time, () => machine.files().has(path))
  await rest(time)
  assert.deepEqual(filled, [256 * KiB, 256 * KiB, 256 * KiB, 232 * KiB])
  assert.deepEqual(delays, [10, 10, 10], 'no timer is needed when the reserve exists')
  const compressed = deflateSync(machine.files().get(path) ?? '')
  assert(compressed.length >= 1000 * KiB, 'a file system that compresses does not reserve less')
  assert.equal(space.isFull, false)
  assert.deepEqual(changes, [])
  machine.failPower(losesEverything)
  assert.equal(machine.files().get(path)?.length, 1000 * KiB)
})

const leftBehind: readonly [name: string, sizeBytes: number, reserveBytes: number, isKept: boolean][] = [
  ['of the configured size is kept', 500_000, 500_000, true],
  ['that is too large is created again', 500_000, 400_000, false],
  ['that is too small is created again', 400_000, 500_000, false],
  ['that is no longer configured is removed', 400_000, 0, false],
]
for (const [name, sizeBytes, reserveBytes, isKept] of leftBehind) {
  test(`a reserve ${name}, and an unfinished one is removed`, async () => {
    const machine = new MemoryDisk()
    machine.put(path, Buffer.alloc(sizeBytes))
    machine.put(`${path}.tmp`, Buffer.alloc(77))
    const { time, space } = await openSpace(machine, { reserveBytes })
    assert(!machine.files().has(`${path}.tmp`))
    await rest(time)
    assert.deepEqual(sizes(machine), reserveBytes === 0 ? [] : [[path, reserveBytes]])
    assert.equal(machine.count('write') === 0, isKept || reserveBytes === 0)
    assert.equal(space.isFull, false)
    assert.equal(time.pending, 0)
  })
}

test('the start, saves and new segments do not wait for the reserve', async () => {
  const machine = new MemoryDisk()
  const held = hold(machine, (operation) => operation.kind === 'sync' && isOfReserve(operation))
  const { save, storage, time } = await open(machine.mount(), { reserveBytes: 300 * KiB })
  await runTurnsUntil(() => held.held === 1)
  await save(entries(1, 2, 1, 1500), term1)
  await save(entries(3, 4, 1, 1500))
  assert.equal(storage.isFull, false)
  machine.turn = async () => {}
  held.release()
  await fireTimersUntil(time, () => machine.files().has(path))
})

test('a disk without room for the reserve counts as full from the start', async () => {
  const machine = new MemoryDisk()
  machine.capacityBytes = 1100 * KiB - 1
  const { space, time, changes } = await openSpace(machine)
  assert.equal(space.isFull, true)
  await rest(time)
  assert.deepEqual(changes, [])
  assert.equal(machine.count('write'), 0, 'nothing is written without enough room')
  machine.capacityBytes++
  await fireTimersUntil(time, () => !space.isFull)
  assert.deepEqual(sizes(machine), [[path, 1000 * KiB]])
  assert.deepEqual(changes, [false])
})

test('a write without room gets the space of the reserve', async () => {
  const machine = new MemoryDisk()
  machine.capacityBytes = 2000 * KiB
  const { space, time, changes } = await openSpace(machine)
  await fireTimersUntil(time, () => machine.files().has(path))
  fill(machine, 700 * KiB)
  await space.noRoomFor(400 * KiB)
  assert.equal(space.isFull, true)
  assert.deepEqual([...machine.files().keys()], ['/elsewhere/filler'])
  machine.failPower(losesEverything)
  assert.deepEqual([...machine.files().keys()], ['/elsewhere/filler'], 'the removal is durable')
  assert.deepEqual(changes, [true])
})

test('the reserve does not take the room that a failed write needs, until that write has succeeded', async () => {
  const machine = new MemoryDisk()
  machine.capacityBytes = 2000 * KiB
  const { space, time, changes } = await openSpace(machine)
  await fireTimersUntil(time, () => machine.files().has(path))
  fill(machine, 700 * KiB)
  await space.noRoomFor(400 * KiB)
  await rest(time)
  assert.equal(space.isFull, true, 'there is room for the reserve, but not for both')
  machine.put('/elsewhere/snapshot', Buffer.alloc(200 * KiB))
  space.freed()
  await fireTimersUntil(time, () => !space.isFull)
  assert(machine.files().has(path))
  assert.deepEqual(changes, [true, false])
})

test('without a reserve the disk counts as full until there is room for the failed write', async () => {
  const machine = new MemoryDisk()
  machine.capacityBytes = 1000 * KiB
  const { space, time, changes } = await openSpace(machine, { reserveBytes: 0 })
  fill(machine, 500 * KiB)
  await space.noRoomFor(501 * KiB)
  await rest(time)
  assert.deepEqual(changes, [true])
  fill(machine, 499 * KiB)
  await fireTimersUntil(time, () => !space.isFull)
  assert.deepEqual(changes, [true, false])
  assert.equal(time.pending, 0)
})

test('a reserve that is still being written is cancelled when its room is needed', async () => {
  const machine = new MemoryDisk()
  const held = hold(machine, ({ kind }) => kind === 'sync')
  const { space } = await openSpace(machine)
  await runTurnsUntil(() => held.held === 1)
  let hasRoom = false
  const room = space.noRoomFor(1).then(() => {
    hasRoom = true
  })
  await rest()
  assert.equal(hasRoom, false, 'the chunk in progress still takes room')
  held.release()
  await room
  assert.deepEqual(sizes(machine), [])
  assert.equal(space.isFull, true)
})

test('a reserve that is finished at the moment when its room is needed is removed', async () => {
  for (const kind of ['sync', 'rename', 'syncDirectory', 'close'] as const) {
    const machine = new MemoryDisk()
    machine.capacityBytes = 400 * KiB
    const { space, time } = await openSpace(machine, { reserveBytes: 250 * KiB })
    const held = hold(machine, (operation) => operation.kind === kind)
    await fireTimersUntil(time, () => held.held === 1)
    const room = space.noRoomFor(200 * KiB)
    machine.turn = async () => {}
    held.release()
    await room
    assert.deepEqual(sizes(machine), [], kind)
    await rest(time)
    assert.equal(space.isFull, true, kind)
    assert.deepEqual(sizes(machine), [], kind)
  }
})

test('a write that must succeed is repeated immediately, then every half second, and the reserve returns after it', async () => {
  const machine = new MemoryDisk()
  const { space, time, delays } = await openSpace(machine)
  await fireTimersUntil(time, () => machine.files().has(path))
  delays.length = 0
  const full = systemError('EDQUOT', 'quota exceeded', '/x')
  let attempts = 0
  const done = space.retry(full, 10, async () => {
    attempts++
    assert(!machine.files().has(path), 'the reserve must be removed first')
    await turn()
    if (attempts < 4) throw full
    return 'done'
  })
  await rest()
  assert.equal(attempts, 1)
  time.fire()
  await rest()
  assert.equal(attempts, 2)
  await fireTimersUntil(time, () => attempts === 4)
  assert.equal(await done, 'done')
  assert.deepEqual(new Set(delays), new Set([500]))
  await fireTimersUntil(time, () => !space.isFull)
  assert(machine.files().has(path))
})

test('the reserve does not take room that a failed write needs while free space is being checked', async () => {
  const machine = new MemoryDisk()
  const held = hold(machine, ({ kind }) => kind === 'room')
  const opening = openSpace(machine)
  await runTurnsUntil(() => held.held === 1)
  held.release()
  const { space, time, changes } = await opening
  await runTurnsUntil(() => held.held === 1)
  let finish: () => void = () => {}
  const trying = space.retry(systemError('ENOSPC', 'full', '/x'), 10, () => {
    return new Promise<void>((resolve) => {
      finish = resolve
    })
  })
  machine.turn = async () => {}
  held.release()
  await rest(time)
  assert.deepEqual(sizes(machine), [])
  finish()
  await trying
  await fireTimersUntil(time, () => !space.isFull)
  assert.deepEqual(sizes(machine), [[path, 1000 * KiB]])
  assert.deepEqual(changes, [true, false])
})

test('any error other than a full disk ends the repetition', async () => {
  const machine = new MemoryDisk()
  const { space, changes } = await openSpace(machine)
  const broken = systemError('EIO', 'broken', '/x')
  await assert.rejects(
    space.retry(broken, 10, () => assert.fail('The write must not be repeated')),
    broken,
  )
  assert.deepEqual(changes, [])
  const trying = space.retry(systemError('ENOSPC', 'full', '/x'), 10, () => Promise.reject(broken))
  await assert.rejects(trying, broken)
})

test('closing ends the repetition of writes and the creation of the reserve', async () => {
  const machine = new MemoryDisk()
  const { space, time } = await openSpace(machine)
  await runTurnsUntil(() => machine.count('write') === 1)
  const full = systemError('ENOSPC', 'full', '/x')
  const trying = assert.rejects(
    space.retry(full, 10, () => Promise.reject(full)),
    StorageFullError,
  )
  await rest()
  await space.close()
  await trying
  await rest(time)
  assert.deepEqual(sizes(machine), [])
  assert.equal(time.pending, 0)
})

test('the reserve is tried less and less often when the disk reports more room than it has', async () => {
  const machine = new MemoryDisk()
  machine.takes = ({ kind, bytes }) => (kind === 'write' ? bytes - 1 : bytes)
  const { space, time, delays } = await openSpace(machine)
  await fireTimersUntil(time, () => delays.length === 9)
  assert.deepEqual(delays, [1000, 2000, 4000, 8000, 16_000, 30_000, 30_000, 30_000, 30_000])
  assert.equal(space.isFull, true)
  machine.takes = ({ bytes }) => bytes
  space.freed()
  await fireTimersUntil(time, () => !space.isFull)
  assert(machine.files().has(path))
})

for (const [kind, code] of [
  ['rename', 'ENOENT'],
  ['rename', 'EIO'],
  ['write', 'EIO'],
  ['sync', 'EIO'],
] as const)
  test(`${code} at the ${kind} of the reserve neither stops the node nor fills the disk, and the reserve follows later`, async () => {
    const machine = new MemoryDisk()
    let errors = 0
    machine.before = (operation) => {
      if (operation.kind === kind && isOfReserve(operation) && ++errors <= 3)
        throw systemError(code, 'it is gone', operation.path)
    }
    const { failures, changes, delays, time } = await openSpace(machine, { reserveBytes: 1 })
    await fireTimersUntil(time, () => machine.files().has(path))
    assert.deepEqual([failures, changes, delays], [[], [], [1000, 2000, 4000]])
  })

test('an error of the directory while the reserve is being created is reported', async () => {
  for (const kind of ['syncDirectory', 'room'] as const) {
    const machine = new MemoryDisk()
    machine.put(path, Buffer.alloc(1))
    const { space, failures, time } = await openSpace(machine, { reserveBytes: 1 })
    await space.noRoomFor(1)
    machine.before = (operation) => {
      if (operation.kind === kind) throw systemError('EIO', 'broken', operation.path)
    }
    await fireTimersUntil(time, () => failures.length > 0)
    await space.close()
  }
})

test('a reserve that cannot be read or removed stops neither a start nor a running node', async () => {
  const machine = new MemoryDisk()
  machine.put(path, Buffer.alloc(1))
  machine.put(`${path}.tmp`, Buffer.alloc(1))
  let errors = 0
  machine.before = (operation) => {
    if (!['remove', 'size'].includes(operation.kind)) return
    errors++
    throw systemError('EIO', 'broken', operation.path)
  }
  const { space, failures, time } = await openSpace(machine, { reserveBytes: 2 })
  await fireTimersUntil(time, () => machine.files().get(path)?.length === 2)
  await rest(time)
  await space.noRoomFor(1)
  assert.deepEqual([failures, errors], [[], 4])
  await space.close()
})
