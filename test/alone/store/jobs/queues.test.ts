// The rules of a queue: which job starts where, what follows an attempt, and how long ended jobs stay.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import type { SomeQueueSettings } from '../../../../src/server/store/jobs/settings.ts'
import { DrivenStore, hourMs, refused, set } from '../../../tools/store/driven-store.ts'

/** The session `w` takes jobs. */
function working(slots: number, settings: SomeQueueSettings = {}): DrivenStore {
  const kit = new DrivenStore('w')
  kit.configure(settings)
  kit.work('w', slots)
  return kit
}

test('the entry that adds a job assigns it to the session with the most free slots', () => {
  const kit = working(3)
  kit.open('x')
  kit.work('x', 1)
  const runs = ['a', 'b', 'c', 'd', 'e'].map((id) => kit.job(kit.add(id)).runs)
  assert.deepEqual(
    runs.map(({ session, token }) => `${session} ${token}`),
    ['w 7', 'w 8', 'x 9', 'w 10', 'null 0'],
  )
})

test('jobs start by priority, and then in the order of adding', () => {
  const kit = working(0)
  for (const [id, priority] of Object.entries({ low: -1, z: 0, a: 0, high: 5 })) kit.add(id, { priority })
  kit.work('w', 1)
  for (const id of ['high', 'z', 'a', 'low']) {
    assert.deepEqual(kit.ids('running'), [id])
    kit.finish(id)
  }
})

test('delays count the wall clock, so an outage does not lengthen them', () => {
  const kit = working(5)
  kit.add('past', { atMs: 1 })
  kit.add('delay', { delayMs: hourMs })
  kit.add('at', { atMs: kit.timestampMs + hourMs })
  kit.timestampMs += hourMs - 2
  kit.pass(1)
  assert.deepEqual(kit.ids('running'), ['past'])
  kit.pass(1)
  assert.deepEqual(kit.ids('running'), ['past', 'delay', 'at'])
})

test('a finish and its changes take effect once, and only with the token of the running attempt', () => {
  const kit = working(1)
  const old = kit.job(kit.add('a')).runs.token
  kit.finish('a', 'released')
  const { token, attempts } = kit.job('a').runs
  const finish = (given: number, json: string) =>
    kit.transact([{ op: 'finish', id: 'a', token: given, outcome: 'done', json }, set('k', { json })])
  assert.deepEqual(finish(old, '1'), { code: 'job-passed-on', at: 0 })
  finish(token, '2')
  assert.deepEqual(finish(token, '3'), { code: 'job-finished', at: 0 })
  assert.deepEqual(kit.finish('a', 'failed', { token }), { code: 'job-passed-on', at: 0 })
  assert.deepEqual([attempts, kit.job('a').json, kit.store.get('k')?.valueJson], [1, '2', '2'])
})

test('jobs that start and end in the same entries keep their own outcomes and errors', () => {
  const kit = working(0)
  const ends = [['done'], ['done'], ['failed', 'x'], ['failed', 'y'], ['released'], ['done']] as const
  const ids = ends.map(() => kit.add())
  kit.work('w', ends.length)
  const token = kit.index
  kit.transact(ends.map(([outcome, error], at) => ({ op: 'finish', id: ids[at] as string, token, outcome, error })))
  assert.deepEqual(
    ids.map((id) => kit.job(id).runs.history.map(({ outcome, error }) => [outcome, error ?? undefined])),
    ends.map(([outcome, error]) => [[outcome, error]]),
  )
})

test('a finish must name its queue when two jobs have the same id and token, also after one has ended', () => {
  const kit = working(1)
  kit.run({ op: 'work', queue: 'r', session: 'w', slots: 1 })
  kit.transact(['q', 'r'].map((queue) => ({ op: 'add', queue, id: 'a', json: '1' })))
  for (const queue of ['r', 'q']) {
    assert.deepEqual(kit.finish('a'), { code: 'job-ambiguous', at: 0 })
    assert.deepEqual(kit.finish('a', 'done', { queue }), [{ id: 'a' }])
  }
})

