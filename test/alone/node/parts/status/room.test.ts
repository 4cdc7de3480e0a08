// What the status says about jobs that wait for room, and that its advice works.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeQueues } from '../../../../../src/server/node/services/jobs/queue-status.ts'
import { describeRoom } from '../../../../../src/server/node/services/jobs/room-status.ts'
import { findProblems, sentencesOf } from '../../../../../src/server/node/status/diagnosis.ts'
import { diagnoseJob } from '../../../../../src/server/node/status/queue-diagnosis.ts'
import type { Queue } from '../../../../../src/server/store/jobs/queue.ts'
import { storeMetrics } from '../../../../../src/server/telemetry/store-metrics.ts'
import { store as emptyStore, nodeStatus, settings } from '../../../../tools/statuses.ts'
import { SmallStore, textWith, withSleepingLead } from '../../../store/jobs/small-store.ts'

const minuteMs = 60_000

function statusOf({ kit: { store, timestampMs } }: SmallStore) {
  const { sizeBytes, maxBytes, isBeyondReserve, queues, sessions } = store
  const described = describeQueues(queues, sessions, { unixMs: timestampMs, beginningIndex: 0 })
  return {
    ...emptyStore,
    sizeBytes,
    maxBytes,
    isBeyondReserve,
    ...describeRoom(queues.room, timestampMs),
    queues: described,
  }
}

function said(store: SmallStore): string {
  const problems = findProblems(nodeStatus({ store: statusOf(store) }), settings)
  return problems.map((problem) => `${problem.name}: ${sentencesOf(problem)}`).join('\n')
}

function waitOf(small: SmallStore, id: string) {
  const { store, timestampMs } = small.kit
  return diagnoseJob(store, store.queues.get('q') as Queue, small.job(id), timestampMs)
}

test('a held queue waits for room and not for workers, and a higher limit starts its jobs', () => {
  const store = new SmallStore(1)
  store.kit.configure({ maxWaiting: 2 })
  store.add('sleeper')
  store.add('held', { json: textWith(50_000) })
  store.becomes('short')
  store.sleep('sleeper')
  assert.match(said(store), /^store-full: .*Waiting jobs of q start when the jobs that have begun have made room/)
  store.kit.pass(minuteMs)
  assert.match(said(store), /^queue-behind: .*no room for them.*raise MAX_STORE_BYTES/m)
  assert.doesNotMatch(said(store), /start more workers/i)
  assert.deepEqual([waitOf(store, 'held').reason, waitOf(store, 'sleeper').reason], ['no-room', 'sleeping'])
  store.becomes('roomy')
  assert.deepEqual(store.running, ['held'])
})

test('the status counts refused attempts and describes the lead, and only the diagnosis of a job names it', () => {
  const store = withSleepingLead()
  assert.match(said(store), /2 running jobs of q cannot save.*for one job of q, which continues within 1 minute\./)
  assert.doesNotMatch(JSON.stringify(statusOf(store)), /:"lead"/)
  assert.match(waitOf(store, 'a').why ?? '', /waits for room. The job "lead" of the queue q goes first/)
  store.kit.pass(1000)
  assert.deepEqual([waitOf(store, 'b').reason, waitOf(store, 'lead').isStuck], ['no-room', false])
  store.stopEvicted()
  assert.match(said(store), /Waiting jobs of q .* 1 running job of q .* which runs\./)
  assert.deepEqual([waitOf(store, 'b').reason, waitOf(store, 'lead').reason], ['no-room', null])
  assert.match(storeMetrics(statusOf(store)), /refused_attempts{queue="q"} 1\n.*evicted_attempts_total 1\n/s)
})

test('a queue of plain jobs on a full store still lacks workers', () => {
  const store = new SmallStore(1)
  store.add('a')
  store.add('b', { json: textWith(50_000) })
  store.becomes('tight')
  store.kit.pass(minuteMs)
  assert.match(said(store), /start more workers for q.*\nqueue-behind: .*its only slot is busy/)
})

test('a queue that waits for the jobs of its onFailure says so', () => {
  const store = new SmallStore(1)
  store.kit.configure({ attempts: 1, onFailure: { queue: 'dead' } })
  store.add('a b')
  store.becomes('beyond')
  store.kit.finish('a', 'failed', { retryInMs: null })
  store.kit.pass(minuteMs)
  assert.match(said(store), /^queue-behind: Jobs in the queue q .*onFailure or onUnread has added still wait/m)
})
