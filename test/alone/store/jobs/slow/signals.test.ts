// Jobs that wait for named signals, large metas, and the retry of a done job.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MetaPatch, UpdateJob } from '../../../../../src/server/store/commands/job-changes.ts'
import { limits } from '../../../../../src/server/store/commands/limits.ts'
import { type Meta, patched } from '../../../../../src/server/store/jobs/meta.ts'
import { differ } from '../../../../../src/server/store/jobs/meta-entries.ts'
import { type DrivenStore, newest } from '../../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../../tools/store/store-kit.ts'

const awaits = (...names: readonly string[]): MetaPatch => names.map((name) => [`awaits:${name}`, 'true'])
const sends = (...names: readonly string[]): MetaPatch => names.map((name) => [`awaits:${name}`, null])

/** Returns the state of the job afterwards, or the code of the refusal. */
function update(kit: DrivenStore, id: string, fields: Partial<UpdateJob>): string {
  const result = kit.transact([{ op: 'update-job', queue: 'q', id, ...fields }])
  return 'code' in result ? result.code : kit.job(id).state
}

function working(slots = 9): DrivenStore {
  const kit = newest('s')
  kit.work('s', slots)
  return kit
}

test('a job starts after its last signal, and its delay counts from then', () => {
  const kit = working()
  kit.add('a', { meta: awaits('x', 'y'), delayMs: 500 })
  kit.pass(1000)
  assert.equal(update(kit, 'a', { meta: sends('x', 'x', 'other') }), 'blocked')
  assert.equal(update(kit, 'a', { json: '2', priority: 1 }), 'blocked')
  assert.equal(update(kit, 'a', { meta: sends('y') }), 'delayed')
  assert.equal(kit.job('a').atMs, kit.timestampMs + 500)
  kit.pass(500)
  assert.deepEqual([kit.job('a').state, kit.job('a').json], ['running', '2'])
})

test('a new signal blocks a waiting or delayed job, which keeps its due time, and leaves a running one alone', () => {
  const kit = working(1)
  for (const id of ['running', 'waiting']) kit.add(id)
  const { atMs } = kit.job(kit.add('delayed', { delayMs: 500 }))
  const ids = ['running', 'waiting', 'delayed']
  assert.deepEqual(
    ids.map((id) => update(kit, id, { meta: awaits('x') })),
    ['running', 'blocked', 'blocked'],
  )
  kit.pass(100)
  assert.deepEqual(
    ids.map((id) => update(kit, id, { meta: sends('x') })),
    ids,
  )
  assert.equal(kit.job('delayed').atMs, atMs)
})

test('an unblocked job keeps its entries, and only a new one blocks it again', () => {
  const kit = newest()
  kit.add('a', { meta: awaits('x'), delayMs: 500 })
  assert.equal(update(kit, 'a', { unblock: true, delayMs: 0 }), 'waiting')
  assert.equal(update(kit, 'a', { meta: [['awaits:x', '2']] }), 'waiting')
  assert.equal(update(kit, 'a', { meta: awaits('y'), unblock: true }), 'waiting')
  assert.equal(update(kit, 'a', { meta: awaits('w'), keepsState: true }), 'waiting')
  assert.equal(update(kit, 'a', { meta: awaits('z') }), 'blocked')
  assert.equal(update(kit, 'a', { meta: awaits('v'), keepsState: true }), 'blocked')
  assert.equal(update(kit, 'a', { meta: sends('z') }), 'blocked')
})

test('conditions test one entry, whether any signal is open, and whether the job is missing', () => {
  const kit = newest()
  kit.add('a', { meta: awaits('x') })
  const holding = () =>
    [{ hasMeta: 'awaits:x' }, { awaits: true }, { awaits: false }, { isMissing: true }].map((fields) =>
      Array.isArray(kit.transact([], [{ op: 'job', queue: 'q', id: 'a', ...fields }])),
    )
  assert.deepEqual(holding(), [true, true, false, false])
  update(kit, 'a', { meta: sends('x') })
  assert.deepEqual(holding(), [false, false, true, false])
  kit.transact([{ op: 'delete-job', queue: 'q', id: 'a' }])
  assert.deepEqual(holding(), [false, false, false, true])
})

