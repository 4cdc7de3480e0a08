// This version must read every data directory that earlier versions wrote. Their contents are in fixture-contents.ts.
// `node --import tsx test/alone/storage/write-fixtures.ts DIRECTORY NAME…` wrote them. A version with a
// new format adds a directory. Existing directories never change.

import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import test, { type TestContext } from 'node:test'
import { crc32 } from 'node:zlib'
import { inspectDirectory } from '../../../src/server/storage/directory/inspect-directory.ts'
import { nodeDisk } from '../../../src/server/storage/disk/node-disk.ts'
import { foundingDigest } from '../../../src/server/storage/founding-digest.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { KnownPeersFile } from '../../../src/server/storage/small-files/known-peers.ts'
import { metafileFormat, metafileName } from '../../../src/server/storage/small-files/metafile.ts'
import { ResultsFile } from '../../../src/server/storage/small-files/results-file.ts'
import { MemoryDisk } from '../../tools/storage/memory-disk.ts'
import {
  isDataError,
  directory as memoryDirectory,
  open,
  readAll,
  readSnapshot,
  readStore,
  temporaryDirectory,
} from '../../tools/storage/storage-kit.ts'
import type { Fixture } from './fixture-contents.ts'
import {
  compacted,
  deliveredThrough,
  entryFields,
  firstRun,
  identity,
  installed,
  keptResults,
  knownPeers,
} from './fixture-contents.ts'

/** Path of a copy of the fixture. */
async function copyOf(t: TestContext, version: string, { name }: Fixture): Promise<string> {
  const directory = await temporaryDirectory(t)
  await cp(new URL(`./fixtures/version-${version}/${name}`, import.meta.url), directory, { recursive: true })
  return directory
}

/** Checks everything that the storage holds, and saves new data. */
async function check(directory: string, fixture: Fixture): Promise<void> {
  const looked = await inspectDirectory({ disk: nodeDisk, directory, isHeld: false })
  assert.deepEqual([looked.verdict.kind, looked.log?.lastIndex], ['sound', fixture.lastIndex])
  const { cluster, nodeId } = identity
  const wanted = { cluster, nodeId, newIncarnation: 'ffffffffffffffff', foundingConfiguration: null }
  const { storage, save, tornTails } = await open(nodeDisk, {
    directory,
    identity: wanted,
    newRunId: '0000000000000002',
  })
  assert.equal(storage.isNew, false)
  const origin = { founders: {}, foundingDigest: foundingDigest(identity.foundingConfiguration), joinedIndex: 0 }
  assert.deepEqual(storage.identity, { ...identity, ...origin, after: { index: 0, term: 0 }, restoredFrom: null })
  assert.deepEqual(storage.run, { number: 2, id: '0000000000000002', former: [firstRun.id] })
  assert.deepEqual(tornTails, [])

  const { recovered } = storage
  assert.deepEqual(recovered.hardState, fixture.hardState)
  assert.deepEqual(recovered.snapshot, fixture.snapshot)
  const { base, lastIndex } = recovered
  assert(base.index >= fixture.baseIndex && base.index < fixture.firstIndex, `from ${base.index}`)
  assert.equal(base.term, base.index === 0 ? 0 : entryFields(base.index).term)
  assert.equal(lastIndex, fixture.lastIndex)
  assert.deepEqual(
    recovered.configurations.map((one) => one.index),
    fixture.configurationIndexes,
  )
  const found = await readAll(storage)
  assert.equal(found.length, lastIndex - base.index)
  for (const each of found) {
    const expected = entryFields(each.index)
    for (const name of Object.keys(expected) as (keyof typeof expected)[]) {
      if (name !== 'payload') assert.equal(each[name], expected[name], `${name} of entry ${each.index}`)
    }
    assert.deepEqual(Buffer.from(each.payload), Buffer.from(expected.payload))
  }

  const snapshot = await storage.openSnapshot()
  assert.deepEqual(snapshot?.metadata, fixture.snapshot)
  await snapshot?.close()
  assert.equal(await readStore(storage), fixture.store.toString())
  assert.equal((await readSnapshot(storage))?.application, fixture.application.toString())

  await save([], { currentTerm: 10, votedFor: null })
  await storage.close()
}

for (const version of ['0.4', '0.7'])
  for (const fixture of [compacted, installed]) {
    test(`every file of version ${version} is read completely (${fixture.name})`, async (t) => {
      const directory = await copyOf(t, version, fixture)
      await check(directory, fixture)

      const cursor = await Cursor.open(nodeDisk, directory)
      assert.equal(cursor.highest.load(), deliveredThrough)
      await cursor.close()

      const known = await KnownPeersFile.open(nodeDisk, directory)
      assert.deepEqual(known.load(), knownPeers)
      await known.close()

      const { incarnation } = identity
      const results = await ResultsFile.open({ disk: nodeDisk, directory, incarnation, warn: assert.fail })
      assert.deepEqual(results.load(), keptResults)
    })
  }

test('a directory of version 0.3 is refused, and the message says what to do', async () => {
  const machine = new MemoryDisk()
  await (await open(machine.mount())).storage.close()
  const path = `${memoryDirectory}/${metafileName}`
  const metafile = machine.files().get(path) as Buffer
  const { slotBytes } = metafileFormat
  for (const slot of [metafile.subarray(0, slotBytes), metafile.subarray(slotBytes)]) {
    slot.writeUInt32LE(1, 8)
    slot.writeUInt32LE(crc32(slot.subarray(8, 24 + slot.readUInt32LE(12))), 4)
  }
  machine.put(path, metafile)
  const before = machine.files()
  await assert.rejects(open(machine.mount()), (error) => {
    assert(isDataError(error) && error instanceof Error)
    assert.match(error.message, /does not read the data of the earlier version .* start that version again/)
    return true
  })
  assert.deepEqual(machine.files(), before)
})
