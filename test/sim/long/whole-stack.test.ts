// Histories of the whole stack: they keep every invariant, replay exactly, and reach nothing real.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../scripts/harness/test-seed.ts'
import { orInSoak } from '../../tools/variants.ts'
import { testBugs } from '../bugs/single-tests.ts'
import { hunt } from '../driver/hunt.ts'
import { chooseSeeds } from '../driver/selections.ts'
import { assertRepeated, runKept } from '../kit.ts'
import { drawPlan, receivers } from '../whole/plan.ts'

const candidates = chooseSeeds({ from: testSeed, count: 200, only: ['whole-stack'] })
/** In this history, a node stops with many idle connections, which Node.js closes in no fixed order. */
const closesConnections = 105_518_402
const withReceiver = (wanted: string) =>
  candidates.find((seed) => seed !== closesConnections && drawPlan(seed).receiver === wanted) as number
const chosen = [closesConnections, ...receivers.map(withReceiver)]
const repeated = orInSoak(chosen.slice(0, 2), chosen)
const others = candidates.filter((seed) => !chosen.includes(seed)).slice(0, orInSoak(0, 10))
const histories = runKept([...chosen, ...others, ...repeated.toReversed()])

test('whole-stack histories keep every invariant', async () => {
  const reports = await histories
  const committed = reports.reduce((sum, report) => sum + report.committed, 0)
  assert.equal(reports.length, orInSoak(7, 20))
  assert.ok(committed > reports.length * 50, `${reports.length} histories committed only ${committed} entries`)
})

test('a whole-stack seed gives the same history, in any process and after any other seeds', async () => {
  assertRepeated(await histories, repeated)
})

test('a client that reaches a real file, socket or clock is detected, even if it swallows the error', async () => {
  for (const bug of testBugs.escapes) {
    const { report } = await hunt(bug, 1, 1)
    assert.equal(report?.violation?.invariant, 'nothing real is reached')
    assert.ok(report.violation.message.includes(`reached ${bug.name}\n`), report.violation.message)
  }
})
