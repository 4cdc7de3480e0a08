// Each start on a data directory is a run. Its number and ID are durable before the node sends anything. An inspection
// is not a run.

import assert from 'node:assert/strict'
import test from 'node:test'
import type { Run } from '../../../../src/server/node/ports.ts'
import { inspectDirectory } from '../../../../src/server/storage/directory/inspect-directory.ts'
import { foundingDigest } from '../../../../src/server/storage/founding-digest.ts'
import { Metafile, metafileFormat, metafileName } from '../../../../src/server/storage/small-files/metafile.ts'
import { SlotFile } from '../../../../src/server/storage/small-files/slot-file.ts'
import { losesEverything, losesSome, MemoryDisk } from '../../../tools/storage/memory-disk.ts'
import { directory, entries, founding, isDataError, open, seeded } from '../../../tools/storage/storage-kit.ts'

/** Opens the directory in a new process. */
async function begin(machine: MemoryDisk, newRunId: string) {
  machine.killProcesses()
  return await open(machine.mount(), { newRunId })
}

test('runs are numbered from 1 without gaps, however the earlier ones ended', async () => {
  const machine = new MemoryDisk()
  const first = await begin(machine, 'a')
  assert.deepEqual(first.storage.run, { number: 1, id: 'a', former: [] })
  await first.save(entries(1, 2, 1), { currentTerm: 1, votedFor: 'n1' })
  await first.storage.close()
  assert.deepEqual((await begin(machine, 'b')).storage.run, { number: 2, id: 'b', former: ['a'] })
  machine.failPower(losesEverything)
  const third = await begin(machine, 'c')
  assert.deepEqual(third.storage.run, { number: 3, id: 'c', former: ['b', 'a'] })
  assert.deepEqual(third.storage.recovered.hardState, { currentTerm: 1, votedFor: 'n1' })
  await third.save([], { currentTerm: 2, votedFor: null })
  machine.failPower(losesEverything)
  const { storage } = await begin(machine, 'd')
  assert.deepEqual([storage.run.number, storage.recovered.hardState.currentTerm], [4, 2])
})

test('a run knows how long any earlier run may have promised not to vote', async () => {
  const machine = new MemoryDisk()
  const promised: (number | null)[] = []
  for (const leaseMs of [0, 1000, 150, 0, 0]) {
    const { storage } = await open(machine.mount(), { leaseMs })
    promised.push(storage.promisedMs)
    machine.failPower(losesEverything)
  }
  assert.deepEqual(promised, [null, null, 1000, 1000, 1000])
})

test('a run after one of 0.4 with LEASE_READS knows that there were promises, but not how long', async () => {
  const used = await withMetafile({ ...identity, ...hardState, run: null, usedLeases: true })
  assert.equal((await begin(used, 'b')).storage.promisedMs, 0)
})

test('a run knows its number and the IDs of the 63 runs before it', async () => {
  const machine = new MemoryDisk()
  for (let number = 1; number < 200; number++) await (await begin(machine, `r${number}`)).storage.close()
  const { run } = (await begin(machine, 'r200')).storage
  const former = Array.from({ length: 63 }, (_, at) => `r${199 - at}`)
  assert.deepEqual(run, { number: 200, id: 'r200', former })
})

test('the metafile has room for 64 runs and for 38 members with the longest addresses', async () => {
  const machine = new MemoryDisk()
  const peerAddress = `${'a'.repeat(253)}:65535`
  const members = Array.from({ length: 38 }, (_, at) => ({
    id: String(at).padStart(64, 'n'),
    peerAddress,
    role: 'voter' as const,
  }))
  const identity = {
    cluster: 'c'.repeat(64),
    nodeId: 'n'.repeat(64),
    newIncarnation: '0'.repeat(16),
    foundingConfiguration: { members },
  }
  for (let number = 1; number <= 65; number++) {
    const { storage } = await open(machine.mount(), { identity, newRunId: String(number).padStart(16, '0') })
    await storage.close()
  }
})

test('a crash during a start never causes a repeated or forgotten run', async () => {
  for (let operations = 0; ; operations++) {
    const machine = new MemoryDisk()
    await (await begin(machine, 'first')).storage.close()
    /** Every run that a process had, and may have shown to peers. */
    const shown: Run[] = []
    machine.haltAfter(operations)
    await begin(machine, 'second')
      .then(({ storage }) => shown.push(storage.run))
      .catch(() => {})
    const { isHalted } = machine
    machine.before = () => {}
    machine.failPower(losesSome(seeded(operations)))
    for (const id of ['third', 'fourth']) {
      const { run } = (await begin(machine, id)).storage
      for (const { number, id: before } of shown) assert.equal(run.former[run.number - number - 1], before)
      assert(run.former.at(-1) === 'first' && run.former.length === run.number - 1, JSON.stringify(run))
      shown.push(run)
      machine.failPower(losesEverything)
    }
    if (isHalted) continue
    assert(operations > 10, 'the start finished too early without a crash')
    return
  }
})

