// A follower that needs compacted entries installs the leader's snapshot and continues with the log after it. It
// acknowledges nothing before the snapshot is durable.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError, StorageFullError } from '../../../../../src/server/base/errors.ts'
import { chunkBytes } from '../../../../../src/server/node/disk/snapshot-sender.ts'
import type { SnapshotFile } from '../../../../../src/server/node/ports.ts'
import { entry } from '../../../../tools/entries.ts'
import {
  command,
  follower,
  forwarded,
  type NodeKit,
  passedOn,
  started,
  timeoutMs,
} from '../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../tools/raft/kit/entries.ts'
import { Outgoing, settle } from '../../parts/disk/transfer-kit.ts'
import { watch } from '../../watched.ts'

/** Sends the whole snapshot, one chunk after another. */
async function send(kit: NodeKit, outgoing: Outgoing): Promise<void> {
  await kit.receive(outgoing.offer)
  const from = kit.sent('SnapshotAck').at(-1)?.offset ?? 0
  for (const chunk of outgoing.chunksFrom(from)) await kit.receive(chunk)
}

function acknowledged(kit: NodeKit): (number | false)[] {
  return kit.sent('AppendEntriesResponse').map((sent) => sent.success && sent.matchIndex)
}

test('a follower installs the snapshot of its leader and continues with the entries after it', async () => {
  const kit = await follower()
  const outgoing = new Outgoing({ index: 10 })
  await send(kit, outgoing)
  assert.deepEqual(acknowledged(kit), [10])
  assert.deepEqual(kit.storage.shelf.bytes, outgoing.bytes)
  const { snapshot, firstIndex, lastIndex, commitIndex, durableIndex } = kit.node.status()
  assert.deepEqual(snapshot, { index: 10, term: 1, sizeBytes: outgoing.file.sizeBytes })
  assert.deepEqual([firstIndex, lastIndex, commitIndex, durableIndex], [11, 10, 10, 10])
  assert.deepEqual([kit.node.store.appliedIndex, kit.delivery.commitIndex], [10, 10])
  assert.deepEqual(
    kit.events.filter(({ type }) => type === 'snapshotInstalled'),
    [{ type: 'snapshotInstalled', from: 'n2', file: outgoing.file }],
  )
  const prev = { term: 1, index: 10 }
  await kit.receive(appendEntries({ term: 1, prev, entries: logOf([1, 1], 11), leaderCommit: 12 }))
  assert.deepEqual(acknowledged(kit), [10, 12])
  assert.equal(kit.delivery.commitIndex, 12)
  const entries = await kit.delivery.source?.read(11, 12, 1000)
  assert.deepEqual(
    entries?.map(({ index }) => index),
    [11, 12],
  )
})

test('a snapshot is neither acknowledged nor given to the application before it is durable', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  await send(kit, new Outgoing({ index: 10 }))
  assert.equal(kit.storage.saves.at(-1)?.snapshot?.lastIncluded.index, 10)
  assert.equal(kit.delivery.source?.firstIndex, 11)
  const opened = watch(kit.delivery.source?.openSnapshot() ?? Promise.resolve(null))
  await settle()
  assert.deepEqual([opened.state, acknowledged(kit)], ['pending', []])
  await kit.completeSave()
  await settle()
  assert.deepEqual([opened.value?.file.lastIncluded.index, acknowledged(kit)], [10, [10]])
})

test('an application that waits for a snapshot gets the newest one, because the log no longer continues an older one', async () => {
  const kit = await follower()
  const { shelf } = kit.storage
  shelf.gates.open.shut()
  await send(kit, new Outgoing({ index: 10 }))
  const opened = watch(kit.delivery.source?.openSnapshot() ?? Promise.resolve(null))
  kit.storage.holdsSaves = true
  await send(kit, new Outgoing({ index: 20, seed: 2 }))
  assert.equal(kit.delivery.source?.firstIndex, 21)
  shelf.gates.open.open()
  await settle()
  await kit.settle()
  assert.equal(opened.state, 'pending')
  await kit.completeSave()
  await settle()
  assert.equal(opened.value?.file.lastIncluded.index, 20)
})

test('reads wait until the application is restored from the snapshot', async () => {
  const kit = await follower()
  const wait = watch(kit.node.waitApplied('application', 10, timeoutMs))
  await send(kit, new Outgoing({ index: 10 }))
  assert.equal(wait.state, 'pending')
  kit.delivery.appliedIndex = 10
  kit.delivery.events?.restored(10)
  await settle()
  assert.equal(wait.state, 'resolved')
})

