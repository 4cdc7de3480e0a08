// Memory stays bounded: a leader that cannot commit refuses further proposals.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { accepted } from '../../tools/raft/kit/entries.ts'
import { leader } from '../../tools/raft/kit/roles.ts'
import { testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

const options = { maxUncommittedBytes: 100 }

test('a leader refuses proposals while too many bytes are uncommitted, and accepts them again after a commit', () => {
  const node = leader({ options })
  node.receive(accepted(1, 1, 'n2'))
  assert.equal(node.propose(60), null)
  assert.equal(node.propose(60), null)
  assert.equal(node.propose(1, 1), 'tail-full')
  assert.equal(node.raft.log.lastIndex, 3)
  node.receive(accepted(1, 2, 'n2'))
  assert.equal(node.propose(1), null)
})

test('a leader accepts a command that is larger than the limit when no other command is uncommitted', () => {
  const node = leader({ options })
  node.receive(accepted(1, 1, 'n2'))
  assert.equal(node.propose(500), null)
  assert.equal(node.propose(1), 'tail-full')
})

test('a leader appends the proposals of one input in order', () => {
  const node = leader()
  node.propose(1, 1, 1)
  assert.deepEqual(
    node.disk.entries.map(({ index, sequence }) => [index, sequence]),
    [
      [1, node.raft.log.historyThrough(1)[0]?.id],
      [2, 1],
      [3, 2],
      [4, 3],
    ],
  )
})

test('the uncommitted tail of an isolated leader stays bounded', () => {
  const cluster = new Cluster({ voters: 3, options })
  cluster.elect('n1')
  cluster.isolate('n1')
  for (let i = 0; i < 1000; i++) cluster.propose('n1')
  assert(cluster.node('n1').raft.log.lastIndex < 30)
})

test('entries of earlier leaders do not count against the limit of a new leader', () => {
  const node = leader({ log: Array<number>(50).fill(1), options })
  assert.equal(node.propose(1), null)
})

test('a leader without answers remembers only the rounds of the last election timeout', () => {
  const node = leader()
  let most = 0
  for (let i = 0; i < 100 && node.raft.role.name === 'leader'; i++) {
    most = Math.max(most, node.raft.role.rounds.length)
    node.tick(testTimings.heartbeatIntervalMs)
  }
  assert.equal(node.role, 'follower')
  assert(most <= 7, `${most} rounds`)
})
