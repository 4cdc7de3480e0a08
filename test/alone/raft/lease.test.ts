// Reads by lease (§6.4.1 of Ongaro's thesis): a voter keeps its promise whatever happens, and the leader's lease ends
// before that promise.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { settings } from '../../../src/server/config/settings.ts'
import type { NodeId } from '../../../src/server/raft/entry.ts'
import type { RaftOptions } from '../../../src/server/raft/state.ts'
import {
  accepted,
  appendEntries,
  installSnapshot,
  requestPreVote,
  requestVote,
  snapshotOf,
} from '../../tools/raft/kit/entries.ts'
import { follower, leader, precandidate } from '../../tools/raft/kit/roles.ts'
import { TestNode, testTimings } from '../../tools/raft/kit/test-node.ts'
import { Cluster } from './kit/cluster.ts'

const { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs } = testTimings
const leases = { leaseReads: true, promisedMs: electionTimeoutMinMs } as const
const lastEntry = { term: 9, index: 9 }

/** A follower of n2, in term 1 by default. Only its promise keeps it from voting. */
function boundFollower(setup: { readonly currentTerm?: number; readonly options?: Partial<RaftOptions> } = {}) {
  return follower({ ...setup, options: { leaseReads: true, ...setup.options } })
}

function lastPreVote(node: TestNode): boolean | undefined {
  return node.takeSentOf('RequestPreVoteResponse').at(-1)?.voteGranted
}

/** Requests a vote for n3 in a later term, as after a successful pre-vote. */
function askVote(node: TestNode, term: number, leadershipTransfer = false): boolean {
  node.receive(requestVote({ from: 'n3', term, lastEntry, leadershipTransfer }))
  return node.takeSentOf('RequestVoteResponse').some(({ voteGranted }) => voteGranted)
}

describe('a follower', () => {
  const rejectable = { term: 7, index: 7 }
  for (const [what, prev] of [
    ['accepts', undefined],
    ['refuses', rejectable],
  ] as const) {
    test(`promises an election timeout to a leader whose entries it ${what}`, () => {
      const node = boundFollower({ options: { electionTimeoutMinMs: 1000.5 } })
      node.receive(appendEntries({ term: 1, round: 3, ...(prev === undefined ? {} : { prev }) }))
      assert.deepEqual(
        node.takeSentOf('AppendEntriesResponse').map(({ success, round, leaseMs }) => [success, round, leaseMs]),
        [[prev === undefined, 3, 1000]],
      )
    })
  }

  test('promises nothing without LEASE_READS', () => {
    const node = boundFollower({ options: { leaseReads: false } })
    node.receive(appendEntries({ term: 1, round: 3 }))
    assert.deepEqual(
      node.takeSentOf('AppendEntriesResponse').map(({ leaseMs }) => leaseMs),
      [0],
    )
    node.step({ type: 'peerDown', id: 'n2' })
    assert.equal(askVote(node, 2), true)
  })

  test('promises nothing to a leader of an older term, and nothing for a snapshot', () => {
    const node = boundFollower({ currentTerm: 4 })
    node.receive(appendEntries({ from: 'n3', term: 3, round: 3 }), installSnapshot(4, snapshotOf(2, 5)))
    assert.deepEqual(
      node.takeSentOf('AppendEntriesResponse').map(({ round, leaseMs }) => [round, leaseMs]),
      [
        [0, 0],
        [0, 0],
      ],
    )
  })
})

