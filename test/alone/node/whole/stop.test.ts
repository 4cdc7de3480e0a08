// An orderly stop: leadership is transferred, requests in progress finish, and the grace period bounds the wait.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { exitCodes, FatalError } from '../../../../src/server/base/errors.ts'
import { entry } from '../../../tools/entries.ts'
import { command, follower, leader, passedOn, tickMs, timeoutMs } from '../../../tools/node/node-kit.ts'
import { appendEntries } from '../../../tools/raft/kit/entries.ts'
import { watch } from '../watched.ts'

test('a leader that stops refuses new commands, transfers leadership, and waits for the new leader and for requests in progress', async () => {
  const kit = await leader()
  const handed = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const queued = watch(kit.node.propose(command(), timeoutMs))
  const stop = watch(kit.node.stop(10_000))
  const late = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.deepEqual([queued.state, late.state], ['shutting-down/not_applied', 'shutting-down/not_applied'])
  assert.deepEqual(kit.sent('TimeoutNow'), [], 'not before n2 has the whole log')
  await kit.answer('n2')
  assert.deepEqual(
    kit.sent('TimeoutNow').map(({ to }) => to),
    ['n2'],
  )
  await kit.advance(tickMs)
  assert.equal(stop.state, 'pending', 'a client still waits')
  await kit.apply()
  assert.equal(handed.state, 'resolved')
  const told: string[] = []
  kit.node.subscribe((change) => {
    if (change.type === 'leadership') told.push(change.leadership.event)
  })
  await kit.advance(tickMs)
  assert.equal(stop.state, 'pending', 'the application has not learned yet that leadership was lost')
  await kit.receive(appendEntries({ from: 'n2', term: 2 }))
  await kit.advance(tickMs)
  assert.deepEqual([stop.state, told], ['resolved', ['lost']])
  assert.deepEqual(kit.journal.slice(-3), ['close delivery', 'close transport', 'close storage'])
  assert.deepEqual([kit.clock.timers, kit.fatal.length], [0, 0])
})

test('a leader that cannot transfer leadership stops when the grace period is over', async () => {
  const kit = await leader()
  kit.storage.holdsSaves = true
  const handed = watch(kit.node.propose(command(), timeoutMs))
  const committed = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const barrier = watch(kit.node.readBarrier('application', timeoutMs))
  const stop = watch(kit.node.stop(500))
  await kit.advance(470)
  assert.equal(stop.state, 'pending')
  await kit.advance(60)
  assert.equal(stop.state, 'resolved')
  assert.deepEqual(
    [handed.state, committed.state, barrier.state],
    ['leadership-lost/unknown', 'leadership-lost/unknown', 'shutting-down'],
  )
  assert.equal(kit.clock.timers, 0)
})

for (const { name, prepare } of [
  { name: 'A follower', prepare: () => follower() },
  { name: 'The only member', prepare: () => leader({ voters: ['n1'] }, []) },
  { name: 'The only voter', prepare: () => leader({ voters: ['n1'], learners: ['n2'] }, []) },
]) {
  test(`${name} without waiting clients stops immediately`, async () => {
    const kit = await prepare()
    const stop = watch(kit.node.stop(10_000))
    await kit.settle()
    assert.equal(stop.state, 'resolved')
  })
}

test('a stopping follower waits until its clients have their answers', async () => {
  const kit = await follower()
  const waiting = watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  const { origin } = passedOn(kit)
  const stop = watch(kit.node.stop(10_000))
  await kit.advance(tickMs)
  assert.equal(stop.state, 'pending')
  const entries = [entry({ term: 1, index: 1, origin, sequence: 1 })]
  await kit.receive(appendEntries({ term: 1, entries, leaderCommit: 1 }))
  await kit.advance(tickMs)
  assert.deepEqual([waiting.state, stop.state], ['resolved', 'resolved'])
})

test('a disk failure during a stop ends the stop immediately', async () => {
  const kit = await leader()
  kit.storage.holdsSaves = true
  watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  const stop = watch(kit.node.stop(10_000))
  await kit.settle()
  kit.storage.held.splice(0)[0]?.reject(new FatalError(exitCodes.ioError, 'fdatasync failed'))
  await kit.advance(tickMs)
  assert.deepEqual([stop.state, kit.fatal.length], ['resolved', 1])
})

test('a second stop does not cut the first one short', async () => {
  const kit = await leader()
  const handed = watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  watch(kit.node.stop(10_000))
  watch(kit.node.stop(10_000))
  await kit.settle()
  assert.equal(handed.state, 'pending')
})
