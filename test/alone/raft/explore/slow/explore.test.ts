// Explores the Raft core in the scenarios that fit into about a minute, or in all of them in the soak.
// Also tests the search itself.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { isSoak } from '../../../../tools/variants.ts'
import { Cluster } from '../cluster.ts'
import { loadCore } from '../core.ts'
import { type Scenario, scenarios } from '../scenarios.ts'
import { explore, search } from '../search.ts'
import { assertComplete, describeScenario } from '../suite.ts'

for (const [name, scenario] of Object.entries(scenarios))
  if (isSoak || !scenario.isOnlyInSoak) describeScenario(name, scenario)

describe('the search', () => {
  const figure8 = scenarios['Figure 8 of the paper'] as Scenario

  it('fails when it reaches its limit of states', async () => {
    const core = await loadCore()
    const { states } = explore(core, figure8)
    assertComplete(explore(core, { ...figure8, maxStates: states }))
    assert.throws(() => assertComplete(explore(core, { ...figure8, maxStates: states - 1 })), /Cannot complete/)
  })

  it('fails when an action of the budget is never possible', async () => {
    const outcome = explore(await loadCore(), { ...figure8, budget: [{ times: 1, at: 'c', actions: ['propose'] }] })
    assert.throws(() => assertComplete(outcome), /no state allows propose/)
  })

  it('prints the shortest trace of a violation', async () => {
    const outcome = explore(await loadCore('ack before it is synced'), scenarios['writes and a crash'] as Scenario)
    assert.ok(outcome.kind === 'violation')
    assert.throws(() => assertComplete(outcome), { message: outcome.trace })
    assert.deepEqual(outcome.trace.match(/^\d+\. [^(\n]+\b/gm), [
      '1. a appends a write',
      '2. a completes a save',
      '3. b receives AppendEntries from a',
      '4. a receives AppendEntriesResponse from b',
    ])
  })

  it('does not take a TypeError in the core for a violation', async () => {
    class Hollow extends (await loadCore()) {
      override changeMembers(): never {
        throw new TypeError('not a function')
      }
    }
    assert.throws(() => explore(Hollow, scenarios['from three voters to two'] as Scenario), TypeError)
  })

  it('reaches the same states of the nodes with and without its shortcuts', async () => {
    const core = await loadCore()
    function reached(scenario: Scenario, takesShortcuts: boolean): Set<string> {
      const found = new Set<string>()
      const outcome = search(new Cluster(core, scenario, takesShortcuts), 1_000_000, ({ nodes, past }) => {
        const texts = nodes.map(({ role, term, commitIndex, logs }) => [role, term, commitIndex, logs.log, logs.disk])
        found.add(JSON.stringify([texts, past.leaders, past.committed, past.reads]))
      })
      assertComplete(outcome)
      return found
    }
    for (const scenario of [figure8, scenarios['from three voters to two'] as Scenario])
      assert.deepEqual(reached(scenario, true), reached(scenario, false))
  })
})