describe('a follower that has given a promise', () => {
  const events: Readonly<Record<string, (node: TestNode) => void>> = {
    'when the connection to the leader is closed': (node) => node.step({ type: 'peerDown', id: 'n2' }),
    'when it hears of a newer term': (node) =>
      node.receive({ type: 'RequestPreVoteResponse', from: 'n3', to: 'n1', term: 5, voteGranted: false }),
    'when both happen': (node) => {
      node.step({ type: 'peerDown', id: 'n2' })
      node.receive({ type: 'ReadIndexResponse', from: 'n3', to: 'n1', term: 5, readId: 1, index: null })
    },
  }
  for (const [when, happens] of Object.entries(events)) {
    test(`neither votes nor stands for election until the promise ends, even ${when}`, () => {
      const node = boundFollower({ currentTerm: 4 })
      happens(node)
      const { currentTerm } = node.raft
      for (const atMs of [0, electionTimeoutMinMs - 1]) {
        node.tick(atMs)
        node.receive(requestPreVote({ from: 'n3', term: 6, lastEntry }))
        assert.equal(lastPreVote(node), false)
        assert.equal(askVote(node, 6), false)
        assert.equal(node.raft.currentTerm, currentTerm, 'the follower does not adopt the term of the candidate')
        assert.equal(node.role, 'follower')
      }
      node.tick(1)
      assert.equal(askVote(node, 6), true)
    })
  }

  test('does not vote for a candidate, even when it is already in the term of the candidate', () => {
    const node = boundFollower({ currentTerm: 4 })
    node.receive({ type: 'RequestPreVoteResponse', from: 'n3', to: 'n1', term: 5, voteGranted: false })
    assert.equal(node.raft.currentTerm, 5)
    assert.equal(askVote(node, 5), false)
    node.clock.nowMs += electionTimeoutMinMs
    assert.equal(askVote(node, 5), true)
  })

  test('does not vote for an election timeout after the last request of the leader', () => {
    const node = boundFollower()
    node.clock.nowMs += electionTimeoutMinMs - 1
    node.receive(appendEntries({ term: 1 }))
    node.step({ type: 'peerDown', id: 'n2' })
    node.clock.nowMs += electionTimeoutMinMs - 1
    assert.equal(askVote(node, 2), false)
    node.clock.nowMs += 1
    assert.equal(askVote(node, 2), true)
  })

  test('stands for election soon after the promise ends, when the connection to the leader is closed', () => {
    for (const value of [0, 0.5, 0.999]) {
      const node = boundFollower({ options: { random: () => value } })
      node.step({ type: 'peerDown', id: 'n2' })
      let waitedMs = 0
      while (node.role === 'follower') {
        node.tick(1)
        waitedMs++
      }
      assert(
        waitedMs >= electionTimeoutMinMs && waitedMs <= 1.1 * electionTimeoutMinMs + 1,
        `It stood for election after ${waitedMs} ms`,
      )
    }
  })

  test('answers earlier pre-vote requests when the promise ends', () => {
    const node = boundFollower()
    node.step({ type: 'peerDown', id: 'n2' })
    node.receive(requestPreVote({ from: 'n3', term: 2, lastEntry }))
    assert.equal(lastPreVote(node), false)
    node.tick(electionTimeoutMinMs - 1)
    assert.deepEqual(node.takeSent(), [])
    node.tick(1)
    assert.deepEqual(
      node.takeSentOf('RequestPreVoteResponse').map(({ to, term, voteGranted }) => [to, term, voteGranted]),
      [['n3', 2, true]],
    )
    node.tick(1)
    assert.deepEqual(node.takeSent(), [], 'once')
  })

  test('drops earlier pre-vote requests when it hears from the leader again', () => {
    const node = boundFollower()
    node.receive(requestPreVote({ from: 'n3', term: 2, lastEntry }), appendEntries({ term: 1 }))
    node.takeSent()
    node.tick(electionTimeoutMinMs)
    assert.deepEqual(node.takeSent(), [])
  })

  test('votes and stands for election in a leadership transfer, which the leader itself has started', () => {
    const heir = boundFollower({ currentTerm: 4 })
    heir.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: 4 })
    assert.equal(heir.role, 'candidate')
    const voter = boundFollower({ currentTerm: 4 })
    assert.equal(askVote(voter, 5, true), true)
  })
})

