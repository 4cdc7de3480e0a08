// Idempotency keys in the leader's log that its store has not applied yet. Keys of earlier terms do not count, because
// their entries may be lost.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RepeatedKeys } from '../../../../../src/server/node/writes/repeated-keys.ts'
import type { Proposal } from '../../../../../src/server/raft/entry.ts'
import { Store } from '../../../../../src/server/store/store.ts'
import { entry } from '../../../../tools/entries.ts'
import { digest, otherOrigin } from '../../../../tools/node/node-kit.ts'
import { some } from '../../some.ts'

function proposal(key: string, sequence = 1): Proposal {
  return { kind: 'json', origin: 7, sequence, key, traceparent: null, payload: Buffer.from('[1]') }
}

function keysOfNothing(): RepeatedKeys {
  const store = new Store(digest, null)
  return new RepeatedKeys(some({ store }))
}

test('a key of an earlier term can be appended again, because its entry may be lost', () => {
  const keys = keysOfNothing()
  assert.equal(keys.separate(1, [proposal('a')]).fresh.length, 1)
  keys.appended([proposal('a')], { term: 1, index: 5 })
  assert.deepEqual(
    keys.separate(1, [proposal('a', 2)]).repeats.map(({ first }) => first),
    [{ term: 1, index: 5 }],
  )
  const { fresh, repeats } = keys.separate(3, [proposal('a', 3)])
  assert.deepEqual([fresh.length, repeats.length], [1, 0])
})

test('a key is forgotten when the store has applied its entry', () => {
  const keys = keysOfNothing()
  keys.separate(1, [])
  keys.appended([proposal('a')], { term: 1, index: 5 })
  keys.forget([entry({ term: 1, index: 5, origin: otherOrigin, sequence: 1, key: 'a' })])
  assert.equal(keys.separate(1, [proposal('a')]).fresh.length, 1)
})
