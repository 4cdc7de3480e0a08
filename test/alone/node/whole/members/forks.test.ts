// Logs that fork while a connection lasts, and what the status says about a fork.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { entry } from '../../../../tools/entries.ts'
import { follower, leader, type NodeKit, started, tickMs } from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf, rejected } from '../../../../tools/raft/kit/entries.ts'
import { statusOf } from '../../../../tools/statuses.ts'
import { history, ofFollower, ofLeader } from '../../../raft/kit/testimonies.ts'
import { Outgoing } from '../../parts/disk/transfer-kit.ts'
import { committedEntries, fetchEntries, managed, meet } from '../fleet-kit.ts'

const setup = { hasApplication: false }
/** Entries 1 to 5 are committed in term 1. */
const holder = { ...setup, log: [1, 1, 1, 1, 1], base: { term: 0, index: 0 }, snapshot: { term: 1, index: 5 } }

function assertRefused(kit: NodeKit, id: string, index: number): void {
  assert.deepEqual([kit.node.status().forks, kit.transport.disconnected, kit.fatal], [[{ id, index }], [id], []])
}

test('a node takes neither entries nor the term of a forked leader, and reports it while refusals last', async () => {
  const kit = await started(holder)
  await kit.receive(appendEntries({ term: 2, prev: { term: 1, index: 2 }, testimony: ofLeader('1-@1 2b@3', 2) }))
  kit.transport.events?.removed('n3')
  assertRefused(kit, 'n2', 3)
  assert.deepEqual([kit.node.currentTerm, kit.sent('AppendEntriesResponse')], [1, []])
  await kit.advance(11_000)
  assert.equal(kit.node.status().forks, undefined)
})

test('a refused node reconnects to the other voters once per fork, after two election timeouts without a leader', async () => {
  const kit = await follower(holder, 1)
  const refusedFor = async (seconds: number, hasLeader: boolean) => {
    for (let count = 0; count < 2 * seconds; count++) {
      if (hasLeader) await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 5 } }))
      kit.transport.events?.refusedForFork('n3', { index: 3 })
      await kit.advance(500)
    }
    return kit.transport.disconnected
  }
  for (const _ of [1, 2]) {
    assert.deepEqual(await refusedFor(10, true), [])
    assert.deepEqual(await refusedFor(4, false), [])
  }
  assert.deepEqual(await refusedFor(20, false), ['n2'])
  await kit.advance(10_000)
  assert.deepEqual(await refusedFor(4, false), ['n2'])
  assert.deepEqual(await refusedFor(20, false), ['n2', 'n2'])
})

test('a node refuses the second leader of a term, even in the turn in which it follows the first', async () => {
  const kit = await started(holder)
  const first = (from: string, id: string) => {
    const entries = [entry({ kind: 'noop', term: 2, index: 6, sequence: Number(`0x${id}`) })]
    const testimony = ofLeader(`1-@1 2${id}@6`, 5)
    return appendEntries({ from, term: 2, prev: { term: 1, index: 5 }, entries, testimony })
  }
  await kit.receive(first('n2', 'b'), first('n3', 'c'))
  assertRefused(kit, 'n3', 6)
})

test('a node refuses the offer of a forked snapshot', async () => {
  const kit = await follower(holder, 2)
  await kit.receive({ ...new Outgoing({ index: 10 }).offer, term: 2, testimony: ofLeader('1-@1 2b@3', 10) })
  assertRefused(kit, 'n2', 3)
  assert.deepEqual(kit.sent('SnapshotAck'), [])
})

test('a standby refuses the entries of a forked source', async () => {
  const kit = await started(managed(['n2'], ['n1'], holder))
  await meet(kit, { n2: { leader: 'n2' } })
  await kit.advance(tickMs)
  await kit.receive(committedEntries(kit, { term: 2, entries: logOf([2], 6), testimony: ofFollower('1-@1 2b@3', 6) }))
  assertRefused(kit, 'n2', 3)
  assert.deepEqual([kit.lastIndex, kit.node.currentTerm], [5, 1])
})

test('a leader testifies to a follower until that holds its no-op, and with a snapshot', async () => {
  const kit = await leader({ ...setup, snapshot: { term: 1, index: 10 } }, ['n2'])
  await kit.advanceAnswered(1000, 'n2')
  const sent = kit.sent('AppendEntries').map(({ to, testimony }) => `${to} ${testimony?.isLeader}`)
  assert.deepEqual(new Set(sent), new Set(['n2 undefined', 'n3 true']))
  await kit.receive(rejected(2, 10, { term: 0, index: 0 }, 'n3'))
  assert.deepEqual(kit.sent('SnapshotOffer')[0]?.testimony?.history.at(-1), { term: 2, id: 2 ** 47, from: 11 })
})

test('a relay testifies from the last term that the member has', async () => {
  const kit = await follower(managed(['n1', 'n2', 'n3'], ['n4'], { ...setup, log: [1, 2, 2, 3] }), 3)
  await kit.receive(appendEntries({ term: 3, prev: { term: 3, index: 4 }, leaderCommit: 4 }))
  await kit.receive(fetchEntries('n4', 3, { term: 3, lastEntry: { term: 2, index: 3 }, isEager: true }))
  assert.deepEqual(kit.sent('CommittedEntries')[0]?.testimony?.history, history('2-@2 3-@4'))
})

const forks = [{ id: 'n3', index: 7 }]

test('a fork is the worst problem, and only the side with a leader accepts writes', () => {
  const sides = [statusOf({ forks }), statusOf({ forks, leader: null })]
  assert.deepEqual(
    sides.map(({ acceptsWrites, problems: [worst] }) => [worst?.name, worst?.severity, acceptsWrites]),
    [
      ['history-forked', 'critical', true],
      ['history-forked', 'critical', false],
    ],
  )
})

test('no advice resets a node during a fork', () => {
  const found = { id: 'n3', peerAddress: 'c:1', digest: '', after: { term: 0, index: 0 }, voters: 3 }
  const otherCluster = {
    ...found,
    configurationIndex: 9,
    hasQuorum: true,
    continues: 'there',
    isNewerState: true,
  } as const
  for (const change of [{ otherCluster }, { members: [] }]) {
    assert.match(JSON.stringify(statusOf(change).problems), /raft-sidecar reset/)
    assert.doesNotMatch(JSON.stringify(statusOf({ ...change, forks }).problems), /raft-sidecar reset/)
  }
})
