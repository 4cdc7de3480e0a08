// Clients that read the committed log of a node, and wait for more.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command, leader, momentMs, started, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { watch } from '../../watched.ts'

test('a commit ends the wait of clients for the next command', async () => {
  const kit = await leader()
  const waiting = watch(kit.node.waitCommitted(1, timeoutMs))
  void watch(kit.node.propose(command(), timeoutMs))
  await kit.settle()
  assert.equal(waiting.state, 'pending')
  await kit.answer('n2')
  await kit.advance(momentMs)
  assert.equal(waiting.value, 2)
  const { commands: read } = await kit.node.readCommitted(0, 10, 1000)
  assert.deepEqual(
    read.map(({ index, kind }) => [index, kind]),
    [[2, 'json']],
  )
  const late = watch(kit.node.waitCommitted(2, 100))
  await kit.advance(200)
  assert.equal(late.value, 2)
})

test('a node whose log begins after a snapshot names the first index that it holds', async () => {
  const kit = await started({ snapshot: { term: 1, index: 10 } })
  await assert.rejects(kit.node.readCommitted(3, 10, 1000), /it begins at 11, because a snapshot has replaced/)
})
