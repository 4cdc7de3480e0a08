// The application gives its state at exactly the index of the snapshot. Delivery pauses at a marker for that index.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodePart } from '../../../src/server/storage/snapshots/application-part.ts'
import { collect } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { command, commands, down, setUp, setUpAt } from './kit.ts'

/** Returns `position: state`, followed by the results. */
async function shown(part: AsyncIterable<Uint8Array> | null) {
  const decoded = part === null ? null : await decodePart(part)
  if (decoded === null) return null
  const { state, results } = decoded
  return [`${state.position}: ${await collect(state.body)}`, ...results.map((r) => `${r.index} ${r.resultJson}`)]
}

test('a batch ends at the snapshot marker, and delivery continues after the application has begun to send its state', async () => {
  const { hooks, log, clock, events, delivery } = await setUpAt(2)
  log.append(...commands(3, 4), entry({ term: 3, index: 5, kind: 'store' }), ...commands(6, 8))
  const part = delivery.snapshotAt(5)
  delivery.commit(8)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['2: 3 4', 'snapshot', '4: 6 7 8'])
  assert.deepEqual(events, ['5 [3 4] ["r3","r4"]', '8 [6 7 8] ["r6","r7","r8"]'])
  // The state can still be read after delivery has continued.
  assert.deepEqual(await shown(await part), ['4: state at 4'])
})

test('an application that is already at the marker is asked for its state immediately', async () => {
  const { delivery } = await setUpAt(3)
  assert.deepEqual(await shown(await delivery.snapshotAt(3)), ['3: state at 3'])
})

test('the application part has the results of keyed commands up to the marker, and no later results', async () => {
  const { log, clock, delivery } = await setUpAt(0)
  log.append(...[1, 2, 3].map((index) => entry({ term: 3, index, payload: '0', key: `k${index}` })), command(4))
  delivery.learn([{ index: 9, resultJson: '"later"' }])
  const part = delivery.snapshotAt(2)
  delivery.commit(4)
  await clock.settle()
  assert.deepEqual(await shown(await part), ['2: state at 2', '1 "r1"', '2 "r2"'])
})

// Seed 591200909: an application applied a command, and restarted without it. Then the cluster skipped the command.
test('the application part has no earlier result of a command that is skipped', async () => {
  const { log, clock, delivery } = await setUpAt(0)
  log.append(...[1, 2].map((index) => entry({ term: 3, index, payload: '0', key: `k${index}` })))
  delivery.learn([{ index: 1, resultJson: '"earlier"' }])
  log.skipped.add(1)
  const part = delivery.snapshotAt(2)
  delivery.commit(2)
  await clock.settle()
  assert.deepEqual(await shown(await part), ['2: state at 2', '2 "r2"'])
})

test('delivery continues after an application without the snapshot hook was asked for its state', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  hooks.snapshotScript.push(null)
  assert.equal(await delivery.snapshotAt(1), null)
  log.append(command(2))
  delivery.commit(2)
  await clock.settle()
  assert.equal(delivery.appliedIndex, 2)
})

test('no command is delivered until the application has begun to send its state', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(1)
  hooks.holdsSnapshots = true
  const part = delivery.snapshotAt(1)
  log.append(command(2))
  delivery.commit(2)
  await clock.advance(60_000)
  assert.deepEqual(hooks.calls, ['snapshot'])
  hooks.release()
  assert.deepEqual(await shown(await part), ['1: state at 1'])
  await clock.settle()
  assert.equal(delivery.appliedIndex, 2)
})

test('an application that loses its state before the marker is refilled up to the marker', async () => {
  const { hooks, log, clock, events, delivery } = await setUpAt(2)
  log.append(...commands(3, 4))
  hooks.script.push({ type: 'elsewhere', position: 1 })
  const part = delivery.snapshotAt(3)
  delivery.commit(4)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['2: 3', '1: 2 3', 'snapshot', '3: 4'])
  assert.equal(events[0], 'rewound 1')
  assert.deepEqual(await shown(await part), ['3: state at 3'])
})