for (const last of ['child', 'signal']) {
  test(`a parent waits for both its children and its signals, when the ${last} comes last`, async () => {
    const kit = working()
    const { token } = kit.job(kit.add('p')).runs
    const child = kit.add(undefined, { parent: { queue: 'q', id: 'p', token, step: 's', position: 0 } })
    kit.finish('p', 'blocked', { meta: awaits('x') })
    const ends = [() => kit.finish(child), () => update(kit, 'p', { meta: sends('x') })]
    for (const end of last === 'child' ? ends.toReversed() : ends) {
      assert.equal(kit.job('p').state, 'blocked')
      const text = await textOf(kit.store)
      assert.equal(await textOf(await storeFrom(text, kit.index)), text)
      end()
    }
    assert.deepEqual([kit.job('p').state, kit.job('p').runs.attempts], ['running', 1])
  })
}

test('a job that waits for a signal holds back no job of its group, and returns at its end', () => {
  const kit = working()
  kit.add('a', { group: 'g', meta: awaits('x') })
  for (const id of ['b', 'c']) kit.add(id, { group: 'g' })
  update(kit, 'a', { meta: sends('x') })
  for (const id of ['b', 'c', 'a']) {
    assert.deepEqual(kit.ids('running'), [id])
    kit.finish(id)
  }
})

test('a job with a unique key waits for both its signal and the holder of the key', () => {
  const kit = working()
  kit.add('holder', { unique: 'k' })
  kit.add('a', { unique: 'k', meta: awaits('x') })
  assert.equal(update(kit, 'a', { meta: sends('x') }), 'waiting')
  update(kit, 'a', { meta: awaits('y') })
  kit.finish('holder')
  kit.add('b', { unique: 'k', replace: true, json: '2' })
  assert.deepEqual([kit.job('a').state, kit.job('a').json], ['blocked', '2'])
  assert.equal(update(kit, 'a', { meta: sends('y') }), 'running')
})

test('a job can wait for tens of thousands of signals', () => {
  const kit = working()
  const names = Array.from({ length: 30_000 }, (_, at) => `${at}`)
  kit.add('p', { meta: awaits('all') })
  for (let at = 0; at < names.length; at += limits.patchEntries)
    update(kit, 'p', { meta: awaits(...names.slice(at, at + limits.patchEntries)) })
  for (const name of names.slice(0, 1000)) update(kit, 'p', { meta: [...sends(name), [`result:${name}`, name]] })
  for (let at = 1000; at < names.length; at += 1000) update(kit, 'p', { meta: sends(...names.slice(at, at + 1000)) })
  assert.deepEqual([kit.job('p').state, kit.job('p').details.meta?.entries.size], ['blocked', 1001])
  assert.equal(update(kit, 'p', { meta: sends('all') }), 'running')
})

test('a large meta has the entries and the order of a map, and its earlier forms never change', () => {
  const expected = new Map(Array.from({ length: 600 }, (_, at) => [`awaits:${at}`, '0']))
  let meta = patched(null, [...expected]) as Meta
  for (let round = 1; round <= 600; round++) {
    const [before, entries] = [meta, [...expected]]
    // Few names, so that they are deleted and set again while the base is shared.
    const name = `awaits:${(round * 7) % (round < 300 ? 11 : 701)}`
    const json = round % 3 === 0 ? null : `${round % 4}`
    const isChange = (expected.get(name) ?? null) !== json
    if (json === null) expected.delete(name)
    else expected.set(name, json)
    meta = patched(meta, [[name, json]]) as Meta
    assert.deepEqual([[...meta.entries], [...before.entries]], [[...expected], entries])
    const { bytes } = patched(null, [...expected]) as Meta
    assert.deepEqual([meta.entries.size, meta.signals, meta.bytes], [expected.size, expected.size, bytes])
    assert.deepEqual(
      ['', name].map((ignored) => differ(before.entries, meta.entries, ignored)),
      [isChange, false],
    )
  }
})

test('a done job runs again with its kept data or with new data, and without its steps', () => {
  const kit = working()
  kit.configure({ keepData: 1 })
  for (const id of ['a', 'b']) kit.finish(kit.add(id), 'done', { json: '"result"', meta: [['step:one', '1']] })
  assert.equal(update(kit, 'a', { retry: true }), 'job-not-failed')
  assert.equal(update(kit, 'a', { retry: true, json: '"new"', clearsSteps: true }), 'running')
  // The finish pushes the data of b out.
  const finish = { op: 'finish', id: 'a', token: kit.job('a').runs.token, outcome: 'done' } as const
  kit.transact([finish, { op: 'update-job', queue: 'q', id: 'b', retry: true }])
  const { state, json, runs, details } = kit.job('b')
  assert.deepEqual([state, json, runs.attempts, details.meta], ['running', '"data"', 1, null])
  assert.equal(update(kit, 'a', { retry: true, meta: awaits('x') }), 'blocked')
  assert.deepEqual([kit.job('a').json, kit.store.queues.get('q')?.jobs.keptData.size], ['"new"', 0])
})
