// `confirm` resolves only after an answer to a later request, because the application may have lost its state since its
// last answer.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApplicationDelivery } from '../../../src/server/delivery/delivery.ts'
import { watch } from '../node/watched.ts'
import { command, down, setUpAt } from './kit.ts'

function confirm(delivery: ApplicationDelivery) {
  return watch(delivery.confirm())
}

test('a confirmation asks an idle application for its position', async () => {
  const { hooks, clock, delivery } = await setUpAt(3)
  const confirmations = [confirm(delivery), confirm(delivery), confirm(delivery)]
  await clock.settle()
  assert.ok(confirmations.every(({ state }) => state === 'resolved'))
  assert.deepEqual(hooks.calls, ['position'])
})

test('delivery is rewound before the confirmation resolves when the application has lost its state', async () => {
  const { hooks, clock, delivery } = await setUpAt(3)
  hooks.moveTo(0)
  hooks.holds = true
  const confirmation = confirm(delivery)
  await clock.settle()
  assert.equal(confirmation.state, 'resolved')
  assert.equal(delivery.appliedIndex, 0)
  hooks.release()
  await clock.settle()
  assert.equal(delivery.appliedIndex, 3)
})

test('the answer to a batch that was already in flight does not resolve a confirmation', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(3)
  hooks.holds = true
  log.append(command(4))
  delivery.commit(4)
  await clock.settle()
  const confirmation = confirm(delivery)
  await clock.settle()
  assert.equal(confirmation.state, 'pending')
  hooks.release()
  await clock.settle()
  assert.equal(confirmation.state, 'resolved')
  assert.deepEqual(hooks.calls, ['3: 4', 'position'])
})

test('a confirmation waits until the application answers again', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(3)
  hooks.script.push(down)
  log.append(command(4))
  delivery.commit(4)
  await clock.settle()
  hooks.told = new Error('connection refused')
  const confirmation = confirm(delivery)
  await clock.advance(60_000)
  assert.equal(confirmation.state, 'pending')
  hooks.told = 3
  await clock.advance(60_000)
  assert.equal(confirmation.state, 'resolved')
  assert.equal(delivery.appliedIndex, 4)
})

test('closing rejects pending and new confirmations', async () => {
  const { hooks, log, clock, delivery } = await setUpAt(3)
  hooks.holds = true
  log.append(command(4))
  delivery.commit(4)
  await clock.settle()
  const before = confirm(delivery)
  const closed = delivery.close()
  const after = confirm(delivery)
  await clock.settle()
  assert.match(before.state, /closing/)
  assert.match(after.state, /closing/)
  hooks.release()
  await closed
})
