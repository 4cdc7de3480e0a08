// A failed disk or a broken invariant halts the node once. Every request is answered, and no message leaves that cannot
// be trusted.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError } from '../../../../src/server/base/errors.ts'
import { command, follower, forwarded, leader, matched, timeoutMs } from '../../../tools/node/node-kit.ts'
import { appendEntries, encodeEntry, logOf, requestVote } from '../../../tools/raft/kit/entries.ts'
import { watch } from '../watched.ts'

for (const { name, error, exitCode } of [
  {
    name: 'with the exit code of the storage',
    error: new FatalError(exitCodes.ioError, 'fdatasync failed'),
    exitCode: exitCodes.ioError,
  },
  {
    name: 'with the exit code of a broken invariant if the storage gives none',
    error: new Error('boom'),
    exitCode: exitCodes.software,
  },
]) {
  test(`a save that fails halts the node, once, ${name}`, async () => {
    const kit = await leader()
    kit.storage.holdsSaves = true
    const handed = watch(kit.node.propose(command(), timeoutMs))
    const barrier = watch(kit.node.readBarrier('application', timeoutMs))
    await kit.settle()
    const queued = watch(kit.node.propose(command(), timeoutMs))
    // Two saves are in progress, and both fail.
    await kit.receive(requestVote({ term: 9, leadershipTransfer: true, lastEntry: { term: 8, index: 9 } }))
    assert.equal(kit.storage.held.length, 2)
    kit.forget()
    for (const { reject } of kit.storage.held.splice(0)) reject(error)
    await kit.settle()
    assert.equal(kit.fatal.length, 1)
    assert(kit.fatal[0] instanceof FatalError, 'It halts with a FatalError')
    assert.equal(kit.fatal[0].exitCode, exitCode)
    assert.deepEqual(
      [handed.state, queued.state, barrier.state],
      ['leadership-lost/unknown', 'shutting-down/not_applied', 'shutting-down'],
    )
    assert.deepEqual(kit.journal, [], 'the vote that depends on the save never leaves')
  })
}

test('saves that become durable out of order halt the node, and no promise leaves', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  const entries = logOf([1, 1])
  await kit.receive(appendEntries({ term: 1, entries: entries.slice(0, 1) }))
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 1 }, entries: entries.slice(1) }))
  for (const { resolve } of kit.storage.held.splice(0).reverse()) resolve()
  await kit.settle()
  assert.deepEqual(
    kit.fatal.map(({ exitCode, message }) => [exitCode, message]),
    [[exitCodes.software, 'Save 3 became durable after save 1, out of order']],
  )
  assert.deepEqual(kit.sent('AppendEntriesResponse'), [])
})

test('a broken invariant in the core halts the node, and the client learns that the outcome is unknown', async () => {
  const kit = await leader()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  await kit.receive(appendEntries({ term: 1, to: 'n2' }))
  assert.equal(kit.fatal.length, 1)
  assert.match(kit.fatal[0]?.message ?? '', /broken invariant stops this node: A message to n2 reached n1/)
  assert.equal(kit.fatal[0]?.exitCode, exitCodes.software)
  assert.equal(waiting.state, 'leadership-lost/unknown')
})

test('a node rejects the sender of a message that no correct member can have sent, and continues', async () => {
  const kit = await leader()
  await kit.receive(appendEntries({ term: 1, from: 'n3' }))
  assert.deepEqual(kit.transport.rejected, ['n3: AppendEntries: n1 leads the term 1'])
  assert.deepEqual([kit.fatal, kit.node.holdsQuorum()], [[], true])
})

test('a halted node takes no turns, keeps no timers, sends no messages and refuses new work', async () => {
  const kit = await leader()
  kit.node.propose(command(), timeoutMs).catch(() => {})
  await kit.settle()
  await kit.receive(appendEntries({ term: 1, to: 'n2' }))
  kit.forget()
  const refused = watch(kit.node.propose(command(), timeoutMs))
  const read = watch(kit.node.readBarrier('application', timeoutMs))
  const wait = watch(kit.node.waitApplied('application', 99, timeoutMs))
  await kit.receive(requestVote({ term: 9 }), forwarded([1]))
  kit.transport.events?.peerDown('n2')
  await kit.advance(60_000)
  assert.deepEqual(
    [refused.state, read.state, wait.state],
    ['shutting-down/not_applied', 'shutting-down', 'shutting-down'],
  )
  assert.deepEqual(kit.journal, [])
  assert.deepEqual([kit.fatal.length, kit.clock.timers, kit.node.holdsQuorum()], [1, 0, false])
})

test('a read from storage that fails halts the node', async () => {
  const kit = await leader({ log: [1, 1, 1] }, ['n2'])
  const term = kit.node.currentTerm
  kit.storage.holdsReads = true
  await kit.receive(matched({ from: 'n3', term, matchIndex: 0 }))
  kit.storage.reads[0]?.reject(new FatalError(exitCodes.dataError, 'Entry 2 is damaged'))
  await kit.settle()
  assert.deepEqual(
    kit.fatal.map(({ exitCode }) => exitCode),
    [exitCodes.dataError],
  )
})

test('a damaged entry halts the node, also when only a request for old commands has read it', async () => {
  const kit = await leader({ log: [1, 1, 1] })
  kit.storage.holdsReads = true
  const read = kit.node.readCommitted(0, 10, 1000)
  const damage = new FatalError(exitCodes.dataError, 'Entry 2 is damaged')
  kit.storage.reads.at(-1)?.reject(damage)
  await assert.rejects(read, damage)
  assert.deepEqual(kit.fatal, [damage])
})

test('a command that cannot be encoded halts the node, because it would leave a gap in the log', async () => {
  const kit = await leader({
    encodeEntry: (fields) => {
      if (fields.kind === 'json') throw new Error('No record for it')
      return encodeEntry(fields)
    },
  })
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(kit.fatal.length, 1)
  assert.equal(waiting.state, 'leadership-lost/unknown')
})

test('a failure to send a promise after its save halts the node', async () => {
  const kit = await follower()
  const send = kit.transport.send.bind(kit.transport)
  kit.transport.send = (message) => {
    if (message.type === 'AppendEntriesResponse') throw new Error('Cannot encode')
    send(message)
  }
  await kit.receive(appendEntries({ term: 1, entries: logOf([1]) }))
  assert.equal(kit.fatal.length, 1)
})
