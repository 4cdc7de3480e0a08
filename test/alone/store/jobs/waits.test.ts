// The store ends the waits of a workflow, once and in the order of their times, and loses no message.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { maxWaits } from '../../../../src/common/workflow.ts'
import { maxJsonDepth } from '../../../../src/server/json/json.ts'
import type { AskedWait, UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import { outcomeOfChild } from '../../../../src/server/store/jobs/fixed-outcomes.ts'
import { DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const sleep = (name: string, durationMs: number): AskedWait => ({ kind: 'sleep', name, durationMs })
const message = (name: string, durationMs: number): AskedWait => ({ kind: 'message', name, durationMs })
const children = (name: string): AskedWait => ({ kind: 'children', name })

/** The job `w` runs. */
function running(): DrivenStore {
  const kit = newest('s')
  kit.work('s', 10)
  kit.add('w', { group: 'g' })
  return kit
}

function suspend(kit: DrivenStore, ...waits: readonly AskedWait[]) {
  return kit.finish('w', 'snoozed', { waits, nextOutcome: 5 })
}

function send(kit: DrivenStore, name: string, json = '1', id = 'w') {
  const result = kit.transact([{ op: 'send', queue: 'q', id, name, json }])
  return 'code' in result ? result.code : Object(result[0]).status
}

function update(kit: DrivenStore, change: Partial<UpdateJob>, id = 'w') {
  return kit.transact([{ op: 'update-job', queue: 'q', id, ...change }])
}

function records(kit: DrivenStore) {
  const entries = [...(kit.job('w').details.meta?.entries ?? [])]
  return Object.fromEntries(entries.map(([name, json]) => [name, JSON.parse(json)]))
}

function addChild(kit: DrivenStore, step: string, position = 0): string {
  return kit.add(undefined, { parent: { queue: 'q', id: 'w', token: kit.job('w').runs.token, step, position } })
}

function outcomesOf({ queues }: Pick<DrivenStore['store'], 'queues'>) {
  const family = queues.get('q')?.jobs.get('w')?.details.family ?? 0
  return [...queues.families.linksFrom({ family, step: '', position: 0 })].map((link) => {
    const { state, error, result } = outcomeOfChild(link, queues.childOf(link))
    return `${state} ${error ?? result}`
  })
}

test('a job wakes for its earliest wait, and the others keep their times', () => {
  const kit = running()
  const startMs = kit.timestampMs
  suspend(kit, sleep('long', 14 * hourMs), sleep('short', hourMs))
  assert.deepEqual([kit.job('w').state, kit.job('w').atMs, kit.isDue], ['delayed', startMs + hourMs, false])
  kit.finish(kit.add('next', { group: 'g' }))
  kit.pass(hourMs)
  const until = new Date(startMs + hourMs).toISOString()
  assert.deepEqual(records(kit), { 'step:short': { n: 5, ms: [startMs, startMs + hourMs], until } })
  suspend(kit, sleep('long', 14 * hourMs))
  assert.deepEqual([kit.job('w').atMs, kit.job('w').runs.attempts], [startMs + 14 * hourMs, 0])
})

test('waits that are over when a worker returns end in the order of their times', () => {
  const kit = running()
  suspend(kit, message('paid', 9 * hourMs), sleep('late', 3 * hourMs), sleep('early', hourMs))
  kit.work('s', 0)
  kit.pass(2 * hourMs)
  assert.equal(send(kit, 'paid'), 'accepted')
  kit.pass(24 * hourMs)
  kit.work('s', 1)
  const { 'step:early': early, 'wait!paid': paid, 'step:late': late } = records(kit)
  assert.deepEqual([early.n, paid.n, paid.received, late.n], [5, 6, true, 7])
})

test('a start after a crash ends no wait, because the lost attempt may have used its number', () => {
  const kit = running()
  suspend(kit, sleep('a', 1000), sleep('b', 2000))
  kit.pass(1000)
  kit.pass(1000)
  kit.finish('w', 'lost')
  assert.deepEqual([kit.job('w').state, Object.keys(records(kit))], ['running', ['step:a']])
})

for (const [when, prepare] of Object.entries({
  'before the start': (kit: DrivenStore) => kit.finish('w', 'released'),
  'while it runs': () => {},
  'while it waits for something else': (kit: DrivenStore) => suspend(kit, sleep('other', 1000)),
  'while it is failed': (kit: DrivenStore) => kit.finish('w', 'failed', { retryInMs: null }),
})) {
  test(`a message is kept ${when}, survives new data, and ends its wait at once`, () => {
    const kit = running()
    kit.work('s', 0)
    prepare(kit)
    const { state, atMs } = kit.job('w')
    assert.deepEqual([send(kit, 'paid', '"first"'), send(kit, 'paid', '"second"')], ['accepted', 'duplicate'])
    assert.deepEqual([kit.job('w').state, kit.job('w').atMs], [state, atMs])
    if (state !== 'running') update(kit, { json: '2', clearsSteps: true, retry: state === 'failed' || undefined })
    kit.work('s', 1)
    suspend(kit, message('paid', hourMs))
    assert.equal(kit.job('w').state, 'running')
    assert.deepEqual([records(kit)['wait!paid'].received, records(kit)['sent!paid'].value], [true, 'first'])
  })
}

test('a message survives an add with replace', () => {
  const kit = newest()
  kit.add('w', { unique: 'k' })
  send(kit, 'paid')
  kit.add(undefined, { unique: 'k', replace: true, meta: [['note', '1']] })
  assert.equal(send(kit, 'paid'), 'duplicate')
})

test('a message at or after the deadline is late, even if no worker has run since', () => {
  const kit = running()
  suspend(kit, message('a', 1000), message('b', 1001))
  kit.work('s', 0)
  kit.timestampMs += 1000
  assert.deepEqual([send(kit, 'a'), send(kit, 'b')], ['late', 'accepted'])
  kit.work('s', 1)
  assert.deepEqual([records(kit)['wait!a'].received, records(kit)['wait!b'].received], [false, true])
  assert.equal(send(kit, 'a'), 'late')
})

test('a message to an ended job is late, and one to an unknown job is refused', () => {
  const kit = running()
  kit.finish('w')
  assert.deepEqual([send(kit, 'paid'), send(kit, 'paid', '1', 'other')], ['late', 'job-not-found'])
})

test('the repeat of a message is never late, also when only the id of its job is kept', () => {
  const kit = running()
  assert.equal(send(kit, 'paid'), 'accepted')
  kit.finish('w')
  assert.equal(send(kit, 'paid'), 'duplicate')
  kit.pass(2 * hourMs)
  assert.deepEqual([kit.ids('done'), send(kit, 'paid')], [[], 'job-not-found'])
})

test('one transaction can add a job and send it a message', () => {
  const kit = newest()
  const to = { queue: 'q', id: 'w', json: '1' }
  assert.deepEqual(
    Object(
      kit.transact([
        { op: 'add', ...to },
        { op: 'send', ...to, name: 'go' },
      ]),
    )[1].status,
    'accepted',
  )
})

test('a message may use the reserve of a full store, and no more', () => {
  const kit = running()
  kit.add('other', { json: `"${'x'.repeat(8000)}"` })
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes })
  assert.deepEqual([send(kit, 'a', `"${'x'.repeat(4000)}"`), send(kit, 'b')], ['accepted', 'store-full'])
})

