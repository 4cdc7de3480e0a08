// No job pays for a fault that is not its own: not for a full store, a broken worker, a neighbour or a dead session.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { addsData } from '../../../../src/server/store/command.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { stopWithinMs } from '../../../../src/server/store/jobs/stopping.ts'
import { DrivenStore, newest, refused, set } from '../../../tools/store/driven-store.ts'
import { commandOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

function textOfLength(length: number): string {
  return `"${'x'.repeat(length - 2)}"`
}

/** The store is exactly full of running jobs. */
function full(...ids: readonly string[]): DrivenStore {
  const kit = newest('s')
  kit.work('s', ids.length)
  for (const id of ids) kit.add(id, { json: textOfLength(1000) })
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  return kit
}

function finishWith(kit: DrivenStore, id: string, ...changes: readonly TransactionChange[]) {
  const result = kit.transact([{ op: 'finish', id, token: kit.job(id).runs.token, outcome: 'done' }, ...changes])
  return 'code' in result ? result.code : 'accepted'
}

test('a finish and its changes use the reserve, and other writes do not', () => {
  const kit = full('a', 'b', 'c', 'd')
  const large = { json: textOfLength(1500) }
  assert.deepEqual(kit.transact([set('k')]), { code: 'store-full', at: 0 })
  assert.equal(finishWith(kit, 'a', set('1', large)), 'accepted')
  assert.equal(kit.store.isBeyondReserve, false)
  assert.equal(finishWith(kit, 'b', { op: 'add', queue: 'r', ...large }), 'accepted')
  assert.equal(kit.store.isBeyondReserve, true)
  assert.equal(finishWith(kit, 'c', set('3', large)), 'store-full')
  assert.equal(finishWith(kit, 'd', set('4')), 'accepted', 'it frees more than it takes')
})

for (const [cause, begin, end] of [
  ['beyond the reserve', { op: 'limit-bytes', maxBytes: 1 }, { op: 'limit-bytes', maxBytes: 1e6 }],
  ['on a full disk', { op: 'disk-full', isFull: true }, { op: 'disk-full', isFull: false }],
] as const) {
  test(`maxRun does not count ${cause}, and begins again when the worker has had time to send its outcome`, async () => {
    const kit = full('a')
    kit.configure({ maxRunMs: 1000 })
    kit.run(begin)
    kit.pass(60_000)
    kit.run({ op: 'sweep' })
    kit.run(end)
    const loaded = await storeFrom(await textOf(kit.store), kit.index)
    kit.pass(5999)
    assert.deepEqual([kit.job('a').state, loaded.isDue(kit)], ['running', false])
    kit.pass(1)
    assert.deepEqual([kit.job('a').state, loaded.isDue(kit)], ['delayed', true])
  })
}

test('failed attempts do not grow a full store, and the last one keeps its error', () => {
  const kit = full('a')
  kit.configure({ attempts: 5, minBackoffMs: 0 })
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes - 1 })
  const { sizeBytes } = kit.store
  for (let attempt = 1; attempt <= 5; attempt++) {
    assert.deepEqual([kit.job('a').runs.attempts, kit.store.sizeBytes], [attempt, sizeBytes])
    kit.finish('a', 'failed', { error: `error ${attempt}`, stack: 'at handler' })
    kit.pass(1000)
  }
  const { state, runs } = kit.job('a')
  assert.deepEqual(
    [state, runs.history.map(({ error, stack }) => [error, stack])],
    ['failed', [['error 5', 'at handler']]],
  )
})

for (const [outcome, options] of [
  ['snoozed', { retryInMs: 500 }],
  ['snoozed', { retryInMs: 500, leavesGroup: true }],
  ['blocked', {}],
  ['timed-out', {}],
] as const) {
  test(`attempts that end as ${outcome} with ${JSON.stringify(options)} do not grow a full store`, () => {
    const kit = full('a')
    kit.configure({ minBackoffMs: 0, maxRunMs: 20_000 })
    kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes - 1 })
    for (let round = 0; round < 5; round++) {
      if (outcome === 'timed-out') kit.pass(20_000)
      else kit.finish('a', outcome, options)
      kit.pass(stopWithinMs)
      assert.deepEqual([kit.job('a').state, kit.job('a').runs.history], ['running', []])
    }
  })
}

