// How long an idempotency key is kept: a day in cluster time, less when too many are in use, and never less than a
// minute.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { forgottenResult, keyLifetimeMs, minKeyLifetimeMs } from '../../../src/server/store/idempotency-table.ts'
import type { Store } from '../../../src/server/store/store.ts'
import { change, commandOf, newStore, nextEntry, setOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

/** The next entry of the log, at this cluster time. */
function use(store: Store, key: string | null, clusterTimeMs: number): void {
  store.apply(nextEntry(store, { key, clusterTimeMs }))
}

function limited(maxKeys: number): Store {
  const store = newStore()
  change(store, commandOf({ op: 'limit', maxKeys }))
  return store
}

test('a key leads to its command, and a different command with the same key is recognised', () => {
  const store = newStore()
  use(store, 'a', 0)
  const first = store.find('a') ?? assert.fail('There is no key a')
  assert.deepEqual([first.id, first.timestampMs, first.resultJson], [{ term: 1, index: 1 }, 1001, null])
  assert.equal(store.isSame({ kind: 'json', payload: Buffer.from('[1]') }, first), true)
  assert.equal(store.isSame({ kind: 'bytes', payload: Buffer.from('[1]') }, first), false)
  assert.equal(store.isSame({ kind: 'json', payload: Buffer.from('[2]') }, first), false)
  assert.equal(store.find('b'), null)
})

test('a key of a store command keeps the result of the command', () => {
  const store = newStore()
  store.apply(nextEntry(store, { kind: 'store', key: 'a', payload: setOf('k', '1') }))
  assert.equal(store.find('a')?.resultJson, '{"ok":true,"createdIndex":1,"modifiedIndex":1}')
})

test('a key expires after a day in cluster time, and not before', () => {
  const store = newStore()
  use(store, 'a', 5)
  use(store, null, 5 + keyLifetimeMs - 1)
  assert.notEqual(store.find('a'), null)
  use(store, null, 5 + keyLifetimeMs)
  assert.equal(store.find('a'), null)
})

test('keys above the limit expire after a minute, the oldest first', () => {
  const store = limited(2)
  for (const key of ['a', 'b', 'c', 'd']) use(store, key, 0)
  assert.equal(store.idempotencyKeys.size, 4, 'A client must be able to repeat its request')
  assert.equal(store.fullOfKeysUntilMs(false) !== null, true)
  use(store, null, minKeyLifetimeMs)
  assert.deepEqual(
    ['a', 'b', 'c', 'd'].map((key) => store.find(key) !== null),
    [false, false, true, true],
  )
  assert.equal(store.fullOfKeysUntilMs(false) !== null, false, 'The next key takes the place of the oldest')
})

test('a lower limit takes effect with the entry that sets it', () => {
  const store = newStore()
  for (const key of ['a', 'b', 'c']) use(store, key, 0)
  use(store, null, minKeyLifetimeMs)
  assert.equal(store.idempotencyKeys.size, 3)
  change(store, commandOf({ op: 'limit', maxKeys: 1 }))
  assert.deepEqual([store.idempotencyKeys.size, store.idempotencyKeys.oldest?.key], [1, 'c'])
})

test('an expired key can be used again, and then belongs to the later command', () => {
  const store = newStore()
  use(store, 'a', 0)
  use(store, 'a', keyLifetimeMs)
  assert.equal(store.find('a')?.id.index, 2)
  use(store, null, keyLifetimeMs + 1)
  assert.equal(store.find('a')?.id.index, 2)
})

test('expired keys leave nothing in the table, even after a hundred thousand of them', async () => {
  const store = limited(10)
  for (let i = 0; i < 100_000; i++) use(store, `k${i}`, i * minKeyLifetimeMs)
  assert.equal(store.idempotencyKeys.size, 10)
  const restored = await storeFrom(await textOf(store), store.appliedIndex)
  assert.deepEqual([...restored.idempotencyKeys.all()], [...store.idempotencyKeys.all()])
})

test('long results push no key out: the oldest ones are forgotten after a minute, and their keys stay', async () => {
  const store = limited(10)
  change(store, commandOf({ op: 'version', version: since.forgottenResults }))
  use(store, 'small', 0)
  const changes = Array.from({ length: 40 }, (_, at) => ({ op: 'set', key: `k${at}`, json: '1' }) as const)
  const payload = commandOf({ op: 'transactions', list: [{ changes }] })
  for (const key of ['a', 'b', 'c']) store.apply(nextEntry(store, { kind: 'store', key, payload, clusterTimeMs: 0 }))
  assert.equal(store.fullOfKeysUntilMs(false), minKeyLifetimeMs)
  for (const each of [await storeFrom(await textOf(store), store.appliedIndex), store]) {
    use(each, null, minKeyLifetimeMs)
    const isForgotten = ['small', 'a', 'b', 'c'].map(
      (key) => (each.find(key) ?? assert.fail(key)).resultJson === forgottenResult,
    )
    assert.deepEqual([isForgotten, each.fullOfKeysUntilMs(false)], [[false, true, false, false], null])
  }
})
