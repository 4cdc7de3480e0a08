// The commands that a leader proposes itself.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorVersion } from '../../../../../src/common/cluster-version.ts'
import { minKeyLifetimeMs } from '../../../../../src/server/store/idempotency-table.ts'
import { command, leader, type NodeKit, testTimings, tickMs, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { commandOf } from '../../../../tools/store/store-kit.ts'
import { watch } from '../../watched.ts'
import { threeVoters } from '../fleet-kit.ts'

const next = floorVersion + 1

/** The store commands in the log, as text. */
function duties(kit: NodeKit): string[] {
  return kit.storage.saves
    .flatMap(({ entries }) => entries)
    .filter(({ kind }) => kind === 'store')
    .map(({ payload }) => Buffer.from(payload).toString())
}

test('a new leader gives the cluster its own limit of idempotency keys, once', async () => {
  const kit = await leader({ voters: ['n1'], limits: { maxIdempotencyKeys: 5 } }, [])
  await kit.advance(1000)
  assert.deepEqual([duties(kit), kit.node.store.maxKeys], [['{"op":"limit","maxKeys":5}'], 5])
})

test('a hold whose coordinator has failed is released after half a minute', async () => {
  const kit = await leader({ voters: ['n1'] }, [])
  const hold = { kind: 'store', payload: commandOf({ op: 'hold', index: 1 }) } as const
  watch(kit.node.propose(hold, timeoutMs))
  await kit.settle()
  assert.equal(kit.delivery.source?.isHeld(1), true)
  await kit.advance(29_000)
  assert.equal(kit.delivery.source?.isHeld(1), true)
  await kit.advance(2000)
  assert.equal(kit.delivery.source?.isHeld(1), false)
  assert.equal(duties(kit).length, 2)
})

test('a cluster that is full of idempotency keys accepts new ones after a minute, even if no other entry advances cluster time', async () => {
  const kit = await leader({ voters: ['n1'], limits: { maxIdempotencyKeys: 2 } }, [])
  await kit.advance(tickMs)
  const propose = (key: string) => watch(kit.node.propose({ ...command(), key }, timeoutMs))
  for (const key of ['a', 'b']) propose(key)
  await kit.settle()
  const early = propose('c')
  await kit.settle()
  assert.equal(early.state, 'too-many-keys/not_applied')
  await kit.advance(minKeyLifetimeMs + testTimings.heartbeatIntervalMs + 2 * tickMs)
  const late = propose('c')
  await kit.settle()
  await kit.apply()
  assert.equal(late.state, 'resolved')
})

test('the cluster version rises only when every member is connected and supports the next version', async () => {
  const kit = await leader({ version: next })
  const { versions, connected } = kit.transport
  versions.set('n2', next).set('n3', next)
  connected.delete('n3')
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.equal(kit.node.store.version, floorVersion)
  versions.set('n3', floorVersion)
  connected.add('n3')
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.equal(kit.node.store.version, floorVersion)
  versions.set('n3', next)
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.deepEqual(duties(kit), [`{"op":"version","version":${next}}`])
  assert.equal(kit.node.status().clusterVersion, next)
})

test('a node whose release is too old for the cluster stops, and says what to install', async () => {
  const kit = await leader({ voters: ['n1'] }, [])
  const raised = { kind: 'store', payload: commandOf({ op: 'version', version: next }) } as const
  watch(kit.node.propose(raised, timeoutMs))
  await kit.settle()
  assert.deepEqual(
    kit.fatal.map(({ exitCode, message }) => [exitCode, message]),
    [
      [
        65,
        `Cannot run: the cluster uses version ${next}, and this release supports versions up to ${floorVersion}. Install the release of the other members.`,
      ],
    ],
  )
})

test('a connected node that is not a member does not hold the cluster version back', async () => {
  const kit = await leader({ ...threeVoters, version: next })
  const { transport } = kit
  transport.setMembers([...transport.members, { id: 'n4', peerAddress: 'n4:1', role: 'voter' }])
  transport.versions.set('n2', next).set('n3', next).set('n4', floorVersion)
  transport.connected.add('n4')
  await kit.advanceAnswered(1000, 'n2', 'n3')
  assert.equal(transport.peers().find(({ id }) => id === 'n4')?.version, floorVersion)
  assert.equal(kit.node.store.version, next)
})

test('a version that could not be appended is decided again, because the members may have changed', async () => {
  const kit = await leader({ version: next })
  const { versions } = kit.transport
  versions.set('n2', next).set('n3', floorVersion)
  await kit.advanceAnswered(1000, 'n2', 'n3')
  // The leader appends nothing until this transfer has failed.
  watch(kit.node.transferLeadership('n2', timeoutMs))
  await kit.advanceAnswered(900, 'n2', 'n3')
  versions.set('n3', next)
  await kit.advanceAnswered(2 * tickMs, 'n2', 'n3')
  versions.set('n3', floorVersion)
  await kit.advanceAnswered(5000, 'n2', 'n3')
  assert.equal(kit.node.store.version, floorVersion)
})

test('the leader raises the version under load, while its clock runs on within a turn', async (t) => {
  const kit = await leader({ version: next })
  const { clock, transport } = kit
  const monotonicMs = clock.monotonicMs.bind(clock)
  let readings = 0
  t.mock.method(clock, 'monotonicMs', () => monotonicMs() + ++readings / 1e6)
  // Each read waits for the same turn as a tick.
  const after = clock.after.bind(clock)
  t.mock.method(clock, 'after', (delayMs: number, run: () => void) =>
    after(delayMs, () => {
      watch(kit.node.readBarrier('store', timeoutMs))
      run()
    }),
  )
  await kit.advanceAnswered(1000, 'n2', 'n3')
  transport.versions.set('n2', next).set('n3', next)
  await kit.advanceAnswered(2000, 'n2', 'n3')
  assert.equal(kit.node.store.version, next)
})
