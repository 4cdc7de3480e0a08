// A node's own snapshots: when they are taken, which entries they remove from the log, and backups.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError, SnapshotError, StorageFullError } from '../../../../../../src/server/base/errors.ts'
import { encodeSet } from '../../../../../../src/server/store/command.ts'
import {
  command,
  follower,
  type KitSetup,
  leader,
  type NodeKit,
  tickMs,
  timeoutMs,
} from '../../../../../tools/node/node-kit.ts'
import { appendEntries, logOf } from '../../../../../tools/raft/kit/entries.ts'
import { Outgoing } from '../../../parts/disk/transfer-kit.ts'
import { watch } from '../../../watched.ts'
import { replicate } from '../../store-changes.ts'

/** The only voter of a cluster, with this many committed and applied entries. The first one is its no-op. */
async function applied(entries: number, setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await leader({ voters: ['n1'], ...setup }, [])
  await grow(kit, entries - kit.lastIndex)
  kit.forget()
  return kit
}

async function grow(kit: NodeKit, commands: number): Promise<void> {
  for (let i = 0; i < commands; i++) {
    watch(kit.node.proposeCommitted(command(), timeoutMs))
    await kit.settle()
  }
  await kit.apply()
}

test('a snapshot is taken at the threshold of applied entries, and only then is the log compacted', async () => {
  const kit = await applied(9, { snapshots: { threshold: 10 } })
  await kit.advance(tickMs)
  assert.equal(kit.storage.newestSnapshot, null)
  await grow(kit, 1)
  await kit.advance(2 * tickMs)
  assert.deepEqual(
    kit.journal.filter((line) => !line.startsWith('save') && !line.startsWith('deliver')),
    ['state at 10', 'take snapshot 10', 'compact 10'],
  )
  const { snapshot, firstIndex, compactionBlocked } = kit.node.status()
  assert.deepEqual([snapshot?.index, snapshot?.term, firstIndex, compactionBlocked], [10, 1, 11, null])
  assert.deepEqual(
    kit.events.filter(({ type }) => type === 'compacted' || type === 'snapshotTaken').map(({ type }) => type),
    ['snapshotTaken', 'compacted'],
  )
})

test('the last maxLogEntries entries stay in the log for followers that lag', async () => {
  const kit = await applied(10, { raft: { maxLogEntries: 4 } })
  assert.deepEqual(await kit.finish(kit.node.takeSnapshot()), {
    index: 10,
    term: 1,
    sizeBytes: kit.storage.shelf.bytes.length,
    warning: null,
  })
  await kit.advance(tickMs)
  assert.deepEqual(kit.storage.compacted, [{ term: 1, index: 6 }])
})

test('an application that offers no snapshots keeps the log whole, and the status says so', async () => {
  const kit = await applied(10)
  kit.delivery.state = async () => null
  const { index, warning } = await kit.finish(kit.node.takeSnapshot())
  assert.deepEqual([index, warning], [10, null])
  const backup = await kit.finish(kit.node.openBackup())
  assert.equal(backup.snapshot.warning, null)
  assert.ok(backup.snapshot.sizeBytes > kit.storage.shelf.bytes.length, 'the backup has the commands')
  await backup.close()
  await kit.advance(tickMs)
  assert.deepEqual([kit.storage.hasApplicationState, kit.storage.compacted], [false, []])
  assert.match(kit.node.status().compactionBlocked ?? '', /offers no snapshots.* keeps all 10 entries/)
})

test('the backup of an application without snapshots warns if the cluster began without its earlier commands', async () => {
  const kit = await applied(10, { beginning: { index: 0, isEmpty: false } })
  kit.delivery.state = async () => null
  const { snapshot, close } = await kit.finish(kit.node.openBackup())
  assert.match(snapshot.warning ?? '', /do not hold the state of the application/)
  assert.equal(snapshot.sizeBytes, kit.storage.shelf.bytes.length)
  await close()
})

