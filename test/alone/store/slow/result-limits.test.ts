// A limit holds for the result of a transaction, and for what the store later writes because of it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { since } from '../../../../src/common/cluster-version.ts'
import { maxWaits } from '../../../../src/common/workflow.ts'
import type { AddJob, AskedWait, MetaPatch } from '../../../../src/server/store/commands/job-changes.ts'
import { limits } from '../../../../src/server/store/commands/limits.ts'
import type { TransactionChange } from '../../../../src/server/store/commands/transaction.ts'
import { Random } from '../../../tools/random.ts'
import { DrivenStore, hourMs, newest, refused, set } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const a = { queue: 'q', id: 'a' }
const text = (bytes: number) => `"${'x'.repeat(bytes - 2)}"`
const half = text(limits.metaBytes / 2)
const update = (meta: MetaPatch): TransactionChange => ({ op: 'update-job', ...a, meta })
const send = (name: string, json = '1', id = 'a'): TransactionChange => ({ op: 'send', ...a, id, name, json })
const add = (options: Partial<AddJob>): TransactionChange => ({ op: 'add', queue: 'q', json: '1', ...options })
const sleep = (name: string, durationMs = hourMs): AskedWait => ({ kind: 'sleep', name, durationMs })
const many = <Item>(length: number, itemAt: (at: number) => Item) => Array.from({ length }, (_, at) => itemAt(at))
const tooLarge = (at: number) => ({ code: 'meta-too-large', at })

/** The job `a` runs. */
function running(version: number = since.resultLimits): DrivenStore {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version })
  kit.work('s', 1)
  kit.add('a')
  return kit
}

function finish(kit: DrivenStore, fields: object): TransactionChange {
  return { op: 'finish', ...a, token: kit.job('a').runs.token, outcome: 'done', ...fields }
}

function assertAccepted(result: unknown): void {
  assert.ok(Array.isArray(result), JSON.stringify(result))
}

function assertRefused(kit: DrivenStore, changes: readonly TransactionChange[], refusal: object): void {
  const stateOf = ({ store }: DrivenStore) => [store.sizeBytes, store.queues.all().length, store.queues.sequence]
  const before = stateOf(kit)
  assert.deepEqual(kit.transact(changes), refusal)
  assert.deepEqual(stateOf(kit), before)
}

/** Updates that give the job `a` so many entries. */
function entries(count: number, nameAt = (at: number) => `e${at}`): readonly TransactionChange[] {
  return many(Math.ceil(count / limits.patchEntries), (part) => {
    const first = part * limits.patchEntries
    return update(many(Math.min(limits.patchEntries, count - first), (at) => [nameAt(first + at), '0']))
  })
}

for (const [title, changesOf] of Object.entries<(kit: DrivenStore) => readonly TransactionChange[]>({
  'two updates': () => [update([['x', half]]), update([['y', half]])],
  'two messages': () => [send('x', half), send('y', half)],
  'an update and a finish': (kit) => [update([['x', half]]), finish(kit, { meta: [['y', half]] })],
  'a finish and a message': (kit) => [finish(kit, { outcome: 'released', meta: [['x', half]] }), send('y', half)],
  'an add and a message': () => [add({ id: 'b', meta: [['x', half]] }), send('y', half, 'b')],
  'a message and an add that replaces': () => [
    add({ id: 'b', unique: 'u' }),
    send('x', half, 'b'),
    add({ unique: 'u', replace: true, meta: [['y', half]] }),
  ],
  'a job that takes the id of a deleted one, and an update': () => [
    { op: 'delete-job', ...a },
    add({ id: 'a', meta: [['x', half]] }),
    update([['y', half]]),
  ],
  'a numbered job and a message': () => [
    add({ numbered: true, meta: [['x', half]] }),
    add({ id: '1' }),
    send('y', half, '1'),
  ],
})) {
  test(`${title} cannot pass the limit of the meta together, unless the entry is of an earlier version`, () => {
    const kit = running()
    const changes = changesOf(kit)
    assertRefused(kit, changes, tooLarge(changes.length - 1))
    const earlier = running(since.resultLimits - 1)
    assertAccepted(earlier.transact(changesOf(earlier)))
  })
}

