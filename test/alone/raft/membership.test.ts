// Membership changes (chapter 4 of Ongaro's thesis).

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Configuration, type Member, voterIds } from '../../../src/server/raft/configuration.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import { changed, type MemberChange } from '../../../src/server/raft/membership.ts'
import { accepted, acceptedByFull, founding } from '../../tools/raft/kit/entries.ts'
import { follower, leader } from '../../tools/raft/kit/roles.ts'
import { type TestNode, testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster, type ClusterSetup } from './kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = testTimings

function members(...ids: readonly NodeId[]): Configuration {
  return founding(ids).configuration
}

function joining(id: NodeId): Member & { readonly role: 'joining' } {
  return { id, peerAddress: `${id}:1`, role: 'joining' }
}

function remove(id: NodeId): MemberChange {
  return { kind: 'remove', id }
}

function add(id: NodeId): MemberChange {
  return { kind: 'add', member: joining(id) }
}

function membersOf({ raft }: TestNode): string[] {
  return raft.log.configuration.configuration.members.map(({ id, role }) => (role === 'voter' ? id : `${id} (${role})`))
}

/** A cluster led by n1, in which every member has caught up. */
function settled(setup: Partial<ClusterSetup> = {}): { readonly cluster: Cluster; readonly n1: TestNode } {
  const cluster = new Cluster({ voters: 3, ...setup })
  cluster.elect('n1')
  cluster.run(2 * heartbeatIntervalMs)
  return { cluster, n1: cluster.node('n1') }
}

describe('a changed configuration', () => {
  const three = members('n1', 'n2', 'n3')

  it('has a new member after the others', () => {
    assert.deepEqual(changed(three, add('n4')).members, [...three.members, joining('n4')])
  })

  it('has a replacement instead of the member whose name is taken', () => {
    const once = changed(three, add('n2~0a1b2c3d'))
    assert.deepEqual(once.members, [...members('n1', 'n3').members, joining('n2~0a1b2c3d')])
    const twice = changed(once, add('n2~4e5f6a7b'))
    assert.deepEqual(twice.members, [...members('n1', 'n3').members, joining('n2~4e5f6a7b')])
  })

  it('lacks a removed member', () => {
    assert.deepEqual(changed(three, remove('n2')), members('n1', 'n3'))
  })

  it('has a member with another role', () => {
    const demoted = changed(three, { kind: 'demote', id: 'n2' })
    assert.deepEqual(voterIds(demoted), ['n1', 'n3'])
    assert.deepEqual(changed(demoted, { kind: 'promote', id: 'n2' }), three)
  })

  it('has a member with another address', () => {
    const moved = changed(three, { kind: 'move', id: 'n3', peerAddress: 'new:2' })
    assert.deepEqual(moved.members, [...members('n1', 'n2').members, { ...three.members[2], peerAddress: 'new:2' }])
  })
})

