// A follower may have committed entries that the leader has only told of. See src/server/raft/early-commit.ts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { InstanceReport } from '../../../../src/server/node/shared/application-views.ts'
import { instanceOf } from '../../../../src/server/store/application.ts'
import { command, leader, memberReport, type NodeKit, testTimings, timeoutMs } from '../../../tools/node/node-kit.ts'
import { watch } from '../watched.ts'
import { commit } from './store-changes.ts'

const { heartbeatIntervalMs } = testTimings

async function settled(): Promise<NodeKit> {
  const kit = await leader({ raft: { maxInFlightMessages: 8 } })
  await kit.advanceAnswered(2 * heartbeatIntervalMs, 'n2', 'n3')
  return kit
}

/** Returns the index of a command that only the leader is known to have saved. */
async function append(kit: NodeKit): Promise<number> {
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(kit.node.commitIndex, kit.lastIndex - 1)
  return kit.lastIndex
}

test('a leader tells of its durable entries', async () => {
  const kit = await settled()
  const index = await append(kit)
  assert.equal(kit.sent('AppendEntries').at(-1)?.toldIndex, index)
})

test('a leader does not refuse to skip a command that it has told of, but waits for the commit', async () => {
  const kit = await settled()
  const index = await append(kit)
  const skipping = watch(kit.node.skip(index, 'forced', timeoutMs))
  await kit.settle()
  assert.equal(skipping.state, 'pending')
  await kit.advanceAnswered(timeoutMs, 'n2', 'n3')
  assert.notEqual(kit.node.store.skips.skipOf(index), null)
})

test('a repair clears the results of an instance through all that the leader has told of', async () => {
  const kit = await settled()
  await commit(kit, { op: 'repair', member: 'n2', from: 'n3' })
  const record = () => instanceOf(kit.node.store.application, 'n2')
  const instance: InstanceReport = {
    ...kit.delivery.instance,
    comparison: 'on',
    sharedIndex: 0,
    pastDifference: null,
    dissent: null,
    repair: { index: record().repair?.index ?? 0, step: 'done', detail: '' },
  }
  const index = await append(kit)
  await kit.receive(memberReport('n2', { instance }))
  await kit.advance(heartbeatIntervalMs)
  await kit.answer('n2', 'n3')
  assert.deepEqual([record().repair?.state, record().clearedIndex], ['done', index])
})
