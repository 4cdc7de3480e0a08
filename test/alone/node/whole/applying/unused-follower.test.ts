// Under load, a follower that no client uses applies its entries once per tick. Every use ends that wait.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { usedForMs } from '../../../../../src/server/node/reads/reads.ts'
import { command, follower, type KitSetup, momentMs, type NodeKit, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { watch } from '../../watched.ts'
import { fetchEntries, managed } from '../fleet-kit.ts'
import { opening, replicate } from '../store-changes.ts'

/** The member n4 has a session. The read with which the follower has caught up is long past. */
async function quiet(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await follower(managed(['n1', 'n2', 'n3'], ['n4', 'n5'], setup), 1)
  await replicate(kit, opening('s', 'n4'))
  for (let waitedMs = 0; waitedMs <= usedForMs; waitedMs += momentMs) {
    await kit.advance(momentMs)
    await replicate(kit)
  }
  return kit
}

/** So many entries have arrived that its next tick is near. */
async function unused(setup: KitSetup = {}): Promise<NodeKit> {
  const kit = await quiet(setup)
  await replicate(kit, ...new Array(250).fill(sweep))
  return kit
}

const sweep = { op: 'sweep' } as const
const waiting = ({ node }: NodeKit) => node.commitIndex - node.appliedIndex('store')

test('an unused follower acknowledges entries immediately, and applies them at its next tick', async () => {
  const kit = await unused()
  await kit.receive(fetchEntries('n5', 251))
  await replicate(kit, sweep)
  await replicate(kit, sweep)
  const answer = kit.sent('AppendEntriesResponse').at(-1)
  assert.deepEqual([answer?.success && answer.matchIndex, waiting(kit)], [253, 2])
  await kit.advance(momentMs)
  assert.equal(waiting(kit), 0)
})

test('a quiet follower applies an entry without a tick', async () => {
  const kit = await quiet()
  await replicate(kit, sweep)
  assert.equal(waiting(kit), 0)
})

test('an unused follower does not let many entries wait', async () => {
  const kit = await unused()
  await replicate(kit, ...new Array(250).fill(sweep))
  assert.equal(waiting(kit), 0)
})

test('a follower with an application applies its entries without a tick', async () => {
  const kit = await unused({ hasApplication: true })
  await replicate(kit, sweep)
  assert.equal(waiting(kit), 0)
})

const uses: Readonly<Record<string, (kit: NodeKit) => unknown>> = {
  'a proposal': ({ node }) => watch(node.propose(command(), timeoutMs)),
  'a read': ({ node }) => watch(node.readBarrier('store', timeoutMs)),
  'a local read': ({ node }) => node.noteLocalRead(),
  'a wait for an index': ({ node }) => watch(node.waitApplied('store', 253, timeoutMs)),
  'a watch': ({ node }) => watch(node.waitCommitted(252, timeoutMs)),
  'a member that has a session and fetches from it': (kit) => kit.receive(fetchEntries('n4', 252)),
}
for (const [what, use] of Object.entries(uses)) {
  test(`after ${what}, a follower applies its entries without a tick`, async () => {
    const kit = await unused()
    await replicate(kit, sweep)
    assert.equal(waiting(kit), 1)
    await use(kit)
    await kit.settle()
    assert.equal(waiting(kit), 0)
    await replicate(kit, sweep)
    assert.equal(waiting(kit), 0)
  })
}
