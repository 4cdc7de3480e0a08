// A new cluster begins after every index and term that an earlier one can have used.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { beginningAfter, isEmptyBeginning, spread } from '../../../src/server/raft/beginning.ts'

const releaseMs = Date.UTC(2026, 11, 24)
const yearMs = 365 * 24 * 60 * 60 * 1000
const noEntry = { index: 0, term: 0 }

test('a cluster begins after one that has appended 150 entries per ms and elected a leader every second, for 25 years', () => {
  for (let earlierMs = releaseMs; earlierMs < releaseMs + 24 * yearMs; earlierMs += yearMs / 3) {
    // Version 0.4 began restored clusters at 10 × Unix time.
    const beginnings = [beginningAfter(noEntry, earlierMs).index, 10 * earlierMs]
    for (const lastedMs of [10_000, yearMs]) {
      const next = beginningAfter(noEntry, earlierMs + lastedMs)
      for (const index of beginnings) assert.ok(next.index >= index + 150 * lastedMs)
      assert.ok(next.term >= beginningAfter(noEntry, earlierMs).term + lastedMs / 1000)
      assert.ok(next.index < 2 ** 47 && Number.isInteger(next.index), `${next.index} is not an index for version 0.4`)
      // A node without a term accepts no higher one (raft/validation.ts).
      assert.ok(next.term < 2 ** 32)
    }
  }
})

test('a cluster begins after the last known entry, also when the clock is wrong', () => {
  const last = { index: 3 * 10 ** 13, term: 2 * 10 ** 9 }
  for (const unixMs of [0, releaseMs, Date.UTC(2099, 0), Number.NaN]) {
    const after = beginningAfter(last, unixMs)
    assert.ok(after.index > last.index && after.term > last.term && after.index < 2 ** 47)
  }
})

// Seed 894859320: an application kept its position through a recovery and a restore, and missed commands in silence.
test('two clusters that continue the same one share no index, also when that one is ahead of the clock', () => {
  const backup = { index: 3 * 10 ** 13, term: 2 * 10 ** 9 }
  const hourMs = 3_600_000
  // The first cluster begins from the backup, or from a node that has later entries.
  for (const laterEntries of [0, 1000, 150 * hourMs]) {
    for (const unixMs of [0, releaseMs, Date.UTC(2099, 0)]) {
      const first = beginningAfter({ ...backup, index: backup.index + laterEntries }, unixMs)
      const second = beginningAfter(backup, unixMs + hourMs)
      assert.ok(Math.abs(second.index - first.index) >= 150 * hourMs, `${first.index} is near ${second.index}`)
    }
  }
})

// Seed 778714456: a directory was refused, because a recovered cluster seemed to have begun empty.
test('a restored log never passes for an empty one, also if its source is only seconds old', () => {
  for (let unixMs = releaseMs; unixMs < releaseMs + 1000; unixMs += 10)
    for (const random of [0, 0.99]) {
      const empty = spread(beginningAfter(noEntry, unixMs), random)
      assert.ok(isEmptyBeginning(empty, empty.term + 1))
      for (let term = empty.term - 3; term <= empty.term + 3; term++) {
        const after = spread(beginningAfter({ index: 1, term }, unixMs), random)
        assert.ok(!isEmptyBeginning({ index: after.index, term }, after.term + 1), `${unixMs}, term ${term}`)
      }
    }
})

// Earlier releases keep no distance from their source's term. A refusal is safer than a restore of the wrong cluster.
test("a log that an earlier release has restored passes for an empty one only within 1.1 seconds of its source's term", () => {
  const term = releaseMs / 1000
  for (let ageMs = 1000; ageMs < 5000; ageMs += 10) {
    const after = beginningAfter(noEntry, releaseMs + ageMs)
    assert.equal(isEmptyBeginning({ index: after.index, term }, after.term + 1), ageMs < 1100, `${ageMs} ms`)
  }
})

test('clusters that begin in the same millisecond begin after different entries, and never before their time', () => {
  const after = beginningAfter(noEntry, releaseMs)
  const beginnings = [0, 0.3, 0.9999].map((random) => spread(after, random).index)
  assert.deepEqual(beginnings, [after.index, after.index + 4500, after.index + 14_998])
})
