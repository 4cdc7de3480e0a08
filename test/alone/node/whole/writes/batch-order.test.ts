// The lines of a batch take effect in order, whatever happens to the leader and to the messages that carry them.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ProposalError } from '../../../../../src/server/base/errors.ts'
import type { NewCommand } from '../../../../../src/server/node/contract.ts'
import { type ForwardRefused, maxForwardedProposals } from '../../../../../src/server/node/peer-messages.ts'
import { splitMessage } from '../../../../../src/server/peers/wire/codec.ts'
import { encodeSet, encodeStoreCommand } from '../../../../../src/server/store/command.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  command,
  follower,
  leader,
  type NodeKit,
  passedOn,
  testTimings,
  tickMs,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../../tools/raft/kit/entries.ts'

/** Two of these fill the forwarding window, and leave room for small commands. */
const large = command(7000)
const small = command()

/** Proposes a batch. The returned list gets the code and outcome of each line when the batch is answered. */
async function propose(kit: NodeKit, commands: readonly NewCommand[]): Promise<string[]> {
  const states: string[] = []
  void kit.node.proposeBatch(commands, 'committed', timeoutMs).then((answers) => {
    for (const one of answers) states.push(one instanceof ProposalError ? `${one.code}/${one.outcome}` : 'committed')
  })
  await kit.settle()
  return states
}

/** The sequences in each forwarded message. */
function messages(kit: NodeKit): number[][] {
  return kit.sent('ForwardedProposals').map(({ proposals }) => proposals.map(({ sequence }) => sequence))
}

function originOf(kit: NodeKit): number {
  return kit.sent('ForwardedProposals')[0]?.origin ?? 0
}

async function refuse(kit: NodeKit, sequences: readonly number[], reason: ForwardRefused['reason']): Promise<void> {
  await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin: originOf(kit), sequences, reason })
  await kit.advance(2 * tickMs)
}

/** The leader of term 1 commits these proposals as the first entries of the log. */
async function commit(kit: NodeKit, sequences: readonly number[]): Promise<void> {
  const entries = sequences.map((sequence, at) => entry({ index: at + 1, term: 1, origin: originOf(kit), sequence }))
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: entries.length }))
}

test('a new leader gets the lines of a batch in order, beginning with those that the old leader has lost', async () => {
  const kit = await follower()
  await propose(kit, [large, large, large, small])
  await kit.receive(appendEntries({ from: 'n3', term: 2 }))
  assert.deepEqual(messages(kit), [[1, 2]])
  const entries = [entry({ index: 1, term: 2, kind: 'noop' })]
  await kit.receive(appendEntries({ from: 'n3', term: 2, entries, leaderCommit: 1 }))
  assert.deepEqual(messages(kit), [
    [1, 2],
    [1, 2],
  ])
})

test('the next lines are forwarded only when all earlier lines are committed', async () => {
  const kit = await follower()
  await propose(kit, [large, large, large, small])
  await commit(kit, [1])
  assert.deepEqual(messages(kit), [[1, 2]])
  await commit(kit, [1, 2])
  assert.deepEqual(messages(kit), [
    [1, 2],
    [3, 4],
  ])
})

test('lines that a leader returns during a transfer are forwarded again before the later ones', async () => {
  const kit = await follower()
  await propose(kit, [large, large, large])
  await refuse(kit, [1, 2], 'transferring')
  assert.deepEqual(messages(kit), [
    [1, 2],
    [1, 2],
  ])
})

test('after a reconnect, later lines wait for lines that may be lost, but other commands do not', async () => {
  const kit = await follower()
  await propose(kit, [large, large, large])
  kit.transport.events?.peerUp('n2')
  await propose(kit, [small])
  assert.deepEqual(messages(kit), [[1, 2], [4]])
})

for (const [reason, code] of [
  ['tail-full', 'too-many-proposals'],
  ['storage-full', 'storage-full'],
] as const) {
  test(`the lines after a line that is refused with ${reason} are refused too`, async () => {
    const kit = await follower()
    const states = await propose(kit, [large, large, large, small])
    await refuse(kit, [1, 2], reason)
    assert.deepEqual(messages(kit), [[1, 2]])
    assert.deepEqual(states, Array(4).fill(`${code}/not_applied`))
  })
}

test('a line whose key belongs to another command does not end its batch', async () => {
  const kit = await follower()
  await propose(kit, [{ ...large, key: 'a' }, large, large])
  const repeats = [{ sequence: 1, first: null }]
  await kit.receive({ type: 'ForwardRepeated', from: 'n2', to: 'n1', term: 1, origin: originOf(kit), repeats })
  await commit(kit, [2])
  assert.deepEqual(messages(kit), [[1, 2], [3]])
})

test('the lines that are forwarded together fit into one frame', async () => {
  const kit = await follower({ raft: { maxMessageBytes: 2 ** 20 }, limits: { maxPendingProposals: 10_000 } })
  await propose(kit, Array(maxForwardedProposals + 1).fill(small))
  assert.equal(passedOn(kit).proposals.length, maxForwardedProposals)
  assert.equal(splitMessage(passedOn(kit), 2 ** 20).length, 1)
})

test('on a full disk, a delete does not overtake an earlier line of its batch', async () => {
  const kit = await leader({ voters: ['n1'] }, [])
  kit.storage.isFull = true
  await kit.advance(testTimings.electionTimeoutMaxMs)
  const set = { kind: 'store', payload: encodeSet('a', Buffer.from('1'), null) } as const
  const remove = {
    kind: 'store',
    payload: encodeStoreCommand({ op: 'delete', key: 'a', ifModifiedIndex: null }),
  } as const
  const states = await propose(kit, [remove, set, remove])
  await kit.advance(2 * tickMs)
  assert.deepEqual(states, ['committed', 'storage-full/not_applied', 'storage-full/not_applied'])
})
