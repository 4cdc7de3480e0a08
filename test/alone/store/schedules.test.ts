// The store knows how far the log has dealt with the due times of each schedule.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { dueKey } from '../../../src/server/store/schedules.ts'
import { DrivenStore, hourMs, newest } from '../../tools/store/driven-store.ts'

const schedule = {
  op: 'schedule',
  name: 'n',
  timing: { kind: 'every', everyMs: 1000 },
  missed: 'skip',
  job: { queue: 'q', group: 'g', priority: 3 },
  json: '[1]',
} as const
const due = { op: 'due', name: 'n', dueMs: 1_001_000, throughMs: 1_001_000 } as const
const id = 'n@1001000'

test('a due time adds its job once, even after that job was deleted', () => {
  const kit = new DrivenStore()
  kit.run(schedule)
  kit.run(due)
  const { group, priority, json } = kit.job(id)
  assert.deepEqual([group, priority, json], ['g', 3, '[1]'])
  for (const state of ['waiting', 'cancelled'] as const) kit.run({ op: 'remove-jobs', queue: 'q', state, count: 1 })
  kit.run(due)
  assert.deepEqual(kit.store.queues.all(), [])
})

test('a skipped due time adds no job, and neither does that of a deleted schedule', () => {
  for (const before of [{ ...due, dueMs: null }, { op: 'unschedule', name: 'n' } as const]) {
    const kit = new DrivenStore()
    for (const command of [schedule, before, due]) kit.run(command)
    assert.deepEqual(kit.store.queues.all(), [])
  }
})

test('the results of a schedule stay no longer than others, so a short interval does not fill the store', () => {
  const kit = new DrivenStore('w')
  kit.work('w', 1)
  kit.run(schedule)
  kit.run(due)
  kit.finish(id)
  kit.pass(2 * hourMs)
  assert.deepEqual(kit.ids('done'), [])
})

test('setting a schedule again keeps its due times, unless its timing differs', () => {
  const kit = new DrivenStore()
  const state = () => kit.store.schedules.all().flatMap(({ startMs, throughMs, json }) => [startMs, throughMs, json])
  kit.run(schedule)
  kit.run(due)
  kit.pass(5500)
  kit.run({ ...schedule, json: '2' })
  assert.deepEqual(state(), [1_000_000, 1_001_000, '2'])
  kit.run({ ...schedule, timing: { kind: 'every', everyMs: 2000 } })
  assert.deepEqual(state(), [1_005_500, 1_005_500, '[1]'])
})

test("only the leader's own command advances a schedule, whatever key a client chooses", () => {
  const kit = new DrivenStore()
  kit.run({ ...schedule, job: null })
  kit.apply({ origin: 7, key: dueKey(due) })
  assert.equal(kit.store.schedules.get('n')?.lastMs, null)
  kit.apply({ origin: 0, key: dueKey(due) })
  assert.equal(kit.store.schedules.get('n')?.lastMs, due.dueMs)
})

test('a time that has run does not run again after the schedule was moved and set back', () => {
  const kit = newest()
  const setTo = (atMs: number) => kit.run({ ...schedule, timing: { kind: 'at', atMs } })
  setTo(due.dueMs)
  kit.run(due)
  for (const state of ['waiting', 'cancelled'] as const) kit.run({ op: 'remove-jobs', queue: 'q', state, count: 1 })
  setTo(due.dueMs + hourMs)
  setTo(due.dueMs)
  kit.run(due)
  assert.deepEqual(kit.ids('waiting'), [])
})

const pause = { op: 'pause-schedule', name: 'n' } as const

for (const [order, commands] of [
  ['before', [pause, { op: 'pause-all' }]],
  ['after', [{ op: 'pause-all' }, pause]],
] as const) {
  test(`an operator's pause ${order} that of a restore outlasts resuming all, and a new timing`, () => {
    const kit = newest()
    const { schedules } = kit.store
    for (const command of [schedule, { ...schedule, name: 'other' }, ...commands]) kit.run(command)
    kit.run({ ...schedule, timing: { kind: 'every', everyMs: 2000 } })
    assert.equal(schedules.pausedByRestoreCount, 1)
    assert.deepEqual(kit.run({ op: 'resume', schedule: null }), { ok: true, count: 1 })
    assert.deepEqual([schedules.get('n')?.isPaused, schedules.get('other')?.isPaused], [true, undefined])
    assert.deepEqual(kit.run({ op: 'resume', schedule: 'n' }), { ok: true, count: 1 })
    assert.equal(schedules.get('n')?.isPaused, undefined)
  })
}

test('a pause ends with the deletion of its schedule', () => {
  const kit = newest()
  for (const command of [schedule, pause, { op: 'unschedule', name: 'n' } as const, schedule]) kit.run(command)
  assert.equal(kit.store.schedules.get('n')?.isPaused, undefined)
})

test('a pause changes nothing while a member may not know it', () => {
  const kit = new DrivenStore()
  for (const command of [{ op: 'version', version: since.pausedSchedules - 1 } as const, schedule, pause])
    kit.run(command)
  assert.equal(kit.store.schedules.get('n')?.isPaused, undefined)
})