describe('a node that was restarted', () => {
  const options = { leaseReads: true, promisedMs: electionTimeoutMinMs }

  for (const leaseReads of [true, false]) {
    test(`keeps promises from before the restart, with LEASE_READS ${leaseReads ? 'on' : 'switched off'}`, () => {
      const node = boundFollower({ currentTerm: 4 })
      node.clock.nowMs += 100
      node.crash()
      node.restart({ leaseReads, promisedMs: electionTimeoutMinMs })
      for (const afterMs of [0, electionTimeoutMinMs - 1]) {
        node.tick(afterMs)
        node.receive(requestPreVote({ from: 'n3', term: 5, lastEntry }))
        assert.equal(lastPreVote(node), false)
        assert.equal(askVote(node, 5), false)
        assert.equal(node.role, 'follower')
      }
      node.tick(1)
      assert.equal(lastPreVote(node), true, 'the earlier request is answered when the wait ends')
      assert.equal(askVote(node, 5), true)
    })
  }

  test('keeps a promise that was longer than its present ELECTION_TIMEOUT_MIN_MS', () => {
    const node = boundFollower({ currentTerm: 4 })
    node.crash()
    node.restart({ electionTimeoutMinMs: electionTimeoutMinMs / 10, promisedMs: electionTimeoutMinMs })
    node.tick(electionTimeoutMinMs - 1)
    assert.equal(askVote(node, 5), false)
    node.tick(1)
    assert.equal(askVote(node, 5), true)
  })

  test('votes immediately in a leadership transfer', () => {
    const node = new TestNode({ options, currentTerm: 4, log: [4] })
    assert.equal(askVote(node, 5, true), true)
    const heir = new TestNode({ options, currentTerm: 4, log: [4] })
    heir.receive({ type: 'TimeoutNow', from: 'n2', to: 'n1', term: 4 })
    assert.equal(heir.role, 'candidate')
  })

  test('does not wait when it is still in term 0, because it has never promised anything', () => {
    const node = new TestNode({ options })
    node.receive(requestPreVote({ from: 'n3', term: 1 }))
    assert.equal(lastPreVote(node), true)
    assert.equal(askVote(node, 1), true)
  })

  test('does not wait when it was founded as the only voter', () => {
    const node = new TestNode({ options, voters: ['n1'], currentTerm: 4 })
    node.tick()
    assert.equal(node.role, 'leader')
  })

  test('waits when the other voters were removed from the cluster', () => {
    const configuration = { ...snapshotOf(4, 5).configuration, index: 3 }
    const alone = { index: 3, configuration: { members: configuration.configuration.members.slice(0, 1) } }
    const snapshot = snapshotOf(4, 5, { configuration: alone })
    const node = new TestNode({ options, snapshot, voters: ['n1'], currentTerm: 4 })
    node.tick(electionTimeoutMinMs - 1)
    assert.equal(node.role, 'follower')
    node.tick(0.1 * electionTimeoutMinMs + 1)
    assert.equal(node.role, 'leader')
  })

  test('takes part in an election as soon as a majority of restarted nodes has waited long enough', () => {
    const cluster = new Cluster({ voters: 3, logs: { n1: [1], n2: [1], n3: [1] }, committed: [1], options })
    cluster.crash('n3')
    for (const id of ['n1', 'n2']) cluster.crash(id)
    cluster.restart('n1')
    cluster.advance(electionTimeoutMinMs - 1)
    cluster.restart('n2')
    cluster.run(electionTimeoutMinMs - 50)
    assert.equal(cluster.leader(), null)
    cluster.run(100)
    assert.notEqual(cluster.leader(), null)
  })
})

/** A leader of term 1 whose no-op is committed. Its followers have promised nothing yet. */
function settledLeader(options: Partial<RaftOptions> = {}, voters: readonly NodeId[] = ['n1', 'n2', 'n3']): TestNode {
  const node = leader({ voters, options: { ...leases, ...options } })
  for (const id of voters.slice(1)) node.receive(accepted(1, 1, id))
  node.takeSent()
  return node
}

/** Sends a heartbeat and returns its round. */
function beat(node: TestNode): number {
  node.tick(heartbeatIntervalMs)
  return Math.max(...node.takeSentOf('AppendEntries').map(({ round }) => round))
}

function promise(node: TestNode, round: number, from: NodeId, leaseMs = electionTimeoutMinMs): void {
  node.receive({ ...accepted(node.raft.currentTerm, node.raft.log.lastIndex, from, round), leaseMs })
}

function leaseAt(node: TestNode, nowMs = node.clock.nowMs): number | null {
  return node.raft.leaseReadIndex(nowMs)
}

