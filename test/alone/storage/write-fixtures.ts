// Writes data directories of this version: `node --import tsx test/alone/storage/write-fixtures.ts DIRECTORY NAME…`. It
// never overwrites files. The data is written to a disk in memory first, so every run produces the same bytes.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { encodeEntry } from '../../../src/server/storage/log/record.ts'
import { Cursor } from '../../../src/server/storage/small-files/cursor.ts'
import { KnownPeersFile } from '../../../src/server/storage/small-files/known-peers.ts'
import { ResultsFile } from '../../../src/server/storage/small-files/results-file.ts'
import { entry } from '../../tools/entries.ts'
import { MemoryDisk } from '../../tools/storage/memory-disk.ts'
import type { Opened } from '../../tools/storage/storage-kit.ts'
import { directory, encodeSnapshot, open, pieces, receive } from '../../tools/storage/storage-kit.ts'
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

type Fill = (opened: Opened) => Promise<void>

const list = (from: number, through: number) =>
  Array.from({ length: through - from + 1 }, (_, at) => encodeEntry(entryFields(from + at)))

const fillCompacted: Fill = async ({ save, storage, settle }) => {
  const { snapshot, store, application, hardState } = compacted
  await save(list(1, 4), { currentTerm: 1, votedFor: 'n1' })
  await save(list(5, 9))
  // Entries that a later leader replaced.
  await save([entry({ term: 1, index: 10 }), entry({ term: 1, index: 11 }), entry({ term: 1, index: 12 })])
  await settle()
  await save(list(10, 20), { currentTerm: 2, votedFor: null })
  const before = { ...snapshot, lastIncluded: { index: 15, term: 2 } }
  await storage.takeSnapshot(before, pieces('before'), pieces())
  for (let from = 21; from <= 40; from += 5) await save(list(from, from + 4), { currentTerm: 7, votedFor: 'n1' })
  const halves = [application.subarray(0, 1000), application.subarray(1000)]
  await storage.takeSnapshot(snapshot, pieces(store), pieces(...halves))
  storage.compact({ index: 22, term: 2 })
  await save([], hardState)
}

const fillInstalled: Fill = async ({ save, storage }) => {
  const { snapshot, store, application, hardState } = installed
  await save(list(1, 6), { currentTerm: 1, votedFor: 'n1' })
  await receive(storage, encodeSnapshot(snapshot, [application], identity.cluster, [store]))
  await save(list(33, 36), { currentTerm: 7, votedFor: null }, snapshot)
  await save(list(37, 40))
  await save([], hardState)
}

/** The files that the node keeps beside its storage. */
async function writeCompanions(machine: MemoryDisk): Promise<void> {
  const disk = machine.mount()
  const cursor = await Cursor.open(disk, directory)
  await cursor.highest.save(deliveredThrough - 1)
  await cursor.highest.save(deliveredThrough)
  await cursor.close()
  const known = await KnownPeersFile.open(disk, directory)
  await known.save(knownPeers)
  await known.close()
  const { incarnation } = identity
  await (await ResultsFile.open({ disk, directory, incarnation, warn: assert.fail })).save(keptResults)
}

async function write(root: string, name: string, fill: Fill): Promise<void> {
  const machine = new MemoryDisk()
  const { incarnation: newIncarnation, ...rest } = identity
  const opened = await open(machine.mount(), {
    identity: { ...rest, newIncarnation },
    newRunId: firstRun.id,
  })
  await fill(opened)
  await opened.storage.close()
  await writeCompanions(machine)
  await mkdir(join(root, name), { recursive: true })
  for (const [path, bytes] of machine.files()) {
    await writeFile(join(root, name, basename(path)), bytes, { flag: 'wx' })
  }
}

const fills: Readonly<Record<string, Fill>> = { compacted: fillCompacted, installed: fillInstalled }
const [root, ...names] = process.argv.slice(2)
assert(root && names.length > 0, `Name a directory and the fixtures to write: ${Object.keys(fills).join(', ')}`)
for (const name of names) {
  const fill = fills[name]
  assert(fill, `There is no fixture ${name}`)
  await write(root, name, fill)
}
