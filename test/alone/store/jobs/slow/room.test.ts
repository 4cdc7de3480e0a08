// A backlog drains from a full store: see src/server/store/jobs/room.ts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import { InvalidSnapshotError } from '../../../../../src/server/base/errors.ts'
import type { TransactionChange } from '../../../../../src/server/store/commands/transaction.ts'
import { stopWithinMs } from '../../../../../src/server/store/jobs/stopping.ts'
import { Random } from '../../../../tools/random.ts'
import { DrivenStore, hourMs } from '../../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../../tools/store/store-kit.ts'
import { Backlog, maxBytes } from '../backlogs.ts'
import { full, isAccepted, monthMs, SmallStore, textWith, withSleepingLead } from '../small-store.ts'

test('random backlogs of families on a small store all drain, within the bound', async () => {
  const from = Number(process.env.SEED ?? 1)
  let evictions = 0
  for (let seed = from; seed < from + Number(process.env.RUNS ?? 15); seed++) {
    const backlog = new Backlog(new Random(seed))
    assert.ok(await backlog.drain(), `The backlog stands still. To repeat it, set SEED=${seed} RUNS=1`)
    assert.ok(backlog.peakBytes <= 1.25 * maxBytes, `The store took ${backlog.peakBytes} bytes with SEED=${seed}`)
    evictions += backlog.kit.store.queues.room.evictions
  }
  assert.ok(evictions > 0 || process.env.RUNS !== undefined, 'No backlog has needed all rules')
})

test('backlogs that cluster version 9 has jammed drain after the upgrade, and take an eighth more at most', async () => {
  const from = Number(process.env.SEED ?? 1)
  let jams = 0
  for (let seed = from; seed < from + Number(process.env.RUNS ?? 10); seed++) {
    const backlog = new Backlog(new Random(seed), since.roomRules - 1)
    if (await backlog.drain()) continue
    jams++
    backlog.upgrade()
    const boundBytes = backlog.peakBytes + maxBytes / 8
    assert.ok(await backlog.drain(), `The backlog stands still. To repeat it, set SEED=${seed} RUNS=1`)
    assert.ok(backlog.peakBytes <= boundBytes, `The store took ${backlog.peakBytes} bytes with SEED=${seed}`)
    assert.equal(backlog.kit.store.queues.room.inheritedBytes, 0)
  }
  assert.ok(jams > 0 || process.env.RUNS !== undefined, 'No backlog has jammed')
})

// Held queues

test('above 17/16 of the limit, a queue with a sleeping job starts no new job, neither for a slot nor for a take', () => {
  const store = new SmallStore(1)
  store.add('sleeper first second third')
  store.becomes('full')
  store.sleep('sleeper', 1000)
  assert.deepEqual(store.running, ['first'])
  store.becomes('short')
  store.kit.finish('first')
  assert.deepEqual(store.kit.transact([{ op: 'take', queue: 'q', session: 's', count: 1 }]), [
    { ids: [], nextInMs: 1000 },
  ])
  assert.deepEqual([store.running, store.kit.isDue], [[], false])
  store.kit.pass(1000)
  assert.deepEqual(store.running, ['sleeper'])
  store.sleep('sleeper')
  store.becomes('full')
  assert.deepEqual(store.running, ['second'])
})

test('a queue of plain jobs keeps its order on a full store, also if some pause, snooze or wait for signals', () => {
  const store = new SmallStore(1)
  store.add('failing snoozing signalled a b')
  store.becomes('tight')
  store.kit.finish('failing', 'failed', { retryInMs: hourMs })
  store.kit.finish('snoozing', 'snoozed', { retryInMs: hourMs })
  store.kit.finish('signalled', 'blocked', { meta: [['awaits:x', '1']] })
  assert.deepEqual([store.running, store.lead], [['a'], undefined])
  store.kit.finish('a')
  assert.deepEqual(store.running, ['b'])
})

test('children start before the new jobs that are held, and in the order of their group', () => {
  const store = new SmallStore(1)
  store.add('parent plain')
  store.add('held', { group: 'g', priority: 9 })
  const [first = '', second] = store.addChildren('parent', { group: 'g' }, { group: 'g' })
  store.becomes('short')
  store.kit.work('s', 4)
  store.kit.finish('parent', 'blocked')
  assert.deepEqual(store.running, [first])
  store.kit.finish(first, 'failed', { retryInMs: 5000 })
  assert.deepEqual(store.running, [])
  store.kit.pass(5000)
  store.kit.finish(first)
  assert.deepEqual(store.running, [second])
})

test('cluster version 9 holds no queue, and lets every attempt use the whole reserve', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.roomRules - 1 })
  const store = new SmallStore(2, kit)
  store.add('sleeper a b')
  store.becomes('tight')
  store.sleep('sleeper')
  assert.deepEqual([store.save('a'), store.save('b'), store.lead], [true, true, undefined])
})