test('a job has 10 attempts with growing pauses, and then stays with its data and its error', () => {
  const kit = working(1, { maxBackoffMs: 100_000 })
  kit.add('a')
  for (const seconds of [1, 2, 4, 8, 16, 32, 64, 100, 100]) {
    kit.finish('a', 'failed')
    kit.pass(seconds * 1000 - 1)
    assert.equal(kit.job('a').state, 'delayed')
    kit.pass(1)
    assert.equal(kit.job('a').state, 'running')
  }
  kit.finish('a', 'failed', { error: 'last' })
  kit.pass(1000 * hourMs)
  const { state, json, runs } = kit.job('a')
  assert.deepEqual([state, json, runs.history.at(-1)?.error], ['failed', '"data"', 'last'])
  assert.deepEqual(kit.store.queues.get('q')?.totals, { added: 1, done: 0, failed: 1, retried: 9, expired: 0 })
})

test('the first pause counts even when it is above the longest one', () => {
  const kit = working(1, { minBackoffMs: 2 * hourMs })
  kit.finish(kit.add('a'), 'failed')
  assert.equal(kit.job('a').atMs - kit.timestampMs, 2 * hourMs)
})

test('a slot pauses longer after each failure in a row', () => {
  const kit = working(1)
  kit.add('a')
  for (const pauseMs of [50, 100, 200, 400, 800, 1000]) {
    kit.finish('a', 'failed', { retryInMs: 0 })
    kit.pass(pauseMs - 1)
    assert.equal(kit.job('a').state, 'waiting')
    kit.pass(1)
    assert.equal(kit.job('a').state, 'running')
  }
})

test('an orderly end costs no attempt, a lost session does, and only a second loss causes a pause', () => {
  const kit = new DrivenStore('s0', 's1', 's2')
  kit.add('a')
  const seen = [true, false, false].map((isOrderly, n) => {
    kit.work(`s${n}`, 1)
    kit.end(`s${n}`, isOrderly)
    return `${kit.job('a').state} ${kit.job('a').runs.attempts}`
  })
  assert.deepEqual(seen, ['waiting 0', 'waiting 1', 'delayed 2'])
})

test('an attempt fails after an hour of cluster time', () => {
  const kit = working(1)
  const { token } = kit.job(kit.add('a')).runs
  kit.timestampMs += 9 * hourMs
  kit.pass(hourMs - 1)
  assert.equal(kit.job('a').state, 'running')
  kit.pass(1)
  assert.equal(kit.job('a').runs.history[0]?.outcome, 'timed-out')
  assert.deepEqual(kit.finish('a', 'done', { token }), { code: 'job-passed-on', at: 0 })
})

test('a failing job blocks its group until it has no attempt left, and a retry goes to the end of the group', () => {
  const kit = working(9, { attempts: 2 })
  for (const [priority, id] of ['a', 'b', 'c'].entries()) kit.add(id, { group: 'g', priority })
  kit.add('other', { group: 'h' })
  kit.finish('a', 'failed')
  assert.deepEqual(kit.ids('running'), ['other'])
  kit.finish('other')
  kit.pass(1000)
  kit.finish('a', 'failed')
  kit.run({ op: 'retry-job', queue: 'q', id: 'a' })
  for (const id of ['b', 'c', 'a']) {
    assert.deepEqual([kit.ids('running'), kit.job(id).runs.attempts], [[id], 1])
    kit.finish(id)
  }
})

test('from version 8 on, a retry ends the pause after a failed attempt, and the job keeps its place', () => {
  const kit = working(9, { minBackoffMs: hourMs })
  const retry = (id: string) => kit.run({ op: 'retry-job', queue: 'q', id })
  for (const id of 'ab') kit.add(id, { group: 'g' })
  kit.add('later', { delayMs: hourMs })
  kit.finish('a', 'failed')
  assert.deepEqual(retry('a'), refused('job-not-failed'))
  kit.run({ op: 'version', version: since.retryInBackoff })
  assert.deepEqual(retry('a'), { ok: true, count: 1 })
  assert.deepEqual([kit.ids('running'), kit.job('a').runs.attempts], [['a'], 2])
  for (const id of ['a', 'b', 'later']) assert.deepEqual(retry(id), refused('job-not-failed'))
})

test('concurrency, a pause and zero slots start no further job, and stop none', () => {
  const kit = working(9, { concurrency: 2 })
  for (const id of 'abcd') kit.add(id)
  kit.configure({ paused: true })
  kit.finish('a')
  assert.deepEqual(kit.ids('running'), ['b'])
  kit.configure({ paused: false })
  kit.work('w', 0)
  kit.finish('b')
  assert.deepEqual(kit.ids('running'), ['c'])
})