test('only the result counts, and not a step on the way', () => {
  const kit = running()
  assertAccepted(kit.transact([update([['x', half]]), update([['y', half]]), update([['x', null]])]))
})

test('a meta takes exactly its limit of entries, and each open wait keeps one free for its record', () => {
  const kit = running()
  assertAccepted(kit.finish('a', 'snoozed', { waits: [sleep('nap')] }))
  assertRefused(kit, entries(limits.metaEntries), tooLarge(49))
  assertAccepted(kit.transact(entries(limits.metaEntries - 1)))
  assertRefused(kit, [send('more')], tooLarge(0))
  kit.pass(hourMs)
  assert.equal(kit.job('a').details.meta?.entries.size, limits.metaEntries)
})

test('a finish that deletes the record of an open sleep does not pass the limit of waits', () => {
  const kit = running()
  kit.finish('a', 'snoozed', { waits: many(maxWaits, (at) => sleep(`s${at}`, at === 0 ? 0 : hourMs)) })
  kit.transact([update([['step:s1', '{}']])])
  const suspend = (waits: readonly AskedWait[]) => finish(kit, { outcome: 'snoozed', meta: [['step:s1', null]], waits })
  assertRefused(kit, [suspend([sleep('x'), sleep('y')])], tooLarge(0))
  assertAccepted(kit.transact([suspend([sleep('x')])]))
  assert.equal(kit.job('a').details.waits?.open.length, maxWaits)
})

test('waits that several finishes add count together, with their escapes', async () => {
  const kit = running()
  const messages = many(100, (at) => `${at}`.padEnd(195, '\x01'))
  const suspend = (round: number) => {
    const waits = many(50, (at) => ({ ...sleep(`${round} ${at}`), kind: 'message', messages }) as const)
    return kit.finish('a', 'snoozed', { waits: [sleep(`now ${round}`, 0), ...waits] })
  }
  for (const round of [0, 1]) assertAccepted(suspend(round))
  assert.deepEqual(suspend(2), tooLarge(0))
  assert.ok((await textOf(kit.store)).length < limits.metaBytes)
})

test('the names in a meta count with their escapes', () => {
  const named = (filler: string) => entries(14_000, (at) => `${at}`.padEnd(200, filler))
  assertRefused(running(), named('\x01'), tooLarge(6))
  assertAccepted(running().transact(named('x')))
})

test('the marks of unread messages do not take a meta over its limit', () => {
  const kit = running()
  kit.configure({ onUnread: { queue: 'unread' } })
  assertAccepted(kit.transact(many(100, (at) => send(`m${at}`))))
  const free = limits.metaBytes - (kit.job('a').details.meta?.bytes ?? 0) - 100
  assertRefused(kit, [update([['x', text(free)]])], tooLarge(0))
  assertAccepted(kit.transact([update([['x', text(free - 2200)]])]))
  assertAccepted(kit.finish('a'))
  assert.ok((kit.job('a').details.meta?.bytes ?? 0) <= limits.metaBytes)
})

/** Cluster version 12 has left the running job `a` with too many bytes and too many waits. */
function overLimits(): DrivenStore {
  const kit = running(since.resultLimits - 1)
  kit.finish('a', 'snoozed', { waits: many(maxWaits, (at) => sleep(`s${at}`, at === 0 ? 0 : hourMs)) })
  kit.transact([update(many(3, (at) => [`step:s${at + 1}`, '{}']))])
  const meta = many(3, (at) => [`step:s${at + 1}`, null] as const)
  assertAccepted(kit.finish('a', 'snoozed', { meta, waits: [sleep('now', 0), sleep('x'), sleep('y'), sleep('z')] }))
  assertAccepted(kit.transact([update([['x', half]]), update([['y', half]]), update([['small', '12']])]))
  assert.equal(kit.job('a').details.waits?.open.length, maxWaits + 2)
  kit.run({ op: 'version', version: since.resultLimits })
  return kit
}