test('a snooze that a full store has not recorded is no backoff, and its repeat is recognized', async () => {
  const kit = full('a')
  kit.finish('a', 'failed', { error: 'first', retryInMs: 0 })
  kit.pass(1000)
  const { token } = kit.job('a').runs
  kit.finish('a', 'snoozed', { retryInMs: 60_000 })
  assert.deepEqual(
    kit.job('a').runs.history.map(({ outcome }) => outcome),
    ['failed'],
  )
  assert.deepEqual(kit.run({ op: 'retry-job', queue: 'q', id: 'a' }), refused('job-not-failed'))
  assert.deepEqual(kit.finish('a', 'snoozed', { token }), { code: 'job-finished', at: 0 })
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  assert.equal(loaded.queues.get('q')?.jobs.pausing.size, 0)
})

test('children that fail do not take a store far beyond its reserve', () => {
  const kit = newest('s')
  kit.work('s', 200)
  const { token } = kit.job(kit.add('parent')).runs
  const children = Array.from({ length: 100 }, (_, position) =>
    kit.add(undefined, { parent: { queue: 'q', id: 'parent', token, step: 'all', position } }),
  )
  const maxBytes = kit.store.sizeBytes
  kit.run({ op: 'limit-bytes', maxBytes })
  for (const id of children) kit.finish(id, 'failed', { error: 'x'.repeat(2000), retryInMs: null })
  assert.equal(kit.ids('failed').length, 100)
  assert.equal(kit.job(children[0] as string).runs.history.length, 1)
  assert.ok(kit.store.sizeBytes <= 1.25 * maxBytes + 2200, `${kit.store.sizeBytes} of ${maxBytes}`)
})

test('a full disk takes a finish with its changes, but not together with other writes', () => {
  const finish = { changes: [{ op: 'finish', id: 'a', token: 1, outcome: 'done' }, set('k')] } as const
  assert.equal(addsData(commandOf({ op: 'transactions', list: [finish] })), false)
  assert.equal(addsData(commandOf({ op: 'transactions', list: [finish, { changes: [set('l')] }] })), true)
})

test('a job that crashes its worker takes its neighbours with it only twice, also those of other queues', () => {
  const kit = newest()
  for (const queue of ['q', 'r']) kit.run({ op: 'configure', queue, settings: { attempts: 3, minBackoffMs: 0 } })
  for (const id of ['a', 'crasher', 'b']) kit.add(id)
  kit.add('c', { queue: 'r' })
  const running = () => kit.store.queues.all().flatMap(({ jobs }) => jobs.byState.running.all())
  for (let start = 0; start < 4; start++) {
    const session = `s${start}`
    kit.open(session)
    for (const queue of ['r', 'q']) kit.run({ op: 'work', queue, session, slots: 8 })
    while (running().length > 0 && !running().some(({ id }) => id === 'crasher')) {
      kit.transact(running().map(({ id, runs }) => ({ op: 'finish', id, token: runs.token, outcome: 'done' })))
      kit.pass(0)
    }
    kit.end(session)
  }
  assert.deepEqual([kit.ids('failed'), kit.ids('done')], [['crasher'], ['a', 'b']])
  assert.equal(kit.store.queues.get('r')?.jobs.get('c')?.state, 'done')
})

test('a job that was lost twice and waits for a session keeps no other job waiting', () => {
  const kit = newest('s0', 's1', 's2')
  kit.configure({ minBackoffMs: 0 })
  for (const id of ['a', 'b']) kit.add(id)
  for (const session of ['s0', 's1']) {
    kit.work(session, 2)
    kit.end(session)
  }
  kit.work('s2', 5)
  kit.add('new')
  assert.deepEqual([kit.ids('running'), kit.isDue], [['a', 'new'], false])
})

test('in a fair queue, a job at the front starts before an older one that was lost twice', () => {
  const kit = newest('s0', 's1', 's2')
  kit.configure({ minBackoffMs: 0, fair: true })
  kit.add('lost')
  kit.work('s0', 1)
  kit.end('s0')
  kit.add('front', { delayMs: 1000, toFront: true })
  kit.work('s1', 1)
  kit.end('s1')
  kit.pass(1000)
  kit.work('s2', 1)
  assert.deepEqual(kit.ids('running'), ['front'])
})