test('beyond the reserve, a queue starts no job while the jobs of its onFailure wait', () => {
  const store = new SmallStore(1)
  store.kit.configure({ onFailure: { queue: 'dead' } })
  store.add('a b c d')
  store.becomes('tight')
  store.kit.finish('a', 'failed', { retryInMs: null })
  assert.deepEqual(store.running, ['b'])
  store.becomes('beyond')
  store.kit.finish('b', 'failed', { retryInMs: null })
  assert.deepEqual([store.running, store.kit.isDue], [[], false])
  store.kit.run({ op: 'work', queue: 'dead', session: 's', slots: 2 })
  store.kit.pass(0)
  assert.deepEqual(store.running, ['c'])
  store.kit.configure({ onFailure: { queue: 'q' } })
  store.kit.finish('c', 'failed', { retryInMs: null })
  assert.deepEqual(store.running, ['d'])
})

test('beyond the reserve, queues whose onFailure settings name each other keep working', () => {
  const store = new SmallStore(1)
  store.kit.configure({ onFailure: { queue: 'dead' } })
  store.kit.run({ op: 'configure', queue: 'dead', settings: { onFailure: { queue: 'q' } } })
  store.add('a b')
  store.becomes('beyond')
  store.kit.finish('a', 'failed', { retryInMs: null })
  assert.deepEqual(store.running, ['b'])
})

// Refused writes and the lead

test('above 18/16 of the limit only the lead may grow, and above 20/16 it may not', () => {
  const store = new SmallStore(2)
  store.add('a b')
  store.becomes('short')
  assert.deepEqual([store.save('a'), store.save('b'), store.lead], [true, true, undefined])
  store.becomes('tight')
  assert.deepEqual([store.save('b', 'step:b'), store.save('a', 'step:b'), store.lead], [true, false, 'b'])
  store.becomes('beyond')
  assert.equal(store.save('b', 'step:c'), false)
  assert.ok(isAccepted(store.kit.finish('a')))
})

test('the oldest refused family follows a lead that is done, fails, is cancelled or deleted, or waits for signals', () => {
  const ends: readonly ((kit: DrivenStore) => unknown)[] = [
    (kit) => kit.finish('lead'),
    (kit) => kit.finish('lead', 'failed', { retryInMs: null }),
    (kit) => kit.transact([{ op: 'cancel-job', queue: 'q', id: 'lead' }]),
    (kit) => kit.transact([{ op: 'delete-job', queue: 'q', id: 'lead' }]),
    (kit) => kit.finish('lead', 'blocked', { meta: [['awaits:x', '1']] }),
  ]
  for (const end of ends) {
    const store = new SmallStore(4)
    store.add('parent young lead')
    const [child = ''] = store.addChildren('parent', {})
    store.becomes('tight')
    assert.deepEqual([store.save('lead'), store.save('young'), store.save(child)], [true, false, false])
    end(store.kit)
    assert.deepEqual([store.lead, store.save('young'), store.save(child)], ['parent', false, true])
  }
})

test('a lead whose queue is deleted gives way to a family of another queue', () => {
  const store = new SmallStore(1)
  store.add('lead')
  store.add('other', { queue: 'r' })
  store.kit.run({ op: 'work', queue: 'r', session: 's', slots: 1 })
  store.becomes('tight')
  assert.deepEqual([store.save('lead'), store.save('other', 'step:a', 'r')], [true, false])
  store.kit.run({ op: 'delete-queue', queue: 'q' })
  assert.ok(store.save('other', 'step:a', 'r'))
})

test('the lead stays while it sleeps, is paused or gets new data, until room is no longer short', () => {
  const store = withSleepingLead()
  store.kit.configure({ paused: true })
  store.kit.transact([{ op: 'update-job', queue: 'q', id: 'lead', json: '2', clearsSteps: true }])
  store.kit.pass(monthMs)
  assert.deepEqual([store.lead, store.save('a'), store.running], ['lead', false, ['a', 'b']])
  store.becomes('full')
  assert.deepEqual([store.lead, store.room.refused.size], [undefined, 0])
})

test('plain jobs save large results while the lead sleeps, and a follow-up that is larger than its job waits', () => {
  const store = withSleepingLead()
  assert.ok(isAccepted(store.kit.finish('a', 'done', { json: textWith(5000) })))
  const { token } = store.job('b').runs
  const withFollowUp: readonly TransactionChange[] = [
    { op: 'finish', id: 'b', token, outcome: 'done' },
    { op: 'add', queue: 'r', json: textWith(5000) },
  ]
  assert.deepEqual(store.kit.transact(withFollowUp), full)
  store.kit.pass(1000)
  store.kit.finish('lead')
  assert.ok(isAccepted(store.kit.transact(withFollowUp)))
})

