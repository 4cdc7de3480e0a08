// The lag of a node or an application behind the committed log, in time.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Lags } from '../../../../../src/server/node/shared/lag.ts'
import { findProblems } from '../../../../../src/server/node/status/diagnosis.ts'
import { follower, leader, testTimings, unusedFollower } from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { settings } from '../../../../tools/statuses.ts'

test('a reader that applies each command after 3 s has a lag of 3 s, whatever the rate of commands', () => {
  for (const perSecond of [1, 50_000]) {
    const lags = new Lags()
    for (let nowMs = 0; nowMs <= 60_000; nowMs += 50) {
      const held = Math.floor((Math.max(nowMs - 3000, 0) / 1000) * perSecond)
      lags.observe(Math.floor((nowMs / 1000) * perSecond), nowMs)
      if (nowMs < 10_000) continue
      const ageMs = lags.ofApplication(held, nowMs) ?? 0
      assert.ok(ageMs >= 2000 && ageMs <= 3200, `${ageMs} ms at ${nowMs}, ${perSecond}/s`)
    }
  }
})

test('the lag of a stopped reader grows, and is 0 again after the reader has caught up', () => {
  const lags = new Lags()
  assert.equal(lags.ofApplication(0, 0), null)
  lags.observe(5, 0)
  const hourMs = 3_600_000
  for (let nowMs = 100; nowMs <= hourMs; nowMs += 100) lags.observe(5 + nowMs, nowMs)
  assert.equal(lags.ofApplication(5, hourMs), hourMs)
  const halfway = lags.ofApplication(5 + hourMs / 2, hourMs) ?? 0
  assert.ok(Math.abs(halfway - hourMs / 2) < hourMs / 20, `${halfway} ms`)
  assert.equal(lags.ofApplication(5 + hourMs, hourMs), 0)
})

test('the lag of an application that has lost commands is unknown until it has caught up', () => {
  const lags = new Lags()
  lags.observe(5, 0)
  lags.observe(9, 1000)
  lags.rewound(1500)
  assert.equal(lags.ofApplication(7, 1500), null)
  lags.observe(9, 2000)
  assert.equal(lags.ofApplication(7, 2000), null)
  assert.equal(lags.ofApplication(9, 2100), 100)
})

test('a follower measures its lag against the leader’s commit index, not its own log', async () => {
  const kit = await follower()
  await kit.receive(appendEntries({ term: 1 }))
  assert.equal(kit.node.status().application?.lagMs, 0)
  await kit.receive(appendEntries({ term: 1, leaderCommit: 1000 }))
  kit.clock.nowMs += 700
  await kit.receive(appendEntries({ term: 1, leaderCommit: 1000 }))
  assert.equal(kit.node.status().application?.lagMs, 700)
})

test('a leader shows the lag of a member that does not answer', async () => {
  const kit = await leader({}, ['n2'])
  const heldByN3 = () => kit.node.status().members.find(({ id }) => id === 'n3')?.lagMs
  const before = heldByN3() ?? 0
  kit.clock.nowMs += testTimings.heartbeatIntervalMs
  assert.equal(heldByN3(), before + testTimings.heartbeatIntervalMs)
})

test('a store that has every known commit lacks nothing, however long ago the last heartbeat was', () => {
  const lags = new Lags()
  assert.equal(lags.ofStore(5, 0), null)
  lags.observe(5, 0)
  assert.equal(lags.ofStore(4, 100), null)
  assert.equal(lags.ofStore(5, 60_000), 0)
  lags.observe(6, 60_000)
  assert.equal(lags.ofStore(5, 61_000), 61_000)
  assert.equal(lags.ofStore(6, 61_000), 0)
})

test('a follower that saves the next entry before it applies the last commit is caught up', async () => {
  const kit = await unusedFollower()
  await kit.receive(appendEntries({ term: 1, entries: logOf([1]) }))
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 1 }, entries: logOf([1], 2), leaderCommit: 1 }))
  const status = kit.node.status()
  assert.deepEqual([status.storeIndex, status.commitIndex], [0, 1])
  assert(!findProblems(status, settings).some(({ fails }) => fails.includes('caught-up')))
})
