// A member without a vote fetches the log, and a follower relays it.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { findProblems } from '../../../../../../src/server/node/status/diagnosis.ts'
import type { Configuration } from '../../../../../../src/server/raft/configuration.ts'
import {
  command,
  follower,
  type KitSetup,
  momentMs,
  type NodeKit,
  passedOn,
  started,
  tickMs,
  timeoutMs,
} from '../../../../../tools/node/node-kit.ts'
import { appendEntries, configurationEntry, logOf, requestPreVote } from '../../../../../tools/raft/kit/entries.ts'
import { watch } from '../../../watched.ts'
import { committedEntries, fetchEntries, managed, meet, wanted } from '../../fleet-kit.ts'

const voters = ['n2', 'n3', 'n4', 'n5', 'n6']
const sourceOf = (kit: NodeKit) => kit.sent('FetchEntries').at(-1)?.to
/** Unlike `sourceOf`, it ignores a probe of another source. */
const chosenBy = (kit: NodeKit) => kit.node.status().members.find(({ self }) => self)?.report?.source

/** n2 leads. It and n5 are in the zone of this node. */
async function standby(more: KitSetup = {}): Promise<NodeKit> {
  const kit = await started(managed(voters, ['n1', 'n7'], { zone: 'a', ...more }))
  kit.transport.connected.delete('n7')
  const zones = { n2: 'a', n3: 'b', n4: 'b', n5: 'a', n6: 'c' }
  await meet(kit, Object.fromEntries(Object.entries(zones).map(([id, zone]) => [id, { zone, leader: 'n2' }])))
  await kit.advance(tickMs)
  await kit.receive(committedEntries(kit))
  return kit
}

/** Time passes, and the source answers that nothing is new. */
async function pass(kit: NodeKit, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await kit.advance(1000)
    await kit.receive(committedEntries(kit))
  }
}

