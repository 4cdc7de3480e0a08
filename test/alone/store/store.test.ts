// The commands of the store. Every node must compute the same results, whatever the log holds.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { maxDeletedKeys } from '../../../src/server/store/command.ts'
import { entry } from '../../tools/entries.ts'
import { fc } from '../../tools/fast-check.ts'
import { change, commandOf, newStore, nextEntry, setOf, textOf } from '../../tools/store/store-kit.ts'

const invalid = { ok: false, code: 'invalid-command' }
const notHeld = { ok: false, code: 'not-held' }
const remove = (key: string, ifModifiedIndex: number | null = null) => commandOf({ op: 'delete', key, ifModifiedIndex })

describe('set and delete', () => {
  test('return the indexes at which a key was created and modified, and whether it existed', () => {
    const store = newStore()
    assert.deepEqual(change(store, remove('a'), setOf('a', '1'), setOf('a', '2'), remove('a'), setOf('a', '3')), [
      { ok: true, existed: false },
      { ok: true, createdIndex: 2, modifiedIndex: 2 },
      { ok: true, createdIndex: 2, modifiedIndex: 3 },
      { ok: true, existed: true },
      { ok: true, createdIndex: 5, modifiedIndex: 5 },
    ])
    const { key, valueJson, createdIndex, modifiedIndex } = store.get('a') ?? assert.fail('There is no key a')
    assert.deepEqual([key, valueJson, createdIndex, modifiedIndex, store.size], ['a', '3', 5, 5, 1])
    assert.equal(store.get('b'), null)
  })

  test('change a key only if its modifiedIndex is the expected one, where 0 means that the key does not exist', () => {
    const store = newStore()
    const failed = (modifiedIndex: number) => ({ ok: false, code: 'condition-failed', modifiedIndex })
    assert.deepEqual(change(store, setOf('k', '1', 5), setOf('k', '2', 0), setOf('k', '3', 0), setOf('k', '4', 2)), [
      failed(0),
      { ok: true, createdIndex: 2, modifiedIndex: 2 },
      failed(2),
      { ok: true, createdIndex: 2, modifiedIndex: 4 },
    ])
    assert.deepEqual(change(store, remove('k', 2), remove('k', 4), remove('k', 0)), [
      failed(4),
      { ok: true, existed: true },
      { ok: true, existed: false },
    ])
  })

  test('keep a value as it was sent, on one line', () => {
    const store = newStore()
    change(store, setOf('k', '[1e400, 12345678901234567890,\n"\\n"]'))
    assert.equal(store.get('k')?.valueJson, '[1e400, 12345678901234567890, "\\n"]')
  })

  test('change the listing, which is in the order of the keys', () => {
    const store = newStore()
    change(store, ...['b', 'a/2', 'a', 'a/10', 'a/'].map((key) => setOf(key, '0')), remove('a/2'))
    const keysOf = (prefix: string, after: string | null) => [...store.list(prefix, after)].map(({ key }) => key)
    assert.deepEqual(keysOf('', null), ['a', 'a/', 'a/10', 'b'])
    assert.deepEqual(keysOf('a/', 'a/'), ['a/10'])
  })
})

describe('delete-prefix', () => {
  const removeAll = (prefix: string) => commandOf({ op: 'delete-prefix', prefix })

  test('deletes the keys with the prefix, and reports each of them as a change', () => {
    const store = newStore()
    change(store, ...['a', 'a/1', 'a/2', 'a0', 'b'].map((key) => setOf(key, '0')))
    assert.deepEqual(change(store, removeAll('a/'), removeAll('a/')), [
      { ok: true, deleted: 2 },
      { ok: true, deleted: 0 },
    ])
    assert.deepEqual(
      [...store.list('', null)].map(({ key }) => key),
      ['a', 'a0', 'b'],
    )
    assert.deepEqual(store.changesAfter(5), [
      { index: 6, key: 'a/1', item: null },
      { index: 6, key: 'a/2', item: null },
    ])
  })

  test('deletes up to 10,000 keys, whose changes are all known, and none if there are more', () => {
    const store = newStore()
    for (let i = 0; i <= maxDeletedKeys; i++) change(store, setOf(`k${i}`, '0'))
    assert.deepEqual(change(store, removeAll('k')), [{ ok: false, code: 'too-many-matches' }])
    assert.equal(store.size, maxDeletedKeys + 1)
    change(store, remove('k0'))
    const before = store.appliedIndex
    assert.deepEqual(change(store, removeAll('k')), [{ ok: true, deleted: maxDeletedKeys }])
    assert.equal(store.changesAfter(before)?.length, maxDeletedKeys)
  })
})

