// When a leader lets the members compare their stores, and whose digests count.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { leader, memberReport, type NodeKit, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { setOf } from '../../../../tools/store/store-kit.ts'

const periodMs = 2000

async function comparing(): Promise<NodeKit> {
  const kit = await leader({ hasApplication: false, compareStoresMs: periodMs })
  await write(kit)
  await pass(kit, 2)
  return kit
}

const pass = (kit: NodeKit, periods: number) => kit.advanceAnswered(periods * periodMs, 'n2', 'n3')
const digestsOf = (kit: NodeKit) => kit.sent('MemberReport').at(-1)?.report.digests ?? []

/** Returns the index of the write. */
async function write(kit: NodeKit): Promise<number> {
  const written = kit.node.propose({ kind: 'store', payload: setOf('key', '1') }, timeoutMs)
  await pass(kit, 0.05)
  return (await written).index
}

test('one comparison follows a write, and an idle cluster appends none', async () => {
  const kit = await comparing()
  const index = await write(kit)
  await pass(kit, 4)
  assert.deepEqual([kit.lastIndex, digestsOf(kit).at(-1)?.index], [index + 1, index + 1])
})

test('steady writes get one comparison in each period', async () => {
  const kit = await comparing()
  const before = kit.lastIndex
  for (let left = 100; left > 0; left--) await write(kit)
  assert.equal(kit.lastIndex - before - 100, 5)
})

test('the digest of another release does not count, and the journal gets a difference once', async () => {
  const kit = await comparing()
  const digests = digestsOf(kit)
  const wrong = digests.map(({ index, digest }) => ({ index, digest: digest + 1 }))
  const outcomes = () => kit.events.flatMap((event) => (event.type === 'storesCompared' ? [event.outcome] : []))
  await kit.receive(memberReport('n2', { digests }), memberReport('n3', { digests: wrong, version: '9.9.9' }))
  await pass(kit, 1)
  assert.deepEqual([kit.node.status().store.comparison.agreeing, outcomes()], [['n1', 'n2'], []])
  await kit.receive(memberReport('n3', { digests: wrong }))
  await pass(kit, 2)
  assert.deepEqual([kit.node.status().store.comparison.difference?.outliers, outcomes()], [['n3'], ['different']])
})
