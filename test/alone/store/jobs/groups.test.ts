// Groups that take turns, and their limits.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type DrivenStore, newest } from '../../../tools/store/driven-store.ts'
import { linesOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

/** The letter of an id is its group, and `u` has none. */
function addAll(kit: DrivenStore, ids: string): void {
  for (const id of ids.split(' ')) kit.add(id, id[0] === 'u' ? {} : { group: id[0] })
}

/** Finishes so many jobs, one at a time. */
function run(kit: DrivenStore, count: number): string {
  const ids = Array.from({ length: count }, () => {
    const [id = ''] = kit.ids('running')
    kit.finish(id)
    return id
  })
  return ids.join(' ')
}

for (const [fair, order] of [
  [false, 'a1 a2 a3 u1 u2 u3 b1 b2 c1'],
  [true, 'a1 u1 b1 a2 u2 b2 c1 a3 u3'],
] as const) {
  test(`with fair: ${fair}, jobs start in the order ${order}`, () => {
    const kit = newest('s')
    kit.configure({ fair })
    addAll(kit, 'a1 a2 a3 u1 u2 u3 b1 b2')
    kit.work('s', 1)
    const first = run(kit, 2)
    addAll(kit, 'c1')
    assert.equal(`${first} ${run(kit, 7)}`, order)
  })
}

test('a higher priority does not wait for its turn', () => {
  const kit = newest('s')
  kit.configure({ fair: true })
  addAll(kit, 'a1 b1')
  for (const id of ['c1', 'c2']) kit.add(id, { group: 'c', priority: 1 })
  kit.work('s', 1)
  assert.equal(run(kit, 4), 'c1 c2 a1 b1')
})

test('a retried job with a higher priority waits for its place in its group, and then for no turn', () => {
  const kit = newest('s')
  kit.configure({ fair: true, groupConcurrency: 2, attempts: 1 })
  kit.work('s', 1)
  kit.add('a1', { group: 'a', priority: 1 })
  kit.work('s', 0)
  kit.finish('a1', 'failed', { retryInMs: null })
  addAll(kit, 'a2 u1')
  kit.run({ op: 'retry-job', queue: 'q', id: 'a1' })
  kit.work('s', 2)
  assert.deepEqual(kit.ids('running'), ['a2', 'a1'])
})

test('above a concurrency of 1, the jobs of a group start in order, and a delayed one blocks nothing', () => {
  const kit = newest('s')
  kit.add('later', { group: 'a', delayMs: 5000 })
  addAll(kit, 'a1 a2 a3 a4')
  kit.work('s', 9)
  assert.deepEqual(kit.ids('running'), [])
  kit.configure({ groupConcurrency: 2 })
  assert.deepEqual(kit.ids('running'), ['a1', 'a2'])
  kit.finish('a1', 'failed')
  assert.deepEqual(kit.ids('running'), ['a2', 'a3'])
  kit.configure({ groupConcurrency: 1 })
  kit.pass(5000)
  kit.finish('a2')
  assert.deepEqual(kit.ids('running'), ['a3'])
  kit.finish('a3')
  assert.deepEqual(kit.ids('running'), ['later'])
})

test('a rate limits each group, even one that was empty meanwhile, and nothing stays of it afterwards', () => {
  const kit = newest('s')
  kit.configure({ groupRate: { jobs: 2, perMs: 1000 } })
  kit.work('s', 1)
  addAll(kit, 'a1 a2')
  assert.equal(run(kit, 2), 'a1 a2')
  addAll(kit, 'a3 b1')
  assert.equal(run(kit, 1), 'b1')
  kit.pass(999)
  assert.deepEqual([kit.ids('running'), kit.isDue], [[], false])
  kit.pass(1)
  assert.equal(run(kit, 1), 'a3')
  kit.pass(1000)
  assert.equal(kit.store.queues.get('q')?.jobs.groups.size, 0)
})

test('a new setting reaches many groups over several entries, also on a node that loads a snapshot meanwhile', async () => {
  const kit = newest('s')
  for (let at = 0; at < 1400; at += 50) {
    const groups = Array.from({ length: 100 }, (_, more) => `g${at + (more >> 1)}`)
    kit.transact(
      groups.map((group, more) => ({ op: 'add', queue: 'q', group, json: '1', delayMs: more % 2 ? 0 : 9e6 })),
    )
  }
  kit.work('s', 2000)
  kit.configure({ groupConcurrency: 2, fair: true })
  const { index } = kit
  const loaded = await storeFrom(await textOf(kit.store), index)
  assert.deepEqual([kit.ids('running').length, kit.isDue], [0, true])
  while (kit.isDue) kit.pass(0)
  assert.equal(kit.ids('running').length, 1400)
  for (const entry of kit.log.slice(index)) loaded.apply(entry)
  assert.deepEqual(linesOf(await textOf(loaded)), linesOf(await textOf(kit.store)))
})

test('a snoozed job keeps its place, and a sleeping one returns at the end of its group', () => {
  for (const [leavesGroup, order] of [
    [false, 'a1 a2 a3'],
    [true, 'a2 a3 a1'],
  ] as const) {
    const kit = newest('s')
    kit.work('s', 1)
    addAll(kit, 'a1 a2 a3')
    kit.finish('a1', 'snoozed', { retryInMs: 1000, leavesGroup })
    assert.equal(kit.job('a1').runs.attempts, 0)
    kit.pass(1000)
    assert.equal(run(kit, 3), order)
  }
})
