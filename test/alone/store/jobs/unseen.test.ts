// A message is unread until a run after its wait has saved a step, or has ended in its own way.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'
import { linesOf, storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const w = { queue: 'q', id: 'w' }
const cancel = { op: 'cancel-job', ...w } as const
const remove = { op: 'delete-job', ...w } as const

function send(kit: DrivenStore, name: string) {
  return kit.transact([{ op: 'send', ...w, name, json: '990' }])
}

/** The job `w` has received `address`. The message `paid` has ended its next wait, and it runs. */
function paid(kit = newest('s'), messages?: readonly string[]): DrivenStore {
  kit.configure({ onUnread: { queue: 'unread' } })
  kit.work('s', 1)
  kit.add('w')
  kit.finish('w', 'snoozed', { waits: [{ kind: 'message', name: 'address', durationMs: hourMs }], nextOutcome: 0 })
  send(kit, 'address')
  const wait = { kind: 'message', name: messages ? 'answer' : 'paid', durationMs: hourMs, messages } as const
  kit.finish('w', 'snoozed', { waits: [wait], nextOutcome: 1 })
  send(kit, 'paid')
  return kit
}

function reported(kit: DrivenStore): readonly string[] {
  return (kit.store.queues.get('unread')?.jobs.byState.waiting.all() ?? []).map(({ json }) => JSON.parse(json).message)
}

const events = {
  pinned: (kit) => kit.transact([{ op: 'update-job', ...w, meta: [['path!', '{"version":1}']] }]),
  held: (kit) => kit.finish('w', 'snoozed', { retryInMs: 30_000, held: { reason: 'another path' } }),
  running: (kit) => kit.pass(30_000),
  lost: (kit) => kit.finish('w', 'lost'),
  released: (kit) => kit.finish('w', 'released'),
  progress: (kit) => kit.transact([{ op: 'update-job', ...w, meta: [['progress', '1']] }]),
  step: (kit) => kit.transact([{ op: 'update-job', ...w, meta: [['step:ship', '{"n":2}']] }]),
  failed: (kit) => kit.finish('w', 'failed'),
  'timed-out': (kit) => kit.pass(hourMs),
  snoozed: (kit) => kit.finish('w', 'snoozed', { retryInMs: 30_000 }),
  'restarts-itself': (kit) =>
    kit.transact([{ op: 'update-job', ...w, json: '2' }], [{ op: 'job', ...w, token: kit.job('w').runs.token }]),
  done: (kit) => kit.finish('w'),
  restarted: (kit) => kit.transact([{ op: 'update-job', ...w, json: '2', clearsSteps: true }]),
} satisfies Record<string, (kit: DrivenStore) => unknown>

const unread = [
  'pinned',
  'pinned progress',
  'lost',
  'released',
  'timed-out',
  'held',
  'held running timed-out',
  'held running',
  'held running held',
  'lost held',
  'held running released',
  'progress held',
  'held restarted',
]
const read = [
  'progress',
  'step',
  'snoozed',
  'restarts-itself done',
  'step held',
  'held running step',
  'held running failed',
  'held running done',
]

for (const history of [...unread, ...read]) {
  const isUnread = unread.includes(history)
  const effect = isUnread ? 'reports its last message once' : 'reports nothing'
  test(`the end of a job after "${history}" ${effect}`, () => {
    const ends: readonly (readonly TransactionChange[])[] = [[cancel], [remove], [cancel, remove]]
    for (const messages of [undefined, ['paid', 'cancel']])
      for (const changes of ends) {
        const kit = paid(undefined, messages)
        for (const name of history.split(' ')) events[name as keyof typeof events](kit)
        kit.transact(changes)
        assert.deepEqual(reported(kit), isUnread ? ['paid'] : [])
      }
  })
}

test('without onUnread, a repeat of the message tells that it is unread', () => {
  const kit = paid()
  kit.configure({ onUnread: null })
  events.held(kit)
  kit.transact([cancel])
  assert.deepEqual(send(kit, 'paid'), [{ id: 'w', status: 'duplicate', unread: true }])
})

test('a store from a snapshot reports the message too', async () => {
  const kit = paid()
  events.held(kit)
  const { index } = kit
  const loaded = await storeFrom(await textOf(kit.store), index)
  kit.transact([cancel])
  for (const entry of kit.log.slice(index)) loaded.apply(entry)
  assert.deepEqual(linesOf(await textOf(loaded)), linesOf(await textOf(kit.store)))
})

test('an earlier cluster version counts the message as received', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.unseenMessages - 1 })
  events.held(paid(kit))
  kit.transact([cancel])
  assert.deepEqual(reported(kit), [])
})

test('a job that lost runs have failed keeps its message for a retry, and its deletion reports it', () => {
  const kit = paid()
  kit.configure({ attempts: 1 })
  events.lost(kit)
  assert.deepEqual([kit.job('w').state, reported(kit)], ['failed', []])
  kit.transact([remove])
  assert.deepEqual(reported(kit), ['paid'])
})