test('a finish that is larger than the whole reserve passes, as in cluster version 9', () => {
  const store = new SmallStore(1)
  store.add('a')
  store.becomes('full')
  assert.ok(isAccepted(store.kit.finish('a', 'done', { json: textWith(100_000) })))
})

test('the result of a child counts in full, because it stays, and the child leaves no history', () => {
  const store = new SmallStore(4)
  store.add('lead parent')
  const [large = '', small = ''] = store.addChildren('parent', {}, {})
  store.becomes('tight')
  store.save('lead')
  assert.deepEqual(store.kit.finish(large, 'done', { json: textWith(100) }), full)
  const before = store.kit.store.sizeBytes
  store.kit.finish(small, 'done', { json: '1' })
  assert.ok(store.job(small).state === 'done' && store.kit.store.sizeBytes <= before)
})

test('progress that is refused makes no lead, and does not cost its attempt the slot', () => {
  const store = new SmallStore(1)
  store.add('a')
  store.becomes('tight')
  assert.deepEqual([store.save('a', 'progress'), store.lead, store.room.refused.size], [false, undefined, 0])
})

test('a message passes above 18/16 only to the lead, and its job leads if none does', () => {
  const store = withSleepingLead()
  const send = (id: string) => isAccepted(store.kit.transact([{ op: 'send', queue: 'q', id, name: 'n', json: '1' }]))
  assert.deepEqual([send('lead'), send('a')], [true, false])
})

test('maxRun does not count while a write may be refused', () => {
  const store = new SmallStore(1)
  store.add('a')
  store.becomes('tight')
  store.kit.pass(2 * hourMs)
  assert.equal(store.job('a').runs.history.length, 0)
  store.becomes('short')
  store.kit.pass(2 * hourMs)
  assert.equal(store.job('a').state, 'delayed')
})

// The start of the lead

test('the lead takes the slot of the youngest refused attempt, when its handler has stopped', () => {
  const store = withSleepingLead()
  store.kit.pass(1000)
  assert.deepEqual([store.running, store.kit.isDue], [['a'], false])
  assert.equal(store.stopEvicted(), 'b')
  assert.deepEqual(store.running, ['a', 'lead'])
  const { state, runs } = store.job('b')
  assert.deepEqual([state, runs.attempts, store.room.evictions], ['waiting', 0, 1])
})

test('the next attempt of an evicted job waits for the old handler, at most as long as after a cancel', () => {
  const store = withSleepingLead()
  store.kit.pass(1000)
  store.kit.work('s', 9)
  assert.deepEqual(store.running, ['a', 'lead'])
  store.kit.pass(stopWithinMs)
  assert.deepEqual(store.running, ['a', 'b', 'lead'])
})

test('the lead passes its group, and takes the place of a refused attempt in it', () => {
  const store = withSleepingLead({ group: 'g' })
  store.kit.work('s', 9)
  store.kit.pass(1000)
  assert.deepEqual(store.running, ['b'])
  assert.equal(store.stopEvicted(), 'a')
  assert.deepEqual(store.running, ['b', 'lead'])
})

test('the lead takes a place under the concurrency of its queue, and no attempt that was not refused gives way', () => {
  const store = withSleepingLead()
  store.kit.configure({ concurrency: 2 })
  store.kit.work('s', 9)
  assert.ok(store.write('b', { op: 'delete', key: 'none' }))
  store.kit.pass(1000)
  assert.equal(store.stopEvicted(), 'a')
  assert.deepEqual(store.running, ['b', 'lead'])
})

test('a grandchild of the lead starts first in another queue that is held, and may grow', () => {
  const store = new SmallStore(3)
  store.add('other lead')
  const [older] = store.addChildren('other', { queue: 'r', priority: 9 })
  const [child = ''] = store.addChildren('lead', {})
  store.becomes('tight')
  const [grandchild = ''] = store.addChildren(child, { queue: 'r' })
  store.kit.run({ op: 'work', queue: 'r', session: 's', slots: 1 })
  assert.deepEqual([store.lead, store.job(older as string, 'r').state], ['lead', 'waiting'])
  assert.ok(store.save(grandchild, 'step:a', 'r'))
})

test('a grandchild from before cluster version 10 takes a slot for its lead', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.roomRules - 1 })
  const store = new SmallStore(3, kit)
  store.add('lead other')
  const [child = '', sibling = ''] = store.addChildren('lead', {}, {})
  kit.finish('lead', 'blocked')
  const [grandchild] = store.addChildren(child, {})
  kit.work('s', 1)
  kit.finish(child, 'blocked')
  kit.run({ op: 'version', version: since.roomRules })
  store.becomes('tight')
  assert.deepEqual([store.save(sibling), store.save('other'), store.lead], [true, false, 'lead'])
  assert.equal(store.stopEvicted(), 'other')
  kit.finish(sibling)
  assert.deepEqual(store.running, [grandchild])
})

