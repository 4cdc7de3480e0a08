// What the store forgets at an erasure.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { change, commandOf, newStore, setOf, storeFrom, textOf } from '../../tools/store/store-kit.ts'

const erase = commandOf({ op: 'erase' })
const upgrade = commandOf({ op: 'version', version: since.erasures })

test('an erasure forgets earlier changes and the reasons of skips, and a snapshot keeps its index', async () => {
  const store = newStore()
  assert.deepEqual(change(store, erase), [{ ok: false, code: 'invalid-command' }])
  change(store, upgrade, setOf('a', '"lovelace"'), commandOf({ op: 'delete', key: 'a', ifModifiedIndex: null }))
  change(store, commandOf({ op: 'hold', index: 1 }), commandOf({ op: 'skip', index: 1, heldAt: 5, reason: 'lovelace' }))
  change(store, erase)
  assert.deepEqual([store.changesAfter(2), store.changesAfter(4)], [null, []])
  const text = await textOf(store)
  assert.doesNotMatch(text, /lovelace/)
  const loaded = await storeFrom(text, 7)
  assert.deepEqual([loaded.erasureIndex, loaded.skips.skipped.length], [7, 1])
})

test('an erasure is refused while the jobs of a deleted queue are still being removed', async () => {
  const store = newStore()
  const add = { changes: [{ op: 'add', queue: 'mails', json: '"lovelace"' }] } as const
  const hundred = commandOf({ op: 'transactions', list: Array(100).fill(add) })
  change(store, upgrade, ...Array(15).fill(hundred), commandOf({ op: 'delete-queue', queue: 'mails' }))
  assert.deepEqual([...change(store, erase), store.erasureIndex], [{ ok: false, code: 'still-deleting' }, 0])
  change(store, ...Array(3).fill(commandOf({ op: 'sweep' })))
  assert.deepEqual(change(store, erase), [{ ok: true }])
  assert.doesNotMatch(await textOf(store), /lovelace/)
})
