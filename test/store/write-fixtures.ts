// Writes a log with its results, and two snapshots of it: `node --import tsx test/store/write-fixtures.ts DIRECTORY`.
// It never overwrites files.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { commandDigest } from '../../src/storage/command-digest.ts'
import { Store } from '../../src/store/store.ts'
import { Random } from '../raft/random.ts'
import { DrivenStore } from './driven-store.ts'
import { textOf } from './store-kit.ts'

/** With this seed, the log has every command, and the first snapshot has every kind of row. */
const random = new Random(211)
const snapshotEvery = 100

const directory = process.argv[2] ?? assert.fail('Name the directory to write.')
const kit = new DrivenStore('s0')
while (kit.index < 2 * snapshotEvery) kit.runAny(random)

await mkdir(directory, { recursive: true })
const store = new Store(commandDigest, null)
let log = ''
for (const entry of kit.log) {
  const { index, timestampMs, clusterTimeMs, key, payload } = entry
  log += `${[JSON.stringify([timestampMs, clusterTimeMs, key]), Buffer.from(payload), JSON.stringify(store.apply(entry))].join('\t')}\n`
  if (index % snapshotEvery === 0)
    await writeFile(join(directory, `store-${index}.txt`), await textOf(store), { flag: 'wx' })
}
await writeFile(join(directory, 'log.txt'), log, { flag: 'wx' })
