// The versions of the application and the records of its instances, in the store and in its snapshots.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { instanceOf, versionAt } from '../../../src/server/store/application.ts'
import { change, commandOf, newStore, storeFrom, textOf } from '../../tools/store/store-kit.ts'

const raise = (version: number) => commandOf({ op: 'application-version', version })
const repair = commandOf({ op: 'repair', member: 'n1', from: 'n2' })
const compare = commandOf({ op: 'compare-instances' })
const outdated = { ok: false, code: 'outdated' }
const finding = {
  by: 'results',
  index: 1,
  others: ['n2'],
  isOutvoted: true,
  isDeterministic: true,
  isSetAside: true,
} as const
const record = { member: 'n1', clearedIndex: 0, changedIndex: 1, finding, repair: null }
const replace = (revision: number) => commandOf({ op: 'instances', revision, instances: [record] })

function storeOf(version: number = since.instances) {
  const store = newStore()
  change(store, commandOf({ op: 'version', version }))
  return store
}

test('each index keeps the version that was in force there, and the version never falls', () => {
  const store = storeOf()
  const results = change(store, raise(3), raise(2), raise(3), raise(7))
  assert.deepEqual(results, [{ ok: true }, outdated, outdated, { ok: true }])
  assert.deepEqual(
    [1, 2, 4, 5, 99].map((index) => versionAt(store.application, index)),
    [1, 3, 3, 7, 7],
  )
})

test('a decision about the instances counts only if no entry has changed their records meanwhile', () => {
  const store = storeOf()
  assert.deepEqual(change(store, replace(0), repair, replace(1)), [{ ok: true }, { ok: true }, outdated])
  const running = { index: 3, clusterTimeMs: 0, from: 'n2', state: 'running', detail: null }
  assert.deepEqual(instanceOf(store.application, 'n1'), { ...record, repair: running })
})

test('before cluster version 10, these entries are invalid, as they are for the previous release', async () => {
  const store = storeOf(since.instances - 1)
  for (const result of change(store, raise(2), replace(0), repair, compare))
    assert.deepEqual(result, { ok: false, code: 'invalid-command' })
  assert.doesNotMatch(await textOf(store), /^v /m)
})

test('a snapshot holds all of it, and one that no log can have caused is refused', async () => {
  const store = storeOf()
  change(store, raise(2), raise(5), replace(0), repair, compare)
  const text = await textOf(store)
  assert.deepEqual((await storeFrom(text, 6)).application, store.application)
  for (const [right, wrong] of [
    ['[3,5]', '[3,2]'],
    ['[3,5]', '[7,5]'],
    ['"digestIndex":6', '"digestIndex":7'],
    ['"version":10', '"version":9'],
  ])
    await assert.rejects(storeFrom(text.replace(right as string, wrong as string), 6), /is not a valid row/)
})

test('a copy inherits the finding of its source, but only from its cluster version on', () => {
  for (const version of [since.inheritedFindings - 1, since.inheritedFindings]) {
    const store = storeOf(version)
    change(store, replace(0))
    change(store, commandOf({ op: 'copy-instance', member: 'n3', from: 'n1', snapshotIndex: 1 }))
    const expected = version === since.inheritedFindings - 1 ? null : { ...finding, copiedFrom: 'n1' }
    assert.deepEqual(instanceOf(store.application, 'n3').finding, expected)
  }
})
