// What a node says about a listener whose position it refuses, in a cluster that was restored.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyGone, whyRefused, whyUnsure } from '../../../src/server/delivery/listener/refusals.ts'
import { command } from './kit.ts'
import { setUp, strictAt } from './listener-kit.ts'

const others = {
  working: { working: 'n2', mayWork: true },
  unknown: { working: null, mayWork: true },
  wrong: { working: null, mayWork: false },
}

/** The restore has kept the commands after 50, through 90. The new log begins after 1000, and ends at 1010. */
function restored(other: keyof typeof others, changes: object = {}) {
  return {
    beginning: { index: 1000, isEmpty: false },
    firstIndex: 1001,
    kept: { from: 55, after: 50, through: 90 },
    commandBeforeLog: 90,
    unskippedBeforeLog: 90,
    isSkipped: () => false,
    otherListeners: () => others[other],
    ...changes,
  }
}

function refusal(position: number, source = restored('working')): string {
  return whyRefused(position, {
    source,
    place: { position: 1008, renumberedAfter: 0, renumberedThrough: 0 },
    commitIndex: 1010,
  })
}

test('a position below the kept commands gets a copy or a later dump first, and the repeat of the restore last', () => {
  assert.match(
    refusal(49),
    /too old, or from another history\..* between 50 and 90\. Load a copy of the database of n2, or a later dump\. As a last resort, .*--listener-at 49 .*LOSES/,
  )
})

test('a position above the restored log may be the only copy, and is never told to take an earlier dump', () => {
  for (const position of [91, 1000, 2000]) {
    assert.match(
      refusal(position),
      /newer than the restored log, or from another history, .*only copy.* keep a dump.*"If no dump fits"/,
    )
    assert.doesNotMatch(refusal(position), /earlier dump/)
  }
})

test('a position inside either log that matches no command is from another history', () => {
  for (const position of [53, 1005])
    assert.match(refusal(position), /Its database is from another history,.* keep a dump/)
})

test('a backup without a log fits one position, and a compacted log claims no range', () => {
  assert.match(refusal(49, restored('wrong', { kept: null })), /too old.* its position is 90\./)
  const compacted = refusal(49, restored('wrong', { kept: null, firstIndex: 1005 }))
  assert.match(compacted, /from before the restore or the recovery, or from another history/)
  assert.doesNotMatch(compacted, /fits|too old/)
})

test('a cluster that began empty suggests an empty database, and names the position that the runbook needs', () => {
  const source = restored('wrong', { beginning: { index: 1000, isEmpty: true }, kept: null })
  assert.match(
    refusal(49, source),
    /keep a dump.* start with an empty database\. The highest position that fits is 1008\./,
  )
})

test('no advice copies a database while all others are known to be wrong, and none is cut off on its way to a peer', () => {
  for (const other of ['working', 'unknown', 'wrong'] as const) {
    const source = restored(other)
    for (const text of [...[49, 53, 91].map((position) => refusal(position, source)), whyGone(3, 1002, source)]) {
      assert.equal(/a copy of|that copy/.test(text), other !== 'wrong', text)
      assert.equal(text.includes('n2'), other === 'working', text)
      assert.ok(text.replace(/\d+/g, '18123953910967').length < 900, text)
    }
  }
})

test('without probes, a copied database ends the warning of a gap at which its listener had stopped', async () => {
  const { log, route, clock, compact, start } = setUp(2)
  compact(6, 6)
  log.append(command(7))
  route.answer = strictAt(2)
  const listener = await start()
  assert.notEqual(listener.progress.missedAtMs, null)
  route.answer = strictAt(6)
  await clock.advance(2000)
  assert.deepEqual([listener.acknowledgedIndex, listener.progress.missedAtMs], [7, null])
})

test('an unsure position is told exactly the positions that need no timestamp, and the timestamp of its command', () => {
  const twoRecoveries = [
    [0, 60],
    [70, 80],
  ]
  for (const [after, sure, positions] of [
    [50, twoRecoveries, 'between 50 and 60, or between 70 and 80, or above 90'],
    [null, twoRecoveries, 'between 56 and 60, or between 70 and 80, or above 90'],
    [50, [[0, 40]], '50, or above 90'],
    [null, [[0, 40]], 'above 90'],
  ]) {
    const advice = whyUnsure(
      { index: 85, timestampMs: 1000 },
      { from: 55, after, through: 90, sure },
      restored('working'),
    )
    assert.ok(advice.includes(`whose position is ${positions}. A copy must be above 90 too`), advice)
    assert.match(advice, /If you are certain .* the positionTimestamp 1970-01-01T00:00:01.000Z$/)
  }
})
