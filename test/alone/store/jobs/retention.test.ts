// How long ended jobs and their ids stay, and what they count for.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { DrivenStore, hourMs, newest, set } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

function isInUse(kit: DrivenStore, id: string): boolean {
  return kit.store.queues.get('q')?.usesId(id) ?? false
}

test('a chosen id outlasts its result for 24 hours, at a fraction of the memory', async () => {
  const kit = newest('s')
  kit.work('s', 9)
  const ids = ['a', 'a\u0000', 'ab', '’\t"']
  for (const id of ids) kit.finish(kit.add(id), 'done', { json: `"${'x'.repeat(5000)}"` })
  kit.pass(hourMs + 1000)
  assert.deepEqual(kit.ids('done'), [])
  assert.ok(kit.store.sizeBytes < ids.length * 64)
  assert.deepEqual(kit.transact([{ op: 'add', queue: 'q', id: 'a', json: '1' }]), [{ id: 'a', existed: true }])
  const loaded = (await storeFrom(await textOf(kit.store), kit.index)).queues.get('q')
  assert.deepEqual(
    [...ids, 'b', '’'].map((id) => loaded?.keptIds.stateOf(id)),
    [...ids.map(() => 'done'), undefined, undefined],
  )
  kit.pass(23 * hourMs - 1001)
  kit.work('s', 0)
  assert.equal(isInUse(kit, 'ab'), true)
  kit.pass(1001)
  assert.deepEqual([kit.store.queues.all(), kit.store.sizeBytes], [[], 0])
})

test('results give way to the limits and to a crowded store after a second, with or without a chosen id', () => {
  for (const limit of [
    { op: 'configure', queue: 'q', settings: { maxResults: 1 } },
    { op: 'limit-bytes', maxBytes: 900 },
  ] as const) {
    const kit = newest('s')
    kit.work('s', 9)
    const ids = [kit.add('first'), kit.add(), kit.add('last')]
    kit.run(limit)
    for (const id of ids) kit.finish(id)
    kit.pass(999)
    kit.run({ op: 'sweep' })
    assert.deepEqual(kit.ids('done'), ids)
    kit.pass(1001)
    assert.deepEqual([kit.ids('done'), isInUse(kit, 'first')], [['last'], true])
  }
})

test('the id of a failed job stays beyond maxFailed, until it is deleted', () => {
  const kit = newest('s')
  kit.configure({ attempts: 1, maxFailed: 1 })
  kit.work('s', 9)
  for (const id of ['a', 'b', 'c']) kit.finish(kit.add(id), 'failed')
  kit.pass(2000)
  assert.deepEqual([kit.ids('failed'), kit.store.queues.get('q')?.keptIds.stateOf('a')], [['c'], 'failed'])
  assert.deepEqual(kit.run({ op: 'remove-job', queue: 'q', id: 'b' }), { ok: true, existed: true })
  assert.deepEqual([isInUse(kit, 'a'), isInUse(kit, 'b')], [true, false])
  assert.deepEqual(kit.run({ op: 'free-ids', queue: 'q', count: 5 }), { ok: true, count: 1 })
  assert.equal(isInUse(kit, 'a'), false)
})

test('from the upgrade on, a text with one wide character counts two bytes for each', () => {
  const kit = new DrivenStore()
  const json = `"’${'x'.repeat(997)}"`
  kit.add('a', { json })
  kit.transact([set('k', { json })])
  kit.run({ op: 'schedule', name: 'n', timing: { kind: 'every', everyMs: 1 }, missed: 'skip', job: null, json })
  const before = kit.store.sizeBytes
  kit.run({ op: 'version', version: since.wideCharacters })
  assert.equal(kit.store.sizeBytes - before, 3 * (2000 - 1002))
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes + 1900 })
  for (const change of [set('l', { json }), { op: 'add', queue: 'q', json } as const])
    assert.deepEqual(kit.transact([change]), { code: 'store-full', at: 0 })
})

function dataOf(kit: DrivenStore, id: string): string | undefined {
  return kit.store.queues.get('q')?.jobs.keptData.of(kit.job(id))
}

test('with wholeJobs, a crowded store keeps a job with its data, and then deletes it with its id', () => {
  const kit = newest('s')
  kit.configure({ wholeJobs: true })
  kit.work('s', 9)
  const ids = [kit.add('before'), kit.add('after')]
  const data = ids.map((id) => kit.job(id).json)
  kit.finish('before')
  kit.transact([set('filler', { json: `"${'x'.repeat(80_000)}"` })])
  kit.run({ op: 'limit-bytes', maxBytes: 100_000 })
  kit.finish('after')
  kit.pass(999)
  kit.run({ op: 'sweep' })
  assert.deepEqual(
    ids.map((id) => dataOf(kit, id)),
    data,
  )
  kit.pass(1001)
  assert.deepEqual([kit.ids('done'), ids.filter((id) => isInUse(kit, id))], [[], []])
})

test('with wholeJobs, a job that ends while only the lead may grow is deleted whole a second later', () => {
  const kit = newest('s')
  kit.configure({ wholeJobs: true })
  kit.work('s', 9)
  kit.add('a')
  kit.transact([set('filler', { json: `"${'x'.repeat(120_000)}"` })])
  kit.run({ op: 'limit-bytes', maxBytes: 100_000 })
  const { json } = kit.job('a')
  kit.finish('a')
  assert.equal(dataOf(kit, 'a'), json)
  kit.pass(2000)
  assert.equal(isInUse(kit, 'a'), false)
})

test('setting wholeJobs frees the kept ids, and deletes no job', () => {
  const kit = newest('s')
  kit.configure({ keepData: 1, maxResults: 2 })
  kit.work('s', 9)
  for (const id of ['gone', 'blank', 'whole']) kit.finish(kit.add(id))
  kit.pass(2000)
  assert.deepEqual([kit.ids('done'), isInUse(kit, 'gone')], [['blank', 'whole'], true])
  kit.configure({ wholeJobs: true, keepData: 1000 })
  kit.pass(2000)
  assert.deepEqual([kit.ids('done'), isInUse(kit, 'gone')], [['blank', 'whole'], false])
  kit.run({ op: 'delete-queue', queue: 'q' })
  assert.equal(kit.store.sizeBytes, 0)
})