test('a rate limits the starts within any period', () => {
  const kit = working(99, { rate: { jobs: 2, perMs: 1000 } })
  kit.add()
  kit.pass(900)
  for (let n = 0; n < 9; n++) kit.add()
  for (let n = 0; n < 25; n++) kit.pass(100)
  assert.deepEqual(
    kit.ids('running').map((id) => kit.job(id).runs.clusterTimeMs),
    [0, 900, 1000, 1900, 2000, 2900, 3000],
  )
})

test('results stay for an hour, a chosen id stays in use for a day, and then the queue is forgotten', () => {
  const kit = working(2)
  for (const id of [undefined, 'named']) kit.finish(kit.add(id))
  kit.end('w')
  kit.pass(hourMs - 1)
  kit.add('named')
  assert.equal(kit.ids('done').length, 2)
  kit.pass(23 * hourMs)
  kit.add('named')
  assert.deepEqual([kit.ids('done'), kit.ids('waiting')], [['named'], []])
  kit.pass(1001)
  assert.deepEqual([kit.store.queues.all(), kit.store.sizeBytes], [[], 0])
})

test('only the newest results and failed jobs stay, but a chosen id stays in use', () => {
  const kit = working(9, { maxResults: 1, maxFailed: 1, attempts: 1 })
  const done = [kit.add(), kit.add()]
  const failed = [kit.add('named'), kit.add(), kit.add()]
  for (const id of done) kit.finish(id)
  for (const id of failed) kit.finish(id, 'failed')
  kit.add('named')
  assert.deepEqual([kit.ids('done'), kit.ids('failed'), kit.ids('running')], [[done[1]], [failed[2]], []])
})

test('removing cancels a running job and frees its slot, and removing it again frees its id', () => {
  const kit = working(1)
  const { token } = kit.job(kit.add('a')).runs
  kit.add('b')
  kit.run({ op: 'remove-job', queue: 'q', id: 'a' })
  assert.deepEqual([kit.ids('cancelled'), kit.ids('running')], [['a'], ['b']])
  assert.deepEqual(kit.finish('a', 'done', { token }), { code: 'job-passed-on', at: 0 })
  kit.run({ op: 'remove-job', queue: 'q', id: 'a' })
  assert.equal(kit.job(kit.add('a')).state, 'waiting')
})

test('a generated id avoids one that a client has chosen', () => {
  const kit = working(0)
  kit.add(`${kit.timestampMs}-2`)
  kit.add()
  assert.equal(new Set(kit.ids('waiting')).size, 2)
})

test('one entry assigns or takes back at most 1,000 jobs, and the rest stays due', () => {
  const kit = working(0)
  for (let n = 0; n < 1200; n++) kit.add()
  const counts = [() => kit.work('w', 2000), () => kit.pass(0), () => kit.end('w'), () => kit.pass(0)].map((step) => {
    step()
    return kit.ids('running').length
  })
  assert.deepEqual([counts, kit.isDue], [[1000, 1200, 200, 0], false])
})

test('jobs start while many others are still becoming due', () => {
  const kit = working(5)
  for (let n = 0; n < 1200; n++) kit.add(undefined, { delayMs: 1 })
  kit.pass(1)
  assert.deepEqual([kit.ids('running').length, kit.isDue], [5, true])
})

test('the number of queues has a limit', () => {
  const kit = new DrivenStore('w')
  for (let n = 0; n < limits.queues; n++) kit.add('a', { queue: `q${n}` })
  for (const result of [kit.work('w', 1), kit.configure({ paused: true })])
    assert.deepEqual(result, refused('too-many-queues'))
  assert.deepEqual(kit.transact([{ op: 'add', queue: 'q', json: '1' }]), { code: 'too-many-queues', at: 0 })
  assert.equal(kit.add('b', { queue: 'q0' }), 'b')
})

test('results make room after a second when the store is nearly full', () => {
  const kit = working(1)
  kit.run({ op: 'limit-bytes', maxBytes: 10_000 })
  const ids = [kit.add('named'), kit.add(), kit.add()]
  for (const id of ids) kit.finish(id, 'done', { json: '1'.repeat(2500) })
  kit.pass(999)
  assert.deepEqual(kit.ids('done'), ids)
  kit.pass(1)
  assert.deepEqual([kit.ids('done'), kit.isDue], [['named', ids[2]], false])
})
