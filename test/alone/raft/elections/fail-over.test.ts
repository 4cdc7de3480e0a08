// How soon a leader is replaced when no connection closes, and which faults must not replace it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testTimings } from '../../../tools/raft/kit/test-node.ts'
import { Cluster, type ClusterSetup } from '../kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs } = testTimings
/** One step of `Cluster.run`. */
const stepMs = 50

const setups = [3, 5].flatMap((voters) =>
  [1, 2, 3, 4, 5, 6].map((seed) => ({ voters, seed, options: { leaseReads: seed % 2 === 0 } })),
)

/** n1 leads, and all followers have just answered it. */
function led(setup: ClusterSetup): Cluster {
  const cluster = new Cluster(setup)
  cluster.elect('n1')
  cluster.heartbeat()
  return cluster
}

function deafen(cluster: Cluster): void {
  for (const id of cluster.nodes.keys()) cluster.cut(id, 'n1')
}

function leadingTerm(cluster: Cluster): number | undefined {
  return cluster.leader()?.raft.currentTerm
}

test('a silent leader is replaced in one election, within a tenth after the shortest election timeout', () => {
  for (const setup of setups) {
    const cluster = led(setup)
    cluster.isolate('n1')
    cluster.run(electionTimeoutMinMs)
    assert.equal(leadingTerm(cluster), 1, JSON.stringify(setup))
    cluster.run(electionTimeoutMinMs / 10)
    assert.equal(leadingTerm(cluster), 2, JSON.stringify(setup))
  }
})

test('a leader that hears nothing is replaced as soon as it steps down, and holds no lease then', () => {
  for (const setup of setups) {
    const cluster = led(setup)
    deafen(cluster)
    cluster.run(electionTimeoutMaxMs)
    assert.equal(leadingTerm(cluster), 1, JSON.stringify(setup))
    cluster.run(stepMs)
    assert.equal(leadingTerm(cluster), 2, JSON.stringify(setup))
    assert.equal(cluster.node('n1').raft.leaseReadIndex(cluster.clock.nowMs), null)
    cluster.run(3 * electionTimeoutMaxMs)
    assert.equal(leadingTerm(cluster), 2, 'the old leader does not disturb the new one')
  }
})

test('the successor is the voter that was sent the most entries', () => {
  const cluster = led({ voters: 3, options: { maxInFlightMessages: 1 } })
  for (const id of ['n2', 'n3']) {
    cluster.cut(id, 'n1')
    cluster.propose('n1')
    cluster.settle()
  }
  cluster.run(electionTimeoutMaxMs + stepMs)
  assert.equal(cluster.leader()?.id, 'n3')
})

test('the usual election follows when the successor has died', () => {
  const cluster = led({ voters: 5 })
  deafen(cluster)
  cluster.crash('n2')
  cluster.run(2 * electionTimeoutMaxMs)
  assert.equal(leadingTerm(cluster), 2)
})

test('a leader in a minority does not raise the term of the follower that is left to it', () => {
  const cluster = led({ voters: 5 })
  cluster.isolate('n1', 'n2')
  cluster.run(3 * electionTimeoutMaxMs)
  assert.equal(cluster.node('n2').raft.currentTerm, 1)
})

test('a leader names no successor when the other voters are too few to elect one', () => {
  const cluster = led({ voters: 3 })
  cluster.crash('n3')
  cluster.run(electionTimeoutMaxMs)
  deafen(cluster)
  cluster.run(3 * electionTimeoutMaxMs)
  assert.equal(cluster.node('n2').raft.currentTerm, 1)
})

test('a leader stays in place when the network returns just before the shortest election timeout', () => {
  for (const setup of setups) {
    const cluster = led(setup)
    cluster.isolate('n1')
    cluster.run(electionTimeoutMinMs - stepMs)
    cluster.heal()
    cluster.run(2 * electionTimeoutMaxMs)
    assert.equal(leadingTerm(cluster), 1, JSON.stringify(setup))
  }
})

test('a leader stays in place when answers return just before the longest election timeout', () => {
  const cluster = led({ voters: 3 })
  deafen(cluster)
  cluster.run(electionTimeoutMaxMs - stepMs)
  cluster.heal()
  cluster.run(2 * electionTimeoutMaxMs)
  assert.equal(leadingTerm(cluster), 1)
})