test('after an installation, the fate of forwarded commands is unknown, and commands that still wait are forwarded once', async () => {
  const kit = await follower()
  const handed = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin, proposals } = passedOn(kit)
  kit.transport.connected.delete('n2')
  const queued = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  await send(kit, new Outgoing({ index: 10 }))
  assert.deepEqual([handed.state, queued.state], ['leadership-lost/unknown', 'pending'])
  kit.forget()
  // A refusal that arrives after the snapshot does not change the outcome.
  const sequences = proposals.map(({ sequence }) => sequence)
  await kit.receive({ type: 'ForwardRefused', from: 'n2', to: 'n1', term: 1, origin, sequences, reason: 'not-leader' })
  kit.transport.connected.add('n2')
  await kit.advance(60)
  assert.deepEqual(
    passedOn(kit).proposals.map(({ sequence }) => sequence),
    [2],
  )
  const entries = [entry({ term: 1, index: 11, origin, sequence: 2 })]
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 10 }, entries, leaderCommit: 11 }))
  kit.delivery.appliedIndex = 11
  kit.delivery.events?.applied(11, entries, ['done'])
  await settle()
  assert.equal(queued.value?.result, 'done')
})

test('the result of a command is unknown when the application was restored from a snapshot that covers it', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  await kit.receive(
    appendEntries({ term: 1, entries: [entry({ term: 1, index: 1, origin, sequence: 1 })], leaderCommit: 1 }),
  )
  await send(kit, new Outgoing({ index: 10 }))
  assert.equal(waiting.state, 'pending')
  kit.delivery.appliedIndex = 10
  kit.delivery.events?.restored(10)
  await settle()
  assert.equal(waiting.state, 'result-unknown/committed')
})

test('a follower ignores chunks of a deposed leader, and continues the same file with the new leader', async () => {
  const kit = await follower()
  const outgoing = new Outgoing({ index: 10 })
  await kit.receive(outgoing.offer, outgoing.chunk(0))
  await kit.receive(outgoing.chunk(0))
  await kit.receive(appendEntries({ term: 2, from: 'n3' }))
  kit.forget()
  await kit.receive(outgoing.chunk(chunkBytes), outgoing.offer)
  assert.deepEqual(kit.sent('SnapshotAck'), [])
  const next = new Outgoing({ index: 10, from: 'n3', term: 2 })
  await kit.receive(next.offer)
  assert.deepEqual(
    kit.sent('SnapshotAck').map(({ to, term, offset }) => [to, term, offset]),
    [['n3', 2, chunkBytes]],
  )
  for (const chunk of next.chunksFrom(chunkBytes)) await kit.receive(chunk)
  assert.deepEqual(acknowledged(kit), [10])
  assert.deepEqual(kit.storage.shelf.bytes, outgoing.bytes)
})

test('a follower ignores snapshot messages from an earlier term of the same leader', async () => {
  const kit = await follower()
  const outgoing = new Outgoing({ index: 10 })
  await kit.receive(appendEntries({ term: 3, from: 'n2' }))
  await send(kit, outgoing)
  assert.deepEqual([kit.sent('SnapshotAck'), kit.storage.shelf.received.length], [[], 0])
})

test('a snapshot that is complete only after its leader was deposed is not installed, but that of the next leader is', async () => {
  const kit = await follower()
  kit.storage.shelf.gates.finish.shut()
  await send(kit, new Outgoing({ index: 10 }))
  await kit.receive(appendEntries({ term: 2, from: 'n3' }))
  kit.storage.shelf.gates.finish.open()
  await kit.settle()
  assert.deepEqual([kit.storage.shelf.newestSnapshot, kit.lastIndex], [null, 0])
  const next = new Outgoing({ index: 20, seed: 2, from: 'n3', term: 2 })
  await send(kit, next)
  assert.deepEqual(acknowledged(kit).at(-1), 20)
  assert.deepEqual([kit.storage.shelf.bytes, kit.fatal], [next.bytes, []])
})

test('a snapshot is not installed when the log has overtaken it, but a later one is', async () => {
  const kit = await follower()
  kit.storage.shelf.gates.finish.shut()
  await send(kit, new Outgoing({ index: 10 }))
  await kit.receive(appendEntries({ term: 1, entries: logOf(new Array(12).fill(1)), leaderCommit: 12 }))
  kit.storage.shelf.gates.finish.open()
  await kit.settle()
  assert.deepEqual([kit.storage.shelf.newestSnapshot, kit.node.status().firstIndex], [null, 1])
  await send(kit, new Outgoing({ index: 20, seed: 2 }))
  assert.equal(kit.storage.shelf.newestSnapshot?.lastIncluded.index, 20)
})

test('a snapshot of entries that the log holds commits these entries and replaces nothing', async () => {
  const kit = await follower()
  await kit.receive(appendEntries({ term: 1, entries: logOf(new Array(12).fill(1)) }))
  assert.equal(kit.delivery.commitIndex, 0)
  await send(kit, new Outgoing({ index: 10 }))
  const { firstIndex, lastIndex, commitIndex } = kit.node.status()
  assert.deepEqual([firstIndex, lastIndex, commitIndex, kit.delivery.commitIndex], [1, 12, 10, 10])
  await send(kit, new Outgoing({ index: 20, seed: 2 }))
  assert.equal(kit.storage.shelf.newestSnapshot?.lastIncluded.index, 20)
})