test('a node without an application takes snapshots of its store, and compacts the log', async () => {
  const kit = await applied(10, { hasApplication: false })
  await kit.finish(kit.node.takeSnapshot())
  await kit.advance(tickMs)
  assert.deepEqual([kit.storage.compacted, kit.node.status().compactionBlocked], [[{ term: 1, index: 10 }], null])
})

test('no snapshot is taken while only some members have an application, and the status says so', async () => {
  const kit = await leader()
  kit.transport.hasApplication = false
  await assert.rejects(kit.node.takeSnapshot(), {
    code: 'snapshot-failed',
    message: /n1 has an application and n2 has none/,
  })
  assert.match(kit.node.status().compactionBlocked ?? '', /set APP_URL on every member, or on none/)
  kit.transport.hasApplication = true
  assert.equal((await kit.finish(kit.node.takeSnapshot())).index, kit.lastIndex)
  assert.equal(kit.node.status().compactionBlocked, null)
})

test('a snapshot contains the store as it was at the beginning, even if the application returns its state later', async () => {
  const kit = await applied(3)
  const write = (value: string) =>
    kit.node.proposeCommitted({ kind: 'store', payload: encodeSet('k', Buffer.from(value), null) }, timeoutMs)
  watch(write('"old"'))
  await kit.settle()
  let give: (state: AsyncIterable<Uint8Array>) => void = () => {}
  kit.delivery.state = () => new Promise((resolve) => (give = resolve))
  const taken = watch(kit.node.takeSnapshot())
  await kit.settle()
  watch(write('"new"'))
  await kit.settle()
  assert.equal(kit.node.store.get('k')?.valueJson, '"new"')
  give(kit.delivery.stateOf(['state']))
  await kit.settle()
  assert.equal(taken.value?.index, 4)
  const text = kit.storage.shelf.bytes.toString()
  assert.deepEqual([text.includes('old'), text.includes('new')], [true, false])
})

test('a node that stops takes no snapshots', async () => {
  const kit = await applied(10)
  const stop = kit.node.stop(0)
  await assert.rejects(
    kit.finish(kit.node.takeSnapshot()),
    (error) => error instanceof SnapshotError && error.code === 'shutting-down',
  )
  await assert.rejects(
    kit.finish(kit.node.openBackup()),
    (error) => error instanceof SnapshotError && error.code === 'shutting-down',
  )
  await kit.advance(1000)
  await stop
})

for (const { name, end } of [
  { name: 'stopped', end: (kit: NodeKit) => kit.node.stop(0) },
  {
    name: 'halted',
    end: async (kit: NodeKit) => {
      kit.storage.save = () => Promise.reject(new FatalError(exitCodes.ioError, 'fdatasync failed'))
      kit.node.proposeCommitted(command(), timeoutMs).catch(() => {})
    },
  },
]) {
  test(`a node that is ${name} while it takes a snapshot cancels the snapshot`, async () => {
    const kit = await applied(10)
    kit.storage.shelf.gates.take.shut()
    const taken = watch(kit.node.takeSnapshot())
    await kit.settle()
    const ended = end(kit)
    await kit.advance(tickMs)
    await ended
    kit.forget()
    kit.storage.shelf.gates.take.open()
    await kit.advance(60_000)
    assert.deepEqual([taken.state, kit.delivery.openStates], ['shutting-down', 0])
    assert.deepEqual([kit.journal, kit.storage.compacted, kit.storage.newestSnapshot], [[], [], null])
  })
}

