// One wait for several messages, unread messages, and messages after a restore.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { maxJsonDepth } from '../../../../src/server/json/json.ts'
import type { AskedWait } from '../../../../src/server/store/commands/job-changes.ts'
import type { SomeQueueSettings } from '../../../../src/server/store/jobs/settings.ts'
import { DrivenStore, hourMs, newest, refused } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const one = (name: string, durationMs = hourMs): AskedWait => ({ kind: 'message', name, durationMs })
const any = (name: string, durationMs = hourMs): AskedWait => ({
  ...one(name, durationMs),
  messages: ['paid', 'cancel'],
})
const w = { queue: 'q', id: 'w' }

/** The job `w` runs. */
function running(kit = newest('s')): DrivenStore {
  kit.configure({ onUnread: { queue: 'refunds', name: 'refund' } })
  kit.work('s', 1)
  kit.add('w')
  return kit
}

function suspend(kit: DrivenStore, ...waits: readonly AskedWait[]) {
  return kit.finish('w', 'snoozed', { waits, nextOutcome: 1 })
}

function send(kit: DrivenStore, name: string, json = '990'): string {
  const [{ status, unread }] = Object(kit.transact([{ op: 'send', ...w, name, json }]))
  return unread ? `${status}, unread` : status
}

function record(kit: DrivenStore, entry: string) {
  return JSON.parse(kit.job('w').details.meta?.entries.get(entry) ?? 'null')
}

function refunds({ store }: DrivenStore) {
  return (
    store.queues
      .get('refunds')
      ?.jobs.byState.waiting.all()
      .map(({ json }) => JSON.parse(json)) ?? []
  )
}

test('a wait for several messages needs no entry while it waits, and leaves no loser open', () => {
  const kit = running()
  suspend(kit, any('answer'))
  send(kit, 'answer')
  const { index } = kit
  kit.pass(hourMs - 1)
  assert.deepEqual([kit.index, kit.job('w').state], [index, 'delayed'])
  send(kit, 'cancel')
  assert.deepEqual([record(kit, 'any!answer').message, kit.job('w').details.waits], ['cancel', undefined])
})

test('a wait for several messages neither closes nor consumes one, even under the name of that message', () => {
  const kit = running()
  suspend(kit, any('paid'))
  kit.work('s', 0)
  kit.pass(hourMs)
  assert.equal(send(kit, 'cancel'), 'accepted')
  kit.work('s', 1)
  assert.equal(send(kit, 'paid'), 'accepted')
  suspend(kit, any('second', 0))
  suspend(kit, any('third'))
  assert.deepEqual(
    ['paid', 'second', 'third'].map((name) => record(kit, `any!${name}`).message),
    [undefined, 'cancel', 'cancel'],
  )
})

test('the message that is earlier in the log wins, also within one millisecond', () => {
  for (const sentBefore of [0, 1, 2]) {
    const kit = running()
    const names = ['cancel', 'paid']
    kit.work('s', 0)
    for (const name of names.slice(0, sentBefore)) send(kit, name)
    suspend(kit, one('paid'), one('cancel'), any('paid'))
    for (const name of names.slice(sentBefore)) send(kit, name)
    kit.work('s', 1)
    assert.deepEqual([record(kit, 'any!paid').message, record(kit, 'wait!paid').n], ['cancel', 3])
  }
})

test('the pause of a restore accepts messages ahead of deadlines that have passed, and no other pause does', () => {
  const kit = running()
  suspend(kit, { kind: 'sleep', name: 'nap', durationMs: 1000 }, one('paid'), any('answer'), one('other'))
  kit.run({ op: 'pause-all' })
  kit.pass(2 * hourMs)
  assert.deepEqual([send(kit, 'cancel'), send(kit, 'paid')], ['accepted', 'accepted'])
  kit.configure({ paused: true })
  assert.equal(send(kit, 'other'), 'late')
  kit.configure({ paused: false })
  const [answer, paid, nap] = ['any!answer', 'wait!paid', 'step:nap'].map((entry) => record(kit, entry))
  assert.deepEqual([answer.message, paid.received, answer.n, paid.n, nap.n], ['cancel', true, 1, 2, 3])
})