test('damage to one slot of the metafile does not bring back an earlier run', async () => {
  const machine = new MemoryDisk()
  await begin(machine, 'a')
  await begin(machine, 'b')
  const files = machine.files()
  const path = `${directory}/${metafileName}`
  for (const slot of [0, 1]) {
    const { slotBytes } = metafileFormat
    const damaged = Buffer.from(files.get(path) as Buffer).fill(0xff, slot * slotBytes, slot * slotBytes + 40)
    const { run } = (await begin(MemoryDisk.holding(new Map(files).set(path, damaged)), 'c')).storage
    assert.deepEqual(run, { number: 3, id: 'c', former: ['b', 'a'] })
  }
})

test('two copies of a directory continue with different runs', async () => {
  const machine = new MemoryDisk()
  await (await begin(machine, 'a')).storage.close()
  const copy = MemoryDisk.holding(machine.files())
  const original = (await begin(machine, 'b')).storage.run
  const other = (await begin(copy, 'x')).storage.run
  assert.deepEqual([original.number, other.number], [2, 2])
  assert.notEqual(original.id, other.id)
  assert.deepEqual((await begin(copy, 'y')).storage.run, { number: 3, id: 'y', former: ['x', 'a'] })
})

test('the inspection of a directory is not a run', async () => {
  const machine = new MemoryDisk()
  await (await begin(machine, 'a')).storage.close()
  const files = machine.files()
  const inspection = await inspectDirectory({ disk: machine.mount(), directory, isHeld: false })
  assert.deepEqual(inspection.metafile?.content?.run, { number: 1, id: 'a', former: [] })
  assert.deepEqual(machine.files(), files)
})

const identity = {
  cluster: 'orders',
  nodeId: 'n1',
  incarnation: '00112233aabbccdd',
  foundingConfiguration: founding,
  founders: {},
  foundingDigest: foundingDigest(founding),
  after: { index: 0, term: 0 },
  joinedIndex: 0,
  restoredFrom: null,
}
const hardState = { currentTerm: 7, votedFor: 'n2' }

/** A data directory whose metafile has this value in both slots. */
async function withMetafile(value: object): Promise<MemoryDisk> {
  const machine = new MemoryDisk()
  await (await begin(machine, 'a')).storage.close()
  const written = new MemoryDisk()
  const disk = written.mount()
  await disk.makeDirectory(directory)
  const bytes = Buffer.from(JSON.stringify(value))
  await (await SlotFile.create(disk, directory, metafileName, metafileFormat, bytes)).close()
  const path = `${directory}/${metafileName}`
  return MemoryDisk.holding(machine.files().set(path, written.files().get(path) as Buffer))
}

test('a metafile without a run starts with run 1 and keeps everything else', async () => {
  const { storage } = await begin(await withMetafile({ ...identity, ...hardState, run: null, usedLeases: false }), 'b')
  assert.deepEqual(storage.run, { number: 1, id: 'b', former: [] })
  assert.deepEqual(storage.identity, identity)
  assert.deepEqual(storage.recovered.hardState, hardState)
})

for (const run of [
  1,
  {},
  { number: 1, id: 'a' },
  { number: '1', id: 'a', former: [] },
  { number: 2, id: 'a', former: [1] },
]) {
  test(`a metafile with the invalid run ${JSON.stringify(run)} is refused`, async () => {
    await assert.rejects(
      begin(await withMetafile({ ...identity, ...hardState, run, usedLeases: false }), 'b'),
      isDataError,
    )
  })
}

test('a new metafile has no run before the first start, as in a restored directory', async () => {
  const machine = new MemoryDisk()
  await machine.mount().makeDirectory(directory)
  const metafile = await Metafile.create(machine.mount(), directory, identity)
  assert.equal(metafile.content.run, null)
  assert.deepEqual(await metafile.beginRun('a', 0), { number: 1, id: 'a', former: [] })
  machine.failPower(losesEverything)
  assert.deepEqual((await Metafile.open(machine.mount(), directory)).content.run, { number: 1, id: 'a', former: [] })
})
