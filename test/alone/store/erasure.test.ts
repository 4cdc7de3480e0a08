// What the store forgets at an erasure.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { signed } from '../../../src/server/store/audit/signature.ts'
import { encodeStoreCommand } from '../../../src/server/store/command.ts'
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

function noteOf(id: string, detail: string, state: 'running' | 'done' = 'done') {
  const signature = { id, action: 'cancel-jobs', subject: 'mails', detail, by: 'ana', node: 'n1', state }
  return signed(encodeStoreCommand({ op: 'note', isAction: true }), signature)
}

test('from version 13 on, an erasure forgets the filters with a text, also those of earlier audit lines', () => {
  const store = newStore()
  const details = () => store.audit.lines.map(({ detail }) => detail)
  const filters = ['state=failed minPriority=1', 'state=failed search=ada state=lovelace', 'name=ada']
  change(store, upgrade, ...filters.map((filter, at) => noteOf(`${at}`, filter)), erase)
  assert.deepEqual(details(), filters)
  change(store, commandOf({ op: 'version', version: since.erasedFilters }), erase)
  assert.deepEqual(details(), [filters[0], 'The filter was erased', 'The filter was erased'])
})

test('an erasure is refused while an action with the text of a filter is running', async () => {
  const store = newStore()
  change(store, commandOf({ op: 'version', version: since.erasedFilters }), noteOf('a', 'search=lovelace', 'running'))
  assert.deepEqual(change(store, erase), [{ ok: false, code: 'still-deleting' }])
  change(store, noteOf('a', 'search=lovelace'), erase)
  assert.doesNotMatch(await textOf(store), /lovelace/)
})
