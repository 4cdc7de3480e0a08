// Every release must get the same results and the same store from entries of cluster version 6. Otherwise the nodes
// differ during an upgrade. A change that breaks this test needs a new cluster version, and not new fixtures.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { commandDigest } from '../../src/storage/command-digest.ts'
import { decodeStore } from '../../src/store/snapshot.ts'
import { Store } from '../../src/store/store.ts'
import { entry } from '../entries.ts'
import { linesOf, textOf } from './store-kit.ts'

function read(name: string): Buffer {
  return readFileSync(new URL(`fixtures/cluster-version-6/${name}.txt`, import.meta.url))
}

async function assertContinues(store: Store): Promise<void> {
  for (const line of read('log').toString().split('\n').slice(store.appliedIndex, -1)) {
    const [head = '', payload = '', result] = line.split('\t')
    const [timestampMs, clusterTimeMs, key] = JSON.parse(head)
    const next = entry({
      term: 1,
      index: store.appliedIndex + 1,
      kind: 'store',
      timestampMs,
      clusterTimeMs,
      key,
      payload,
    })
    assert.equal(`${next.index} ${JSON.stringify(store.apply(next))}`, `${next.index} ${result}`)
  }
  assert.deepEqual(linesOf(await textOf(store)), linesOf(read('store-200').toString()))
}

test('a log of version 6 gives the recorded results and the recorded store', () =>
  assertContinues(new Store(commandDigest, null)))

test('a snapshot of version 6 is read, and the log continues from it', async () => {
  const metadata = { lastIncluded: { index: 100, term: 1 }, clusterTimeMs: Number.MAX_SAFE_INTEGER }
  await assertContinues(
    new Store(commandDigest, await decodeStore(Readable.from(read('store-100')), metadata, async () => {})),
  )
})
