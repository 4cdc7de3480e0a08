// The verdict on the instances in every short history. VERDICT_STEPS=5 searches one step further, in 30 times the time.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { orInSoak } from '../../../../tools/variants.ts'
import { Cluster } from '../cluster.ts'
import { search, stepsAfter } from '../histories.ts'

const length = Number(process.env.VERDICT_STEPS ?? 4)

for (const hasLearner of orInSoak([true], [false, true])) {
  const members = hasLearner ? 'three voters and a learner' : 'three voters'

  test(`no advised repair overwrites a healthy state among ${members} with digests`, (context) => {
    const { count, overwritten, blamed, cleared } = search({ hasLearner, hasDigests: true }, length)
    context.diagnostic(
      `${count} histories, ${blamed.length} blame a healthy instance, ${cleared.length} clear a wrong one`,
    )
    assert.ok(count > 5000)
    assert.deepEqual(overwritten, [])
    // src/server/node/README.md lists both exceptions among the limits.
    assert.deepEqual(
      blamed.filter((history) => !/^wrong n\d(, (copy|add-from) [^,]+){4}/.test(history)),
      [],
    )
    assert.deepEqual(
      cleared.filter((history) => !/command-without.*remove n\d$/.test(history)),
      [],
    )
  })

  for (const hasDigests of [true, false])
    test(`one wrong voter needs no decision among ${members} ${hasDigests ? 'with' : 'without'} digests`, () => {
      const setup = { hasLearner, hasDigests }
      const extend = (history: readonly string[]) =>
        stepsAfter(history, new Cluster(setup, history))
          .filter((step) => !step.startsWith('wrong'))
          .map((step) => [...history, step])
      for (const harmless of [[], ...extend([]), ...extend([]).flatMap(extend)]) {
        const { voters, running, knownIds } = new Cluster(setup, harmless)
        if (voters.length !== 3 || running.length < knownIds.length) continue
        for (const id of voters)
          for (const exposure of hasDigests ? ['command', 'compare'] : ['command']) {
            const history = [...harmless, `wrong ${id}`, exposure]
            const cluster = new Cluster(setup, history)
            assert.ok(cluster.find(id)?.instance.finding?.isOutvoted, history.join(', '))
            cluster.take(`repair ${id}`)
            assert.ok(
              cluster.members.every(({ isWrong, instance }) => !isWrong && instance.finding === null),
              history.join(', '),
            )
          }
      }
    })
}
