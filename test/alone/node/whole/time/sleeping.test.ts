// A quiet node sleeps from one heartbeat to the next, and still keeps every deadline of its clients.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { entry } from '../../../../tools/entries.ts'
import {
  command,
  follower,
  matched,
  type NodeKit,
  testTimings,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'
import { set } from '../../../../tools/store/driven-store.ts'
import { watch } from '../../watched.ts'
import { commit, propose, settledLeader } from '../store-changes.ts'

const { heartbeatIntervalMs } = testTimings

/** The timers that end within this time. */
async function wakeUps(kit: NodeKit, forMs: number): Promise<number> {
  let count = 0
  for (const untilMs = kit.clock.nowMs + forMs; kit.clock.advanceToTimer(untilMs); count++) {
    await kit.settle()
    await kit.answer('n2', 'n3')
  }
  return count
}

/** It has just sent a heartbeat. */
async function quietLeader(leaseReads = false): Promise<NodeKit> {
  const kit = await settledLeader({ raft: { maxInFlightMessages: 2, leaseReads } })
  await wakeUps(kit, 3000)
  kit.forget()
  while (kit.sent('AppendEntries').length === 0) await wakeUps(kit, 1)
  return kit
}

test('an idle leader wakes up only for its heartbeats', async () => {
  assert.equal(await wakeUps(await quietLeader(), 10.5 * heartbeatIntervalMs), 10)
})

test('an idle follower wakes up only for the heartbeats of its leader, and still reports', async () => {
  const kit = await follower({}, 1)
  const counts: number[] = []
  for (let round = 1; round <= 20; round++) {
    if (round === 11) kit.forget()
    await kit.receive(appendEntries({ term: 1, prev: { term: 0, index: 0 }, round }))
    counts.push(await wakeUps(kit, heartbeatIntervalMs))
  }
  assert.deepEqual(counts.slice(10), new Array(10).fill(0))
  assert.equal(kit.sent('MemberReport').filter(({ to }) => to === 'n2').length, 5)
})

const requests: Readonly<Record<string, (node: NodeKit['node'], withinMs: number) => Promise<unknown>>> = {
  'a write': (node, withinMs) => node.propose(command(), withinMs),
  'a read': (node, withinMs) => node.readBarrier('store', withinMs),
  'a watch': (node, withinMs) => node.waitCommitted(1000, withinMs),
  'a wait for an index': (node, withinMs) => node.waitApplied('store', 1000, withinMs),
}
for (const [what, request] of Object.entries(requests))
  test(`${what} times out between two heartbeats, also beside a longer one`, async () => {
    const kit = await quietLeader()
    watch(request(kit.node, timeoutMs))
    await kit.settle()
    const short = watch(request(kit.node, 100))
    await kit.advance(99)
    assert.equal(short.state, 'pending')
    await kit.advance(tickMs)
    assert.notEqual(short.state, 'pending')
  })

test('a key expires within a tick of its time, wherever that lies between two heartbeats', async () => {
  for (let ttlMs = 1000; ttlMs < 1000 + heartbeatIntervalMs; ttlMs += 37) {
    const kit = await quietLeader()
    await commit(kit, { op: 'transactions', list: [{ changes: [set('key', { ttlMs })] }] })
    await wakeUps(kit, ttlMs - 1)
    assert.notEqual(kit.node.store.get('key'), null)
    await wakeUps(kit, 1 + tickMs)
    assert.equal(kit.node.store.get('key'), null, `${ttlMs} ms`)
  }
})

test('a patient follower hears of a commit only when it begins to wait', async () => {
  // With leases, no follower commits early.
  const kit = await quietLeader(true)
  propose(kit, { op: 'sweep' })
  await kit.settle()
  const answer = (from: string) => matched({ from, term: kit.node.currentTerm, matchIndex: kit.lastIndex })
  kit.forget()
  await kit.receive({ ...answer('n2'), isPatient: true }, { ...answer('n3'), isPatient: true })
  await kit.advance(heartbeatIntervalMs / 2)
  assert.deepEqual([kit.node.commitIndex, kit.sent('AppendEntries')], [kit.lastIndex, []])
  await kit.receive(answer('n3'))
  await kit.advance(tickMs)
  assert.equal(kit.sent('AppendEntries').find(({ to }) => to === 'n3')?.leaderCommit, kit.lastIndex)
})

const waits: Readonly<Record<string, (node: NodeKit['node']) => unknown>> = {
  'a watch': (node) => watch(node.waitCommitted(0, timeoutMs)),
  'a local read': (node) => node.noteLocalRead(),
  'a wait for an index': (node) => watch(node.waitApplied('store', 1, timeoutMs)),
  'a wait for a job': (node) => node.watchJobs('queue', () => {}),
}
for (const [what, wait] of Object.entries(waits))
  test(`${what} ends the patience of a follower, which tells its leader at once`, async () => {
    const kit = await follower({ hasApplication: false }, 1)
    await kit.receive(appendEntries({ term: 1, prev: { term: 0, index: 0 }, entries: [entry({ term: 1, index: 1 })] }))
    wait(kit.node)
    await kit.settle()
    assert.deepEqual(
      kit.sent('AppendEntriesResponse').map((answer) => 'isPatient' in answer),
      [true, false],
    )
  })