describe('the lease of a leader', () => {
  test('lasts from the start of an answered round for the promised time, less the drift of two clocks', () => {
    const node = settledLeader({ maxClockDriftPpm: 10_000 })
    const round = beat(node)
    const sentMs = node.clock.nowMs
    assert.equal(leaseAt(node), null)
    node.clock.nowMs += 500
    promise(node, round, 'n2')
    assert.equal(leaseAt(node), 1)
    assert.equal(leaseAt(node, sentMs + 979.9), 1)
    assert.equal(leaseAt(node, sentMs + 980), null)
  })

  test('allows reads at the current commit index', () => {
    const node = settledLeader()
    promise(node, beat(node), 'n2')
    node.propose(1)
    assert.equal(leaseAt(node), 1)
    node.receive(accepted(1, 2, 'n3'))
    assert.equal(leaseAt(node), 2)
  })

  test('needs the promises of two other voters in a cluster of five', () => {
    const node = settledLeader({}, ['n1', 'n2', 'n3', 'n4', 'n5'])
    const round = beat(node)
    promise(node, round, 'n2')
    promise(node, round, 'n2')
    assert.equal(leaseAt(node), null)
    promise(node, round, 'n5')
    assert.equal(leaseAt(node), 1)
  })

  test('lasts until the second-longest promise ends, each counted from its own round', () => {
    const node = settledLeader({ maxClockDriftPpm: 1 }, ['n1', 'n2', 'n3', 'n4', 'n5'])
    const firstMs = node.clock.nowMs + heartbeatIntervalMs
    promise(node, beat(node), 'n2')
    promise(node, beat(node), 'n3')
    promise(node, beat(node), 'n4', 100)
    assert.equal(leaseAt(node, firstMs + electionTimeoutMinMs - 1), 1)
    assert.equal(leaseAt(node, firstMs + electionTimeoutMinMs), null)
  })

  test('never lasts longer than the leader’s own election timeout', () => {
    const node = settledLeader({ maxClockDriftPpm: 1 })
    promise(node, beat(node), 'n2', 60_000)
    assert.equal(leaseAt(node, node.clock.nowMs + electionTimeoutMinMs - 1), 1)
    assert.equal(leaseAt(node, node.clock.nowMs + electionTimeoutMinMs), null)
  })

  test('needs no promise when the leader is the only voter', () => {
    const node = leader({ voters: ['n1'], options: leases })
    assert.equal(leaseAt(node), 1)
  })

  test('lasts while the leader’s disk hangs, until leadership is transferred', () => {
    const node = settledLeader()
    promise(node, beat(node), 'n2')
    node.holdSaves = true
    node.propose(1)
    node.receive(accepted(1, 2, 'n2'), accepted(1, 2, 'n3'))
    assert.equal(leaseAt(node), 2, 'a majority holds the entry')
    node.tick(electionTimeoutMinMs / 2)
    assert.equal(leaseAt(node), null)
  })

  test('stays valid when the connection to a voter is closed', () => {
    const node = settledLeader()
    promise(node, beat(node), 'n2')
    node.step({ type: 'peerDown', id: 'n2' })
    assert.equal(leaseAt(node), 1)
  })

  test('needs only a limited number of rounds in memory', () => {
    const node = settledLeader({ maxClockDriftPpm: 1 })
    let round = 0
    for (let n = 0; n < 30_000; n++) {
      node.clock.nowMs += 0.1
      node.step({ type: 'readIndex', readId: n })
      round = Math.max(round, ...node.takeSentOf('AppendEntries').map((message) => message.round))
      if (n % 1000 === 0) promise(node, round, 'n2')
    }
    assert(node.raft.role.name === 'leader')
    assert(node.raft.role.rounds.length <= 101, `${node.raft.role.rounds.length}`)
    // A forgotten round counts as an earlier one, which began at most a hundredth of the election timeout before it.
    promise(node, round, 'n2')
    assert.equal(leaseAt(node, node.clock.nowMs + 0.99 * electionTimeoutMinMs - 1), 1)
    assert.equal(leaseAt(node, node.clock.nowMs + electionTimeoutMinMs), null)
  })
})