test('a retry prefers a worker that has not failed it, and then the one that has failed it least', () => {
  const kit = newest('broken', 'other')
  kit.configure({ minBackoffMs: 2000, maxBackoffMs: 2000 })
  kit.work('broken', 9)
  kit.work('other', 1)
  kit.add('a')
  const sessions = Array.from({ length: 4 }, () => {
    const { session } = kit.job('a').runs
    kit.finish('a', 'failed')
    kit.pass(2000)
    return session
  })
  assert.deepEqual(sessions, ['broken', 'other', 'broken', 'other'])
})

test('a job that asks for a long pause, or for no further attempt, pauses no slot', () => {
  for (const [retryInMs, next] of [
    [600_000, 'running'],
    [null, 'running'],
    [10, 'waiting'],
    [undefined, 'waiting'],
  ] as const) {
    const kit = newest('s')
    kit.work('s', 1)
    for (const id of ['a', 'b']) kit.add(id)
    kit.finish('a', 'failed', { retryInMs })
    assert.equal(kit.job('b').state, next, String(retryInMs))
  }
})

test('a job that is told to run now after a failure does not wait for its paused slot', () => {
  const kit = newest('s')
  kit.work('s', 1)
  kit.finish(kit.add('a'), 'failed')
  kit.transact([{ op: 'update-job', queue: 'q', id: 'a', delayMs: 0 }])
  assert.equal(kit.job('a').state, 'running')
})

test('a silent session keeps its jobs and gets no others, also after a snapshot and new slots', async () => {
  const kit = newest('s')
  kit.work('s', 2)
  kit.add('a')
  kit.run({ op: 'silence', sessions: ['s', 'unknown'], isSilent: true })
  kit.work('s', 3)
  kit.add('b')
  assert.deepEqual([kit.ids('running'), kit.isDue], [['a'], false])
  assert.equal((await storeFrom(await textOf(kit.store), kit.index)).isDue(kit), false)
  kit.run({ op: 'silence', sessions: ['s'], isSilent: false })
  assert.deepEqual(kit.ids('running'), ['a', 'b'])
})

test('the new commands are invalid before their cluster version', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.fairBlame - 1 })
  assert.deepEqual(kit.run({ op: 'silence', sessions: ['s'], isSilent: true }), refused('invalid-command'))
})

const places = {
  'in its group': (kit: DrivenStore) => ['a', 'b'].map((id) => kit.add(id, { group: 'g' })),
  'under the concurrency': (kit: DrivenStore) => [kit.configure({ concurrency: 1 }), kit.add('a'), kit.add('b')],
}
const takings = {
  'a cancel': (kit: DrivenStore) => kit.run({ op: 'remove-job', queue: 'q', id: 'a' }),
  'a time-out': (kit: DrivenStore) => kit.pass(60_000),
}

for (const [place, prepare] of Object.entries(places)) {
  for (const [taking, take] of Object.entries(takings)) {
    test(`after ${taking}, a place ${place} is free when the handler or its session has ended, or after 10 s`, () => {
      for (const way of ['finish', 'session', 'time']) {
        const kit = newest('s', 'other')
        kit.configure({ attempts: 1, maxRunMs: 60_000 })
        kit.work('s', 2)
        prepare(kit)
        kit.work('other', 1)
        const { token } = kit.job('a').runs
        take(kit)
        kit.pass(stopWithinMs - 1)
        kit.finish('a', 'released', { token: token + 1 })
        assert.equal(kit.job('b').state, 'waiting', way)
        if (way === 'finish') assert.deepEqual(kit.finish('a', 'released', { token }), { code: 'job-passed-on', at: 0 })
        else if (way === 'session') kit.end('s')
        else kit.pass(1)
        assert.equal(kit.job('b').state, 'running', way)
      }
    })
  }
}

test('a job that has timed out does not run again beside its last attempt', () => {
  const kit = newest('s')
  kit.configure({ maxRunMs: 1000, minBackoffMs: 0 })
  kit.work('s', 2)
  kit.add('a')
  const { token } = kit.job('a').runs
  kit.pass(1000)
  kit.pass(2000)
  assert.equal(kit.job('a').state, 'waiting')
  kit.finish('a', 'done', { token })
  assert.deepEqual([kit.job('a').state, kit.job('a').runs.attempts], ['running', 2])
})