for (const [end, act] of Object.entries({
  done: (kit: DrivenStore) => kit.finish('w'),
  cancelled: (kit: DrivenStore) => kit.transact([{ op: 'cancel-job', ...w }]),
  'deleted while it runs': (kit: DrivenStore) => kit.transact([{ op: 'delete-job', ...w }]),
  'deleted after its failure': (kit: DrivenStore) => {
    kit.finish('w', 'failed', { retryInMs: null })
    assert.deepEqual([send(kit, 'paid'), refunds(kit)], ['duplicate', []])
    kit.transact([{ op: 'delete-job', ...w }])
  },
})) {
  test(`a job that is ${end} reports its unread message once, in the same entry`, () => {
    const kit = running()
    suspend(kit, any('answer'))
    send(kit, 'cancel')
    send(kit, 'paid')
    act(kit)
    const sentAt = new Date(kit.timestampMs).toISOString()
    assert.deepEqual(refunds(kit), [{ ...w, name: null, message: 'paid', sentAt, value: 990 }])
    kit.pass(48 * hourMs)
    assert.equal(refunds(kit).length, 1)
  })
}

test('a job that starts over neither receives a reported message, nor reports a received one', () => {
  const kit = running()
  send(kit, 'cancel')
  send(kit, 'paid')
  suspend(kit, one('cancel'))
  kit.finish('w')
  kit.transact([{ op: 'update-job', ...w, retry: true }])
  suspend(kit, one('paid', 0))
  kit.finish('w')
  assert.deepEqual(
    [record(kit, 'wait!paid').received, record(kit, 'sent!cancel').value, refunds(kit).length],
    [false, 990, 1],
  )
  assert.deepEqual([send(kit, 'paid'), send(kit, 'cancel')], ['duplicate, unread', 'duplicate'])
})

test('without onUnread, cluster version 14 leaves an unread message for a retry of its job', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.unreadQueue - 1 })
  running(kit)
  kit.configure({ onUnread: null })
  send(kit, 'paid')
  kit.finish('w')
  assert.equal(send(kit, 'paid'), 'duplicate, unread')
  kit.transact([{ op: 'update-job', ...w, retry: true }])
  suspend(kit, any('answer'))
  kit.finish('w')
  assert.equal(send(kit, 'paid'), 'duplicate')
})

test('a full store keeps the whole unread value, and starts no more jobs until that job is taken', async () => {
  const kit = running()
  const deepest = '['.repeat(maxJsonDepth) + ']'.repeat(maxJsonDepth)
  kit.add('next')
  send(kit, 'paid', deepest)
  kit.run({ op: 'limit-bytes', maxBytes: 100 })
  kit.finish('w')
  assert.deepEqual([JSON.stringify(refunds(kit)[0].value), kit.job('next').state], [deepest, 'waiting'])
  assert.equal((await storeFrom(await textOf(kit.store))).sizeBytes, kit.store.sizeBytes)
  kit.run({ op: 'work', queue: 'refunds', session: 's', slots: 1 })
  kit.pass(1)
  assert.equal(kit.job('next').state, 'running')
})

test('the setting that would close a loop with onUnread is refused, and a loop of onFailure alone is not', () => {
  const kit = running()
  const configure = (queue: string, settings: SomeQueueSettings) => kit.run({ op: 'configure', queue, settings })
  assert.deepEqual(configure('refunds', { onFailure: { queue: 'dead' } }), { ok: true })
  assert.deepEqual(configure('dead', { onFailure: { queue: 'refunds' } }), { ok: true })
  for (const queue of ['q', 'refunds', 'dead'])
    assert.deepEqual(configure(queue, { onUnread: { queue: 'q' } }), refused('unread-loop'))
  assert.deepEqual(configure('dead', { onFailure: { queue: 'q' } }), refused('unread-loop'))
})

test('cluster version 10 knows none of this', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.waitForAny - 1 })
  running(kit)
  send(kit, 'cancel')
  send(kit, 'paid')
  suspend(kit, one('paid'), one('cancel'), any('answer'))
  assert.deepEqual([record(kit, 'wait!paid').n, record(kit, 'any!answer')], [1, null])
  kit.finish('w', 'released', { meta: [['any!own', '1']] })
  kit.run({ op: 'pause-all' })
  suspend(kit, any('answer'))
  kit.pass(hourMs)
  assert.equal(send(kit, 'answer'), 'late')
  kit.transact([{ op: 'update-job', ...w, json: '2', clearsSteps: true }])
  kit.transact([{ op: 'cancel-job', ...w }])
  assert.deepEqual([record(kit, 'any!own'), send(kit, 'paid'), refunds(kit)], [1, 'duplicate', []])
})