test('a job that is over its limits cannot grow, but can shrink, wait, fail, be retried and finish', () => {
  const kit = overLimits()
  assertRefused(kit, [update([['small', '123']])], tooLarge(0))
  assertRefused(kit, [send('paid')], tooLarge(0))
  assertRefused(kit, [finish(kit, { outcome: 'snoozed', meta: [['x', null]], waits: [sleep('new')] })], tooLarge(0))
  assertAccepted(kit.transact([update([['small', '34']])]))
  assertAccepted(kit.transact([update([['small', '1']])]))
  assertAccepted(kit.finish('a', 'snoozed', { waits: [sleep('x')] }))
  assertAccepted(kit.transact([{ op: 'update-job', ...a, delayMs: 0, priority: 1 }]))
  assertAccepted(kit.finish('a', 'failed', { retryInMs: null, meta: [['small', null]] }))
  assertAccepted(kit.transact([{ op: 'update-job', ...a, retry: true }]))
  assertAccepted(kit.transact([finish(kit, { meta: [] }), set('k')]))
  assert.equal(kit.job('a').state, 'done')
})

test('a job that is over its limits can be cancelled and deleted', () => {
  const kit = overLimits()
  for (const op of ['cancel-job', 'delete-job'] as const)
    assert.deepEqual(Object(kit.transact([{ op, ...a }, set('k')]))[0], { id: 'a', existed: true })
})

test('an add that replaces keeps the messages of a large meta, and drops what the last one gave', () => {
  const kit = newest()
  kit.add('a', { unique: 'u', meta: [['first', '1']] })
  kit.transact(entries(3000, (at) => `sent!${at}`))
  const replace = (meta: MetaPatch) => add({ unique: 'u', replace: true, meta })
  assertAccepted(kit.transact([replace([['second', '2']]), replace(['third', 'sent!0'].map((name) => [name, '3']))]))
  const found = new Map(kit.job('a').details.meta?.entries)
  assert.deepEqual([found.size, found.get('third'), found.get('sent!0')], [3001, '3', '0'])
})

/** The cluster has room for one more queue. */
function withOneQueueLeft(): DrivenStore {
  const kit = running()
  for (let count = 2; count < limits.queues; count++) kit.add('a', { queue: `q${count}` })
  return kit
}

test('the new queues of one transaction count together', () => {
  const kit = withOneQueueLeft()
  const seconds: readonly TransactionChange[] = [
    add({ queue: 'y' }),
    add({ settings: { onFailure: { queue: 'y' } } }),
    { op: 'draw-number', queue: 'y' },
    { op: 'take', queue: 'y', session: 's', count: 1, waits: true },
  ]
  for (const second of seconds) assertRefused(kit, [add({ queue: 'x' }), second], { code: 'too-many-queues', at: 1 })
  assertAccepted(kit.transact([add({ queue: 'x' }), add({ queue: 'x' })]))
})

test('a queue to which the store may add a job counts as long as it is named, also after a snapshot', async () => {
  const kit = withOneQueueLeft()
  const timing = { kind: 'every', everyMs: 1000 } as const
  const schedule = (name: string, job: Pick<AddJob, 'queue' | 'settings'>) =>
    kit.run({ op: 'schedule', name, timing, missed: 'skip', job, json: '1' })
  const unschedule = () => kit.run({ op: 'unschedule', name: 'x' })
  const ways: readonly (readonly [name: (queue: string) => unknown, forget: () => unknown])[] = [
    [(queue) => kit.configure({ onFailure: { queue } }), () => kit.configure({ onFailure: null })],
    [(queue) => kit.configure({ onUnread: { queue } }), () => kit.configure({ onUnread: null })],
    [(queue) => schedule(queue, { queue }), unschedule],
    [(queue) => schedule(queue, { queue: 'q', settings: { onFailure: { queue } } }), unschedule],
    [
      (queue) => kit.transact([add({ id: queue, settings: { onFailure: { queue } } })]),
      () => kit.transact([{ op: 'delete-job', queue: 'q', id: 'x' }]),
    ],
  ]
  for (const [name, forget] of ways) {
    assert.equal(Object(name('x')).code, undefined)
    assert.equal(Object(name('y')).code, 'too-many-queues')
    assert.deepEqual(kit.run({ op: 'work', queue: 'y', session: 's', slots: 1 }), refused('too-many-queues'))
    const { queues } = await storeFrom(await textOf(kit.store), kit.index)
    assert.deepEqual([queues.hasRoomFor('x'), queues.hasRoomFor('y')], [true, false])
    assert.equal(queues.onlyNamed, 1)
    forget()
    assert.ok(kit.store.queues.hasRoomFor('y'))
  }
})

