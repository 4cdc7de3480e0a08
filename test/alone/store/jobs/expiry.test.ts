// `expires`: a job that has not had its first start in time is cancelled.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { addedMsOf } from '../../../../src/server/store/jobs/job.ts'
import { jobErrorOf } from '../../../../src/server/store/jobs/job-error.ts'
import { DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const within = (expiresMs: number) => ({ settings: { expiresMs } })

function expiredIds(kit: DrivenStore): readonly string[] {
  return kit.ids('cancelled').filter((id) => kit.job(id).runs.hasExpired)
}

test('a job expires by its own time, which replaces that of its queue and counts from its due time', () => {
  const kit = newest()
  kit.configure({ expiresMs: 200, paused: true })
  kit.add('longer', within(300))
  kit.add('delayed', { delayMs: 1000 })
  kit.add('plain')
  kit.add('shorter', within(100))
  for (const [passedMs, id] of [
    [100, 'shorter'],
    [100, 'plain'],
    [100, 'longer'],
    [900, 'delayed'],
  ] as const) {
    kit.pass(passedMs - 1)
    assert.equal(kit.job(id).state, 'waiting')
    kit.pass(1)
    assert.equal(expiredIds(kit).at(-1), id)
  }
  assert.equal(jobErrorOf(kit.job('plain')), 'The job expired before its first start')
  assert.equal(kit.store.queues.get('q')?.totals.expired, 4)
})

test('a job that has had a start never expires, and hides no other job', () => {
  const kit = newest('s')
  kit.configure({ expiresMs: 100 })
  for (const id of ['paused', 'sleeps', 'retried', 'released']) kit.add(id, id === 'paused' ? within(50) : {})
  kit.work('s', 4)
  kit.work('s', 0)
  kit.finish('paused', 'failed', { retryInMs: 10 })
  kit.finish('sleeps', 'snoozed', { retryInMs: 10, leavesGroup: true })
  kit.finish('retried', 'failed', { retryInMs: null })
  kit.run({ op: 'retry-job', queue: 'q', id: 'retried' })
  kit.finish('released', 'released')
  kit.pass(20)
  kit.add('new')
  kit.pass(hourMs)
  assert.deepEqual([kit.ids('waiting').length, expiredIds(kit)], [4, ['new']])
  kit.work('s', 4)
  assert.equal(kit.ids('running').length, 4)
})

test('a successor expires while the holder of its key runs, and the key is free for the next one', () => {
  const kit = newest('s')
  kit.work('s', 2)
  kit.add('holder', { unique: 'u', ...within(100) })
  kit.add('successor', { unique: 'u', ...within(100) })
  kit.pass(100)
  assert.deepEqual([kit.ids('running'), expiredIds(kit)], [['holder'], ['successor']])
  assert.equal(kit.add('next', { unique: 'u' }), 'next')
})

test('an add with `replace` gives the new data the whole time', () => {
  const kit = newest()
  kit.add('a', { unique: 'u', ...within(100) })
  kit.pass(99)
  kit.add(undefined, { unique: 'u', replace: true })
  kit.pass(99)
  assert.equal(kit.job('a').state, 'waiting')
  kit.pass(1)
  assert.deepEqual(expiredIds(kit), ['a'])
})

test('a late job of a schedule, and a job whose `at` has passed, count from their due time', () => {
  const kit = newest('s')
  kit.configure({ expiresMs: 100 })
  kit.run({
    op: 'schedule',
    name: 's',
    timing: { kind: 'every', everyMs: 50 },
    missed: 'run-once',
    job: { queue: 'q' },
    json: '1',
  })
  const [first, second] = [kit.timestampMs + 50, kit.timestampMs + 100]
  kit.work('s', 9)
  kit.pass(150)
  for (const dueMs of [first, second]) kit.run({ op: 'due', name: 's', dueMs, throughMs: dueMs })
  kit.add('past', { atMs: first })
  assert.deepEqual([kit.ids('running'), expiredIds(kit)], [[`s@${second}`], [`s@${first}`, 'past']])
  assert.equal(addedMsOf(kit.job('past')), kit.timestampMs)
})

test('a backlog expires in bounded entries, none of it starts meanwhile, and a snapshot continues alike', async () => {
  const kit = newest('s')
  const addMany = (count: number, options: (at: number) => object) => {
    const list = Array.from({ length: count }, (_, at) => ({
      changes: [{ op: 'add', queue: 'q', json: '1', ...options(at) } as const],
    }))
    kit.run({ op: 'transactions', list })
  }
  const exempt = { priority: -1, ...within(hourMs) }
  addMany(1000, () => exempt)
  for (let round = 0; round < 4; round++) addMany(1000, (at) => (at % 4 === 0 ? exempt : {}))
  kit.pass(100)
  kit.configure({ expiresMs: 100 })
  assert.equal(expiredIds(kit).length, limits.itemsPerEntry / 2)
  const { index } = kit
  const loaded = await storeFrom(await textOf(kit.store), index)
  kit.work('s', 5)
  assert.deepEqual([expiredIds(kit).length, kit.ids('running')], [1.5 * limits.itemsPerEntry, []])
  while (kit.isDue) kit.pass(0)
  assert.deepEqual([expiredIds(kit).length, kit.ids('running').length, kit.ids('waiting').length], [3000, 5, 1995])
  for (const entry of kit.log.slice(index)) loaded.apply(entry)
  assert.equal(await textOf(loaded), await textOf(kit.store))
})

test('a parent continues when its last open child expires', () => {
  const kit = newest('s')
  kit.work('s', 1)
  kit.add('parent')
  const parent = { queue: 'q', id: 'parent', token: kit.job('parent').runs.token, step: 'a', position: 0 }
  kit.add(undefined, { queue: 'r', parent, ...within(100) })
  kit.finish('parent', 'blocked')
  kit.pass(100)
  kit.pass(0)
  assert.equal(kit.job('parent').state, 'running')
})

test('cluster version 9 ignores `expires`, also after the upgrade', () => {
  const kit = new DrivenStore()
  kit.run({ op: 'version', version: since.jobExpiry - 1 })
  kit.configure({ expiresMs: 1 })
  kit.add('a', within(1))
  kit.run({ op: 'version', version: since.jobExpiry })
  kit.pass(hourMs)
  assert.equal(kit.job('a').state, 'waiting')
})