describe('a member that stands by', () => {
  // Seed 332012925: only one of the members that it knew still ran, and 14 random guesses missed that one.
  test('tries every other member in turn when all voters that it knows are gone', async () => {
    const others = Array.from({ length: 20 }, (_, at) => `s${at}`)
    const kit = await started(managed(voters, ['n1', ...others]))
    kit.transport.connected.clear()
    const tried = new Set<string>()
    // It begins after four seconds, and tries three members every four seconds.
    for (let second = 0; second < 4 + 7 * 4; second++) {
      await kit.advance(1000)
      const guesses = wanted(kit).filter((id) => others.includes(id))
      assert.ok(guesses.length <= 6, `It dials ${guesses}`)
      for (const id of guesses) tried.add(id)
    }
    assert.deepEqual([...tried].sort(), others.sort())
  })

  // Seed 449577640: no source knew the term of its last entry. It got a snapshot, and its listener missed commands.
  test('asks for the entries after its saved commit index when it has restarted', async () => {
    const kit = await standby({ log: [1, 1, 1, 2], savedCommitIndex: 2 })
    assert.equal(kit.sent('FetchEntries')[0]?.commitIndex, 2)
    await kit.receive(committedEntries(kit, { term: 3, prev: { term: 1, index: 2 }, entries: logOf([1, 3, 3], 3) }))
    assert.equal(kit.node.store.appliedIndex, 5)
  })

  test('fetches from the follower in its zone, and keeps connections only to it and to the leader', async () => {
    const kit = await standby()
    await kit.receive(committedEntries(kit, { entries: logOf([1, 1]) }))
    await pass(kit, 1)
    assert.deepEqual([sourceOf(kit), wanted(kit)], ['n5', ['n2', 'n5']])
    assert.deepEqual([kit.node.store.appliedIndex, kit.node.leader()?.id], [2, 'n2'])
    assert.deepEqual(kit.sent('AppendEntriesResponse'), [])
  })

  test('turns to a follower in another zone when its source is lost, and returns when that is back', async () => {
    const kit = await standby()
    kit.transport.connected.delete('n5')
    kit.transport.events?.peerDown('n5')
    await kit.advance(400)
    assert.ok(['n3', 'n4', 'n6'].includes(sourceOf(kit) ?? ''))
    kit.transport.connected.add('n5')
    await pass(kit, 1)
    assert.equal(sourceOf(kit), 'n5')
  })

  test('takes the answers of its source while all links are stalled, and after it has chosen another one', async () => {
    const kit = await standby()
    for (const id of voters) kit.transport.connected.delete(id)
    await kit.advance(2000)
    await kit.receive(committedEntries(kit, { entries: logOf([1]) }))
    assert.deepEqual([sourceOf(kit), kit.node.commitIndex], ['n5', 1])
    const late = committedEntries(kit, { entries: logOf([1], 2) })
    kit.transport.connected.add('n3')
    await kit.advance(400)
    await kit.receive(late)
    assert.deepEqual([sourceOf(kit), kit.node.commitIndex], ['n3', 2])
  })

  test('leaves a source that names no leader', async () => {
    const kit = await standby()
    for (let second = 0; second < 5; second++) {
      await kit.advance(1000)
      await kit.receive(committedEntries(kit, { leader: null }))
    }
    assert.ok(['n3', 'n4', 'n6'].includes(sourceOf(kit) ?? ''))
  })

  test('keeps a source that works, until a better one that was silent connects again', async () => {
    const kit = await standby()
    await kit.advance(4500)
    const working = sourceOf(kit)
    assert.notEqual(working, 'n5')
    const { length } = kit.sent('FetchEntries')
    for (let second = 0; second < 30; second++) {
      await kit.advance(1000)
      const { fetchId } = kit.sent('FetchEntries').findLast(({ to }) => to === working) ?? assert.fail()
      await kit.receive(committedEntries(kit, { from: working, fetchId }))
      assert.equal(chosenBy(kit), working)
    }
    const probes = kit.sent('FetchEntries').filter(({ to }, at) => at >= length && to !== working)
    assert.deepEqual([probes.map(({ to }) => to), wanted(kit).includes('n5')], [['n5', 'n5', 'n5'], true])
    await meet(kit, { n5: { zone: 'a', leader: 'n2' } })
    await pass(kit, 2)
    assert.equal(sourceOf(kit), 'n5')
  })

  // Seed 596700750: it returned to a voter that was behind, and got no entries for a quarter of the time.
  test('keeps a source that works, until a better one that was behind names a leader again', async () => {
    const kit = await standby()
    const answer = (from: string, leader: string | null) => {
      const { fetchId } = kit.sent('FetchEntries').findLast(({ to }) => to === from) ?? assert.fail()
      return kit.receive(committedEntries(kit, { from, fetchId, leader }))
    }
    while (chosenBy(kit) === 'n5') {
      await answer('n5', null)
      await kit.advance(1000)
    }
    await kit.advance(tickMs)
    const working = chosenBy(kit) ?? assert.fail()
    for (let second = 0; second < 30; second++) {
      await answer(working, 'n2')
      await answer('n5', null)
      await kit.advance(1000)
      assert.equal(chosenBy(kit), working)
    }
    await answer('n5', 'n2')
    await kit.advance(2000)
    assert.equal(chosenBy(kit), 'n5')
  })

  // Seed 596701500: seven members in one zone asked only each other, long after an election in another zone.
  for (const [helper, what, report] of [
    ['n2', 'a voter whose last report is from the election', { source: 's0', leader: null }],
    ['far', 'a member that names a leader', { source: 'n2', leader: 'n2' }],
  ] as const)
    test(`without a leader, prefers ${what} to its neighbours that have none`, async () => {
      const neighbours = Array.from({ length: 8 }, (_, at) => `s${at}`)
      const kit = await started(managed(voters, ['n1', 'far', ...neighbours], { zone: 'a' }))
      for (const id of [...voters, 'far']) if (id !== helper) kit.transport.connected.delete(id)
      await meet(kit, { [helper]: { zone: 'b', ...report } })
      for (const id of neighbours) await meet(kit, { [id]: { zone: 'a', source: 'n1', leader: null } })
      await kit.advance(2000)
      assert.equal(chosenBy(kit), helper)
    })

  test('fetches from the leader when it reaches no follower', async () => {
    const kit = await standby()
    for (const id of voters.slice(1)) kit.transport.connected.delete(id)
    await kit.advance(3500)
    assert.equal(sourceOf(kit), 'n2')
  })

  test('replaces entries that were never committed, and takes entries from no other node', async () => {
    const kit = await standby({ log: [1, 1, 1] })
    const later = { term: 2, prev: { term: 1, index: 3 }, entries: logOf([2], 4) }
    await kit.receive(committedEntries(kit, { ...later, from: 'n7' }))
    assert.equal(kit.lastIndex, 3)
    await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 3 }, entries: logOf([1, 1], 4) }))
    await kit.receive(committedEntries(kit, later))
    assert.deepEqual([kit.lastIndex, kit.node.commitIndex, kit.node.currentTerm], [4, 4, 2])
  })

  test('forwards commands to the leader, and then asks its source not to wait for a batch', async () => {
    const kit = await standby()
    await kit.catchUp()
    assert.equal(kit.sent('FetchEntries').at(-1)?.isEager, false)
    watch(kit.node.propose(command(), timeoutMs))
    await kit.settle()
    assert.deepEqual([passedOn(kit).to, kit.sent('FetchEntries').at(-1)?.isEager], ['n2', true])
  })

  describe('without an application', () => {
    /** The source answers with the next entry, and says that the log is committed through `ahead` more. */
    async function isAskedAgain(kit: NodeKit, ahead = 0): Promise<boolean> {
      const { length } = kit.sent('FetchEntries')
      const index = kit.lastIndex + 1
      await kit.receive(committedEntries(kit, { entries: logOf([1], index), leaderCommit: index + ahead }))
      await kit.advance(momentMs)
      return kit.sent('FetchEntries').length > length
    }

    async function unused(more: KitSetup = {}): Promise<NodeKit> {
      const kit = await standby(more)
      const readId = kit.sent('ReadIndexRequest').at(-1)?.readId ?? 0
      await kit.receive({ type: 'ReadIndexResponse', from: 'n2', to: 'n1', term: 1, readId, index: 0 })
      await pass(kit, 6)
      return kit
    }

    test('pauses between its requests while nothing uses it, but not while it lacks entries', async () => {
      const kit = await unused()
      assert.deepEqual([await isAskedAgain(kit, 1), await isAskedAgain(kit)], [true, false])
      await kit.advance(800)
      assert.equal(kit.sent('FetchEntries').at(-1)?.commitIndex, 2)
    })

    const uses: Readonly<Record<string, (kit: NodeKit) => unknown>> = {
      'a local read': ({ node }) => node.noteLocalRead(),
      'a linearizable read': ({ node }) => watch(node.readBarrier('store', timeoutMs)),
      'a watch': ({ node }) => watch(node.waitCommitted(1, timeoutMs)),
      'a proposal': ({ node }) => watch(node.propose(command(), timeoutMs)),
    }
    for (const [name, use] of Object.entries(uses)) {
      test(`ends its pause for ${name}, and makes none after the next answer`, async () => {
        const kit = await unused()
        assert.equal(await isAskedAgain(kit), false)
        use(kit)
        await kit.advance(momentMs)
        assert.equal(kit.sent('FetchEntries').at(-1)?.commitIndex, 1)
        assert.equal(await isAskedAgain(kit), true)
      })
    }

    test('is the only kind of member that pauses', async () => {
      assert.equal(await isAskedAgain(await unused({ hasApplication: true })), true)
    })
  })

  test('answers a read only when it has fetched the index that the leader names', async () => {
    const kit = await standby()
    await kit.catchUp()
    const read = watch(kit.node.readBarrier('store', timeoutMs))
    await kit.settle()
    await kit.catchUp('n2', 2)
    assert.deepEqual([read.state, kit.sent('FetchEntries').at(-1)?.isEager], ['pending', true])
    await kit.receive(committedEntries(kit, { entries: logOf([1, 1]) }))
    assert.equal(read.state, 'resolved')
  })

  test('answers the calls of another member with one visit per minute', async () => {
    const founding = { digest: 'same', after: { term: 0, index: 0 } }
    const kit = await standby({ discovery: { founding, addresses: [] } })
    kit.transport.places.set('n7:1', { type: 'member', id: 'n7', founding, cluster: null })
    const visits: number[] = []
    for (const seconds of [20, 20, 40]) {
      kit.transport.events?.called('n7:1')
      await pass(kit, seconds)
      visits.push(kit.transport.visits.length)
    }
    assert.deepEqual(visits, [1, 1, 2])
  })

  test('does not refuse a vote because of a leader that it has not heard itself', async () => {
    const kit = await standby()
    await kit.receive(requestPreVote({ term: 2, from: 'n3' }))
    assert.equal(kit.sent('RequestPreVoteResponse').at(-1)?.voteGranted, true)
  })

  // Seed 332013154: the connection to a frozen member stayed open, and this node said that all is well.
  test('reports a lost member, although its connection is still open', async () => {
    const { members = [] } = managed(voters, ['n1', 'n7']).configuration ?? {}
    const withLost = members.map((member) => (member.id === 'n7' ? { ...member, lostAtMs: 1 } : member))
    const kit = await standby({ configuration: { members: withLost, maxVoters: 5 } })
    const isReachable = () => kit.node.status().members.find(({ id }) => id === 'n7')?.reachable
    kit.transport.connected.add('n7')
    await pass(kit, 4)
    const problems = findProblems(kit.node.status(), { tokenFile: null, appUrl: null, heapLimitBytes: 2 ** 32 })
    assert.deepEqual([isReachable(), problems.some(({ name }) => name === 'member-lost')], [false, true])
    // Until its next report, nothing would show that the member is behind.
    kit.transport.events?.peerUp('n7')
    assert.equal(isReachable(), false)
    await meet(kit, { n7: {} })
    assert.equal(isReachable(), true)
  })

  test('says that writes fail when it gets the log, but does not reach the leader', async () => {
    const kit = await standby()
    kit.transport.connected.delete('n2')
    await pass(kit, 3)
    const [worst] = findProblems(kit.node.status(), {
      tokenFile: null,
      appUrl: null,
      heapLimitBytes: 2 ** 32,
    })
    assert.deepEqual([worst?.name, worst?.severity], ['no-leader', 'critical'])
  })

  test('shows a member to which it has no connection as the leader sees it', async () => {
    const kit = await standby()
    const isReachable = () => kit.node.status().members.find(({ id }) => id === 'n7')?.reachable
    await meet(kit, { n2: { unreached: [] } })
    assert.equal(isReachable(), true)
    await meet(kit, { n2: { unreached: [{ id: 'n7', refusal: null }] } })
    assert.equal(isReachable(), false)
  })
})