test('a due time moves only the earliest wait', () => {
  const kit = running()
  suspend(kit, message('paid', 3 * hourMs), sleep('remind', hourMs))
  update(kit, { delayMs: 5 * hourMs })
  assert.equal(kit.job('w').atMs, kit.timestampMs + 3 * hourMs)
  update(kit, { delayMs: 0 })
  assert.deepEqual([Object.keys(records(kit)), records(kit)['wait!paid'].received], [['wait!paid'], false])
})

test('a message that has won a race still wins after a due time', () => {
  const kit = running()
  suspend(kit, message('paid', 3 * hourMs), sleep('give-up', hourMs))
  kit.work('s', 0)
  send(kit, 'paid')
  kit.pass(2 * hourMs)
  update(kit, { delayMs: 0 })
  kit.work('s', 1)
  assert.deepEqual([records(kit)['wait!paid'].n, records(kit)['step:give-up'].n], [5, 6])
})

test('a due time puts off a job whose wait has timed out, and does not open the wait again', () => {
  const kit = running()
  suspend(kit, message('paid', hourMs))
  kit.work('s', 0)
  kit.pass(hourMs)
  update(kit, { delayMs: hourMs })
  assert.deepEqual([send(kit, 'paid'), kit.job('w').atMs], ['late', kit.timestampMs + hourMs])
  kit.work('s', 1)
  kit.pass(hourMs)
  assert.equal(records(kit)['wait!paid'].received, false)
})