describe('a change is refused', () => {
  it('by a follower', () => {
    assert.equal(follower().change(remove('n3')), 'not-leader')
  })

  it('before the leader has committed an entry of its term', () => {
    assert.equal(leader().change(remove('n3')), 'not-ready')
  })

  // With four voters, n2 and n3 cannot commit the no-op, but they would be a majority after n1 is removed. So would n1
  // and n4 after n3 is removed, and n1 would then lead without the entries that n2 has committed.
  it('while it could compete with the change of an earlier leader', () => {
    const { cluster, n1 } = settled({ voters: 4 })
    cluster.isolate('n1')
    assert.equal(n1.change(remove('n3')), null)
    cluster.advance(2 * electionTimeoutMaxMs)
    cluster.tick('n2')
    while (cluster.node('n2').role !== 'leader') cluster.deliver(cluster.network.shift() ?? assert.fail('n2 has lost'))
    cluster.heal()
    cluster.isolate('n1', 'n4')
    cluster.run(2 * heartbeatIntervalMs)
    const refusal = cluster.node('n2').change(remove('n1'))
    cluster.run(10 * electionTimeoutMaxMs)
    assert.equal(n1.role, 'leader')
    assert.equal(refusal, 'not-ready')
  })

  it('while an earlier change is not committed', () => {
    const { cluster, n1 } = settled()
    assert.equal(n1.change(add('n4')), null)
    assert.equal(n1.change(remove('n3')), 'change-in-progress')
    cluster.start('n4')
    cluster.settle()
    assert.equal(n1.change(remove('n3')), null)
  })

  it('while leadership is being transferred', () => {
    const { cluster, n1 } = settled()
    cluster.isolate('n2')
    n1.step({ type: 'transferLeadership', to: 'n2' })
    assert.equal(n1.change(remove('n3')), 'transferring')
  })

  it('when the leader does not hear a majority of the remaining voters', () => {
    const { cluster, n1 } = settled()
    cluster.isolate('n3')
    cluster.run(electionTimeoutMinMs + heartbeatIntervalMs)
    assert.equal(n1.change(remove('n2')), 'no-quorum')
    assert.equal(n1.change({ kind: 'demote', id: 'n2' }), 'no-quorum')
    assert.equal(n1.change(remove('n3')), null)
  })

  it('when a needed voter has not answered this leader yet', () => {
    const cluster = new Cluster({ voters: 3 })
    cluster.isolate('n3')
    cluster.elect('n1')
    cluster.run(2 * heartbeatIntervalMs)
    assert.equal(cluster.node('n1').change(remove('n2')), 'no-quorum')
  })

  it('when it would remove the last voter', () => {
    const { n1 } = settled({ voters: 1, learners: 1 })
    assert.equal(n1.change(remove('n1')), 'last-voter')
    assert.equal(n1.change({ kind: 'demote', id: 'n1' }), 'last-voter')
    assert.equal(n1.change(remove('n2')), null)
  })

  it('when it names an unknown member or changes nothing', () => {
    const { n1 } = settled({ learners: 1 })
    assert.equal(n1.change(remove('n9')), 'unknown-member')
    assert.equal(n1.change({ kind: 'move', id: 'n9', peerAddress: 'new:1' }), 'unknown-member')
    assert.equal(n1.change(add('n3')), 'already-member')
    assert.equal(n1.change({ kind: 'promote', id: 'n3' }), 'already-member')
    assert.equal(n1.change({ kind: 'demote', id: 'n4' }), 'already-member')
    assert.equal(n1.change({ kind: 'move', id: 'n3', peerAddress: 'n3:1' }), 'already-member')
  })

  it('when it would replace a member that was heard recently', () => {
    const { cluster, n1 } = settled({ options: { replaceAfterMs: 10_000 } })
    assert.equal(n1.change(add('n1~2')), 'still-reachable')
    cluster.isolate('n3')
    cluster.run(9000)
    assert.equal(n1.change(add('n3~2')), 'still-reachable')
    assert.equal(n1.change(add('n3~2'), { force: true, dryRun: true }), null)
    cluster.run(1000)
    assert.equal(n1.change(add('n3~2')), null)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3~2 (joining)'])
  })

  it('while the disk of the leader is full', () => {
    const { cluster, n1 } = settled({ voters: 1, learners: 1 })
    n1.storage(true)
    assert.equal(n1.change(remove('n2')), 'storage-full')
    cluster.node('n1').storage(false)
    assert.equal(n1.change(remove('n2')), null)
  })
})

