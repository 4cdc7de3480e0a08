// Every release must get the same results and the same store from entries of a released cluster version. Otherwise the
// nodes differ during an upgrade. A change that breaks this test needs a new cluster version, and not new fixtures.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { clusterVersions, floorVersion, since } from '../../../../src/common/cluster-version.ts'
import { commandDigest } from '../../../../src/server/storage/command-digest.ts'
import { decodeStore } from '../../../../src/server/store/snapshot.ts'
import { Store } from '../../../../src/server/store/store.ts'
import { digestOfStore } from '../../../../src/server/store/store-digest.ts'
import { entry } from '../../../tools/entries.ts'
import { linesOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

for (const version of clusterVersions.filter((each) => each >= since.tables && each <= floorVersion)) {
  const read = (name: string) =>
    readFileSync(new URL(`../fixtures/cluster-version-${version}/${name}.txt`, import.meta.url))
  const log = read('log').toString().split('\n').slice(0, -1)

  async function assertContinues(store: Store): Promise<void> {
    for (const line of log.slice(store.appliedIndex)) {
      const [head = '', text = '', result] = line.split('\t')
      const [timestampMs, clusterTimeMs, key, sizeBytes] = JSON.parse(head)
      // The fixture of version 6 has its payloads without quotes, and no sizes.
      const payload = text.startsWith('"') ? JSON.parse(text) : text
      const index = store.appliedIndex + 1
      const next = entry({ term: 1, index, kind: 'store', timestampMs, clusterTimeMs, key, payload })
      assert.equal(`${index} ${JSON.stringify(store.apply(next))}`, `${index} ${result}`)
      if (sizeBytes !== undefined) assert.equal(store.sizeBytes, sizeBytes, `size after entry ${index}`)
    }
    assert.deepEqual(linesOf(await textOf(store)), linesOf(read(`store-${log.length}`).toString()))
  }

  test(`a log of version ${version} gives the recorded results and the recorded store`, () =>
    assertContinues(new Store(commandDigest, null)))

  test(`a snapshot of version ${version} is read, and the log continues from it`, async () => {
    const index = log.length / 2
    const metadata = { lastIncluded: { index, term: 1 }, clusterTimeMs: Number.MAX_SAFE_INTEGER }
    const tables = await decodeStore(Readable.from(read(`store-${index}`)), metadata, async () => {})
    await assertContinues(new Store(commandDigest, tables))
  })
}

test('a store has the digest that the previous release computes, so that members agree during an upgrade', async () => {
  const store = await storeFrom(
    readFileSync(new URL('../fixtures/cluster-version-14/store-800.txt', import.meta.url)),
    800,
  )
  assert.equal(await digestOfStore(store.copy(), async () => {}), 1_189_381_002)
})
