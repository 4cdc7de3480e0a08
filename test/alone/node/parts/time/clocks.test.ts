// The wall clock of the quorum, which gives entries their timestamps.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Clocks } from '../../../../../src/server/node/shared/clocks.ts'
import { ManualClock } from '../../../../tools/node/fakes.ts'
import { command, leader, memberReport, timeoutMs } from '../../../../tools/node/node-kit.ts'
import { watch } from '../../watched.ts'

const voters = ['n1', 'n2', 'n3']
const correctMs = 1_000_000
const yearMs = 365 * 24 * 60 * 60 * 1000

function newClocks(ownMs = correctMs, logTimeMs = correctMs) {
  const clock = new ManualClock()
  clock.wallMs = ownMs
  return { clock, clocks: new Clocks({ id: 'n1', clock }, { logTimeMs }) }
}

for (const [name, own, second, third] of [
  ['its own, which is ahead', yearMs, 0, 0],
  ['its own, which is behind', -correctMs, 0, 0],
  ['that of another node, which is ahead', 0, yearMs, 0],
  ['that of another node, which is behind', 0, 0, -correctMs],
] as const) {
  test(`one wrong clock of three does not move the time of the quorum: ${name}`, () => {
    const { clocks } = newClocks(correctMs + own)
    clocks.told('n2', correctMs + second)
    clocks.told('n3', correctMs + third)
    assert.equal(clocks.unixMs(voters), correctMs)
    assert.deepEqual(
      voters.map((id) => clocks.aheadMs(id, voters)),
      [own, second, third],
    )
  })
}

test('the time of the quorum passes between two readings', () => {
  const { clock, clocks } = newClocks()
  clocks.told('n2', correctMs)
  clocks.told('n3', correctMs)
  clock.nowMs += 700
  clock.wallMs = 5
  assert.equal(clocks.unixMs(voters), correctMs + 700)
})

test('the earlier one of two clocks counts, and the clock of a learner does not', () => {
  const { clocks } = newClocks()
  assert.equal(clocks.aheadMs('n2', voters), null)
  clocks.told('n2', correctMs + 50)
  clocks.told('n4', 0)
  assert.equal(clocks.unixMs(voters), correctMs)
  assert.equal(clocks.aheadMs('n2', voters), 50)
})

for (const [name, own, second] of [
  ['its own', -correctMs, 0],
  ['that of the other node', 0, -correctMs],
] as const) {
  test(`of two clocks, one that is far behind the log does not count: ${name}`, () => {
    const { clocks } = newClocks(correctMs + own)
    clocks.told('n2', correctMs + second)
    assert.equal(clocks.unixMs(voters), correctMs)
    assert.deepEqual([clocks.aheadMs('n1', voters), clocks.aheadMs('n2', voters)], [own, second])
  })
}

for (const [name, laterMs, logMs] of [
  ['the other one is far ahead', yearMs, 0],
  ['the other one is far ahead, and the log is a minute ahead', yearMs, 60_000],
  ['the other one and the log are a few seconds ahead', 4000, 4000],
  ['the log is old', 60_000, -correctMs],
] as const) {
  test(`the earlier one of two clocks counts if ${name}`, () => {
    const { clocks } = newClocks(correctMs, correctMs + logMs)
    clocks.told('n2', correctMs + laterMs)
    assert.equal(clocks.unixMs(voters), correctMs)
  })
}

test('a leader with a wrong clock gives its entries the timestamps of the quorum', async () => {
  const kit = await leader()
  for (const from of ['n2', 'n3']) {
    await kit.receive({ ...memberReport(from), unixMs: correctMs })
  }
  kit.clock.wallMs = correctMs + yearMs
  const committed = watch(kit.node.proposeCommitted(command(), timeoutMs))
  await kit.settle()
  await kit.answer('n2')
  assert.equal(committed.value?.timestampMs, correctMs)
  assert.equal(kit.node.status().members[0]?.clockAheadMs, yearMs)
})
