// The order in the manual's section on parallel work, as printed, with each combination of failing calls.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const page = readFileSync('docs/workflows/steps.md', 'utf8')
const code = /^## Parallel work$.*?^```js\n(.*?)^```$/ms.exec(page)?.[1] ?? assert.fail('The example is missing')

/** The number of times that each call fails. Three use up its attempts, so a refund then needs the operator. */
const cases: readonly (readonly [failures: Record<string, number>, effects: string])[] = [
  [{}, 'charge reserve ship'],
  [{ charge: 2, reserve: 1 }, 'charge reserve ship'],
  [{ charge: 3, reserve: 2 }, 'release reserve'],
  [{ reserve: 3 }, 'charge refund'],
  [{ charge: 3, reserve: 3 }, ''],
  [{ ship: 3 }, 'charge refund release reserve'],
  [{ reserve: 3, refund: 3 }, 'charge refund'],
  [{ ship: 3, release: 3 }, 'charge refund release reserve'],
]
for (const [failures, expected] of cases) {
  test(`with the failures ${JSON.stringify(failures)}, the effects are: ${expected || 'none'}`, async (t) => {
    const { queue, add, pass, overlaps } = start(t)
    const left = { ...failures }
    const effects: string[] = []
    const callOf = (name: string) => () => {
      if (left[name]) throw new Error(`${left[name]--} failures were left`)
      effects.push(name)
    }
    const shop = Object.fromEntries(
      ['charge', 'reserve', 'ship', 'refund', 'release'].map((name) => [name, callOf(name)]),
    )
    new Function('raft', 'shop', code)({ queue: () => queue }, shop)
    await add()
    let retries = 0
    const result = await until('the order to be done', async () => {
      const { state, result } = (await queue.get('a')) ?? assert.fail()
      if (state === 'delayed') await pass(1000)
      if (state === 'failed') retries += (await queue.retry('a')).count
      return state === 'done' && result
    })
    assert.equal(effects.sort().join(' '), expected)
    assert.equal(result, expected.includes('ship') ? 'shipped' : 'called off')
    assert.deepEqual([retries, overlaps], [(failures.refund ?? failures.release) ? 1 : 0, []])
  })
}
