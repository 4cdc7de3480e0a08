// What the leader knows about one follower: its replication state, its match index and its window.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { Progress } from '../../../src/server/raft/progress.ts'

const window = { maxMessages: 2, maxBytes: 100 }

test('a leader probes a follower with one message at a time, starting at the end of the log', () => {
  const progress = new Progress(10, 0, window)
  assert.equal(progress.state, 'probe')
  assert.equal(progress.nextIndex, 10)
  assert.equal(progress.paused, false)
  progress.probeSent()
  assert.equal(progress.paused, true)
})

describe('the window is full', () => {
  const table: readonly [sent: readonly number[], paused: boolean][] = [
    [[], false],
    [[10], false],
    [[99], false],
    [[100], true],
    [[10, 10], true],
  ]
  for (const [sent, paused] of table) {
    test(`after messages of ${sent.join(' and ') || 'no'} bytes: ${paused}`, () => {
      const progress = new Progress(1, 0, window)
      progress.becomeReplicate()
      for (const [i, bytes] of sent.entries()) progress.entriesSent(i + 1, bytes, 0)
      assert.equal(progress.paused, paused)
      assert.equal(progress.nextIndex, sent.length + 1)
    })
  }
})

test('an answer removes every message that it covers from the window', () => {
  const progress = new Progress(1, 0, { maxMessages: 3, maxBytes: 100 })
  progress.becomeReplicate()
  for (const lastIndex of [1, 2, 3]) progress.entriesSent(lastIndex, 10, 0)
  assert.equal(progress.paused, true)
  assert.equal(progress.matched(2, 0), true)
  assert.equal(progress.paused, false)
  assert.equal(progress.idle, false)
  assert.equal(progress.matched(3, 0), true)
  assert.equal(progress.idle, true)
  assert.equal(progress.matched(3, 0), false)
})

test('a follower gets no entries while its next entries are being read from disk', () => {
  const progress = new Progress(1, 0, window)
  progress.becomeReplicate()
  progress.loading = true
  assert.equal(progress.paused, true)
})

describe('a leader reacts only to current refusals (match index 3, next index 6)', () => {
  const table: readonly [state: 'probe' | 'replicate', rejectedIndex: number, current: boolean][] = [
    ['probe', 5, true],
    ['probe', 4, false],
    ['probe', 6, false],
    ['probe', 3, false],
    ['replicate', 5, true],
    ['replicate', 4, true],
    ['replicate', 3, false],
  ]
  for (const [state, rejectedIndex, current] of table) {
    test(`in state ${state}, a refusal of entry ${rejectedIndex}: ${current}`, () => {
      const progress = new Progress(1, 0, window)
      progress.matched(3, 0)
      if (state === 'probe') {
        progress.becomeProbe(6)
      } else {
        progress.becomeReplicate()
        progress.entriesSent(5, 1, 0)
      }
      assert.equal(progress.isCurrentRejection(rejectedIndex), current)
    })
  }
})

describe('while a follower receives a snapshot through 9 (match index 3)', () => {
  function waiting(): Progress {
    const progress = new Progress(1, 0, window)
    progress.matched(3, 0)
    progress.becomeSnapshot(9)
    return progress
  }

  test('the leader sends no entries and ignores refusals', () => {
    const progress = waiting()
    assert.deepEqual([progress.paused, progress.nextIndex], [true, 10])
    for (const rejectedIndex of [4, 8, 9]) assert.equal(progress.isCurrentRejection(rejectedIndex), false)
  })

  test('the window is emptied, and replication continues after the match index', () => {
    const progress = new Progress(1, 0, { maxMessages: 1, maxBytes: 100 })
    progress.becomeReplicate()
    progress.entriesSent(3, 50, 0)
    progress.becomeSnapshot(9)
    progress.matched(12, 0)
    progress.becomeReplicate()
    assert.deepEqual([progress.paused, progress.idle, progress.nextIndex], [false, true, 13])
  })

  test('the leader can give up the snapshot and probe at its last entry', () => {
    const progress = waiting()
    progress.becomeProbe(progress.nextIndex)
    assert.deepEqual([progress.paused, progress.nextIndex, progress.isCurrentRejection(9)], [false, 10, true])
  })

  test('a snapshot of entries that the follower has stops the process', () => {
    assert.throws(() => waiting().becomeSnapshot(3), { name: 'InvariantError' })
  })
})

test('appendMs is the time that the follower took for the newest entries that it acknowledged', () => {
  const progress = new Progress(1, 0, window)
  progress.becomeReplicate()
  progress.entriesSent(1, 10, 100)
  progress.entriesSent(2, 10, 200)
  assert.equal(progress.appendMs, Number.POSITIVE_INFINITY)
  progress.matched(2, 700)
  assert.equal(progress.appendMs, 500)
  progress.matched(2, 900)
  assert.equal(progress.appendMs, 500)
})

test('a leader assumes that a follower has no room until the follower reports room', () => {
  assert.equal(new Progress(1, 0, window).hasRoom, false)
})

test('a probe below the match index, or a stream before the logs agree, stops the process', () => {
  const progress = new Progress(5, 0, window)
  assert.throws(() => progress.entriesSent(5, 1, 0), { name: 'InvariantError' })
  progress.matched(5, 0)
  assert.throws(() => progress.becomeProbe(5), { name: 'InvariantError' })
})