describe('a node holds no lease', () => {
  const cases: Readonly<Record<string, () => TestNode>> = {
    'when the leader runs without LEASE_READS': () => {
      const node = settledLeader({ leaseReads: false })
      promise(node, beat(node), 'n2')
      return node
    },
    'when the other voters run without LEASE_READS': () => {
      const node = settledLeader()
      const round = beat(node)
      promise(node, round, 'n2', 0)
      promise(node, round, 'n3', 0)
      return node
    },
    'from the promise of a learner': () => {
      const node = leader({ learners: ['n4'], options: leases })
      node.receive(accepted(1, 1, 'n2'))
      node.takeSent()
      promise(node, beat(node), 'n4')
      return node
    },
    'before the no-op of the term is committed': () => {
      const node = leader({ log: [1, 1], options: leases })
      node.receive({ ...accepted(2, 2, 'n2', 1), leaseMs: 1000 })
      return node
    },
    'from a round that began an election timeout ago': () => {
      const node = settledLeader()
      const round = beat(node)
      for (let n = 0; n < 4; n++) promise(node, beat(node), 'n3', 0)
      promise(node, round, 'n2')
      return node
    },
    'as a follower': () => boundFollower(),
    'as a precandidate': () => precandidate({ options: { leaseReads: true } }),
    'after it has received a newer term': () => {
      const node = settledLeader()
      promise(node, beat(node), 'n2')
      node.receive({ type: 'RequestVoteResponse', from: 'n3', to: 'n1', term: 2, voteGranted: false })
      return node
    },
  }
  for (const [why, make] of Object.entries(cases)) {
    test(why, () => assert.equal(leaseAt(make()), null))
  }

  test('when only a minority of the voters runs with LEASE_READS', () => {
    const node = settledLeader({}, ['n1', 'n2', 'n3', 'n4', 'n5'])
    const round = beat(node)
    for (const id of ['n2', 'n3', 'n4']) promise(node, round, id, id === 'n2' ? electionTimeoutMinMs : 0)
    assert.equal(leaseAt(node), null)
    promise(node, round, 'n5')
    assert.equal(leaseAt(node), 1)
  })
})

describe('a leader that transfers leadership', () => {
  test('gives up its lease when it sends TimeoutNow, for the rest of its term', () => {
    const node = settledLeader()
    promise(node, beat(node), 'n2')
    node.propose(1)
    node.step({ type: 'transferLeadership', to: 'n2' })
    assert.equal(leaseAt(node), 1, 'n2 lacks the last entry, so the leader has not sent TimeoutNow yet')
    promise(node, 1, 'n2')
    assert.equal(node.takeSentOf('TimeoutNow').length, 1)
    assert.equal(leaseAt(node), null)
    for (let waitedMs = 0; waitedMs <= electionTimeoutMaxMs + heartbeatIntervalMs; waitedMs += heartbeatIntervalMs) {
      const round = beat(node)
      promise(node, round, 'n2')
      promise(node, round, 'n3')
      assert.equal(leaseAt(node), null)
    }
    assert.equal(node.role, 'leader')
    assert.equal(node.propose(1), null, 'it is still the leader')
  })

  test('holds no lease when the new leader commits, even if it does not know the new leader yet', () => {
    const cluster = new Cluster({ voters: 3, options: leases })
    cluster.elect('n1')
    cluster.heartbeat()
    assert.equal(leaseAt(cluster.node('n1')), 1)
    cluster.node('n1').step({ type: 'transferLeadership', to: 'n3' })
    cluster.deliver(cluster.node('n1').takeSentOf('TimeoutNow')[0] ?? assert.fail('No TimeoutNow'))
    cluster.isolate('n1')
    cluster.settle()
    assert.equal(cluster.node('n3').role, 'leader')
    cluster.propose('n3')
    cluster.settle()
    assert(cluster.invariants.committedIndex > cluster.node('n1').raft.commitIndex)
    assert.equal(cluster.node('n1').role, 'leader')
  })
})

