// A snooze that gives the job its attempts again, and a failure whose work is done.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import type { Queue } from '../../../../src/server/store/jobs/queue.ts'
import { hasRetryRisk, isChildWorkDone } from '../../../../src/server/store/jobs/retry-risks.ts'
import type { StoreView } from '../../../../src/server/store/store.ts'
import { DrivenStore, hourMs, newest } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

const failure = { error: 'no' }
const refusedResult = { ...failure, retryInMs: null, isWorkDone: true }

/** The job `a` runs its third and last attempt. */
function inLastAttempt(kit = newest('s')): DrivenStore {
  kit.configure({ attempts: 3, minBackoffMs: 10_000 })
  kit.work('s', 1)
  kit.add('a')
  for (const _ of [1, 2]) {
    kit.finish('a', 'failed', failure)
    kit.pass(hourMs)
  }
  return kit
}

function riskyIds({ queues }: StoreView): readonly string[] {
  const queue = queues.get('q') as Queue
  return queue.jobs.byState.failed.all().flatMap((job) => (hasRetryRisk(queues, queue, job) ? job.id : []))
}

for (const leavesGroup of [false, true])
  test(`a snooze ${leavesGroup ? 'outside' : 'in'} its group can reset the attempts and the backoff, and keeps the history`, () => {
    const kit = inLastAttempt()
    const { token } = kit.job('a').runs
    kit.finish('a', 'snoozed', { retryInMs: 0, resetsAttempts: true, leavesGroup })
    const { runs } = kit.job('a')
    assert.deepEqual(
      [runs.attempts, runs.token > token, runs.history.map(({ outcome }) => outcome)],
      [1, true, ['failed', 'failed', 'snoozed']],
    )
    kit.finish('a', 'failed', failure)
    const { state, atMs } = kit.job('a')
    assert.deepEqual([state, Math.floor((atMs - kit.timestampMs) / 10_000)], ['delayed', 1])
  })

test('a repeated finish does not reset the attempts again', () => {
  const kit = inLastAttempt()
  const reset = { retryInMs: 0, resetsAttempts: true, token: kit.job('a').runs.token }
  kit.finish('a', 'snoozed', reset)
  kit.finish('a', 'failed', failure)
  kit.pass(hourMs)
  assert.equal(Object(kit.finish('a', 'snoozed', reset)).code, 'job-finished')
  assert.equal(kit.job('a').runs.attempts, 2)
})

test('a job whose work is done is risky until its retry, also after an update and in a snapshot', async () => {
  const kit = inLastAttempt()
  kit.finish('a', 'failed', refusedResult)
  kit.finish(kit.add('b'), 'failed', { ...failure, retryInMs: null })
  kit.transact([{ op: 'update-job', queue: 'q', id: 'a', json: '2' }])
  assert.deepEqual([riskyIds(kit.store), riskyIds(await storeFrom(await textOf(kit.store)))], [['a'], ['a']])
  kit.run({ op: 'retry-job', queue: 'q', id: 'a' })
  kit.finish('a', 'failed', { ...failure, retryInMs: null })
  assert.deepEqual([kit.ids('failed'), riskyIds(kit.store)], [['b', 'a'], []])
})

for (const isWorkDone of [true, false])
  test(`the ancestors of a failed job are ${isWorkDone ? 'risky if its work is' : 'safe if its work is not'} done`, async () => {
    const kit = newest('s')
    kit.work('s', 1)
    function awaitChildOf(id: string): string {
      const parent = { queue: 'q', id, token: kit.job(id).runs.token, step: 'parts', position: 0 }
      const child = kit.add(undefined, { parent })
      kit.finish(id, 'blocked')
      return child
    }
    const middle = awaitChildOf(kit.add('top'))
    kit.finish(awaitChildOf(middle), 'failed', { ...refusedResult, isWorkDone })
    for (const id of [middle, 'top']) kit.finish(id, 'failed', { ...failure, retryInMs: null, failedStep: 'parts' })
    assert.equal(kit.ids('failed').length, 3)
    for (const store of [kit.store, await storeFrom(await textOf(kit.store))]) {
      assert.equal(riskyIds(store).includes('top'), isWorkDone)
      assert.equal(isChildWorkDone(store.queues, store.queues.get('q')?.jobs.get('top') ?? assert.fail()), isWorkDone)
    }
  })

test('cluster version 14 ignores both fields', async () => {
  const [plain, flagged] = [false, true].map((flag) => {
    const kit = new DrivenStore('s')
    kit.run({ op: 'version', version: Math.min(since.resetAttempts, since.workDone) - 1 })
    inLastAttempt(kit).finish('a', 'snoozed', { retryInMs: 0, resetsAttempts: flag || undefined })
    assert.equal(kit.job('a').runs.attempts, 3)
    kit.finish('a', 'failed', { ...refusedResult, isWorkDone: flag || undefined })
    return textOf(kit.store)
  })
  assert.equal(await flagged, await plain)
})
