// What an instance must still know, survive or refuse when it starts again.

import assert from 'node:assert/strict'
import { after, before, it } from 'node:test'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'

const kept = {
  withdraw() {
    throw Object.assign(new RangeError('insufficient funds'), { code: 'too-low' })
  },
  deposit({ account }, cents, { addJob }) {
    void Promise.resolve().then(() => account.cents)
    void Promise.resolve().then(() => addJob('audits', cents))
    account.cents += cents
  },
  hold(_, __, { setTimer }) {
    setTimer('hold', '1d', this.expire)
  },
}
const rules = { state: () => ({ account: { cents: 0 } }) }
const bank = defineMachine({ ...rules, commands: { ...kept, expire() {} } })

let stage: Stage

before(async () => {
  stage = await Stage.start(1)
})
after(() => stage.close())

it('using a draft or the context after a command reports that command, and does not crash the process', async () => {
  await (await stage.deploy('n1', bank)).deposit(5, patiently)
  assert.equal(await (await stage.deploy('n1', bank)).read(({ account }) => account.cents, patiently), 5)
  assert.match(stage.errors.join(), /Cannot use state.account after the command deposit has ended/)
  assert.match(stage.errors.join(), /Cannot call addJob after the command deposit has ended/)
})

it('a repeated refusal keeps its name and code through snapshots and restarts', async () => {
  for (let start = 0; start < 3; start++) {
    const instance = await stage.deploy('n1', bank)
    const { cause } = await instance.withdraw(5, { ...patiently, key: 'request-7' }).catch((error) => error)
    assert.deepEqual([cause?.name, cause?.code], ['RangeError', 'too-low'])
    await instance.expire(undefined, patiently)
    await stage.client().snapshot()
  }
})

it('a release that lacks the command of a pending timer fails its rehearsal, and can be rolled back', async () => {
  await (await stage.deploy('n1', bank)).hold(undefined, patiently)
  await stage.client().snapshot()
  await stage.deploy('n1', defineMachine({ ...rules, version: 2, commands: kept }))
  assert.match(
    (await stage.problem('n1', 'machine-rehearsal-failed')).what,
    /lacks the command expire, which the timer/,
  )
  await (await stage.deploy('n1', bank)).expire(undefined, patiently)
})
