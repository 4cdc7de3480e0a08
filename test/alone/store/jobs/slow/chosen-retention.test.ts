// Failed jobs and results with a chosen retention stay. They may fill the store, but never more than its reserve.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../../src/common/cluster-version.ts'
import type { AddJob, FinishJob } from '../../../../../src/server/store/commands/job-changes.ts'
import { jobErrorOf } from '../../../../../src/server/store/jobs/job-error.ts'
import { maxResultsOf, type SomeQueueSettings } from '../../../../../src/server/store/jobs/settings.ts'
import type { Store } from '../../../../../src/server/store/store.ts'
import { DrivenStore, hourMs, newest, refused } from '../../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../../tools/store/store-kit.ts'
import { full, isAccepted, SmallStore, textWith } from '../small-store.ts'

const failure = { outcome: 'failed', error: 'no', retryInMs: null } as const
const longFailure = { ...failure, error: 'e'.repeat(2000), stack: 's'.repeat(8000) }

function earlier(): DrivenStore {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.keptFailures - 1 })
  return kit
}

function limitsOf(store: Store, name = 'q') {
  const { settings } = store.queues.get(name) ?? assert.fail(`The queue ${name} does not exist`)
  return { maxFailed: settings.maxFailed, maxResults: maxResultsOf(settings) }
}

async function reloaded(kit: DrivenStore): Promise<Store> {
  return await storeFrom(await textOf(kit.store), kit.index)
}

function countOf(kit: DrivenStore, state: 'done' | 'failed' | 'waiting'): number {
  return kit.store.queues.get('q')?.jobs.byState[state].size ?? 0
}

/** Runs this many thousand jobs, and lets retention do all that it wants. */
function runThousands(kit: DrivenStore, thousands: number, end: Pick<FinishJob, 'outcome'>): void {
  kit.work('s', 100)
  for (let round = 0; round < 10 * thousands; round++) {
    kit.transact(Array.from({ length: 100 }, () => ({ op: 'add', queue: 'q', json: '1' })))
    for (let running = kit.ids('running'); running.length > 0; running = kit.ids('running'))
      kit.transact(running.map((id) => ({ op: 'finish', queue: 'q', id, token: kit.job(id).runs.token, ...end })))
  }
  for (kit.pass(2000); kit.isDue;) kit.pass(0)
}

/** Adds the smallest jobs until the store refuses one. Returns their number. */
function fill(kit: DrivenStore, maxBytes: number, fields: Partial<AddJob> = {}): number {
  kit.run({ op: 'limit-bytes', maxBytes })
  let added = 0
  while (isAccepted(kit.transact([{ op: 'add', queue: 'q', json: '1', ...fields }]))) added++
  return added
}

/** Ends jobs one by one until none is left, or until the store refuses. Returns the largest size of the store. */
function drain(kit: DrivenStore, end: Partial<FinishJob>): number {
  kit.work('s', 1)
  let peakBytes = 0
  for (let [id] = kit.ids('running'); id !== undefined; [id] = kit.ids('running')) {
    if (!isAccepted(kit.finish(id, 'done', end))) break
    peakBytes = Math.max(peakBytes, kit.store.sizeBytes)
    kit.pass(100)
  }
  return peakBytes
}

test('a queue keeps 10,000 failed jobs before the upgrade, and all of them after it', () => {
  const kit = earlier()
  runThousands(kit, 11, failure)
  assert.equal(countOf(kit, 'failed'), 10_000)
  kit.run({ op: 'version', version: since.keptFailures })
  runThousands(kit, 2, failure)
  assert.deepEqual([countOf(kit, 'failed'), kit.store.queues.get('q')?.droppedFailed?.count], [12_000, 1000])
})

test('the upgrade lifts the earlier defaults even if they were chosen, and no other limit', async () => {
  const kit = earlier()
  const keepResultsMs = 2 * hourMs
  kit.configure({ keepResultsMs, maxFailed: 10_000, maxResults: 100_000 })
  kit.run({ op: 'configure', queue: 'r', settings: { keepResultsMs, maxFailed: 10_001, maxResults: 99_999 } })
  assert.deepEqual(limitsOf(await reloaded(kit)), { maxFailed: 10_000, maxResults: 100_000 })
  kit.run({ op: 'version', version: newestVersion })
  for (const store of [kit.store, await reloaded(kit)]) {
    assert.deepEqual(limitsOf(store), { maxFailed: null, maxResults: null })
    assert.deepEqual(limitsOf(store, 'r'), { maxFailed: 10_001, maxResults: 99_999 })
  }
})

test('the earlier defaults stay if they are chosen after the upgrade, until the queue is deleted', async () => {
  const kit = newest('s')
  const chosen = { maxFailed: 10_000, maxResults: 100_000 }
  kit.configure({ ...chosen, keepResultsMs: 2 * hourMs })
  kit.run({ op: 'version', version: newestVersion })
  for (const store of [kit.store, await reloaded(kit)]) assert.deepEqual(limitsOf(store), chosen)
  kit.run({ op: 'delete-queue', queue: 'q' })
  assert.deepEqual(kit.store.queues.all(), [])
})