test('a job that is put off after its wait was over leaves its group again', () => {
  const kit = running()
  suspend(kit, message('paid', hourMs))
  kit.work('s', 0)
  kit.pass(hourMs)
  kit.add('next', { group: 'g' })
  update(kit, { delayMs: hourMs })
  kit.work('s', 10)
  assert.deepEqual([kit.job('w').state, kit.job('next').state], ['delayed', 'running'])
})

test('a due time of now ends no wait of a parent that its children have woken', () => {
  const kit = running()
  const child = addChild(kit, 'encode')
  suspend(kit, children('encode'), message('paid', hourMs))
  kit.work('s', 0)
  kit.finish(child)
  update(kit, { delayMs: 0 })
  assert.deepEqual([kit.job('w').state, send(kit, 'paid')], ['waiting', 'accepted'])
})

test('a due time holds for a parent whose children have ended', () => {
  const kit = running()
  const child = addChild(kit, 'encode')
  suspend(kit, children('encode'))
  kit.work('s', 0)
  kit.finish(child)
  update(kit, { delayMs: hourMs })
  assert.deepEqual([kit.job('w').state, kit.job('w').atMs], ['delayed', kit.timestampMs + hourMs])
})

test('new data also ends the waits of a job that a signal blocks', () => {
  const kit = running()
  suspend(kit, message('paid', hourMs))
  update(kit, { meta: [['awaits:approval', 'true']] })
  update(kit, { json: '2' })
  assert.equal(kit.job('w').state, 'blocked')
  update(kit, { meta: [['awaits:approval', null]] })
  assert.equal(kit.job('w').state, 'running')
})

test('new data ends the waits and deletes the records, unless the update keeps the steps', () => {
  const kit = running()
  const names = ['step:a', 'step!b', 'step#c', 'wait!d', 'kids#e', 'kids!e', 'own']
  const meta = names.map((name) => [name, '{}'] as const)
  kit.finish('w', 'snoozed', { waits: [message('paid', hourMs)], meta })
  update(kit, { json: '2', keepsSteps: true })
  assert.deepEqual([kit.job('w').state, kit.job('w').json, Object.keys(records(kit))], ['delayed', '2', names])
  update(kit, { json: '3', clearsSteps: true })
  assert.deepEqual([kit.job('w').state, kit.job('w').details.waits, records(kit)], ['running', undefined, { own: {} }])
})

test('a retry runs the failed step again, resets all tries, and keeps the failures that were caught', () => {
  const kit = running()
  const meta = ['step!card', 'step!ship', 'step#mail'].map((name) => [name, '{}'] as const)
  kit.finish('w', 'failed', { error: 'no', failedStep: 'ship', meta })
  assert.equal(kit.job('w').state, 'failed')
  kit.run({ op: 'retry-job', queue: 'q', id: 'w' })
  assert.deepEqual([kit.job('w').state, Object.keys(records(kit))], ['running', ['step!card']])
})

test('a signal that is set on a running job blocks it at its next wait, and a message does not end that', () => {
  const kit = running()
  update(kit, { meta: [['awaits:approval', 'true']] })
  suspend(kit, message('paid', hourMs))
  send(kit, 'paid')
  assert.equal(kit.job('w').state, 'blocked')
  update(kit, { meta: [['awaits:approval', null]] })
  assert.deepEqual([kit.job('w').state, records(kit)['wait!paid']?.received], ['running', true])
})

test('the children of one step wake their parent, beside a sleep and beside other children', () => {
  const kit = running()
  const [quick] = [addChild(kit, 'quick'), addChild(kit, 'slow')]
  suspend(kit, children('quick'), children('slow'), sleep('long', hourMs))
  assert.equal(kit.job('w').state, 'delayed')
  kit.finish(quick)
  assert.deepEqual([kit.job('w').state, Object.keys(records(kit))], ['running', ['kids!quick']])
})

