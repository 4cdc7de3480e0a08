// The data directory of a node that takes part in a founding, also after a crash at any moment.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { emptyState } from '../../../src/server/founding/empty-state.ts'
import { inspectDirectory } from '../../../src/server/storage/directory/inspect-directory.ts'
import { isFounded, type WantedIdentity } from '../../../src/server/storage/directory/open-directory.ts'
import { foundingDigest } from '../../../src/server/storage/founding-digest.ts'
import { NewcomerFile } from '../../../src/server/storage/small-files/newcomer-file.ts'
import { losesEverything, losesSome, MemoryDisk } from '../../tools/storage/memory-disk.ts'
import {
  directory,
  entries,
  founding,
  ids,
  open,
  readAll,
  readStore,
  seeded,
  turn,
} from '../../tools/storage/storage-kit.ts'

const founders = { n1: '1111111111111111', n2: '2222222222222222' }

function memberOf(after: { index: number; term: number }, newIncarnation: string): WantedIdentity {
  const origin = { founders, foundingDigest: foundingDigest(founding, null, founders), joinedIndex: 0, after }
  const own = { cluster: 'orders', nodeId: 'n1', newIncarnation, foundingConfiguration: founding }
  return { ...own, origin, emptyState: emptyState(turn) }
}

const after = { index: 20_000_000_000_000, term: 1_800_000_000 }

test('a founding member begins with an empty store after the chosen entry, and its log continues there', async () => {
  const machine = new MemoryDisk()
  const { storage, save } = await open(machine.mount(), { identity: memberOf(after, founders.n1) })
  const { hardState, base, configurations, snapshot } = storage.recovered
  assert.deepEqual(hardState, { currentTerm: after.term, votedFor: null })
  assert.deepEqual([base, snapshot?.lastIncluded], [after, after])
  assert.deepEqual(configurations, [{ index: after.index, configuration: founding }])
  assert.equal(
    await readStore(storage),
    'raft-sidecar-store 1 {"clusterTimeMs":0,"maxKeys":250000,"version":0}\nend 1\n',
  )
  const first = entries(after.index + 1, after.index + 3, after.term + 1)
  await save(first, { currentTerm: after.term + 1, votedFor: 'n1' })
  await storage.close()
  const again = await open(machine.mount())
  assert.deepEqual(ids(await readAll(again.storage, after.index + 3)), ids(first))
})

test('all founding members begin with the same bytes', async () => {
  const [a = [], b] = await Promise.all(
    Object.values(founders).map(async (incarnation) => {
      const machine = new MemoryDisk()
      const { storage } = await open(machine.mount(), { identity: memberOf(after, incarnation) })
      await storage.close()
      return [...machine.files()].filter(([path]) => path.endsWith('.snapshot'))
    }),
  )
  assert.equal(a.length, 1)
  assert.deepEqual(a, b)
})

test('after a crash during the first start, the node begins with its founding, or starts again with another one', async () => {
  const later = { index: after.index + 1000, term: after.term + 10 }
  const begins = new Set<number>()
  for (const failure of [() => losesEverything, (seed: number) => losesSome(seeded(seed))]) {
    for (let operations = 0; ; operations++) {
      const machine = new MemoryDisk()
      await NewcomerFile.open(machine.mount(), directory, founders.n1)
      machine.haltAfter(operations)
      const isDone = await open(machine.mount(), { identity: memberOf(after, founders.n1) }).then(
        () => true,
        () => false,
      )
      machine.before = () => {}
      machine.failPower(failure(operations))
      const disk = machine.mount()
      const { verdict } = await inspectDirectory({ disk, directory, isHeld: false })
      assert.ok(verdict.kind !== 'damaged', `after ${operations} operations: ${JSON.stringify(verdict)}`)
      const isKnown = await isFounded(disk, directory)
      const { storage } = await open(disk, isKnown ? {} : { identity: memberOf(later, founders.n1) })
      begins.add(storage.recovered.base.index)
      assert.deepEqual(storage.recovered.base, isKnown ? after : later)
      assert.equal(storage.identity.after.index, storage.recovered.base.index)
      if (isDone) break
    }
  }
  assert.deepEqual([...begins].sort(), [after.index, later.index])
})

test('a new directory shows its incarnation to one founder only, also after a crash at any moment', async () => {
  for (let operations = 0, isDone = false; !isDone; operations++) {
    const machine = new MemoryDisk()
    /** By incarnation. */
    const seenBy = new Map<string, string>()
    let drawn = 0
    const draw = () => String(++drawn).padStart(16, '0')
    const show = async (file: NewcomerFile, founder: string) => {
      const incarnation = await file.showTo(founder, draw())
      assert.equal(seenBy.get(incarnation) ?? founder, founder)
      seenBy.set(incarnation, founder)
      return incarnation
    }
    machine.haltAfter(operations)
    isDone = await NewcomerFile.open(machine.mount(), directory, draw())
      .then((file) => Promise.all(['a', 'b', 'b', 'a'].map((founder) => show(file, founder))))
      .then(
        () => true,
        () => false,
      )
    machine.before = () => {}
    machine.failPower(losesSome(seeded(operations)))
    const file = await NewcomerFile.open(machine.mount(), directory, draw())
    const shown = await show(file, 'b')
    assert.equal(await show(file, 'b'), shown)
    assert.notEqual(await show(file, 'a'), shown)
  }
})