test('a maxResults that only repeats the default does not cut a later keepResults', () => {
  const kit = newest('s')
  kit.configure({ attempts: 3, maxResults: 100_000 })
  kit.configure({ keepResultsMs: 2 * hourMs })
  assert.equal(limitsOf(kit.store).maxResults, null)
})

test('a queue without settings of its own is forgotten, also if it began before the upgrade', () => {
  const kit = earlier()
  kit.work('s', 1)
  kit.run({ op: 'version', version: newestVersion })
  kit.end('s')
  assert.deepEqual(kit.store.queues.all(), [])
})

test('a log of an earlier cluster version cannot lift maxFailed or maxResults', () => {
  for (const settings of [{ maxFailed: null }, { maxResults: null }]) {
    assert.deepEqual(earlier().configure(settings), refused('invalid-command'))
    assert.deepEqual(newest().configure(settings), { ok: true })
  }
})

test('the default of maxResults cuts no result that keepResults asks for, and a chosen one does', () => {
  const kit = newest('s')
  kit.configure({ keepResultsMs: hourMs + 1 })
  runThousands(kit, 101, { outcome: 'done' })
  assert.equal(countOf(kit, 'done'), 101_000)
  const keptWith = (settings: SomeQueueSettings) => {
    kit.configure(settings)
    runThousands(kit, 0, { outcome: 'done' })
    return countOf(kit, 'done')
  }
  assert.equal(keptWith({ keepResultsMs: hourMs }), 100_000)
  assert.equal(keptWith({ keepResultsMs: hourMs + 1, maxResults: 99_000 }), 99_000)
})

test('a crowded store deletes only the results whose retention was not chosen', () => {
  const long = { keepResultsMs: hourMs + 1 }
  const cases = [
    [newest('s'), {}, ['own', 'cancelled']],
    [newest('s'), long, ['own', 'plain', 'cancelled']],
    [newest('s'), { ...long, wholeJobs: true }, []],
    [earlier(), long, []],
  ] as const
  for (const [kit, settings, kept] of cases) {
    const store = new SmallStore(9, kit)
    kit.configure(settings)
    store.add('own cancelled', { settings: { keepMs: 60_000 } })
    store.add('plain')
    for (const id of ['own', 'plain']) kit.finish(id)
    kit.run({ op: 'remove-job', queue: 'q', id: 'cancelled' })
    store.becomes('full')
    kit.pass(59_000)
    assert.deepEqual([...kit.ids('done'), ...kit.ids('cancelled')], kept)
    assert.deepEqual(kit.transact([{ op: 'add', queue: 'q', json: '1' }]), full)
    kit.pass(hourMs)
    assert.deepEqual([...kit.ids('done'), ...kit.ids('cancelled')], [])
  }
})

test('kept results stay within the reserve, and the backlog continues when their time is over', () => {
  for (const [settings, fields] of [
    [{ keepResultsMs: 2 * hourMs }, {}],
    [{}, { settings: { keepMs: 2 * hourMs } }],
  ] as const) {
    const kit = newest('s')
    kit.configure(settings)
    const added = fill(kit, 100_000, fields)
    // Each result is smaller than what a deleted job would free.
    const json = textWith(240)
    assert.ok(drain(kit, { json }) < 126_000)
    const done = countOf(kit, 'done')
    assert.deepEqual([kit.store.isBeyondReserve, done + 1 + countOf(kit, 'waiting')], [true, added])
    kit.pass(2 * hourMs + 1000)
    drain(kit, { json })
    assert.ok(kit.store.queues.get('q')?.totals.done > done)
  }
})

test('kept results that are no larger than their data never wait for room', () => {
  const kit = newest('s')
  const added = fill(kit, 100_000, { settings: { keepMs: hourMs } })
  assert.ok(drain(kit, { json: '2' }) < 114_000)
  assert.equal(countOf(kit, 'done'), added)
})

test('an outage of a full store loses no job, and leaves room for the retries', () => {
  for (const settings of [{}, { maxFailed: 10_000_000 }]) {
    const kit = newest('s')
    kit.configure(settings)
    const added = fill(kit, 200_000)
    assert.ok(drain(kit, longFailure) < 240_000)
    const errors = kit.ids('failed').map((id) => jobErrorOf(kit.job(id)))
    assert.deepEqual(
      [errors.length, errors[0], errors.at(-1)],
      [added, longFailure.error, 'The store was too full to keep the error'],
    )
    assert.deepEqual(kit.run({ op: 'retry-jobs', queue: 'q', count: 1000 }), { ok: true, count: added })
    drain(kit, { json: textWith(1000) })
    assert.equal(kit.store.queues.get('q')?.totals.done, added)
  }
})

test('a queue with few failed jobs keeps their errors until the reserve is used up', () => {
  const store = new SmallStore(2)
  store.add('a b')
  store.becomes('tight')
  store.kit.finish('a', 'failed', failure)
  store.becomes('beyond')
  store.kit.finish('b', 'failed', failure)
  assert.deepEqual(
    ['a', 'b'].map((id) => jobErrorOf(store.job(id))),
    ['no', 'The store was too full to keep the error'],
  )
})
