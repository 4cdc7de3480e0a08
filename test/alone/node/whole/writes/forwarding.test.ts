// Routing of commands: a follower forwards them, and the leader appends or refuses them. No command is lost or proposed
// twice.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ForwardedProposal } from '../../../../../src/server/node/peer-messages.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  command,
  follower,
  forwarded,
  leader,
  type NodeKit,
  otherOrigin,
  passedOn,
  started,
  testTimings,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { watch } from '../../watched.ts'

/** Index and sequence of every command that was saved. */
function savedCommands(kit: NodeKit): number[][] {
  const entries = kit.storage.saves.flatMap((save) => save.entries)
  return entries.filter(({ kind }) => kind !== 'noop').map(({ index, sequence }) => [index, sequence])
}

function sizes(proposals: readonly ForwardedProposal[]): number[] {
  return proposals.map(({ payload }) => payload.length)
}

test('a batch contains commands of the leader’s clients and forwarded commands', async () => {
  const kit = await leader()
  let sequence = 0
  for (let batch = 0; batch < 3; batch++) {
    kit.node.proposeCommitted(command(), timeoutMs)
    sequence += 1
    await kit.receive(forwarded([1000 + sequence], { from: 'n2' }), forwarded([2000 + sequence], { from: 'n3' }))
  }
  // Commands that arrived while the first batch was in progress wait for the second.
  assert.equal(kit.lastIndex, 4)
  const before = kit.storage.saves.length
  await kit.answer('n2')
  const [second] = kit.storage.saves.slice(before)
  assert.equal(new Set(second?.entries.map(({ origin }) => origin)).size, 2)
  assert.equal(kit.lastIndex, 1 + 9)
  assert.equal(new Set(savedCommands(kit).map(([, saved]) => saved)).size, 9, 'each was appended once')
})

test('forwarded commands keep the origin and sequence of their proposer in the log', async () => {
  const kit = await leader()
  await kit.receive(forwarded([5, 6]))
  const saved = kit.storage.saves.at(-1)?.entries ?? []
  assert.deepEqual(
    saved.map(({ index, origin, sequence, kind }) => [index, origin, sequence, kind]),
    [
      [2, otherOrigin, 5, 'json'],
      [3, otherOrigin, 6, 'json'],
    ],
  )
})

for (const [name, payload] of [
  ['invalid JSON', 'junk'],
  ['an impossible index', '{"op":"hold","index":-1}'],
  ['a value that is nested too deeply', `{"op":"set","key":"a"}\n${'['.repeat(5000)}${']'.repeat(5000)}`],
  ['a version that no release supports, which would stop every node', '{"op":"version","version":999}'],
] as const) {
  test(`a leader rejects a member that forwards a change of the store with ${name}, and appends nothing`, async () => {
    const kit = await leader()
    const { lastIndex } = kit
    const [proposal] = forwarded([5]).proposals
    assert(proposal !== undefined)
    await kit.receive({
      ...forwarded([]),
      proposals: [{ ...proposal, kind: 'store', payload: Buffer.from(payload) }],
    })
    assert.match(kit.transport.rejected.join(), /^n2: it forwarded an invalid change of the store: /)
    assert.equal(kit.lastIndex, lastIndex)
  })
}

for (const { name, term } of [
  { name: 'an older term', term: 2 },
  { name: 'a newer term', term: 4 },
]) {
  test(`a leader refuses commands that were forwarded for ${name}, and names that term`, async () => {
    const kit = await leader({ log: [2] })
    assert.equal(kit.node.currentTerm, 3)
    await kit.receive(forwarded([5, 6], { term }))
    assert.deepEqual(kit.sent('ForwardRefused'), [
      {
        type: 'ForwardRefused',
        from: 'n1',
        to: 'n2',
        term,
        origin: otherOrigin,
        sequences: [5, 6],
        reason: 'not-leader',
      },
    ])
    assert.equal(kit.lastIndex, 2)
  })
}

for (const { name, reason, prepare } of [
  { name: 'is not the leader', reason: 'not-leader', prepare: () => follower() },
  {
    name: 'transfers leadership',
    reason: 'transferring',
    prepare: async () => {
      const kit = await leader()
      kit.node.stop(timeoutMs)
      await kit.settle()
      return kit
    },
  },
  {
    name: 'has too many uncommitted bytes',
    reason: 'tail-full',
    prepare: async () => {
      const kit = await leader({ raft: { maxUncommittedBytes: 100, maxInFlightMessages: 8 } })
      await kit.receive(forwarded([1], { size: 200 }))
      return kit
    },
  },
] as const) {
  test(`a node that ${name} refuses forwarded commands: ${reason}`, async () => {
    const kit = await prepare()
    const { lastIndex } = kit
    await kit.receive(forwarded([7, 8]))
    const refused = kit.sent('ForwardRefused')
    assert.deepEqual(
      refused.flatMap(({ sequences }) => sequences),
      [7, 8],
    )
    for (const { to, term, origin, reason: told } of refused) {
      assert.deepEqual([to, term, origin, told], ['n2', 1, otherOrigin, reason])
    }
    assert.equal(kit.lastIndex, lastIndex)
  })
}

