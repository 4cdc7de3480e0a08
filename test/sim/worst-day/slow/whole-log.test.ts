// A restored cluster with listeners keeps its whole log for a day. These tests show each end of that hold.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { oneDayMs, shortLog } from '../day.ts'
import { play, type Stage } from '../stage.ts'

const listeners = 'listeners with a timestamp'
const short = { isCompacting: true }

function restore({ day, traffic, disasters }: Stage): void {
  traffic.backUp()
  const { index } = traffic.order()
  traffic.order()
  disasters.restoreUntil(disasters.stop('none', true), index)
  for (const { app } of day.hosts) app.load(day.receiver.kind === 'listener' ? day.era.rows : [])
}

/** Writes enough for several snapshots. Returns the machines that still have their whole log. */
function wholeAfterWrites({ day, traffic }: Stage): readonly string[] {
  traffic.catchUp()
  for (let count = 0; count < 3 * shortLog.threshold; count++) traffic.order()
  traffic.catchUp()
  day.run(5000)
  return day.hosts.filter(({ node }) => node?.status().firstIndex === day.era.beginning + 1).map(({ name }) => name)
}

test('every node keeps its whole log for a day, and no longer', () =>
  play(
    listeners,
    (stage) => {
      restore(stage)
      assert.deepEqual(wholeAfterWrites(stage), ['m1', 'm2', 'm3'])
      stage.day.pass('most of a day passes', oneDayMs - 600_000)
      assert.deepEqual(wholeAfterWrites(stage), ['m1', 'm2', 'm3'])
      stage.day.pass('the day ends', 600_000)
      assert.deepEqual(wholeAfterWrites(stage), [])
    },
    short,
  ))

test('a node whose disk is nearly full shortens its log', () =>
  play(
    listeners,
    (stage) => {
      restore(stage)
      stage.traffic.catchUp()
      stage.day.first.disk.isNearlyFull = true
      stage.day.run(60_000)
      assert.deepEqual(wholeAfterWrites(stage), ['m2', 'm3'])
    },
    short,
  ))

test('a beginning that a wrong clock has put into the future does not hold the log until then', () =>
  play(
    listeners,
    (stage) => {
      stage.day.operatorAheadMs = 30 * oneDayMs
      restore(stage)
      assert.deepEqual(wholeAfterWrites(stage), [])
    },
    short,
  ))

for (const receiver of ['no application', 'hooks'] as const)
  test(`a restored cluster with ${receiver} shortens its log as usual`, () =>
    play(
      receiver,
      (stage) => {
        restore(stage)
        assert.deepEqual(wholeAfterWrites(stage), [])
      },
      short,
    ))
