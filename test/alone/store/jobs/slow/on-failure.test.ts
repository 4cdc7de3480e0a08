// `onFailure`: each job that fails for good adds one job that describes it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { newestVersion, since } from '../../../../../src/common/cluster-version.ts'
import { maxJsonDepth } from '../../../../../src/server/json/json.ts'
import { limits } from '../../../../../src/server/store/commands/limits.ts'
import type { Job } from '../../../../../src/server/store/jobs/job.ts'
import { DrivenStore, hourMs } from '../../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../../tools/store/store-kit.ts'

const forGood = { error: 'no', retryInMs: null }

/** The queue `q` has a worker, gives each job one attempt, and reports to the queue `dead`. */
function reporting(version: number = newestVersion): DrivenStore {
  const kit = new DrivenStore('s')
  kit.run({ op: 'version', version })
  kit.configure({ attempts: 1, onFailure: { queue: 'dead', name: 'report' } })
  kit.work('s', 5)
  return kit
}

function jobsOf(kit: DrivenStore, queue = 'dead'): readonly Job[] {
  return kit.store.queues.get(queue)?.jobs.byState.waiting.all() ?? []
}

function reportsOf(kit: DrivenStore, queue?: string): readonly Record<string, unknown>[] {
  return jobsOf(kit, queue).map(({ json }) => JSON.parse(json))
}

const ways: Readonly<Record<string, readonly [fail: (kit: DrivenStore) => unknown, expected: object]>> = {
  'an error': [(kit) => kit.finish('a', 'failed', { error: 'no' }), { error: 'no' }],
  'an error in a step': [
    (kit) => kit.finish('a', 'failed', { error: 'no', step: 'ship' }),
    { error: 'no', step: 'ship' },
  ],
  'a lost worker': [(kit) => kit.end('s'), { error: 'The worker died, or lost its connection to the cluster' }],
  'a timeout': [(kit) => kit.pass(hourMs), { error: 'The attempt took longer than maxRun' }],
  'its children': [
    (kit) => {
      const parent = { queue: 'q', id: 'a', token: kit.job('a').runs.token, step: 'parts', position: 0 }
      kit.add(undefined, { queue: 'r', parent })
      kit.finish('a', 'failed', { error: 'no', failedStep: 'parts' })
    },
    { error: 'no', step: 'parts' },
  ],
}

for (const [way, [fail, expected]] of Object.entries(ways)) {
  test(`a job that fails by ${way} adds one job in the same entry`, () => {
    const kit = reporting()
    kit.add('a', { name: 'mail', json: '{"n": 12345678901234567890}' })
    fail(kit)
    const head = JSON.stringify({ queue: 'q', id: 'a', name: 'mail', ...expected }).slice(0, -1)
    assert.deepEqual(
      jobsOf(kit).map(({ json, details }) => [details.name, json]),
      [['report', `${head},"data":{"n": 12345678901234567890}}`]],
    )
  })
}

test('only a failure for good adds a job, and each one after a retry adds another', () => {
  const kit = reporting()
  kit.add('a', { settings: { attempts: 5, onFailure: { queue: 'own' } } })
  kit.finish('a', 'failed', { retryInMs: 0 })
  kit.add('cancelled')
  kit.run({ op: 'remove-job', queue: 'q', id: 'cancelled' })
  assert.deepEqual(jobsOf(kit, 'own'), [])
  kit.finish('a', 'failed', forGood)
  kit.run({ op: 'retry-job', queue: 'q', id: 'a' })
  kit.finish('a', 'failed', forGood)
  const report = { queue: 'q', id: 'a', name: null, error: 'no', data: 'data' }
  assert.deepEqual([reportsOf(kit, 'own'), reportsOf(kit)], [[report, report], []])
})

test('the added job adds no other when it fails, even in a queue with `onFailure`', () => {
  const kit = reporting()
  kit.configure({ onFailure: { queue: 'q' } })
  kit.finish(kit.add(), 'failed', forGood)
  kit.finish(kit.ids('running')[0] as string, 'failed', forGood)
  assert.deepEqual([kit.ids('failed').length, kit.store.queues.get('q')?.jobs.size], [2, 2])
})

test('no limit refuses the added job, and a full store leaves out the data and most of the error', async () => {
  const kit = reporting()
  for (let count = 1; count < limits.queues; count++)
    kit.run({ op: 'work', queue: `q${count}`, session: 's', slots: 1 })
  for (const id of ['a', 'b']) kit.add(id)
  kit.finish('a', 'failed', forGood)
  kit.run({ op: 'configure', queue: 'dead', settings: { maxWaiting: 1, maxBytes: 1 } })
  kit.run({ op: 'limit-bytes', maxBytes: kit.store.sizeBytes - 1 })
  kit.finish('b', 'failed', { error: `${'x'.repeat(199)}😀 and more` })
  assert.deepEqual(reportsOf(kit), [
    { queue: 'q', id: 'a', name: null, error: 'no', data: 'data' },
    { queue: 'q', id: 'b', name: null, error: `${'x'.repeat(199)}...` },
  ])
  assert.equal(await textOf(await storeFrom(await textOf(kit.store), kit.index)), await textOf(kit.store))
})

for (const version of [since.deepFailureData - 1, newestVersion]) {
  test(`a snapshot of version ${version} stays readable, whatever the failed job holds`, async () => {
    const kit = reporting(version)
    for (const depth of [maxJsonDepth - 1, maxJsonDepth]) {
      const id = kit.add(`\ud800\n${depth}`, { json: '['.repeat(depth) + ']'.repeat(depth) })
      kit.finish(id, 'failed', { error: '"\r\n\udc00' })
    }
    assert.deepEqual(
      reportsOf(kit).map((report) => [report.error, 'data' in report]),
      [
        ['"\r\n\udc00', true],
        ['"\r\n\udc00', version >= since.deepFailureData],
      ],
    )
    assert.equal(await textOf(await storeFrom(await textOf(kit.store), kit.index)), await textOf(kit.store))
  })
}

test('a job that is gone with its queue adds nothing when its worker is lost', () => {
  const kit = reporting()
  const add = { op: 'add', queue: 'q', json: '1', settings: { attempts: 1, onFailure: { queue: 'dead' } } } as const
  kit.work('s', 2 * limits.itemsPerEntry)
  for (let round = 0; round < 2; round++)
    kit.run({ op: 'transactions', list: Array.from({ length: limits.itemsPerEntry }, () => ({ changes: [add] })) })
  kit.run({ op: 'delete-queue', queue: 'q' })
  assert.notEqual(kit.ids('running').length, 0)
  kit.end('s')
  assert.deepEqual(jobsOf(kit), [])
})

test('a job remembers its added job through a retry, a failure without `onFailure`, and a snapshot', async () => {
  const kit = reporting()
  kit.add('a')
  kit.finish('a', 'failed', forGood)
  kit.configure({ onFailure: null })
  kit.run({ op: 'retry-jobs', queue: 'q', count: 1 })
  kit.add('b')
  for (const id of ['a', 'b']) kit.finish(id, 'failed', forGood)
  const loaded = await storeFrom(await textOf(kit.store), kit.index)
  const failed = loaded.queues.get('q')?.jobs.byState.failed.all() ?? []
  assert.deepEqual(
    failed.map(({ details }) => details.hasFailureJob),
    [true, false],
  )
})