test('a follower forwards commands to the leader with its term, and learns the outcome from its own log', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(command(3), timeoutMs))
  await kit.settle()
  const { origin, proposals, ...rest } = passedOn(kit)
  assert.deepEqual(rest, { type: 'ForwardedProposals', from: 'n1', to: 'n2', term: 1 })
  assert.deepEqual(proposals, [{ sequence: 1, key: null, traceparent: null, ...command(3) }])
  assert.deepEqual(
    kit.storage.saves.flatMap(({ entries }) => entries),
    [],
    'the follower appends nothing itself',
  )
  const entries = [...logOf([1]), entry({ term: 1, index: 2, origin, sequence: 1 })]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 2 }))
  await kit.apply()
  assert.deepEqual(waiting.value, { index: 2, term: 1, timestampMs: 1002, duplicate: false, result: '2' })
})

test('a follower forwards more commands only when the leader has appended or refused earlier ones', async () => {
  // The forwarding window is a quarter of maxMessageBytes: 1 KiB.
  const kit = await follower({ raft: { maxMessageBytes: 4096 } })
  for (const size of [400, 500, 600, 2000, 100]) watch(kit.node.propose(command(size), timeoutMs))
  await kit.settle()
  const { origin, proposals } = passedOn(kit)
  assert.deepEqual(sizes(proposals), [400, 500])
  kit.forget()

  const entries = [...logOf([1]), entry({ term: 1, index: 2, origin, sequence: 1 })]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 2 }))
  assert.deepEqual(kit.sent('ForwardedProposals'), [], 'the third command does not fit beside the second')
  const refusal = { type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, reason: 'tail-full' } as const
  await kit.receive({ ...refusal, sequences: [2] })
  assert.deepEqual(sizes(passedOn(kit).proposals), [600])
  kit.forget()

  await kit.receive({ ...refusal, sequences: [3] })
  assert.deepEqual(
    sizes(passedOn(kit).proposals),
    [2000],
    'a command that is larger than the window is forwarded alone',
  )
  kit.forget()
  await kit.receive({ ...refusal, sequences: [4] })
  assert.deepEqual(sizes(passedOn(kit).proposals), [100])
})

test('after a reconnect a follower forwards commands with a key again, and no others', async () => {
  const kit = await follower()
  const keyed = watch(kit.node.propose({ ...command(), key: 'K' }, timeoutMs))
  const plain = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.forget()
  kit.transport.events?.peerDown('n2')
  kit.transport.events?.peerUp('n2')
  await kit.receive(appendEntries({ term: 1 }))
  assert.deepEqual(
    passedOn(kit).proposals.map(({ sequence, key }) => [sequence, key]),
    [[1, 'K']],
  )
  // Both commands had reached the leader before the connection was lost.
  const entries = [
    ...logOf([1]),
    entry({ term: 1, index: 2, origin, sequence: 2 }),
    entry({ term: 1, index: 3, origin, sequence: 1 }),
  ]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 3 }))
  await kit.catchUp()
  await kit.apply()
  assert.deepEqual([keyed.value?.index, plain.value?.index], [3, 2])
  assert.equal(kit.sent('ForwardedProposals').length, 1)
})

test('a refusal after a reconnect does not prove that a command never entered the log', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose({ ...command(), key: 'K' }, timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.transport.events?.peerUp('n2')
  await kit.settle()
  assert.equal(kit.sent('ForwardedProposals').length, 2)
  const reason = 'tail-full'
  await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1], reason })
  assert.equal(waiting.state, 'leadership-lost/unknown')
})

test('a follower forwards commands only while it is connected to the leader', async () => {
  const kit = await follower()
  kit.transport.connected.delete('n2')
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.advance(tickMs * 2)
  assert.deepEqual(kit.sent('ForwardedProposals'), [])
  kit.transport.connected.add('n2')
  kit.transport.events?.peerUp('n2')
  await kit.settle()
  assert.equal(kit.sent('ForwardedProposals').length, 1)
  assert.equal(waiting.state, 'pending')
})

