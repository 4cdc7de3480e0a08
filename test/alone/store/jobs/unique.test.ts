// A unique key has at most one holder and one successor. The two never run together, and no add is missed.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { addedMsOf } from '../../../../src/server/store/jobs/job.ts'
import { type DrivenStore, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const unique = 'key'

function working(): DrivenStore {
  const kit = newest('s')
  kit.work('s', 5)
  return kit
}

test('an add changes nothing until the job starts, and then makes one successor', () => {
  const kit = newest('s')
  const first = kit.add(undefined, { unique, json: '1' })
  assert.deepEqual(kit.transact([{ op: 'add', queue: 'q', unique, json: '2' }]), [{ id: first, existed: true }])
  kit.work('s', 5)
  const second = kit.add(undefined, { unique, json: '3' })
  assert.equal(kit.add(undefined, { unique, json: '4' }), second)
  assert.deepEqual([kit.ids('running'), kit.job(first).json, kit.job(second).json], [[first], '1', '3'])
  kit.finish(first)
  assert.deepEqual(kit.ids('running'), [second])
  kit.finish(second)
  assert.notEqual(kit.add(undefined, { unique }), second)
})

test('the holder keeps its key while it pauses, sleeps and is blocked, and its successor blocks no group', () => {
  const kit = working()
  kit.add('holder', { unique, group: 'g' })
  kit.add('successor', { unique, group: 'g' })
  kit.finish('holder', 'failed', { retryInMs: 2000 })
  kit.pass(2000)
  kit.finish('holder', 'blocked')
  kit.finish('holder', 'snoozed', { retryInMs: 2000, leavesGroup: true })
  kit.finish(kit.add('other', { group: 'g' }))
  assert.deepEqual([kit.ids('running'), kit.ids('waiting')], [[], ['successor']])
  kit.pass(2000)
  kit.add('earlier', { group: 'g' })
  kit.finish('holder')
  assert.deepEqual(kit.ids('running'), ['earlier'])
  kit.finish('earlier')
  assert.deepEqual(kit.ids('running'), ['successor'])
})

for (const op of ['cancel-job', 'delete-job'] as const) {
  test(`after ${op}, the successor waits until the handler of the holder has stopped`, () => {
    for (const isAddedLater of [false, true]) {
      const kit = working()
      const { token } = kit.job(kit.add('holder', { unique })).runs
      if (!isAddedLater) kit.add('successor', { unique })
      kit.transact([{ op, queue: 'q', id: 'holder' }])
      if (isAddedLater) kit.add('successor', { unique })
      assert.equal(kit.job('successor').state, 'waiting')
      kit.transact([{ op: 'finish', id: 'holder', token, outcome: 'released' }])
      assert.equal(kit.job('successor').state, 'running')
    }
  })
}

test('a job plans itself again with its own key, before or after its finish', () => {
  for (const order of [1, -1]) {
    const kit = working()
    const { token } = kit.job(kit.add('a', { unique })).runs
    const changes = [
      { op: 'finish', id: 'a', token, outcome: 'done' },
      { op: 'add', queue: 'q', id: 'b', unique, json: '1' },
    ] as const
    kit.transact(order === 1 ? changes : changes.toReversed())
    assert.deepEqual(kit.ids('running'), ['b'])
  }
})

test('a failed job is not tried again while its key has an open job', () => {
  const kit = working()
  kit.finish(kit.add('a', { unique }), 'failed', { retryInMs: null })
  kit.add('b', { unique })
  assert.deepEqual(kit.run({ op: 'retry-job', queue: 'q', id: 'a' }), { ok: false, code: 'unique-in-use' })
  assert.deepEqual(kit.run({ op: 'retry-jobs', queue: 'q', count: 9 }), { ok: true, count: 0 })
  kit.finish('b')
  assert.deepEqual(kit.run({ op: 'retry-job', queue: 'q', id: 'a' }), { ok: true, count: 1 })
})

test('each debounced add replaces the data and waits again, but not beyond maxDelay after the first', () => {
  const kit = working()
  const { timestampMs } = kit
  const add = (json: string) => kit.add(undefined, { unique, json, replace: true, delayMs: 5000, maxDelayMs: 12_000 })
  const id = add('0')
  for (const round of [1, 2]) {
    kit.pass(4000)
    add(String(round))
  }
  kit.pass(3999)
  assert.equal(kit.job(id).state, 'delayed')
  kit.pass(1)
  assert.deepEqual([kit.job(id).state, kit.job(id).json, addedMsOf(kit.job(id))], ['running', '2', timestampMs])
})

test('the runs of a schedule with a key do not pile up', () => {
  const kit = newest()
  const job = { queue: 'q', unique, name: 'report' }
  kit.run({ op: 'schedule', name: 'n', timing: { kind: 'every', everyMs: 1 }, missed: 'skip', job, json: '1' })
  for (const dueMs of [2_000_000, 3_000_000]) kit.run({ op: 'due', name: 'n', dueMs, throughMs: dueMs })
  assert.deepEqual([kit.ids('waiting'), kit.job('n@2000000').details.name], [['n@2000000'], 'report'])
})

test('a transaction is refused as a whole when its retry would lose the key to one of its earlier changes', () => {
  const kit = newest('s')
  kit.work('s', 1)
  for (const id of ['a', 'b']) kit.finish(kit.add(id, { unique: 'k' }), 'failed', { retryInMs: null })
  const retry = (id: string) => ({ op: 'update-job', queue: 'q', id, retry: true }) as const
  const add = { op: 'add', queue: 'q', json: '1', unique: 'k' } as const
  for (const first of [add, retry('a')])
    assert.deepEqual(kit.transact([first, retry('b')]), { code: 'unique-in-use', at: 1 })
  assert.deepEqual([kit.ids('failed'), kit.ids('running')], [['a', 'b'], []])
  kit.transact([{ ...add, queue: 'other' }, retry('b'), add])
  assert.deepEqual([kit.ids('running'), kit.ids('waiting').length], [['b'], 1])
})

test('an add with replace gives the job its options, and leaves the other options, the id and the signals', () => {
  const kit = newest('s')
  const old = {
    name: 'upsert',
    group: 'a',
    priority: 3,
    settings: { attempts: 2, keepMs: 5 },
    meta: [['old', '1']],
  } as const
  kit.add('first', { unique, ...old })
  kit.transact([{ op: 'update-job', queue: 'q', id: 'first', meta: [['awaits:go', 'true']] }])
  kit.add('ahead', { group: 'b' })
  kit.add('second', {
    unique,
    replace: true,
    json: '2',
    name: 'remove',
    group: 'b',
    settings: { attempts: 4 },
    meta: [['new', '1']],
  })
  const { json, group, priority, state, details } = kit.job('first')
  assert.deepEqual(
    [json, details.name, group, priority, details.settings?.attempts, details.settings?.keepMs, state],
    ['2', 'remove', 'b', 3, 4, 5, 'blocked'],
  )
  assert.deepEqual(Object.keys(Object.fromEntries(details.meta?.entries ?? [])), ['new', 'awaits:go'])
})

test('an add with replace writes the same row on a node that has loaded a snapshot', async () => {
  const kit = newest()
  kit.add(undefined, { unique, settings: { keepMs: 0 } })
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  const { index } = kit
  kit.add(undefined, { unique, replace: true, settings: { attempts: 2 } })
  for (const entry of kit.log.slice(index)) loaded.apply(entry)
  assert.equal(await textOf(loaded), await textOf(kit.store))
})

test('a replaced job leaves its old group, and joins the new one at its end', () => {
  const kit = newest('s')
  kit.add('moved', { unique, group: 'a' })
  kit.add('left', { group: 'a' })
  kit.add('ahead', { group: 'b' })
  kit.add(undefined, { unique, replace: true, group: 'b' })
  kit.work('s', 5)
  assert.deepEqual([...kit.ids('running')].sort(), ['ahead', 'left'])
  kit.finish('ahead')
  assert.equal(kit.job('moved').state, 'running')
})

test('an add with replace that brings a signal blocks the job', () => {
  const kit = newest('s')
  kit.add('job', { unique })
  kit.add(undefined, { unique, replace: true, meta: [['awaits:go', 'true']] })
  assert.equal(kit.job('job').state, 'blocked')
})