test('a node that replays its log knows each member of the configuration that it calls committed', async () => {
  const kit = await follower(managed(['n1', 'n2', 'n3'], []), 1)
  const entries = [['n4'], []].map((standbys, at) =>
    configurationEntry(
      { term: 1, index: at + 1 },
      managed(['n1', 'n2', 'n3'], standbys).configuration as Configuration,
    ),
  )
  await kit.receive(appendEntries({ term: 1, entries }))
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, leaderCommit: 1 }))
  assert.equal(kit.transport.events?.configurations().committedIndex, 1)
  assert.ok(kit.transport.members.some(({ id }) => id === 'n4'))
})

test('a voter without a leader asks for entries, but does not follow a leader that it cannot hear', async () => {
  const kit = await started(managed(['n1', 'n2', 'n3'], []))
  await meet(kit, { n3: { leader: 'n2' } })
  await kit.advance(3000)
  await kit.receive(committedEntries(kit, { entries: logOf([1]) }))
  assert.deepEqual([sourceOf(kit), kit.node.commitIndex, kit.node.leader()], ['n3', 1, null])
})

describe('a follower that relays the log', () => {
  const relay = (more: KitSetup = {}) => follower(managed(['n1', 'n2', 'n3'], ['n4', 'n5'], more), 1)
  const relayed = (kit: NodeKit, id: string) =>
    kit.sent('CommittedEntries').flatMap(({ to, entries }) => (to === id ? [entries.map(({ index }) => index)] : []))

  function append(kit: NodeKit, count: number, leaderCommit = kit.lastIndex + count): Promise<void> {
    const index = kit.lastIndex
    const entries = logOf(new Array(count).fill(1), index + 1)
    return kit.receive(appendEntries({ term: 1, prev: { term: Math.min(index, 1), index }, entries, leaderCommit }))
  }

  test('passes on only committed entries, and none to a voter', async () => {
    const kit = await relay()
    await append(kit, 3, 2)
    await kit.receive(fetchEntries('n4', 0), fetchEntries('n3', 0))
    assert.deepEqual([relayed(kit, 'n4'), relayed(kit, 'n3')], [[[1, 2]], []])
  })

  test('collects entries for a member that waits for nothing, but not for one that is eager', async () => {
    const kit = await relay()
    await append(kit, 1)
    await kit.receive(fetchEntries('n4', 0), fetchEntries('n5', 0))
    await kit.receive(fetchEntries('n4', 1), fetchEntries('n5', 1, { isEager: true }))
    await append(kit, 1)
    await append(kit, 1)
    assert.deepEqual([relayed(kit, 'n4'), relayed(kit, 'n5')], [[[1]], [[1], [2]]])
    await kit.advance(100 + momentMs)
    assert.deepEqual(relayed(kit, 'n4'), [[1], [2, 3]])
  })

  test('does not send the entries again that a restarted member holds', async () => {
    const kit = await relay()
    await append(kit, 3)
    await kit.receive(fetchEntries('n4', 2, { commitIndex: 0 }))
    await kit.receive(fetchEntries('n5', 0, { lastEntry: { term: 7, index: 2 } }))
    assert.deepEqual([relayed(kit, 'n4'), relayed(kit, 'n5')], [[[3]], [[1, 2, 3]]])
  })

  // Seed 332014151: the member got a snapshot in place of entries that it had, and its listener missed commands.
  test('continues after the entries that it shares with a member whose last entry was replaced', async () => {
    const kit = await relay()
    await append(kit, 3)
    await kit.receive(
      appendEntries({ term: 2, prev: { term: 1, index: 3 }, entries: logOf([2, 2], 4), leaderCommit: 5 }),
    )
    await kit.receive(fetchEntries('n4', 1, { lastEntry: { term: 1, index: 4 } }))
    await kit.receive(fetchEntries('n5', 1, { lastEntry: { term: 1, index: 9 } }))
    assert.deepEqual([relayed(kit, 'n4'), relayed(kit, 'n5')], [[[4, 5]], [[4, 5]]])
  })

  test('names the leader only while it hears it', async () => {
    const kit = await relay()
    await append(kit, 1)
    await kit.receive(fetchEntries('n4', 0))
    await kit.advance(500)
    await kit.receive(fetchEntries('n4', 1))
    await kit.advance(1000)
    assert.deepEqual(
      kit.sent('CommittedEntries').map(({ leader }) => leader),
      ['n2', null],
    )
  })

  for (const maxLogEntries of [0, 1]) {
    test(`keeps more than ${maxLogEntries} entries for a member that fetches, but not for one that has stopped`, async () => {
      const kit = await relay({ raft: { maxLogEntries } })
      await append(kit, 2)
      await kit.receive(fetchEntries('n4', 0))
      await append(kit, 8)
      await kit.finish(kit.node.takeSnapshot())
      await kit.advance(momentMs)
      assert.equal(kit.node.status().firstIndex, 3)
      await kit.advance(7000)
      assert.equal(kit.node.status().firstIndex, 11 - maxLogEntries)
    })
  }

  test('offers its snapshot to a member that needs entries from before its log', async () => {
    const kit = await relay()
    await append(kit, 5)
    await kit.finish(kit.node.takeSnapshot())
    await kit.advance(momentMs)
    await kit.receive(fetchEntries('n4', 0))
    assert.equal(kit.sent('CommittedEntries').at(-1)?.sendsSnapshot, true)
    assert.deepEqual(
      kit.sent('SnapshotOffer').map(({ to, file }) => [to, file.lastIncluded.index]),
      [['n4', 5]],
    )
  })

  test('passes the reports of its members to the other follower, and all reports to them', async () => {
    const kit = await relay()
    await meet(kit, { n2: {}, n3: {}, n4: { source: 'n1' } })
    await kit.receive(fetchEntries('n4', 0))
    await kit.advance(momentMs)
    assert.deepEqual(
      kit.sent('RelayedReports').map(({ to, reports }) => `${to}: ${reports.map(({ id }) => id)}`),
      ['n4: n1,n2,n3,n4', 'n3: n4'],
    )
  })
})
