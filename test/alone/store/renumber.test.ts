// `recover` appends commands of the store to a new log, where the entries that they name have other indexes.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseStoreCommand } from '../../../src/server/store/command.ts'
import { renumbered } from '../../../src/server/store/renumber.ts'
import { commandOf, digest, newStore, nextEntry, setOf } from '../../tools/store/store-kit.ts'

/** The entries after 4 have moved. */
const moved = (index: number) => (index > 4 ? index + 100 : index)

test('a command names the new indexes of entries that have moved', () => {
  const conditional = commandOf({ op: 'delete', key: 'k', ifModifiedIndex: 5 })
  for (const [before, after] of [
    [
      setOf('k', '[1]', 7),
      { op: 'set', key: 'k', valueJson: '[1]', ifModifiedIndex: 107, digest: digest('store', setOf('k', '[1]', 7)) },
    ],
    [conditional, { op: 'delete', key: 'k', ifModifiedIndex: 105, digest: digest('store', conditional) }],
    [commandOf({ op: 'hold', index: 9 }), { op: 'hold', index: 109 }],
    [commandOf({ op: 'release', index: 9 }), { op: 'release', index: 109 }],
    [commandOf({ op: 'skip', index: 4, heldAt: 5, reason: 'no' }), { op: 'skip', index: 4, heldAt: 105, reason: 'no' }],
  ] as const) {
    assert.deepEqual(parseStoreCommand(renumbered(before, moved, digest)), after)
  }
})

test('a command that names no moved entry keeps its bytes, so that a repeated request still matches it', () => {
  for (const payload of [
    setOf('k', '[ 1,\n2 ]', null),
    setOf('k', '[ 1,\n2 ]', 4),
    setOf('k', '1', 0),
    commandOf({ op: 'delete', key: 'k', ifModifiedIndex: null }),
    commandOf({ op: 'limit', maxKeys: 7 }),
    Buffer.from('anything'),
  ]) {
    assert.equal(renumbered(payload, moved, digest), payload)
  }
})

test('a repeated request matches its first command in the new log, also after another recovery', () => {
  const asSent = setOf('k', '1', 7)
  const once = renumbered(asSent, moved, digest)
  const twice = renumbered(once, (index) => index + 1000, digest)
  for (const payload of [asSent, once, twice]) {
    const store = newStore()
    store.apply(nextEntry(store, { kind: 'store', payload, key: 'pay' }))
    const first = store.find('pay')
    assert.ok(
      first !== null && store.isSame({ kind: 'store', payload: asSent }, first),
      Buffer.from(payload).toString(),
    )
  }
})