test('a snapshot replaces a log that conflicts with it', async () => {
  const kit = await follower({ log: new Array(15).fill(1) }, 3)
  await kit.receive(appendEntries({ term: 3 }))
  const outgoing = new Outgoing({ index: 10, term: 3, lastTerm: 2 })
  await send(kit, outgoing)
  assert.deepEqual([kit.lastIndex, acknowledged(kit).at(-1)], [10, 10])
  await kit.receive(appendEntries({ term: 3, prev: { term: 2, index: 10 }, entries: logOf([3], 11), leaderCommit: 11 }))
  assert.equal(kit.delivery.commitIndex, 11)
})

test('a follower that falls behind again installs the next snapshot', async () => {
  const kit = await follower()
  for (const index of [10, 20, 30]) await send(kit, new Outgoing({ index, seed: index }))
  assert.deepEqual(acknowledged(kit), [10, 20, 30])
  assert.equal(kit.fatal.length, 0)
})

test('a follower whose disk is too full for the snapshot keeps working, and installs it when there is room', async () => {
  const kit = await follower()
  const outgoing = new Outgoing({ index: 10 })
  kit.storage.shelf.gates.append.fail(new StorageFullError('The disk is full'))
  await send(kit, outgoing)
  assert.deepEqual(
    kit.events.filter(({ type }) => type === 'snapshotSkipped'),
    [{ type: 'snapshotSkipped', reason: 'The disk is full' }],
  )
  await kit.receive(appendEntries({ term: 1, entries: logOf([1]) }))
  assert.deepEqual([acknowledged(kit), kit.fatal], [[1], []])
  await send(kit, outgoing)
  assert.equal(kit.storage.shelf.newestSnapshot?.lastIncluded.index, 10)
})

test('a disk error while a snapshot is received halts the node, which then sends nothing more', async () => {
  const kit = await follower()
  const outgoing = new Outgoing({ index: 10 })
  await kit.receive(outgoing.offer)
  kit.storage.shelf.gates.append.fail(new FatalError(exitCodes.ioError, 'write failed'))
  kit.forget()
  await kit.receive(outgoing.chunk(0))
  await kit.receive(outgoing.offer, forwarded([1]))
  assert.deepEqual(
    kit.fatal.map(({ exitCode }) => exitCode),
    [exitCodes.ioError],
  )
  assert.deepEqual(kit.transport.sent, [])
})

for (const gate of ['receive', 'append', 'finish'] as const) {
  test(`a node that is stopped while it receives a snapshot (${gate}) sends and reports nothing afterwards`, async () => {
    const kit = await follower()
    kit.storage.shelf.gates[gate].shut()
    const outgoing = new Outgoing({ index: 10, bytes: 1000 })
    await kit.receive(outgoing.offer)
    await kit.receive(outgoing.chunk(0))
    await kit.node.stop(1000)
    kit.forget()
    kit.storage.shelf.gates[gate].open()
    await kit.advance(60_000)
    assert.deepEqual([kit.journal, kit.transport.sent, kit.events, kit.fatal], [[], [], [], []])
    assert.equal(kit.clock.timers, 0)
  })
}

test('a node that stops while a snapshot is being installed releases an application that waits for it', async () => {
  const kit = await follower()
  kit.storage.holdsSaves = true
  await send(kit, new Outgoing({ index: 10 }))
  const opened = watch(kit.delivery.source?.openSnapshot() ?? Promise.reject(new Error('Not started')))
  await kit.node.stop(1000)
  await settle()
  assert.deepEqual([opened.state, opened.value], ['resolved', null])
  kit.storage.releaseSaves()
  await settle()
  assert.deepEqual([acknowledged(kit), kit.storage.shelf.opened, kit.fatal], [[], 0, []])
})

test('a node that starts from a snapshot begins with its index as the commit index', async () => {
  const kit = await started({ snapshot: { index: 10, term: 1 }, log: [1, 2] })
  assert.deepEqual([kit.journal, kit.node.store.appliedIndex], [['open snapshot 10'], 10])
  assert.equal(kit.delivery.source?.firstIndex, 11)
  const opened = await kit.delivery.source?.openSnapshot()
  assert.equal(opened?.file.lastIncluded.index, 10)
  const { firstIndex, lastIndex, commitIndex, snapshot } = kit.node.status()
  assert.deepEqual([firstIndex, lastIndex, commitIndex], [11, 12, 10])
  assert.equal(snapshot?.index, (kit.storage.newestSnapshot as SnapshotFile).lastIncluded.index)
})