describe('a change', () => {
  it('is not appended in a dry run', () => {
    const { n1 } = settled()
    const { lastIndex } = n1.raft.log
    assert.equal(n1.change(remove('n3'), { dryRun: true }), null)
    assert.equal(n1.membership.at(-1)?.accepted, null)
    assert.equal(n1.raft.log.lastIndex, lastIndex)
  })

  it('takes effect when it is appended: entries need a majority of the new voters', () => {
    const { cluster, n1 } = settled({ voters: 4 })
    cluster.isolate('n3', 'n4')
    cluster.propose('n1')
    cluster.settle()
    const { lastIndex } = n1.raft.log
    assert.equal(n1.raft.commitIndex, lastIndex - 1)
    assert.equal(n1.change(remove('n4')), null)
    assert.deepEqual(n1.membership.at(-1)?.accepted, { term: 1, index: lastIndex + 1 })
    cluster.settle()
    assert.equal(n1.raft.commitIndex, lastIndex + 1)
  })

  it('rolls back when another leader replaces its entry', () => {
    const { cluster, n1 } = settled()
    cluster.isolate('n1')
    assert.equal(n1.change(remove('n3')), null)
    assert.deepEqual(membersOf(n1), ['n1', 'n2'])
    cluster.elect('n2')
    cluster.heal()
    cluster.heartbeat()
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3'])
    assert.deepEqual(n1.configurations.at(-1), founding(['n1', 'n2', 'n3']))
  })

  it('ends the messages to a removed member, and begins those to a new one', () => {
    const { cluster, n1 } = settled()
    cluster.start('n4')
    const receivers = () => new Set(n1.takeSentOf('AppendEntries').map(({ to }) => to))
    n1.change(remove('n3'))
    n1.tick(heartbeatIntervalMs)
    assert.deepEqual(receivers(), new Set(['n2']))
    cluster.heartbeat()
    n1.change(add('n4'))
    assert.deepEqual(receivers(), new Set(['n2', 'n4']))
  })

  it('reaches a new member also in a snapshot', () => {
    const { cluster, n1 } = settled({ options: { maxLogEntries: 0 } })
    n1.change(remove('n3'))
    cluster.settle()
    n1.takeSnapshot()
    cluster.start('n4')
    assert.equal(n1.change(add('n4')), null)
    cluster.run(4 * heartbeatIntervalMs)
    const n4 = cluster.node('n4')
    assert.deepEqual(n4.disk.snapshot?.configuration.configuration, members('n1', 'n2'))
    assert.deepEqual(membersOf(n4), ['n1', 'n2', 'n4'])
  })

  it('may leave a voter whose disk is full', () => {
    const { n1 } = settled()
    n1.receive(acceptedByFull(1, n1.raft.log.lastIndex, 'n2'))
    assert.equal(n1.change(remove('n3')), null)
  })

  it('needs the promise of a new voter for the lease', () => {
    const { cluster, n1 } = settled({ voters: 1, learners: 1, options: { leaseReads: true } })
    assert.notEqual(n1.raft.leaseReadIndex(cluster.clock.nowMs), null)
    cluster.isolate('n2')
    assert.equal(n1.change({ kind: 'promote', id: 'n2' }), null)
    cluster.advance(electionTimeoutMinMs)
    assert.equal(n1.raft.leaseReadIndex(cluster.clock.nowMs), null)
  })
})