describe('hold, release and skip', () => {
  const hold = (index: number) => commandOf({ op: 'hold', index })
  const release = (index: number) => commandOf({ op: 'release', index })
  const skip = (index: number, heldAt: number) => commandOf({ op: 'skip', index, heldAt, reason: 'It fails' })

  test('a command is skipped only while its hold lasts', () => {
    const store = newStore()
    store.apply(entry({ term: 1, index: 1 }))
    assert.deepEqual(change(store, skip(1, 2), hold(1), release(1), release(1), skip(1, 3)), [
      notHeld,
      { ok: true },
      { ok: true },
      notHeld,
      notHeld,
    ])
    assert.deepEqual([store.skips.skipOf(1), store.skips.holdOf(1)], [null, null])
    assert.deepEqual(change(store, hold(1), skip(1, 7)), [{ ok: true }, { ok: true, skippedIndex: 1 }])
    assert.deepEqual([store.skips.skipOf(1), store.skips.holdOf(1)], [{ index: 1, reason: 'It fails' }, null])
  })

  test('a decision that belongs to an earlier hold does not skip a command that is held again', () => {
    const store = newStore()
    store.apply(entry({ term: 1, index: 1 }))
    assert.deepEqual(change(store, hold(1), hold(1), skip(1, 2)), [{ ok: true }, { ok: true }, notHeld])
    assert.notEqual(store.skips.holdOf(1), null)
  })

  test('a skipped command cannot be held again, so that delivery does not stop before it', () => {
    const store = newStore()
    store.apply(entry({ term: 1, index: 1 }))
    change(store, hold(1), skip(1, 2))
    assert.deepEqual(change(store, hold(1)), [notHeld])
    assert.equal(store.skips.holdOf(1), null)
  })

  test('a command that is not in the log yet cannot be held', () => {
    assert.deepEqual(change(newStore(), hold(1), hold(9)), [invalid, invalid])
  })
})

test('an entry in the log sets the limit of idempotency keys', () => {
  const store = newStore()
  assert.deepEqual(change(store, commandOf({ op: 'limit', maxKeys: 7 })), [{ ok: true }])
  assert.equal(store.maxKeys, 7)
  assert.deepEqual(change(store, Buffer.from('{"op":"limit","maxKeys":0}')), [invalid])
  assert.equal(store.maxKeys, 7)
})

test('entries of the application and of Raft change no key and have no result', () => {
  const store = newStore()
  const payload = setOf('k', '1')
  for (const kind of ['json', 'bytes', 'noop', 'configuration'] as const) {
    assert.equal(store.apply(nextEntry(store, { kind, payload })), null)
  }
  assert.deepEqual([store.size, store.appliedIndex], [0, 4])
})

test('the store refuses a gap between entries', () => {
  const store = newStore()
  assert.throws(() => store.apply(entry({ term: 1, index: 2 })), /Entry 2 does not follow 0/)
})

describe('for random payloads', () => {
  const text = fc.oneof(fc.json(), fc.string(), fc.constantFrom('', '\n', '{"op":"set","key":"k"}\n[1]'))
  const field = fc.oneof(fc.integer({ min: -1, max: 9 }), fc.string(), fc.constant(null), fc.double())
  const nearly = fc
    .record(
      {
        op: fc.constantFrom('set', 'delete', 'delete-prefix', 'hold', 'release', 'skip', 'limit', 'toString', 5),
        key: fc.oneof(fc.constantFrom('a', 'b', '', '\ud800', '__proto__'), field),
        index: field,
        heldAt: field,
        ifModifiedIndex: field,
        maxKeys: field,
        reason: fc.string(),
      },
      { requiredKeys: ['op'] },
    )
    .map((fields) => `${JSON.stringify(fields)}\n1`)
  const payload = fc.oneof(
    fc.uint8Array(),
    text.map((each) => Buffer.from(each)),
    nearly.map((each) => Buffer.from(each)),
  )

  test('two stores compute equal results and states without throwing', async () => {
    await fc.assert(
      fc.property(fc.array(payload, { maxLength: 40 }), async (payloads) => {
        const [one, other] = [newStore(), newStore()]
        assert.deepEqual(change(one, ...payloads), change(other, ...payloads))
        assert.equal(await textOf(one), await textOf(other))
      }),
      { numRuns: 300 },
    )
  })
})
