// The tests of one scenario: its search is complete and finds no violation, but finds each of its planted bugs.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Cluster } from './cluster.ts'
import { loadCore } from './core.ts'
import type { Scenario } from './scenarios.ts'
import { explore, type Outcome, search } from './search.ts'

export function describeScenario(name: string, scenario: Scenario): void {
  describe(name, () => {
    it('every state keeps the invariants', async (t) => {
      const outcome = explore(await loadCore(), scenario)
      t.diagnostic(`${outcome.states} states`)
      assertComplete(outcome)
    })

    for (const [bug, invariant] of Object.entries(scenario.finds)) {
      it(`the search finds the planted bug "${bug}"`, async () => {
        const outcome = search(new Cluster(await loadCore(bug), scenario, true), scenario.maxStates)
        assert.ok(outcome.kind === 'violation', `The search is ${outcome.kind}, and has found no violation.`)
        assert.equal(outcome.invariant, invariant, `Expected to break "${invariant}". ${outcome.trace}`)
      })
    }
  })
}

export function assertComplete(outcome: Outcome): void {
  if (outcome.kind === 'violation') assert.fail(outcome.trace)
  if (outcome.kind === 'incomplete')
    assert.fail(
      `Cannot complete the search within ${outcome.states - 1} states. Raise maxStates in explore/scenarios.ts. ` +
        'If the core has a new counter that no decision reads, add it to `forgotten` in explore/steps.ts instead.',
    )
  const { unusedActions } = outcome
  assert.ok(unusedActions.length === 0, `The search is hollow: no state allows ${unusedActions.join(' or ')}.`)
}
