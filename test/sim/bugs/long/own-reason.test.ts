// Every planted bug fits the types of the source, and a history catches a bug only for the bug's own reason.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { falselyCaught, hunt } from '../../driver/hunt.ts'
import { describeMisfit, findMisfits } from '../../driver/misfits.ts'
import { allBugs } from '../lists.ts'
import { testBugs } from '../single-tests.ts'

test('every planted bug passes the type checker', async () => {
  const messages = [...(await findMisfits(allBugs))].map(([bug, reason]) => describeMisfit(bug, reason))
  assert.ok(messages.length === 0, messages.join('\n'))
})

test('a bug whose replacement throws a TypeError in a history cannot be planted', async () => {
  await assert.rejects(hunt(testBugs.ownCrash, 1, 1), /The replacement itself throws.*TypeError/s)
})

test('a history that ends with a TypeError elsewhere catches nothing, and the search continues', async () => {
  const { histories, report, otherFailure } = await hunt(testBugs.laterCrash, 1, 2)
  assert.deepEqual([histories, report], [2, null])
  assert.match(`${otherFailure}`, /TypeError/)
})

test('a seed catches nothing if it also fails without the bug', async () => {
  const seeds = new Map([[testBugs.wrongCount, 1]])
  const faultyProduct = testBugs.realClock.patches
  assert.deepEqual(await falselyCaught(seeds, { jobs: 1, patches: faultyProduct }), [testBugs.wrongCount])
})
