// New data deletes the saved steps of a job only if the update asks for that.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import type { UpdateJob } from '../../../../src/server/store/commands/job-changes.ts'
import { DrivenStore, hourMs, newest, set } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const a = { queue: 'q', id: 'a' }
const charged = [['step:charge', '{"n":0}']] as const
const refusal = { code: 'job-has-steps', at: 0 }
const accepted = [{ id: 'a' }]

/** The job `a` runs, and no further job starts. */
function running(kit = newest('s')): DrivenStore {
  kit.work('s', 1)
  kit.add('a', { unique: 'key', json: '1' })
  kit.work('s', 0)
  return kit
}

function edit(kit: DrivenStore, fields: Partial<UpdateJob> = {}) {
  return kit.transact([{ op: 'update-job', ...a, json: '2', ...fields }])
}

function hasCharged(kit: DrivenStore): boolean {
  return kit.job('a').details.meta?.entries.has('step:charge') === true
}

const ends = {
  waiting: ['released', {}],
  delayed: ['snoozed', { retryInMs: hourMs }],
  blocked: ['blocked', { meta: [...charged, ['awaits:approval', 'true']] }],
  failed: ['failed', { retryInMs: null }],
} as const

for (const [state, [outcome, fields]] of Object.entries(ends)) {
  function withStep(): DrivenStore {
    const kit = running()
    kit.finish('a', outcome, { meta: charged, ...fields })
    assert.equal(kit.job('a').state, state)
    return kit
  }

  test(`a ${state} job with a saved step takes new data only with a choice`, () => {
    const kit = withStep()
    const before = kit.job('a')
    assert.deepEqual(edit(kit), refusal)
    if (state === 'failed') assert.deepEqual(edit(kit, { retry: true }), refusal)
    assert.deepEqual(kit.transact([set('k'), { op: 'update-job', ...a, json: '2' }]), { ...refusal, at: 1 })
    assert.equal(kit.job('a'), before)
    assert.deepEqual([edit(kit, { keepsSteps: true }), hasCharged(kit)], [accepted, true])
    assert.deepEqual([edit(kit, { clearsSteps: true }), hasCharged(kit)], [accepted, false])
    assert.deepEqual(edit(kit), accepted)
  })

  test(`an add with replace leaves a ${state} job with a saved step as it is`, async () => {
    const kit = withStep()
    const loaded = await storeFrom(await textOf(kit.store))
    assert.equal(loaded.queues.get('q')?.jobs.uniqueKeys.unstartedOf('key'), undefined)
    assert.notEqual(kit.add(undefined, { unique: 'key', replace: true, json: '2', meta: [['note', '1']] }), 'a')
    assert.deepEqual([kit.job('a').json, hasCharged(kit)], ['1', true])
  })
}

test('a done job with a saved step takes new data only to start over', () => {
  const kit = running()
  kit.finish('a', 'done', { meta: charged })
  assert.deepEqual(edit(kit, { retry: true }), refusal)
  assert.deepEqual([edit(kit, { retry: true, clearsSteps: true }), hasCharged(kit)], [accepted, false])
})

test('a job with children needs the choice, even without a record of their step', () => {
  const kit = running()
  const parent = { ...a, token: kit.job('a').runs.token, step: 'parts', position: 0 }
  kit.add(undefined, { queue: 'parts', parent })
  kit.finish('a', 'blocked')
  assert.deepEqual(edit(kit), refusal)
})

// The BullMQ backend blocks a job in this way.
test('a job that has waited for children, and has none, needs no choice', () => {
  const kit = running()
  kit.finish('a', 'blocked', { meta: [['progress', '50']] })
  assert.deepEqual(edit(kit), accepted)
})

test('a handler gives its own job new data without a choice', () => {
  const kit = running()
  kit.transact([{ op: 'update-job', ...a, meta: charged }])
  const own = [{ op: 'job', ...a, token: kit.job('a').runs.token }] as const
  assert.deepEqual([kit.transact([{ op: 'update-job', ...a, json: '2' }], own), hasCharged(kit)], [accepted, false])
})

test('an earlier cluster version starts the job over without a choice, as its log has it', () => {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version: since.chosenRestart - 1 })
  running(kit).finish('a', 'released', { meta: charged })
  assert.deepEqual([edit(kit), hasCharged(kit)], [accepted, false])
})