test('a command without a leader is refused when no leader is elected within an election timeout', async () => {
  const kit = await started()
  const waiting = watch(kit.node.propose(command(), 60_000))
  await kit.advance(testTimings.electionTimeoutMaxMs - tickMs)
  assert.equal(waiting.state, 'pending')
  await kit.advance(2 * tickMs)
  assert.equal(waiting.state, 'no-leader/not_applied')
})

test('a command that a deposed leader refused is forwarded to the next leader', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.forget()
  const refusal = { type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1] } as const
  await kit.receive(appendEntries({ term: 2, from: 'n3' }), { ...refusal, reason: 'not-leader' })
  const again = passedOn(kit)
  assert.deepEqual([again.to, again.term, again.proposals.map(({ sequence }) => sequence)], ['n3', 2, [1]])
  await kit.receive({ ...refusal, reason: 'not-leader' })
  assert.equal(kit.sent('ForwardedProposals').length, 1, 'a refusal from the older term does not count for the new one')
  assert.equal(waiting.state, 'pending')
})

test('a refusal for an earlier process of this node is ignored', async () => {
  const kit = await follower()
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const reason = 'not-leader'
  const refusal = { type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, sequences: [1], reason } as const
  await kit.receive({ ...refusal, origin: origin + 1 })
  assert.equal(kit.sent('ForwardedProposals').length, 1)
})

test('a refusal because the leader has too many uncommitted entries reaches the client', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const reason = 'tail-full'
  await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1], reason })
  assert.equal(waiting.state, 'too-many-proposals/not_applied')
})

test('a command that was lost with the old leader is forwarded again, and one that is in the log is not', async () => {
  const kit = await follower()
  const kept = watch(kit.node.propose(command(), timeoutMs))
  const lost = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  kit.forget()
  const [noop] = logOf([2], 2)
  assert(noop !== undefined, 'There is no entry')
  const first = entry({ term: 1, index: 1, origin, sequence: 1 })
  await kit.receive(appendEntries({ term: 2, from: 'n3', entries: [first, noop] }))
  assert.deepEqual(kit.sent('ForwardedProposals'), [], 'a commit must first prove that the command was lost')
  await kit.receive(appendEntries({ term: 2, from: 'n3', prev: { term: 2, index: 2 }, leaderCommit: 2 }))
  assert.deepEqual(
    passedOn(kit).proposals.map(({ sequence }) => sequence),
    [2],
  )
  await kit.catchUp('n3')
  await kit.apply()
  assert.deepEqual([kept.state, lost.state], ['resolved', 'pending'])
  const again = entry({ term: 2, index: 3, origin, sequence: 2 })
  await kit.receive(
    appendEntries({ term: 2, from: 'n3', prev: { term: 2, index: 2 }, entries: [again], leaderCommit: 3 }),
  )
  await kit.apply()
  assert.equal(lost.value?.index, 3)
})

test('the leader queues a bounded number of forwarded bytes while a batch is in progress', async () => {
  const kit = await leader({ raft: { maxUncommittedBytes: 1000 } })
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  for (let sequence = 1; sequence <= 10; sequence++) await kit.receive(forwarded([sequence], { size: 400 }))
  const refused = kit.sent('ForwardRefused')
  assert.deepEqual(
    refused.flatMap(({ sequences }) => sequences),
    [4, 5, 6, 7, 8, 9, 10],
  )
  assert.equal(
    refused.every(({ reason, term }) => reason === 'tail-full' && term === 1),
    true,
  )
})

for (const reason of ['transferring', 'not-leader'] as const) {
  test(`a command that the leader refused (${reason}) is not forwarded to the same leader again before a tick`, async () => {
    const kit = await follower()
    watch(kit.node.propose(command(), timeoutMs))
    await kit.settle()
    const { origin } = passedOn(kit)
    kit.forget()
    await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences: [1], reason })
    assert.equal(kit.sent('ForwardedProposals').length, 0)
    await kit.advance(tickMs)
    assert.equal(kit.sent('ForwardedProposals').length, 1)
  })
}

test('commands of one batch that the core refuses are refused in one message', async () => {
  const kit = await leader({ raft: { maxUncommittedBytes: 100, maxInFlightMessages: 8 } })
  await kit.receive(forwarded([1], { size: 200 }))
  await kit.receive(forwarded([2, 3, 4]))
  assert.deepEqual(
    kit.sent('ForwardRefused').map(({ sequences }) => sequences),
    [[2, 3, 4]],
  )
})
