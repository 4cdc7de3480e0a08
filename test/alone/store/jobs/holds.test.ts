// Held jobs, and the versions to which workflows are pinned.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import type { AskedHold, UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import { DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'
import { isAccepted, SmallStore } from './small-store.ts'

const pauseMs = 30_000
const changedPath = { reason: 'the handler has not called "ship"', step: 'ship' }
const tooOld = { reason: 'the worker is too old', forNewerWorker: true }

function pin(version: unknown) {
  return { meta: [['path!', JSON.stringify({ version })]] } as const
}

function hold(kit: DrivenStore, id: string, held: AskedHold = changedPath): void {
  assert.ok(isAccepted(kit.finish(id, 'snoozed', { retryInMs: pauseMs, held })))
}

function update(kit: DrivenStore, id: string, change: Partial<UpdateJob>): void {
  assert.ok(isAccepted(kit.transact([{ op: 'update-job', queue: 'q', id, ...change }])))
}

function working(slots: number, kit = newest('s')): DrivenStore {
  kit.work('s', slots)
  return kit
}

function jobsOf({ store }: Pick<DrivenStore, 'store'>) {
  return store.queues.get('q')?.jobs ?? assert.fail('The queue does not exist')
}

for (const failures of [3, 10]) {
  test(`repeated holds use no attempt, do not grow the job, and keep its ${failures} errors`, () => {
    const kit = working(1)
    kit.add('a', { settings: { attempts: 20 } })
    for (let n = 0; n < failures; n++) {
      kit.finish('a', 'failed', { error: 'no', retryInMs: pauseMs })
      kit.pass(pauseMs)
    }
    hold(kit, 'a')
    const { sizeBytes } = kit.store
    for (let n = 0; n < 12; n++) {
      kit.pass(pauseMs)
      assert.equal(jobsOf(kit).held.size, 1)
      hold(kit, 'a')
    }
    const { attempts, history } = kit.job('a').runs
    const errors = history.filter(({ error }) => error !== null).length
    assert.deepEqual([attempts, errors, kit.store.sizeBytes], [failures, failures, sizeBytes])
    kit.pass(pauseMs)
    kit.finish('a')
    assert.equal(jobsOf(kit).held.size, 0)
  })
}

test('a held job keeps its waits, its messages and its place in its group', () => {
  const kit = working(2)
  kit.add('a', { group: 'g' })
  const paid = { kind: 'message', name: 'paid', durationMs: hourMs } as const
  kit.finish('a', 'snoozed', { waits: [paid, { kind: 'sleep', name: 'nap', durationMs: 0 }], ...pin(2) })
  kit.add('b', { group: 'g' })
  const { waits } = kit.job('a').details
  hold(kit, 'a')
  assert.deepEqual(kit.ids('running'), [])
  update(kit, 'a', { delayMs: 0 })
  assert.deepEqual([kit.ids('running'), kit.job('a').details.waits], [['a'], waits])
  hold(kit, 'a')
  kit.transact([{ op: 'send', queue: 'q', id: 'a', name: 'paid', json: '1' }])
  kit.pass(2 * hourMs)
  kit.finish('a', 'snoozed', { waits: [paid] })
  kit.finish('b')
  assert.match(kit.job('a').details.meta?.entries.get('wait!paid') ?? '', /"received":true/)
})

test('starting over deletes the pin and ends a hold, and a retry or keepSteps keeps the pin', () => {
  const kit = working(1)
  kit.add('a', pin(2))
  kit.finish('a', 'failed', { retryInMs: null })
  update(kit, 'a', { retry: true })
  hold(kit, 'a')
  update(kit, 'a', { json: '2', keepsSteps: true })
  assert.deepEqual([kit.job('a').details.meta?.pinnedVersion, jobsOf(kit).held.size], [2, 1])
  update(kit, 'a', { json: '3' })
  assert.deepEqual([kit.job('a').details.meta, kit.job('a').state, jobsOf(kit).held.size], [null, 'running', 0])
  hold(kit, 'a')
  kit.transact([{ op: 'cancel-job', queue: 'q', id: 'a' }])
  assert.equal(jobsOf(kit).held.size, 0)
})

test('an earlier cluster version takes a hold for a snooze, and the pin for any other meta', async () => {
  const [held, snoozed] = [changedPath, undefined].map((asked) => {
    const kit = working(1, new DrivenStore('s'))
    kit.run({ op: 'version', version: since.workflowVersions - 1 })
    kit.add('a', pin(2))
    kit.finish('a', 'snoozed', { retryInMs: pauseMs, held: asked })
    update(kit, 'a', { json: '2' })
    assert.equal(kit.job('a').details.meta?.entries.has('path!'), true)
    return textOf(kit.store)
  })
  assert.equal(await held, await snoozed)
})