test('a grandchild from before cluster version 10 starts first as soon as its parent waits for it', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.roomRules - 1 })
  const store = new SmallStore(2, kit)
  store.add('lead other')
  const [child = ''] = store.addChildren('lead', {})
  kit.finish('lead', 'blocked')
  const [stranger] = store.addChildren('other', { queue: 'r', priority: 9 }, { queue: 'r', priority: 9 })
  const [grandchild] = store.addChildren(child, { queue: 'r' })
  kit.run({ op: 'version', version: since.roomRules })
  store.becomes('tight')
  assert.deepEqual([store.save(child), store.lead], [true, 'lead'])
  const states = () => [stranger, grandchild].map((id) => store.job(id as string, 'r').state)
  kit.run({ op: 'work', queue: 'r', session: 's', slots: 1 })
  assert.deepEqual(states(), ['running', 'waiting'])
  kit.finish(child, 'blocked')
  kit.run({ op: 'work', queue: 'r', session: 's', slots: 2 })
  assert.deepEqual(states(), ['running', 'running'])
})

for (const [version, first] of [
  [since.olderSiblings - 1, 'younger'],
  [since.olderSiblings, 'older'],
] as const) {
  test(`of two grandchildren from both sides of version 10 in one group, version ${version} starts the ${first}`, () => {
    const kit = new DrivenStore('s')
    kit.run({ op: 'version', version: since.roomRules - 1 })
    const store = new SmallStore(2, kit)
    store.add('lead')
    const [child = ''] = store.addChildren('lead', {})
    kit.finish('lead', 'blocked')
    const [older = ''] = store.addChildren(child, { queue: 'r', group: 'g' })
    kit.run({ op: 'version', version })
    const parent = { queue: 'q', id: child, token: store.job(child).runs.token, step: 'c', position: 1 }
    const [younger = ''] = store.addChildren(child, { queue: 'r', group: 'g', parent })
    store.becomes('tight')
    assert.deepEqual([store.save(child), store.lead], [true, 'lead'])
    kit.run({ op: 'work', queue: 'r', session: 's', slots: 2 })
    assert.equal(store.job({ older, younger }[first], 'r').state, 'running')
  })
}

// Snapshots

test('a snapshot holds the lead and the refused attempts, and is invalid if they do not fit its jobs', async () => {
  const { kit } = withSleepingLead()
  const [index, text] = [kit.index, await textOf(kit.store)]
  const restored = await storeFrom(text, index)
  kit.pass(1000)
  for (const entry of kit.log.slice(index)) restored.apply(entry)
  assert.equal(restored.queues.room.evictions, 1)
  assert.equal(await textOf(restored), await textOf(kit.store))
  const forgeries = [
    ['"lead":{"queue":"q","id":"lead"}', '"lead":{"queue":"q","id":"gone"}'],
    ['w {"queue":"q","id":"a"', 'w {"queue":"q","id":"lead"'],
    ['w {"queue":"q","id":"a"', 'w {"queue":"q","id":"b"'],
  ] as const
  for (const [real, forged] of forgeries)
    await assert.rejects(storeFrom(text.replace(real, forged), index), InvalidSnapshotError)
})

// Seed 581202996: such a result passed as if there were plenty of room.
test('a child whose result alone takes the store beyond 18/16 of the limit makes its family the lead', () => {
  for (const [bytesOver, lead] of [
    [-100, undefined],
    [100, 'parent'],
  ] as const) {
    const store = new SmallStore(2)
    store.add('parent')
    const [child = ''] = store.addChildren('parent', {})
    store.becomes('full')
    const resultBytes = Math.floor(store.room.bytesAt('tight')) - store.kit.store.sizeBytes + bytesOver
    assert.ok(isAccepted(store.kit.finish(child, 'done', { json: textWith(resultBytes) })))
    assert.equal(store.lead, lead)
  }
})

test('a lead whose parent is done ends without its sibling, which keeps its place in the queue', () => {
  const store = new SmallStore(1)
  store.add('parent')
  const [first = '', sibling = ''] = store.addChildren('parent', {}, {})
  assert.ok(isAccepted(store.kit.finish('parent', 'done')))
  store.add('urgent', { priority: 1 })
  store.becomes('tight')
  assert.deepEqual([store.save(first), store.lead], [true, first])
  store.kit.work('s', 2)
  assert.deepEqual(store.running, [first, 'urgent'])
  assert.ok(isAccepted(store.kit.finish(first, 'done')))
  assert.deepEqual([store.running, store.lead], [[sibling, 'urgent'], undefined])
})
