// The standing that a node shows to its peers, and its exit when a peer reports that the node has lost data.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes } from '../../../../../src/server/base/errors.ts'
import type { Standing } from '../../../../../src/server/node/ports.ts'
import { command, follower, leader, NodeKit, started, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { watch } from '../../watched.ts'

const n2: Standing = { incarnation: 'b', run: { number: 3, id: 'r3', former: ['r2'] }, currentTerm: 1, lastIndex: 0 }
const sentence = 'n1 reports term 1, but reported term 5 to n2 before. Restore it.'

function standing(kit: NodeKit): Standing {
  assert(kit.transport.events !== null)
  return kit.transport.events.standing()
}

test('a node that a peer accuses of lost data halts once, names the peer and the remedy, and sends nothing more', async () => {
  const kit = await leader()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  kit.forget()
  kit.transport.events?.accusedOfLostData('n2', n2, sentence)
  kit.transport.events?.accusedOfLostData('n3', n2, sentence)
  await kit.advance(60_000)
  assert.deepEqual(
    kit.fatal.map(({ exitCode, message }) => [exitCode, message]),
    [
      [
        exitCodes.dataError,
        `n2 refuses this node. ${sentence} If n2 has the wrong data directory instead, stop n2 and start n1 again.`,
      ],
    ],
  )
  assert.deepEqual([kit.journal, waiting.state, kit.clock.timers], [[], 'leadership-lost/unknown', 0])
})

test('a standing covers an acknowledgement as soon as that has left, also when the next turn is late', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 2, entries: logOf([2, 2]) }))
  const shown = () => [standing(kit).currentTerm, standing(kit).lastIndex]
  assert.deepEqual(shown(), [1, 0])
  kit.storage.releaseSaves()
  await kit.microtasks()
  assert.deepEqual(
    kit.sent('AppendEntriesResponse').map((sent) => [sent.term, sent.success && sent.matchIndex]),
    [[2, 2]],
  )
  assert.deepEqual(shown(), [2, 2])
})

test('a node that is accused of lost data while it starts never begins to run', async () => {
  const kit = new NodeKit()
  kit.transport.start = async (events) => events.accusedOfLostData('n2', n2, sentence)
  await kit.node.start()
  await kit.advance(60_000)
  assert.deepEqual([kit.fatal.length, kit.transport.sent, kit.clock.timers], [1, [], 0])
})

test('a member that has lost data itself cannot stop this node, even after a restart', async () => {
  const kit = await started()
  assert.equal(await kit.transport.events?.greeted('n2', n2), null)
  for (const forgetful of [
    { ...n2, incarnation: 'of another founding' },
    { ...n2, run: { number: 2, id: 'r2', former: [] } },
    { ...n2, run: { number: 4, id: 'copy 4', former: ['copy 3', 'r2'] } },
  ]) {
    kit.transport.events?.accusedOfLostData('n2', forgetful, sentence)
    const later = await started({ knownPeers: new Map([['n2', { ...n2, lastIndex: 0 }]]) })
    later.transport.events?.accusedOfLostData('n2', forgetful, sentence)
    assert.deepEqual([kit.fatal, later.fatal], [[], []])
  }
  kit.transport.events?.accusedOfLostData('n2', { ...n2, currentTerm: 9 }, sentence)
  assert.equal(kit.fatal.length, 1)
})

test('a node shows its run, and a term and last index that were on its disk together', async () => {
  const kit = await follower({ log: [1, 1, 1, 1] }, 2)
  kit.storage.holdsSaves = true
  const run = { number: 1, id: '8899aabbccddeeff', former: [] }
  assert.deepEqual(standing(kit), { incarnation: '0011223344556677', run, currentTerm: 2, lastIndex: 4 })
  // The leader of the next term replaces entries 2 to 4, which this node may have acknowledged in the term that is
  // still on its disk.
  await kit.receive(appendEntries({ from: 'n3', term: 3, prev: { term: 1, index: 1 }, entries: logOf([3], 2) }))
  const { currentTerm, lastIndex } = standing(kit)
  assert.deepEqual([kit.node.currentTerm, currentTerm, lastIndex], [3, 2, 4])
  await kit.completeSave()
  const after = standing(kit)
  assert.deepEqual([after.currentTerm, after.lastIndex], [3, 2])
})

test('a node stops when a member says that it was removed, but not while it has a leader', async () => {
  const kit = await follower()
  kit.transport.events?.removed('n3')
  assert.deepEqual(kit.fatal, [])
  await kit.advance(10_000)
  kit.transport.events?.removed('n3')
  assert.deepEqual(
    kit.fatal.map(({ exitCode }) => exitCode),
    [exitCodes.removed],
  )
})
