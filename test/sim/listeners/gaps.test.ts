// Which snapshots the checker accepts as the cause of a listener's gap.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Gaps } from './gaps.ts'

const site = { members: [], aftermath: {}, profile: { listener: {} }, world: { tell() {}, excuse() {} } }

/** The log of the source begins after 100. The member gets its snapshot at 500, and has 170 entries by then. */
function isExcused(heldAtOffer: number, drop = (gaps: Gaps) => gaps.compacted('source', 100, true)): boolean {
  let held = heldAtOffer
  const invariants = {
    commitIndex: 0,
    lastTaken: (index: number) => index,
    record: () => ({ issued: Array(held + 1).fill(1) }),
    committed: (index: number) => ({ entry: { term: 1 }, previousCommand: index - 1 }),
  }
  const gaps = new Gaps({ ...site, invariants } as never)
  const receive = (type: string) =>
    gaps.received({ type, from: 'source', to: 'member', file: { lastIncluded: { index: 500 } } } as never)
  drop(gaps)
  receive('SnapshotOffer')
  held = 170
  receive('SnapshotOffer')
  receive('SnapshotChunk')
  gaps.installs('member', 500)
  return gaps.mayMiss('member', 400)
}

// Seed 904078950, a false alarm: a late answer of an earlier source arrived during the transfer.
test('a snapshot is excused only if its source lacked the next entry at the first offer', () => {
  assert.deepEqual([isExcused(99), isExcused(100)], [true, false])
})

// Seed 816468630: a flipped bit in the last entry made the source discard its log.
test('damage excuses a gap only if the start has discarded the log', () => {
  const afterDamage = (base: number) => isExcused(99, (gaps) => gaps.startedDamaged('source', base))
  assert.deepEqual([afterDamage(100), afterDamage(0)], [true, false])
})
