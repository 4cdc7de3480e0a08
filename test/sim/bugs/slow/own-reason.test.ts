// A planted bug counts as caught only for its own reason.

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { whyMissed } from '../../driver/directed-test.ts'
import { describeMisfit, findMisfits, findMisfitsQuickly } from '../../driver/misfits.ts'
import type { PlantedBug } from '../bug.ts'
import { plantedBug } from '../planted-bugs.ts'

function changing(find: string, replace: string): PlantedBug {
  return { name: replace, patches: [{ file: 'test/sim/bugs/example/account.ts', find, replace }] }
}

function run(bug: PlantedBug, title: string): Promise<string | null> {
  return whyMissed(bug, `test/sim/bugs/example/directed.ts: ${title}`)
}

const overdraws = changing('left < 0', 'false')
const ignoresOwner = changing("if (owner === undefined) return 'nameless'", '')

describe('a bug cannot be planted', () => {
  test('with a lost anchor or an unknown name', async () => {
    const reasons = new Map([
      [changing('rest < 0', 'false'), /account\.ts: its anchor occurs 0 times, not once: rest < 0/],
      [changing('left', 'amount'), /its anchor occurs 3 times/],
      [changing('< 0', '< rest'), /the name "rest" is unknown/],
      [changing('< 0', '< owner.name.length'), /the name "owner" is unknown/],
      [changing('const left = account.balance - amount', ''), /the name "left" is unknown/],
    ])
    const sound = [overdraws, changing('< 0', '< Math.min(...[-9].map((limit) => limit))')]
    const misfits = await findMisfitsQuickly([...reasons.keys(), ...sound])
    for (const [bug, reason] of reasons) assert.match(misfits.get(bug) ?? '', reason)
    assert.equal(misfits.size, reasons.size)
  })

  test('with wrong syntax or an unknown property, but it may leave code unused or unreachable', async () => {
    const reasons = new Map([
      [changing('left < 0', 'left <'), /account\.ts does not compile: Unexpected/],
      [changing('left < 0', 'left < account.limit'), /Property 'limit' does not exist/],
      [changing('left < 0', 'account.balance() < 0'), /not callable/],
    ])
    const loose = [overdraws, ignoresOwner, changing('if (left < 0) return', 'return'), changing(' - amount', '')]
    const misfits = await findMisfits([...loose, ...reasons.keys()])
    for (const [bug, reason] of reasons) assert.match(misfits.get(bug) ?? '', reason)
    assert.equal(misfits.size, reasons.size)
  })

  test('if its replacement throws a ReferenceError or a TypeError', async () => {
    await assert.rejects(run(changing('< 0', '< rest'), 'never overdraws'), /itself throws.*rest is not defined/s)
    const readsNothing = changing('< 0', '< account.owner.name.length')
    for (const title of ['never overdraws', 'a withdrawal'])
      await assert.rejects(run(readsNothing, title), /itself throws.*TypeError/s)
  })

  test('and the message says where to edit it', () => {
    const message = describeMisfit(plantedBug('a second vote in one term'), 'The reason')
    assert.match(message, /"a second vote in one term".*The reason.*Edit the bug at test\/sim\/bugs\/raft\.ts:\d+/s)
  })
})

describe('a directed test', () => {
  test('catches a bug that makes it fail', async () => {
    assert.equal(await run(overdraws, 'never overdraws'), null)
    assert.equal(await run(overdraws, 'needs no owner'), 'passes')
  })

  test('catches nothing by a TypeError that follows from the bug, unless the bug names that failure', async () => {
    assert.match(`${await run(ignoresOwner, 'needs no owner')}`, /fails for another reason.*TypeError/s)
    assert.equal(await run({ ...ignoresOwner, failsWith: /reading 'name'/ }, 'needs no owner'), null)
  })

  test('catches nothing if it also fails without the bug', async () => {
    assert.equal(await run(overdraws, 'a broken test'), 'fails without the bug')
  })

  test('catches nothing if it is skipped or missing', async () => {
    for (const title of ['a skipped test', 'an absent test']) assert.equal(await run(overdraws, title), 'does not run')
  })
})
