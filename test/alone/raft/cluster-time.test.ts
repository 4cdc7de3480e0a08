// The two times of an entry: the timestamp from the wall clock, and cluster time, which measures durations.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { proposal, snapshotOf } from '../../tools/raft/kit/entries.ts'
import { leader } from '../../tools/raft/kit/roles.ts'
import type { TestNode } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

describe('cluster time', () => {
  test('advances with the leader’s monotonic clock', () => {
    const node = leader()
    const [noop] = node.disk.entries
    node.clock.nowMs += 70
    node.propose(1)
    assert.equal(lastOf(node).clusterTimeMs, (noop?.clusterTimeMs ?? 0) + 70)
  })

  test('does not move with the wall clock', () => {
    const node = leader()
    for (const unixMs of [5_000_000, 0, 9_000_000]) {
      node.step({ type: 'propose', proposals: [proposal(1)], unixMs })
    }
    assert.equal(new Set(node.disk.entries.map((entry) => entry.clusterTimeMs)).size, 1)
  })

  test('continues under a new leader from the value in the last entry', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    cluster.advance(100)
    cluster.propose('n1')
    cluster.settle()
    const before = lastOf(cluster.node('n1')).clusterTimeMs
    cluster.elect('n2')
    const noop = lastOf(cluster.node('n2'))
    assert.deepEqual([noop.kind, noop.clusterTimeMs], ['noop', before])
    cluster.advance(40)
    cluster.propose('n2')
    assert.equal(lastOf(cluster.node('n2')).clusterTimeMs, before + 40)
  })

  for (const next of ['n1', 'n2']) {
    test(`includes the quiet time of n1, but not the outage after it, when ${next} is elected`, () => {
      const cluster = new Cluster({ voters: 3 })
      cluster.elect('n1')
      const before = lastOf(cluster.node('n1')).clusterTimeMs
      cluster.run(20_000)
      cluster.isolate('n1')
      cluster.isolate('n2')
      cluster.advance(60_000)
      cluster.tickAll()
      cluster.settle()
      cluster.heal()
      cluster.elect(next)
      cluster.propose(next)
      const countedMs = lastOf(cluster.node(next)).clusterTimeMs - before
      assert(countedMs > 19_000 && countedMs <= 20_000, `${countedMs} ms were counted`)
    })
  }

  test('does not advance during an outage, however long it lasts', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.elect('n1')
    cluster.propose('n1')
    cluster.settle()
    const before = lastOf(cluster.node('n1')).clusterTimeMs
    for (const id of ['n1', 'n2', 'n3']) cluster.crash(id)
    cluster.advance(24 * 60 * 60 * 1000)
    for (const id of ['n1', 'n2', 'n3']) cluster.restart(id)
    cluster.elect('n3')
    assert.equal(lastOf(cluster.node('n3')).clusterTimeMs, before)
  })

  test('continues from the snapshot when the log is empty', () => {
    const node = leader({ snapshot: snapshotOf(3, 20, { clusterTimeMs: 5000 }) })
    assert.equal(lastOf(node).clusterTimeMs, 5000)
  })

  test('stops at its 48-bit maximum, which only a faulty member can reach', () => {
    const end = 2 ** 48 - 1
    const node = leader({ snapshot: snapshotOf(3, 20, { clusterTimeMs: end - 10 }) })
    node.clock.nowMs += 70
    node.propose(1)
    assert.equal(lastOf(node).clusterTimeMs, end)
  })
})

test('timestamps never decrease along the log, even when the wall clocks of its leaders do', () => {
  const node = leader()
  const clocks = [1000, 500, 2000, 0]
  for (const unixMs of clocks) node.step({ type: 'propose', proposals: [proposal(1)], unixMs })
  assert.deepEqual(
    node.disk.entries.map((entry) => entry.timestampMs),
    [0, 1000, 1000, 2000, 2000],
  )
  node.crash()
  node.restart()
  assert.equal(node.raft.log.lastTimes.timestampMs, 2000)
})

function lastOf({ disk }: TestNode) {
  return disk.entries.at(-1) ?? assert.fail('The log is empty')
}