test('a full store counts freed room once, and a job that only seems to exist as new', () => {
  const kit = newest()
  const large = text(10_000)
  kit.add('a', { unique: 'u', json: large, meta: [['x', large]] })
  kit.transact([set('old', { json: large })])
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  const full = { code: 'store-full', at: 0 }
  const grow = set('new', { json: text(15_000) })
  for (const free of [
    update([['x', null]]),
    { op: 'delete', key: 'old' } as const,
    add({ unique: 'u', replace: true }),
  ])
    assertRefused(kit, [free, free, grow], full)
  assertRefused(kit, [{ op: 'cancel-job', ...a }, add({ unique: 'u', json: text(15_000) })], full)
  assertAccepted(kit.transact([update([['x', null]]), { op: 'delete', key: 'old' }, grow]))
})

test('the id and the group of a new job count against the limit of the store', () => {
  const kit = newest()
  kit.run({ op: 'limit-bytes', maxBytes: 600 })
  assertRefused(kit, [add({ id: 'i'.repeat(200), group: 'g'.repeat(200) })], { code: 'store-full', at: 0 })
})

test('a job that a transaction adds twice counts once against `maxWaiting`', () => {
  const kit = newest()
  kit.configure({ maxWaiting: 1 })
  assertAccepted(kit.transact([add({ unique: 'u' }), add({ unique: 'u' })]))
})

test('no random transaction takes the store over its limit by more than the overhead of its jobs', () => {
  const random = new Random(testSeed)
  const json = () => text(random.pick([3, 20_000, 40_000]))
  const meta = (): MetaPatch => [[random.pick(['x', 'step:x', 'sent!m']), random.pick([null, json(), json()])]]
  const job = () => ({ queue: 'q', id: random.pick(['1', '2', 'a']) })
  const changes: readonly (() => TransactionChange)[] = [
    () => set(random.pick(['k', 'l']), { json: json() }),
    () => ({ op: 'delete', key: random.pick(['k', 'l']) }),
    () => add({ ...random.pick([job(), { numbered: true }]), json: json(), meta: meta() }),
    () => add({ ...random.pick([job(), {}]), json: json(), meta: meta(), unique: 'u', replace: random.chance(0.7) }),
    () => ({
      op: 'update-job',
      ...job(),
      meta: meta(),
      json: random.chance(0.3) ? json() : undefined,
      clearsSteps: true,
    }),
    () => ({ op: 'send', ...job(), name: 'm', json: json() }),
    () => ({ op: random.pick(['cancel-job', 'delete-job'] as const), ...job() }),
  ]
  let accepted = 0
  for (let round = 0; round < 60; round++) {
    const kit = newest()
    kit.configure({ onUnread: random.pick([null, { queue: 'unread' }]) })
    for (const id of ['1', 'a']) kit.add(id, { json: json(), meta: meta(), unique: random.pick(['u', id]) })
    for (let count = 0; count < 20; count++) {
      const maxBytes = kit.store.sizeBytes + random.pick([0, 30_000, 60_000])
      kit.run({ op: 'limit-bytes', maxBytes })
      // With a key among them, messages do not get the reserve.
      const list = [set('small'), ...many(2 + random.integer(4), () => random.pick(changes)())]
      accepted += Number(Array.isArray(kit.transact(list)))
      assert.ok(
        kit.store.sizeBytes <= maxBytes + 3000,
        JSON.stringify(list).replace(/x{9,}/g, (x) => `${x.length} x`),
      )
    }
  }
  assert.ok(accepted > 100, `Only ${accepted} transactions were accepted`)
})