describe('a joining member', () => {
  it('is promoted when it has caught up', () => {
    const { cluster, n1 } = settled()
    n1.change(add('n4'))
    cluster.start('n4')
    cluster.isolate('n4')
    cluster.propose('n1', 10)
    cluster.run(10 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4 (joining)'])
    cluster.heal()
    cluster.run(4 * heartbeatIntervalMs)
    for (const node of cluster.nodes.values()) assert.deepEqual(membersOf(node), ['n1', 'n2', 'n3', 'n4'])
  })

  it('is not promoted while it answers but lacks entries', () => {
    const node = leader()
    node.receive(accepted(1, 1, 'n2'), accepted(1, 1, 'n3'))
    node.tick(heartbeatIntervalMs)
    assert.equal(node.change(add('n4')), null)
    for (let heartbeats = 0; heartbeats < 4; heartbeats++) {
      node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'), accepted(1, 0, 'n4'))
      node.tick(heartbeatIntervalMs)
    }
    assert.deepEqual(membersOf(node), ['n1', 'n2', 'n3', 'n4 (joining)'])
  })

  it('is not promoted while it waits for a snapshot, although it answers', () => {
    const { cluster, n1 } = settled({ options: { maxLogEntries: 0 } })
    n1.takeSnapshot()
    cluster.holdSnapshots = true
    cluster.start('n4')
    n1.change(add('n4'))
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4 (joining)'])
    cluster.holdSnapshots = false
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4'])
  })

  it('is promoted even when another member joins at the same time', () => {
    const { cluster, n1 } = settled()
    for (const id of ['n4', 'n5']) {
      cluster.start(id)
      assert.equal(n1.change(add(id)), null)
      cluster.settle()
    }
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4', 'n5'])
  })

  it('is not promoted while its disk is full', () => {
    const { cluster, n1 } = settled()
    n1.change(add('n4'))
    cluster.start('n4')
    cluster.node('n4').storage(true)
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4 (joining)'])
    assert.equal(n1.change({ kind: 'promote', id: 'n4' }), 'not-ready')
    cluster.node('n4').storage(false)
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4'])
  })

  it('stays a learner after it was demoted', () => {
    const { cluster, n1 } = settled()
    cluster.start('n4')
    n1.change(add('n4'))
    cluster.settle()
    assert.equal(n1.change({ kind: 'demote', id: 'n4' }), null)
    cluster.run(5 * heartbeatIntervalMs)
    assert.deepEqual(membersOf(n1), ['n1', 'n2', 'n3', 'n4 (learner)'])
  })
})

describe('a leader that is removed or demoted', () => {
  for (const kind of ['remove', 'demote'] as const) {
    it(`transfers leadership when the change is committed (${kind})`, () => {
      const { cluster, n1 } = settled()
      assert.equal(n1.change({ kind, id: 'n1' }), null)
      assert.equal(n1.role, 'leader')
      cluster.settle()
      const next = cluster.leader()
      assert(next !== null && next !== n1)
      cluster.heartbeat()
      assert.equal(n1.role, 'follower')
      cluster.run(5 * electionTimeoutMaxMs)
      assert.equal(cluster.leader(), next)
      assert.equal(next.raft.currentTerm, 2)
    })
  }

  it('does not count itself', () => {
    const { cluster, n1 } = settled()
    cluster.isolate('n3')
    n1.change(remove('n1'))
    cluster.settle()
    // n2 is only one of the two remaining voters.
    assert.equal(n1.raft.commitIndex, n1.raft.log.lastIndex - 1)
    assert.equal(n1.role, 'leader')
    cluster.heal()
    cluster.heartbeat()
    assert.notEqual(cluster.leader(), n1)
  })

  it('transfers leadership again when the first target does not take over', () => {
    const { cluster, n1 } = settled()
    n1.change(remove('n1'))
    cluster.collect()
    while (n1.raft.commitIndex < n1.raft.log.lastIndex) cluster.deliver(cluster.network.shift() ?? assert.fail())
    cluster.network = cluster.network.filter(({ type }) => type !== 'TimeoutNow')
    cluster.settle()
    assert.equal(cluster.leader(), n1)
    cluster.run(electionTimeoutMaxMs + heartbeatIntervalMs)
    assert.notEqual(cluster.leader(), n1)
  })

  it('campaigns after a crash, because only its log may hold the change (figure 4.6 of the thesis)', () => {
    const { cluster, n1 } = settled({ voters: 2 })
    assert.equal(n1.change(remove('n1')), null)
    cluster.network = []
    cluster.crash('n1')
    cluster.restart('n1')
    cluster.run(5 * electionTimeoutMaxMs)
    const n2 = cluster.node('n2')
    assert.equal(cluster.leader(), n2)
    assert.deepEqual(membersOf(n2), ['n2'])
    cluster.propose('n2')
    cluster.settle()
    assert.equal(n2.raft.commitIndex, n2.raft.log.lastIndex)
  })
})

describe('a removed member', () => {
  it('does not disturb the others', () => {
    const { cluster, n1 } = settled()
    n1.change(remove('n3'))
    cluster.run(10 * electionTimeoutMaxMs)
    assert.equal(cluster.leader(), n1)
    assert.equal(n1.raft.currentTerm, 1)
  })

  it('does not count after it was replaced', () => {
    const { cluster, n1 } = settled()
    cluster.start('n3~2')
    cluster.isolate('n3')
    n1.change(add('n3~2'), { force: true })
    cluster.settle()
    cluster.heal()
    cluster.isolate('n2')
    cluster.isolate('n3~2')
    cluster.propose('n1')
    cluster.settle()
    assert.equal(n1.raft.commitIndex, n1.raft.log.lastIndex - 1)
    cluster.run(2 * electionTimeoutMaxMs)
    assert.equal(cluster.leader(), null)
  })
})

describe('a node that is not a member', () => {
  it('waits for a leader, and does not campaign', () => {
    const cluster = new Cluster({ voters: 1 })
    cluster.start('n2')
    cluster.advance(10 * electionTimeoutMaxMs)
    cluster.tick('n2')
    assert.equal(cluster.node('n2').role, 'follower')
    assert.equal(cluster.network.length, 0)
  })
})