test('each old worker gives back only one job, while a newer worker has a free slot', () => {
  const old = Array.from({ length: 15 }, (_, n) => `old${n}`)
  const kit = working(1, newest('s', ...old))
  for (const session of old) kit.work(session, 10)
  kit.add('a')
  update(kit, 'a', pin(2))
  for (const _ of old) {
    hold(kit, 'a', tooOld)
    kit.pass(pauseMs)
  }
  for (let n = 0; n < 12; n++) {
    assert.equal(kit.job('a').runs.session, 's')
    kit.finish('a', 'snoozed', { waits: [{ kind: 'sleep', name: `nap${n}`, durationMs: 0 }] })
  }
  kit.finish('a', 'snoozed', { retryInMs: 0, ...pin(1) })
  assert.notEqual(kit.job('a').runs.session, 's', 'old workers still get old jobs')
})

test('a held job visits every worker in turn, and a new one first', () => {
  const sessions = ['s', 't', 'u']
  const kit = newest(...sessions, 'corrected')
  for (const [at, session] of sessions.entries()) kit.work(session, 9 - at)
  kit.add('a')
  const visited = Array.from({ length: 6 }, () => {
    hold(kit, 'a')
    kit.pass(pauseMs)
    return kit.job('a').runs.session
  })
  assert.equal(visited.join(''), 'tustus')
  hold(kit, 'a')
  kit.work('corrected', 1)
  kit.pass(pauseMs)
  assert.equal(kit.job('a').runs.session, 'corrected')
})

for (const hasGroups of [false, true]) {
  test(`held jobs go after those that wait, and take turns with later ones${hasGroups ? ', in groups' : ''}`, async () => {
    const kit = working(1)
    for (const id of 'ABC') hold(kit, kit.add(id, { priority: 5, group: hasGroups ? id : undefined }))
    for (const id of 'abc') kit.add(id)
    kit.pass(pauseMs + 1)
    for (const id of 'de') kit.add(id)
    let order = ''
    while (order.length < 8) {
      const loaded = await storeFrom(await textOf(kit.store), kit.index)
      const id = kit.ids('running')[0] as string
      order += id
      kit.finish(id)
      for (const entry of kit.log.slice(-1)) loaded.apply(entry)
      assert.deepEqual([await textOf(loaded), loaded.sizeBytes], [await textOf(kit.store), kit.store.sizeBytes])
    }
    assert.equal(order, 'abcAdBeC')
  })
}

for (const level of ['full', 'short', 'tight', 'beyond'] as const) {
  test(`a store that is ${level} takes a hold, and still starts new jobs`, () => {
    const store = new SmallStore(1)
    const { kit } = store
    store.add('a b c')
    store.becomes(level)
    hold(kit, 'a')
    assert.deepEqual([jobsOf(kit).held.size, kit.job('a').runs.held?.step], [1, level === 'full' ? 'ship' : undefined])
    kit.pass(pauseMs)
    kit.finish('b')
    assert.deepEqual(store.running, ['c'])
  })
}

test('a lead that is held lets the next family lead, and one that is given back stays', () => {
  const store = new SmallStore(2)
  store.add('a b')
  store.becomes('tight')
  assert.deepEqual([store.save('a'), store.save('b')], [true, false])
  hold(store.kit, 'a', tooOld)
  assert.equal(store.save('b'), false)
  store.kit.pass(pauseMs)
  hold(store.kit, 'a')
  assert.equal(store.save('b'), true)
})

test('a queue knows the oldest version that is open or failed, also after a snapshot', async () => {
  const kit = working(9)
  kit.add('plain', { meta: [['progress', '1']] })
  kit.transact([{ op: 'send', queue: 'q', id: 'plain', name: 'm', json: '1' }])
  assert.equal(jobsOf(kit).versions.oldest, undefined)
  kit.add('ten', pin(10))
  kit.finish(kit.add('two', pin(2)), 'failed', { retryInMs: null })
  const beginnings = [
    { meta: [['step:a', '{}']] },
    { waits: [{ kind: 'sleep', name: 'nap', durationMs: hourMs }] },
    pin('3'),
  ] as const
  for (const beginning of beginnings) {
    assert.equal(jobsOf(kit).versions.oldest, 2)
    const id = kit.add()
    kit.finish(id, 'snoozed', beginning)
    const store = await storeFrom(await textOf(kit.store), kit.index)
    assert.deepEqual([jobsOf(kit).versions.oldest, jobsOf({ store }).versions.oldest], [1, 1])
    kit.transact([{ op: 'cancel-job', queue: 'q', id }])
  }
  kit.transact([{ op: 'delete-job', queue: 'q', id: 'two' }])
  assert.equal(jobsOf(kit).versions.oldest, 10)
  kit.finish('ten')
  assert.equal(jobsOf(kit).versions.oldest, undefined)
})