test("A state that the application returns only after the leader's snapshot was installed does no harm", async () => {
  const kit = await follower()
  await kit.receive(appendEntries({ term: 1, entries: logOf(new Array(5).fill(1)), leaderCommit: 5 }))
  await kit.apply()
  let give: (state: AsyncIterable<Uint8Array>) => void = () => {}
  kit.delivery.state = () =>
    new Promise((resolve) => {
      give = resolve
    })
  const taken = watch(kit.node.takeSnapshot())
  await kit.settle()
  const outgoing = new Outgoing({ index: 10 })
  await kit.receive(outgoing.offer)
  for (const chunk of outgoing.chunksFrom()) await kit.receive(chunk)
  give(kit.delivery.stateOf(['state']))
  await kit.settle()
  assert.deepEqual([taken.value?.index, kit.delivery.openStates, kit.fatal], [5, 0, []])
  assert.equal(kit.storage.newestSnapshot?.lastIncluded.index, 10)
})

test("A snapshot of this node that is durable only after the leader's was installed does not compact the log", async () => {
  const kit = await follower()
  await kit.receive(appendEntries({ term: 1, entries: logOf(new Array(5).fill(1)), leaderCommit: 5 }))
  await kit.apply()
  kit.storage.shelf.gates.take.shut()
  const taken = watch(kit.node.takeSnapshot())
  await kit.settle()
  const outgoing = new Outgoing({ index: 10 })
  await kit.receive(outgoing.offer)
  for (const chunk of outgoing.chunksFrom()) await kit.receive(chunk)
  kit.storage.shelf.gates.take.open()
  await kit.settle()
  assert.deepEqual([taken.value?.index, kit.fatal, kit.storage.compacted], [5, [], []])
  assert.deepEqual([kit.node.status().snapshot?.index, kit.node.status().firstIndex], [10, 11])
})

for (const [name, entries] of [
  ['entries of that term', logOf([1, 1, 3], 3)],
  ['entries of an older term, which replace others that this node has acknowledged', logOf([1], 3)],
] as const) {
  test(`no snapshot is taken while the current term is not durable, even if its leader has committed ${name}`, async () => {
    const kit = await follower({ log: [1, 1, 2, 2] }, 2)
    kit.storage.holdsSaves = true
    const prev = { term: 1, index: 2 }
    const leaderCommit = entries.at(-1)?.index ?? 0
    await kit.receive(appendEntries({ term: 3, from: 'n3', prev, entries, leaderCommit }))
    await kit.apply()
    const early = watch(kit.node.takeSnapshot())
    await kit.advance(100)
    assert.deepEqual([early.state, kit.storage.newestSnapshot], ['pending', null])
    kit.storage.releaseSaves()
    await kit.advance(100)
    assert.equal(early.value?.index, leaderCommit)
  })
}

test('no snapshot is ahead of a log that is the only copy of the application’s state', async () => {
  const kit = await follower({ log: [1, 1] }, 1)
  kit.storage.holdsSaves = true
  await kit.receive(appendEntries({ term: 1, prev: { term: 1, index: 2 }, entries: logOf([1], 3), leaderCommit: 3 }))
  await kit.advance(tickMs)
  await kit.apply()
  const early = watch(kit.node.takeSnapshot())
  await kit.advance(31_000)
  assert.match(String(early.error), /through 3: this entry is not on disk yet/)
  const patient = watch(kit.node.takeSnapshot())
  await kit.advance(100)
  assert.deepEqual([patient.state, kit.storage.newestSnapshot], ['pending', null])
  kit.storage.releaseSaves()
  await kit.advance(100)
  assert.equal(patient.value?.index, 3)
})

/** A follower that has applied one entry, and whose leader answers no more. */
async function cutOff(): Promise<NodeKit> {
  const kit = await follower({ hasApplication: false }, 1)
  await replicate(kit, { op: 'sweep' }, { op: 'sweep' })
  return kit
}

test('a backup that no majority confirms within 10 seconds says so, with the time of its last write', async () => {
  const kit = await cutOff()
  const backup = watch(kit.node.openBackup())
  await kit.advance(9900)
  assert.equal(backup.state, 'pending')
  await kit.advance(200)
  const time = new Date(kit.node.store.now.timestampMs).toISOString()
  assert.equal(backup.value?.unconfirmedAfter, time)
  assert.match(backup.value?.snapshot.warning ?? '', RegExp(`^No majority .* every write after ${time}`))
})

