// The queue that gets the unread messages of every queue without `onUnread`.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import { DrivenStore, hourMs, newest, refused } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const unread = 'raft-sidecar.unread'
const w = { queue: 'q', id: 'w' }

/** The job `w` runs, and has accepted the message `paid`. */
function paid(kit = newest('s'), json = '990'): DrivenStore {
  kit.work('s', 1)
  kit.add('w')
  kit.transact([{ op: 'send', ...w, name: 'paid', json }])
  return kit
}

function jobsOf({ store }: DrivenStore, queue = unread) {
  return store.queues.get(queue)?.jobs.byState.waiting.all() ?? []
}

/** Returns the waiting messages, each as `QUEUE MESSAGE VALUE`. */
function kept(kit: DrivenStore, queue = unread): readonly string[] {
  return jobsOf(kit, queue).map(({ json }) => {
    const data = JSON.parse(json)
    return `${data.queue} ${data.message} ${data.value}`
  })
}

function fail(kit: DrivenStore, id = 'w') {
  return kit.finish(id, 'failed', { error: 'no', retryInMs: null })
}

const ends: Readonly<Record<string, (kit: DrivenStore) => unknown>> = {
  'is done': (kit) => kit.finish('w'),
  'is done and deleted at once, as with BullMQ': (kit) => {
    kit.configure({ wholeJobs: true })
    kit.finish('w', 'done', { deletes: true })
  },
  'is cancelled': (kit) => kit.transact([{ op: 'cancel-job', ...w }]),
  'is deleted while it runs': (kit) => kit.transact([{ op: 'delete-job', ...w }]),
  'is deleted after its failure': (kit) => {
    fail(kit)
    assert.deepEqual(kept(kit), [])
    kit.run({ op: 'remove-jobs', queue: 'q', state: 'failed', count: 10 })
  },
  'has failed and exceeds maxFailed': (kit) => {
    kit.configure({ maxFailed: 1 })
    fail(kit)
    fail(kit, kit.add())
    kit.pass(5000)
  },
  'is done after onUnread was set back to null': (kit) => {
    kit.configure({ onUnread: { queue: 'refunds' } })
    kit.configure({ onUnread: null })
    kit.finish('w')
  },
  'runs while its queue is deleted': (kit) => kit.run({ op: 'delete-queue', queue: 'q' }),
  'has failed before its queue with onUnread is deleted': (kit) => {
    kit.configure({ onUnread: { queue: 'refunds' } })
    fail(kit)
    kit.run({ op: 'delete-queue', queue: 'q' })
  },
}

for (const [end, act] of Object.entries(ends))
  test(`the unread message of a job that ${end} is kept once, and for good`, async () => {
    const kit = paid()
    act(kit)
    assert.deepEqual(kept(kit), ['q paid 990'])
    kit.pass(400 * 24 * hourMs)
    kit.run({ op: 'delete-queue', queue: 'q' })
    assert.deepEqual(kept(kit), ['q paid 990'])
    const text = await textOf(kit.store)
    assert.equal(await textOf(await storeFrom(text)), text)
  })

test('a message goes only to the queue that onUnread names', () => {
  const kit = paid()
  kit.configure({ onUnread: { queue: 'refunds' } })
  kit.finish('w')
  assert.deepEqual([kept(kit, 'refunds'), kit.store.queues.get(unread)], [['q paid 990'], undefined])
})

test('a message to a job of the default queue becomes one further job there', () => {
  const kit = paid()
  kit.finish('w')
  const first = { queue: unread, id: jobsOf(kit)[0]?.id as string }
  kit.transact([{ op: 'send', ...first, name: 'note', json: '1' }])
  kit.transact([{ op: 'cancel-job', ...first }])
  assert.deepEqual(kept(kit), [`${unread} note 1`])
  kit.transact([{ op: 'send', queue: unread, id: jobsOf(kit)[0]?.id as string, name: 'note', json: '2' }])
  kit.run({ op: 'delete-queue', queue: unread })
  assert.deepEqual(kept(kit), [`${unread} note 2`])
  kit.run({ op: 'delete-queue', queue: unread })
  assert.equal(kit.store.queues.get(unread), undefined)
})

test('the default queue does not count towards the limit of queues', async () => {
  const kit = paid()
  const create = (queue: string) => kit.run({ op: 'configure', queue, settings: { attempts: 2 } })
  for (let at = 2; at < limits.queues; at++) create(`q${at}`)
  kit.finish('w')
  assert.deepEqual(
    [kept(kit), create('last'), create('more')],
    [['q paid 990'], { ok: true }, refused('too-many-queues')],
  )
  for (const store of [kit.store, await storeFrom(await textOf(kit.store))])
    assert.deepEqual([store.queues.all().length, store.queues.onlyNamed], [limits.queues + 1, 0])

  kit.run({ op: 'delete-queue', queue: unread })
  assert.deepEqual(create('more'), refused('too-many-queues'))
  assert.ok(Array.isArray(kit.transact([{ op: 'add', queue: unread, json: '1' }])))
  kit.run({ op: 'delete-queue', queue: unread })
  assert.deepEqual(kit.run({ op: 'work', queue: unread, session: 's', slots: 1 }), { ok: true })
})

test('a store beyond its reserve keeps a message, and a few such messages hold back no job', () => {
  const kit = paid()
  kit.add('next')
  kit.transact([{ op: 'send', queue: 'q', id: 'next', name: 'paid', json: '1' }])
  kit.add('large', { json: `"${'x'.repeat(20_000)}"` })
  kit.run({ op: 'limit-bytes', maxBytes: 10_000 })
  kit.finish('w')
  assert.deepEqual([kit.store.isBeyondReserve, kept(kit), kit.job('next').state], [true, ['q paid 990'], 'running'])
})

test('when unread messages exceed the reserve, only jobs with further messages wait for their worker', () => {
  const kit = paid(newest('s'), `"${'x'.repeat(20_000)}"`)
  kit.add('plain')
  kit.add('next')
  kit.transact([{ op: 'send', queue: 'q', id: 'next', name: 'paid', json: '1' }])
  kit.run({ op: 'limit-bytes', maxBytes: 10_000 })
  kit.finish('w')
  kit.finish('plain')
  assert.deepEqual([kit.job('plain').state, kit.job('next').state], ['done', 'waiting'])
  kit.run({ op: 'work', queue: unread, session: 's', slots: 1 })
  kit.pass(1)
  assert.equal(kit.job('next').state, 'running')
})

test('cluster version 14 adds no job, and counts a queue with that name', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.unreadQueue - 1 })
  paid(kit).finish('w')
  assert.equal(kit.store.queues.get(unread), undefined)
  kit.add('own', { queue: unread })
  assert.equal(kit.store.queues.names.size, 2)
  kit.run({ op: 'version', version: since.unreadQueue })
  assert.equal(kit.store.queues.names.size, 1)
})
