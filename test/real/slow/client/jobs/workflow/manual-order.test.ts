// The order in the manual's section on parallel work, as printed, with each combination of failing calls.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { until } from '../../../../../../scripts/harness/until.ts'
import { shareNode } from '../../../../../tools/client/jobs/workflow-kit.ts'

const start = shareNode()
const page = readFileSync('docs/workflows/steps.md', 'utf8')
const code = /^## Parallel work$.*?^```js\n(.*?)^```$/ms.exec(page)?.[1] ?? assert.fail('The example is missing')

/** The number of times that each call fails. Three use up its attempts, so a refund then needs the operator. */
type Failures = Record<string, number>

/**
 * Runs one order to its end. With `losesAnswers`, the provider carries out the calls that fail. With `isLate`, it does
 * so five minutes later.
 */
async function order(
  t: TestContext,
  failures: Failures,
  { losesAnswers = false, isLate = false, isCalledOff = false },
) {
  const { queue, add, pass, wake } = start(t)
  const left = { ...failures }
  const effects = new Set<string>()
  const late: (() => unknown)[] = []
  const carryOutLate = () => {
    for (const carryOut of late.splice(0)) carryOut()
  }
  const provider = {
    charge: () => void effects.add('charged'),
    reserve: () => void effects.add('reserved'),
    ship: () => void effects.add('shipped'),
    hasShipped: () => effects.has('shipped'),
    refund: () => effects.delete('charged'),
    release: () => effects.delete('reserved'),
  }
  const callOf = (name: string, carryOut: () => unknown) => async () => {
    if (isCalledOff && name === 'charge') await queue.send('a', 'call-off')
    if (!left[name]) return carryOut()
    if (losesAnswers) carryOut()
    if (isLate) late.push(carryOut)
    throw new Error(`${left[name]--} failures were left`)
  }
  const shop = Object.fromEntries(Object.entries(provider).map(([name, carryOut]) => [name, callOf(name, carryOut)]))
  new Function('raft', 'shop', code)({ queue: () => queue }, shop)
  await add()
  let retries = 0
  const result = await until('the order to be done', async () => {
    const { state, result, waits } = (await queue.get('a')) ?? assert.fail()
    const wait = state === 'delayed' ? waits?.[0] : undefined
    const sleepMs = wait?.kind === 'sleep' ? Date.parse(String(wait.until)) - Date.parse(wait.startedAt) : 0
    if (sleepMs > 5 * 60_000) carryOutLate()
    if (state === 'delayed') await (sleepMs > 0 ? wake() : pass(1000))
    if (state === 'failed') retries += (await queue.retry('a')).count
    return state === 'done' && result
  })
  carryOutLate()
  assert.deepEqual([...effects].sort(), result === 'shipped' ? ['charged', 'reserved', 'shipped'] : [])
  const needsOperator = failures.hasShipped ?? (result !== 'shipped' && (failures.refund ?? failures.release))
  assert.equal(retries, needsOperator ? 1 : 0)
  return { result, queue }
}

const cases: readonly (readonly [Failures, ifRefused: string, ifLost: string])[] = [
  [{ charge: 2, reserve: 1, ship: 2 }, 'shipped', 'shipped'],
  [{ charge: 3, reserve: 2 }, 'called off', 'called off'],
  [{ reserve: 3 }, 'called off', 'called off'],
  [{ charge: 3, reserve: 3 }, 'called off', 'called off'],
  [{ ship: 3 }, 'called off', 'shipped'],
  [{ ship: 3, hasShipped: 3 }, 'called off', 'shipped'],
  [{ reserve: 3, refund: 3 }, 'called off', 'called off'],
  [{ ship: 3, release: 3 }, 'called off', 'shipped'],
]
for (const [failures, ifRefused, ifLost] of cases) {
  test(`an order with the refused calls ${JSON.stringify(failures)} is ${ifRefused}`, async (t) => {
    assert.equal((await order(t, failures, {})).result, ifRefused)
  })
  test(`an order with the lost answers ${JSON.stringify(failures)} is ${ifLost}`, async (t) => {
    assert.equal((await order(t, failures, { losesAnswers: true })).result, ifLost)
  })
  test(`an order with the calls ${JSON.stringify(failures)} carried out after their timeout is ${ifLost}`, async (t) => {
    assert.equal((await order(t, failures, { isLate: true })).result, ifLost)
  })
}

test('a message calls the order off with its compensation, unless it is late', async (t) => {
  for (const failures of [{}, { refund: 3 }])
    assert.equal((await order(t, failures, { isCalledOff: true })).result, 'called off')
  const { result, queue } = await order(t, {}, {})
  assert.deepEqual([result, (await queue.send('a', 'call-off')).status], ['shipped', 'late'])
})