test('only a confirmed backup fails with storage-full, for which callers delete older backups', async () => {
  for (const [kit, code] of [
    [await applied(3), 'storage-full'],
    [await cutOff(), 'snapshot-failed'],
  ] as const) {
    kit.storage.takeSnapshot = () => Promise.reject(new StorageFullError('The disk is full'))
    const backup = watch(kit.node.openBackup())
    await kit.advance(11_000)
    assert.equal(backup.state, code)
  }
})

for (const [end, cause, outcome] of [
  ['the log has its entry', (kit: NodeKit) => kit.storage.releaseSaves(), 3],
  ['the disk is full', (kit: NodeKit) => Object.assign(kit.storage, { isFull: true }), 3],
  ['the node stops', (kit: NodeKit) => void kit.node.stop(), undefined],
] as const) {
  test(`with listeners, a snapshot that is ahead of the log waits until ${end}`, async () => {
    const kit = await follower({ hasApplication: false }, 1)
    const listeners = { op: 'listeners', members: ['n3'], lastCommand: 0 } as const
    await replicate(kit, { op: 'sweep' }, listeners)
    kit.storage.holdsSaves = true
    await replicate(kit, listeners)
    await kit.advance(tickMs)
    const taking = watch(kit.node.takeSnapshot())
    await kit.advance(100)
    assert.deepEqual([taking.state, kit.storage.newestSnapshot], ['pending', null])
    cause(kit)
    await kit.advance(10_000)
    assert.notEqual(taking.state, 'pending')
    assert.equal(kit.storage.newestSnapshot?.lastIncluded.index, outcome)
  })
}

test('a backup is a snapshot of every applied entry, and its file stays open until the reader closes it', async () => {
  const kit = await applied(10)
  const backup = await kit.finish(kit.node.openBackup())
  await grow(kit, 1)
  await kit.finish(kit.node.takeSnapshot())
  assert.deepEqual([backup.snapshot.index, backup.unconfirmedAfter], [10, null])
  const bytes = Buffer.alloc(backup.snapshot.sizeBytes + 1)
  assert.equal(await backup.read(bytes, 0), backup.snapshot.sizeBytes)
  assert.equal(kit.storage.shelf.opened, 1)
  await backup.close()
  assert.equal(kit.storage.shelf.opened, 0)
})

test('a backup of a snapshot that is damaged on the disk is refused, and halts the node', async () => {
  const rot = new FatalError(exitCodes.dataError, 'The snapshot is damaged at 4096')
  const atOpening = await applied(10)
  atOpening.storage.shelf.gates.open.fail(rot)
  await assert.rejects(atOpening.finish(atOpening.node.openBackup()), (error) => error instanceof SnapshotError)
  assert.deepEqual(atOpening.fatal, [rot])
  const atReading = await applied(10)
  const backup = await atReading.finish(atReading.node.openBackup())
  atReading.storage.shelf.gates.read.fail(rot)
  await assert.rejects(backup.read(Buffer.alloc(10), 0), rot)
  assert.deepEqual(atReading.fatal, [rot])
  await backup.close()
  assert.equal(atReading.storage.shelf.opened, 0)
})

test('a read from a closed backup fails without halting the node', async () => {
  const kit = await applied(10)
  const backup = await kit.finish(kit.node.openBackup())
  await backup.close()
  await assert.rejects(backup.read(Buffer.alloc(10), 0), /closed/)
  assert.deepEqual(kit.fatal, [])
})

test('a backup is refused when there is no snapshot', async () => {
  const kit = await applied(10)
  kit.storage.openSnapshot = async () => null
  await assert.rejects(
    kit.finish(kit.node.openBackup()),
    (error) => error instanceof SnapshotError && error.code === 'snapshot-failed',
  )
})
