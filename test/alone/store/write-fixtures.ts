// Writes a log with its results, and two snapshots of it: `node --import tsx test/alone/store/write-fixtures.ts
// VERSION`. Run it on the release of that cluster version. It never overwrites files.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { commandDigest } from '../../../src/server/storage/command-digest.ts'
import { Store } from '../../../src/server/store/store.ts'
import { Random } from '../../tools/random.ts'
import { DrivenStore } from '../../tools/store/driven-store.ts'
import { textOf } from '../../tools/store/store-kit.ts'

const snapshotEvery = 400

const version = Number(process.argv[2] ?? assert.fail('Name the cluster version.'))
const directory = new URL(`fixtures/cluster-version-${version}/`, import.meta.url)
const random = new Random(version)
const kit = new DrivenStore('s0')
kit.run({ op: 'version', version })
while (kit.index < 2 * snapshotEvery) kit.runAny(random)

await mkdir(directory, { recursive: true })
const store = new Store(commandDigest, null)
let log = ''
for (const entry of kit.log) {
  const { index, timestampMs, clusterTimeMs, key, payload } = entry
  const result = store.apply(entry)
  const fields = [[timestampMs, clusterTimeMs, key, store.sizeBytes], Buffer.from(payload).toString(), result]
  log += `${fields.map((field) => JSON.stringify(field)).join('\t')}\n`
  if (index % snapshotEvery === 0)
    await writeFile(new URL(`store-${index}.txt`, directory), await textOf(store), { flag: 'wx' })
}
await writeFile(new URL('log.txt', directory), log, { flag: 'wx' })