test('the outcomes of children are fixed once the parent has started, and a retry of the parent frees the failed ones', async () => {
  const kit = running()
  const [done, failed] = [addChild(kit, 'all', 0), addChild(kit, 'all', 1)]
  suspend(kit, children('all'))
  kit.finish(done, 'done', { json: '"result"' })
  kit.finish(failed, 'failed', { error: 'down', retryInMs: null })
  kit.transact([{ op: 'delete-job', queue: 'q', id: done }])
  kit.run({ op: 'retry-job', queue: 'q', id: failed })
  kit.finish(failed, 'done', { json: '"second"' })
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  assert.deepEqual(outcomesOf(kit.store), ['done "result"', 'failed down'])
  assert.deepEqual([outcomesOf(loaded), loaded.sizeBytes], [outcomesOf(kit.store), kit.store.sizeBytes])
  kit.finish('w', 'failed', { error: 'children', failedStep: 'all' })
  kit.run({ op: 'retry-job', queue: 'q', id: 'w' })
  assert.deepEqual([outcomesOf(kit.store), records(kit)], [['done "result"', 'done "second"'], {}])
  kit.finish('w')
  kit.run({ op: 'delete-queue', queue: 'q' })
  kit.pass(1000)
  assert.equal(kit.store.sizeBytes, 0)
})

test('a message wakes a retried parent whose failed children run again', () => {
  const kit = running()
  const child = addChild(kit, 'all')
  const waits = [children('all'), message('stop', hourMs)]
  suspend(kit, ...waits)
  kit.finish(child, 'failed', { retryInMs: null })
  kit.finish('w', 'failed', { error: 'children', failedStep: 'all' })
  kit.run({ op: 'retry-job', queue: 'q', id: 'w' })
  assert.deepEqual([kit.job('w').state, kit.job(child).state], ['running', 'running'])
  suspend(kit, ...waits)
  send(kit, 'stop')
  assert.deepEqual([kit.job('w').state, Object.keys(records(kit))], ['running', ['sent!stop', 'wait!stop']])
})

test('a child that is retried before its parent starts is waited for again', () => {
  const kit = running()
  const child = addChild(kit, 'all')
  suspend(kit, children('all'))
  kit.work('s', 0)
  kit.finish(child, 'failed', { retryInMs: null })
  kit.run({ op: 'retry-job', queue: 'q', id: child })
  kit.work('s', 10)
  assert.deepEqual([records(kit), kit.job('w').details.waits?.open.length], [{}, 1])
})

test('the start of a job never takes more room for its records than its waits did', () => {
  const kit = running()
  kit.finish('w', 'snoozed', { waits: [sleep('größe', 1), message('b', 1), children('c')], nextOutcome: 1e9 })
  kit.work('s', 0)
  suspend(kit, sleep('größe', 1), message('b', 1))
  kit.pass(1)
  const before = kit.store.sizeBytes
  kit.work('s', 1)
  assert.equal(Object.keys(records(kit)).length, 3)
  assert.ok(kit.store.sizeBytes - before <= 128, 'only a running job counts for more')
})

test('a job cannot have more open waits than the limit', () => {
  const kit = running()
  suspend(kit, ...Array.from({ length: maxWaits }, (_, at) => sleep(`a${at}`, at === 0 ? 0 : hourMs)))
  assert.deepEqual(suspend(kit, sleep('b', 1), sleep('c', 1)), { code: 'meta-too-large', at: 0 })
})

test('a snapshot keeps the waits, and a message that nests as deep as a value may', async () => {
  const kit = running()
  send(kit, 'deep', `${'['.repeat(maxJsonDepth)}${']'.repeat(maxJsonDepth)}`)
  suspend(kit, message('paid', hourMs), { kind: 'backoff', name: 'ship', durationMs: 1000 })
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  assert.deepEqual(loaded.queues.get('q')?.jobs.get('w')?.details, kit.job('w').details)
})

test('below cluster version 10, the store ignores waits and takes a message for an invalid command', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.workflows - 1 })
  kit.work('s', 1)
  kit.add('w')
  suspend(kit, sleep('a', hourMs))
  assert.deepEqual([kit.job('w').state, kit.job('w').details.waits], ['running', undefined])
  const list = [{ changes: [{ op: 'send', queue: 'q', id: 'w', name: 'a', json: '1' }] }] as const
  assert.equal(kit.run({ op: 'transactions', list })?.ok, false)
})
