// Transactions, keys with a lifetime, and the limit in bytes.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { DrivenStore, hourMs, refused, set } from '../../tools/store/driven-store.ts'
import { change, commandOf, newStore, setOf } from '../../tools/store/store-kit.ts'

function keys({ store }: DrivenStore): readonly string[] {
  return [...store.list('', null)].map(({ key }) => key)
}

test('all changes of a transaction take effect at one index, and each has its result', () => {
  const kit = new DrivenStore()
  kit.transact([set('a'), set('b')])
  const results = kit.transact(
    [set('a'), { op: 'delete', key: 'b' }, { op: 'delete', key: 'c' }, { op: 'add', queue: 'q', id: 'j', json: '1' }],
    [
      { op: 'key', key: 'a', modifiedIndex: 2 },
      { op: 'key', key: 'c', modifiedIndex: 0 },
    ],
  )
  assert.deepEqual(results, [
    { createdIndex: 2, modifiedIndex: 3 },
    { existed: true },
    { existed: false },
    { id: 'j', existed: false },
  ])
  assert.deepEqual([keys(kit), kit.ids('waiting')], [['a'], ['j']])
})

test('a failed condition changes nothing, and names its position and the version of its key', () => {
  const kit = new DrivenStore()
  kit.transact([set('a')])
  const absent = ['x', 'a'].map((key) => ({ op: 'key', key, modifiedIndex: 0 }) as const)
  assert.deepEqual(kit.transact([set('b')], absent), { code: 'condition-failed', at: 1, modifiedIndex: 2 })
  assert.deepEqual(keys(kit), ['a'])
})

test('an impossible change also prevents the changes before it', () => {
  const kit = new DrivenStore()
  for (const [code, last] of [
    ['session-ended', set('b', { session: 'unknown' })],
    ['key-not-found', { op: 'extend', key: 'b', ttlMs: 1 }],
    ['job-passed-on', { op: 'finish', id: 'j', token: 1, outcome: 'done' }],
  ] as const) {
    assert.deepEqual(kit.transact([set('a'), { op: 'add', queue: 'q', json: '1' }, last]), { code, at: 2 })
    assert.deepEqual([kit.store.sizeBytes, kit.store.queues.all(), kit.store.changesAfter(0)], [0, [], []])
  }
})

test('the transactions of one entry are applied in order, and fail independently', () => {
  const kit = new DrivenStore()
  const conditions = [{ op: 'key', key: 'a', modifiedIndex: 0 }] as const
  kit.run({
    op: 'transactions',
    list: [{ conditions, changes: [set('a')] }, { conditions, changes: [set('b')] }, { changes: [set('c')] }],
  })
  assert.deepEqual(keys(kit), ['a', 'c'])
})

test('a store below version 6 refuses a transaction, as the previous release does', () => {
  const transaction = commandOf({ op: 'transactions', list: [{ changes: [set('a')] }] })
  assert.deepEqual(change(newStore(), commandOf({ op: 'version', version: since.tables - 1 }), transaction), [
    { ok: true },
    refused('invalid-command'),
  ])
})

test('a key expires by cluster time, whatever the wall clock does', () => {
  const kit = new DrivenStore()
  kit.transact([set('a', { ttlMs: 1000 })])
  kit.timestampMs += hourMs
  kit.pass(999)
  kit.run({ op: 'sweep' })
  assert.deepEqual(keys(kit), ['a'])
  kit.pass(1)
  assert.deepEqual(kit.store.changesAfter(2), [{ index: 4, key: 'a', item: null, isExpired: true }])
  assert.deepEqual([kit.store.sizeBytes, kit.isDue, kit.store.countsTime], [0, false, false])
})

test('a due key is absent for reads, conditions and changes before a sweep removes it', () => {
  const kit = new DrivenStore()
  kit.transact([set('a', { ttlMs: 1 }), set('b', { ttlMs: 1 })])
  kit.clusterTimeMs++
  assert.deepEqual(kit.transact([{ op: 'extend', key: 'a', ttlMs: 9 }]), { code: 'key-not-found', at: 0 })
  assert.deepEqual([kit.store.get('a'), keys(kit)], [null, []])
  const results = kit.transact([set('a'), { op: 'delete', key: 'b' }], [{ op: 'key', key: 'a', modifiedIndex: 0 }])
  assert.deepEqual(results, [{ createdIndex: 4, modifiedIndex: 4 }, { existed: false }])
})

test('extending never shortens a lifetime, creates no version, and wakes no watcher', () => {
  const kit = new DrivenStore()
  kit.transact([set('long', { ttlMs: 900 }), set('permanent'), set('short', { ttlMs: 100 })])
  kit.pass(50)
  kit.transact(keys(kit).map((key) => ({ op: 'extend', key, ttlMs: 500 })))
  kit.pass(499)
  assert.deepEqual([kit.store.get('short')?.modifiedIndex, kit.store.changesAfter(2)], [2, []])
  kit.pass(1)
  assert.deepEqual(keys(kit), ['long', 'permanent'])
})

test('a key ends with its time or its session, unless a later write has replaced its lifetime', () => {
  const kit = new DrivenStore('s', 'other')
  kit.transact([
    set('early', { session: 's', ttlMs: 1 }),
    ...['late', 'moved', 'plain'].map((key) => set(key, { session: 's', ttlMs: 100 })),
  ])
  kit.transact([set('moved', { session: 'other' })])
  change(kit.store, setOf('plain', '2'))
  kit.pass(1)
  assert.deepEqual(keys(kit), ['late', 'moved', 'plain'])
  kit.end('s')
  assert.deepEqual(keys(kit), ['moved', 'plain'])
  kit.pass(hourMs)
  assert.deepEqual(keys(kit), ['moved', 'plain'])
})

test('one entry expires at most 1,000 keys, and the others are absent meanwhile', () => {
  const kit = new DrivenStore()
  for (let n = 0; n < 1001; n++) kit.transact([set(`k${n}`, { ttlMs: 5 })])
  kit.pass(5)
  assert.deepEqual([kit.store.size, keys(kit)], [1, []])
  kit.pass(0)
  assert.equal(kit.store.size, 0)
})

test('a full store refuses growth, and still replaces, deletes and finishes', () => {
  const kit = new DrivenStore('s')
  kit.work('s', 1)
  kit.add('j')
  kit.transact([set('a', { json: '"uu"' })])
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  for (const growing of [set('b'), set('a', { json: '"üu"' }), { op: 'add', queue: 'q', json: '1' } as const]) {
    assert.deepEqual(kit.transact([growing]), { code: 'store-full', at: 0 })
  }
  assert.deepEqual(change(kit.store, setOf('b', '1')), [refused('store-full')])
  const timing = { kind: 'at', atMs: 1 } as const
  assert.deepEqual(
    kit.run({ op: 'schedule', name: 'n', timing, missed: 'skip', job: null, json: '1' }),
    refused('store-full'),
  )
  assert.equal(kit.add('j'), 'j')
  assert.deepEqual(kit.finish('j', 'done', { json: '"a longer result"' }), [{ id: 'j' }])
  kit.transact([set('b'), { op: 'delete', key: 'a' }])
  assert.deepEqual(keys(kit), ['b'])
})