test('an application that lost its state at the marker is refilled, and then asked for its state again', async () => {
  const { hooks, clock, delivery } = await setUpAt(3)
  hooks.moveTo(1)
  const part = delivery.snapshotAt(3)
  await clock.settle()
  assert.deepEqual(hooks.calls, ['snapshot', 'position', '1: 2 3', 'snapshot'])
  assert.equal(hooks.discarded, 1)
  assert.deepEqual(await shown(await part), ['3: state at 3'])
})

test('a snapshot fails when its position differs from the position that the application reports', async () => {
  const { hooks, delivery } = await setUpAt(3)
  hooks.snapshotScript.push(1, 1)
  await assert.rejects(delivery.snapshotAt(3), /sent its state at 1, but its position is 3/)
  assert.equal(hooks.discarded, 2)
})

test('a failed snapshot does not stop delivery', async () => {
  const { hooks, log, clock, alarms, delivery } = await setUpAt(1)
  hooks.snapshotScript.push(new Error('busy'))
  await assert.rejects(delivery.snapshotAt(1), /Cannot take a snapshot of the application at 1: busy/)
  log.append(command(2))
  delivery.commit(2)
  await clock.settle()
  assert.equal(delivery.appliedIndex, 2)
  assert.deepEqual(alarms, [])
})

for (const [name, prepare, why] of [
  ['an obstacle', (kit: Kit) => kit.hooks.script.push(down), /at 3: down/],
  ['a held command', (kit: Kit) => kit.log.held.add(3), /at 3: .*waits before command 3/],
  [
    'a rejected command',
    (kit: Kit) => kit.hooks.script.push({ type: 'rejected', index: 3, reason: 'x' }),
    /at 3: .*rejects command 3/,
  ],
  ['an installed snapshot', (kit: Kit) => kit.delivery.installed(), /a snapshot of the leader has replaced the log/],
  ['the close of delivery', (kit: Kit) => void kit.delivery.close(), /this node is closing/],
  ['a newer marker', (kit: Kit) => void kit.delivery.snapshotAt(9).catch(() => {}), /a newer one is wanted/],
] as const) {
  test(`a snapshot is refused when ${name} comes first`, async () => {
    const kit = await setUpAt(2)
    const part = kit.delivery.snapshotAt(3)
    part.catch(() => {})
    prepare(kit)
    kit.log.append(command(3))
    kit.delivery.commit(3)
    await kit.clock.settle()
    await assert.rejects(part, why)
  })
}

type Kit = Awaited<ReturnType<typeof setUpAt>>

test('a snapshot at an index that the application has already passed is refused', async () => {
  const { delivery } = await setUpAt(3)
  await assert.rejects(delivery.snapshotAt(2), /already at 3/)
})

test('a snapshot at an index after an obstacle is refused immediately, and a snapshot before it is taken', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(2)
  hooks.script.push({ type: 'rejected', index: 3, reason: 'x' })
  log.append(...commands(3, 4))
  delivery.commit(4)
  await clock.settle()
  await assert.rejects(delivery.snapshotAt(4), /rejects command 3/)
  assert.deepEqual(await shown(await delivery.snapshotAt(2)), ['2: state at 2'])
})

test('a state that arrives after delivery was closed is discarded', async () => {
  const { hooks, clock, delivery } = await setUpAt(2)
  hooks.holdsSnapshots = true
  const part = delivery.snapshotAt(2)
  await clock.settle()
  const closed = delivery.close()
  await assert.rejects(part, /closing/)
  hooks.release()
  await closed
  await clock.settle()
  assert.equal(hooks.discarded, 1)
})

test('an application part that is not read completely releases the state', async () => {
  const { hooks, delivery } = await setUpAt(2)
  await (await delivery.snapshotAt(2))?.[Symbol.asyncIterator]().return?.()
  const begun = (await delivery.snapshotAt(2))?.[Symbol.asyncIterator]()
  await begun?.next()
  await begun?.return?.()
  assert.equal(hooks.discarded, 2)
})

test('a snapshot is refused before delivery has started', async () => {
  await assert.rejects(setUp().delivery.snapshotAt(0), /starting/)
})
