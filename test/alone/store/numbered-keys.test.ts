// A client that numbers its requests needs one small record, however many it sends.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { keyLifetimeMs, minKeyLifetimeMs } from '../../../src/server/store/idempotency-table.ts'
import { DrivenStore } from '../../tools/store/driven-store.ts'
import { change, commandOf, newStore, nextEntry } from '../../tools/store/store-kit.ts'

const client = '~0123456789abcdef'

test('each line of a request is known until the floor passes the request', () => {
  const kit = new DrivenStore()
  const keys = ['1.1/1', '1.1/10', '2.1', '10.1'].map((end) => `${client}.${end}`)
  const known = () => keys.map((key) => (kit.store.isRetired(key) ? 'retired' : kit.store.find(key)?.id.index))
  for (const key of keys) kit.apply({ key })
  assert.deepEqual([known(), kit.store.find(`${client}.1.1/2`)], [[2, 3, 4, 5], null])
  kit.apply({ key: `${client}.11.2` })
  kit.apply({ key: `${client}.3.1` })
  assert.deepEqual(known(), ['retired', 'retired', 4, 5])
  assert.deepEqual([...kit.store.keyedIndexes()], [4, 5, 6, 7])
  assert.equal(kit.store.isRetired(`${client}0.1.1`), false)
})

test('a key that only resembles a numbered one is an ordinary key', () => {
  const { store } = new DrivenStore()
  for (const end of ['1', '1.2', '1.10', '1.1x', '1.1/', '1.1/0', '1.1/01', '1.1/10001', '1.1/1/1']) {
    assert.deepEqual(
      [store.isNumbered(`${client}.1.1/10000`), store.isNumbered(`${client}.${end}`)],
      [true, false],
      end,
    )
  }
})

test('a record lives as long as an ordinary key, counted from its last request', () => {
  const kit = new DrivenStore()
  for (const key of [`${client}.1.1`, `${client}0.1.1`]) kit.apply({ key })
  kit.pass(1)
  kit.apply({ key: `${client}.2.1` })
  kit.pass(keyLifetimeMs - 1)
  kit.apply({})
  assert.deepEqual([...kit.store.keyedIndexes()], [2, 4])
  kit.pass(1)
  kit.apply({})
  assert.equal(kit.store.oldestKeyIndex, Number.POSITIVE_INFINITY)
})

test('only a client that never raises its floor fills the table, and ordinary keys keep their room', () => {
  const kit = new DrivenStore()
  const fullUntil = () => [true, false].map((isNumbered) => kit.store.fullOfKeysUntilMs(isNumbered))
  kit.run({ op: 'limit', maxKeys: 5 })
  for (let n = 1; n <= 50; n++) kit.apply({ key: `${client}.${n}.${n}` })
  assert.deepEqual(fullUntil(), [null, null])
  for (let n = 51; n <= 55; n++) kit.apply({ key: `${client}.${n}.50` })
  assert.deepEqual(fullUntil(), [minKeyLifetimeMs, null])
})

test('a numbered key from before the upgrade is still found after it', () => {
  const store = newStore()
  for (const end of ['1.1', '2.2']) store.apply(nextEntry(store, { key: `${client}.${end}` }))
  change(store, commandOf({ op: 'version', version: since.numberedKeys }))
  assert.equal(store.find(`${client}.1.1`)?.id.index, 1)
})

test('a copy keeps its records while their clients go on and expire', () => {
  const kit = new DrivenStore()
  for (const key of [`${client}.1.1/1`, `${client}0.1.1`]) kit.apply({ key })
  const { numberedKeys } = kit.store.copy()
  const before = structuredClone([...numberedKeys])
  for (const key of [`${client}.1.1/2`, `${client}.2.2`]) kit.apply({ key })
  assert.deepEqual([...kit.store.keyedIndexes()], [3, 5])
  kit.pass(keyLifetimeMs)
  kit.apply({})
  assert.deepEqual([[...numberedKeys], kit.store.oldestKeyIndex], [before, Number.POSITIVE_INFINITY])
})