describe('a leader that is cut off loses its lease before another node can be elected', () => {
  const drifts = [500, 50_000, 100_000]
  const others = ['n2', 'n3'] as const

  /**
   * Cuts the leader off and lets the others do what they can to replace it. Returns the true time from the leader's
   * last message until its lease ended, and until another node led. `forgets`: n2 is restarted, and n3 has promised
   * nothing.
   */
  function contest(maxClockDriftPpm: number, rates: Readonly<Record<NodeId, number>>, forgets: boolean, seed = 1) {
    const cluster = new Cluster({
      seed,
      voters: 3,
      options: { ...leases, maxClockDriftPpm },
      optionsOf: { n3: { leaseReads: !forgets } },
      clockRates: rates,
    })
    cluster.elect('n1')
    cluster.run(electionTimeoutMaxMs)
    const old = cluster.node('n1')
    cluster.advance(heartbeatIntervalMs / (rates.n1 ?? 1))
    cluster.tick('n1')
    const sentMs = cluster.clock.nowMs
    cluster.settle()
    assert.notEqual(leaseAt(old), null)
    cluster.isolate('n1')
    for (const id of others) cluster.node(id).step({ type: 'peerDown', id: 'n1' })
    if (forgets) {
      cluster.crash('n2')
      cluster.restart('n2')
    }
    const elapsedMs = () => cluster.clock.nowMs - sentMs
    let leaseEndedMs: number | null = null
    while (cluster.leader()?.id === 'n1' && elapsedMs() < 10 * electionTimeoutMaxMs) {
      cluster.advance(1)
      // Only time has passed: the other nodes tick after this check.
      if (leaseAt(old) === null) leaseEndedMs ??= elapsedMs()
      cluster.tick(...others)
      cluster.settle()
    }
    const now = cluster.leader() ?? assert.fail('No leader')
    cluster.propose(now.id)
    cluster.settle()
    return { leaseEndedMs, electedMs: elapsedMs() }
  }

  for (const ppm of drifts) {
    for (const forgets of [false, true]) {
      const what = forgets ? ', and the only voter that promised is restarted' : ''
      test(`when each clock drifts by ${ppm} ppm${what}`, () => {
        const drift = ppm / 1_000_000
        // The leader's clock is as slow as allowed, and the clocks of the others are as fast as allowed.
        const worst = { n1: 1 - drift, n2: 1 + drift, n3: 1 + drift }
        const { leaseEndedMs, electedMs } = contest(ppm, worst, forgets)
        assert(leaseEndedMs !== null && leaseEndedMs <= electedMs, `${leaseEndedMs} of ${electedMs} ms`)
        // The leader counts the lease on its slow clock, so the lease lasts longer in true time.
        const expectedMs = (electionTimeoutMinMs * (1 - 2 * drift)) / (1 - drift)
        assert(Math.abs(leaseEndedMs - expectedMs) <= 1, `The lease ended after ${leaseEndedMs}, not ${expectedMs} ms`)
      })
    }
  }

  // Time daemons correct the clock that monotonic time follows, and the kernel may slew it by a tenth.
  test('with the default of MAX_CLOCK_DRIFT_PPM, while a time daemon corrects the clock of the leader', () => {
    const { default: ppm = 0 } = settings.properties.MAX_CLOCK_DRIFT_PPM as { readonly default?: number }
    for (let seed = 1; seed <= 30; seed++) {
      const { leaseEndedMs, electedMs } = contest(ppm, { n1: 0.95, n2: 1, n3: 1 }, false, seed)
      assert(leaseEndedMs !== null && leaseEndedMs <= electedMs, `Seed ${seed}: ${leaseEndedMs} of ${electedMs} ms`)
    }
  })

  test('a leader holds no lease when it is the only voter with LEASE_READS', () => {
    const cluster = new Cluster({
      voters: 3,
      options: { promisedMs: electionTimeoutMinMs },
      optionsOf: { n1: { leaseReads: true } },
    })
    cluster.elect('n1')
    cluster.heartbeat()
    assert.equal(leaseAt(cluster.node('n1')), null)
  })

  test('a voter without LEASE_READS cannot elect a new leader while the promise of the other voter lasts', () => {
    const cluster = new Cluster({
      voters: 3,
      options: { promisedMs: electionTimeoutMinMs },
      optionsOf: { n1: { leaseReads: true }, n2: { leaseReads: true } },
    })
    cluster.elect('n1')
    cluster.heartbeat()
    const old = cluster.node('n1')
    assert.equal(leaseAt(old), 1)
    cluster.isolate('n1')
    for (const id of others) cluster.node(id).step({ type: 'peerDown', id: 'n1' })
    for (let waitedMs = 0; leaseAt(old) !== null; waitedMs += 10) {
      assert(waitedMs < electionTimeoutMinMs)
      cluster.advance(10)
      cluster.tick(...others)
      cluster.settle()
      if (leaseAt(old) !== null) assert.equal(cluster.leader()?.id, 'n1')
    }
    cluster.run(electionTimeoutMaxMs)
    assert.notEqual(cluster.leader()?.id, 'n1')
  })
})

test('after the leader dies, another node leads soon after the promises to the old leader end', () => {
  const cluster = new Cluster({ voters: 3, options: leases })
  cluster.elect('n1')
  cluster.heartbeat()
  cluster.crash('n1')
  for (const id of ['n2', 'n3']) cluster.node(id).step({ type: 'peerDown', id: 'n1' })
  let waitedMs = 0
  for (; cluster.leader() === null && waitedMs < electionTimeoutMaxMs; waitedMs += 5) {
    cluster.advance(5)
    cluster.tickAll()
    cluster.settle()
  }
  assert(waitedMs >= electionTimeoutMinMs && waitedMs <= 1.2 * electionTimeoutMinMs, `It took ${waitedMs} ms`)
})
