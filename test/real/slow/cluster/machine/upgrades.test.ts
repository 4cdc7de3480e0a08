// A release that cannot take over the state halts a deployment, and the status says when old rules may be deleted.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'

interface State {
  balance: number
}

const rules = {
  atomic: false,
  state: (): State => ({ balance: 0 }),
  commands: { add: (state: State, amount: number) => (state.balance += amount) },
}

function toCents(state: State): void {
  if (state.balance < 0) throw new RangeError('ada has debts')
  state.balance *= 100
}

const inEuros = defineMachine(rules)
const inCents = defineMachine({ ...rules, version: 2, upgrades: { 2: toCents } })
const withoutUpgrade = defineMachine({ ...rules, version: 2 })
const balance = (state: State) => state.balance

let stage: Stage

before(async () => {
  stage = await Stage.start(4, { MAX_LOG_ENTRIES: '0' }, 3)
})
after(() => stage.close())

/** The step of the runbook after the restart of an application. */
async function goesOn(id: string, wait: string): Promise<boolean> {
  return (await command(stage.processes.get(id), 'status', '--wait', wait)).exitCode === 0
}

function oldRulesAreNeededBy(...ids: readonly string[]) {
  return stage.shows('n1', `old rules for [${ids}]`, ({ machine }) => machine?.oldRules?.neededBy.join() === ids.join())
}

describe('a deployment', () => {
  it('halts at a release that sets atomic and forgets its version', async () => {
    for (const { id } of stage.nodes) await (await stage.deploy(id, inEuros)).add(-1, patiently)
    await stage.deploy('n1', defineMachine({ ...rules, atomic: true }))
    assert.equal(await goesOn('n1', '1s'), false)
    assert.match((await stage.problem('n1', 'machine-rehearsal-failed')).what, /Set `version: 2`/)
  })

  it('halts at an upgrade that throws, and every node shows the error to callers that may read', async () => {
    await stage.deploy('n1', inCents)
    assert.equal(await goesOn('n1', '1s'), false)
    await stage.allShow('the error', ({ problems }) => problems.some(({ what }) => what.includes('ada has debts')))
    assert.match((await stage.problem('n2', 'application-upgrade-pending')).next ?? '', /^Halt the deployment/)
    assert.doesNotMatch((await stage.client().ready()).detail, /ada has/)
    assert.doesNotMatch(await stage.withoutToken('/v1/status', 'n2'), /ada has/)
  })

  it('keeps the old version although every instance has that release, until a command corrects the data', async () => {
    await stage.deploy('n2', inCents)
    const bank = await stage.deploy('n3', inCents)
    await stage.allShow(
      'three failed rehearsals',
      ({ machine }) => machine?.heldBackBy.filter(({ reason }) => reason === 'rehearsal-failed').length === 3,
    )
    assert.equal(await bank.add(8, patiently), 5)
    for await (const cents of bank.watch(balance)) if (cents === 500) break
    assert.equal(await goesOn('n1', '60s'), true)
  })

  it('ends with a snapshot on every member, after which the upgrade may be deleted', async () => {
    await oldRulesAreNeededBy()
    await stage.stop('n3')
    await oldRulesAreNeededBy('n3')
    for (const { id } of stage.nodes)
      assert.equal(await (await stage.deploy(id, withoutUpgrade)).read(balance, patiently), 500)
    await stage.shows('n1', 'the permission', ({ machine }) => machine?.oldRules?.mayBeDeleted)
    const { out } = await command(stage.processes.get('n1'), 'status')
    assert.match(out, /Old rules +may be deleted/)
  })

  it('lets a new member begin without the deleted upgrade', async () => {
    await stage.start('n4')
    assert.equal(await (await stage.deploy('n4', withoutUpgrade)).read(balance, patiently), 500)
  })
})

describe('a release that lacks an upgrade of the log', () => {
  it('halts the deployment, and the status has not allowed it', async () => {
    await stage.close()
    stage = await Stage.start()
    await (await stage.deploy('n1', inEuros)).add(1, patiently)
    // No snapshot can hold a function, so the log stays the only copy of this upgrade.
    const upgrades = { 2: (state: State) => void Object.assign(state, { balance }) }
    await stage.deploy('n1', defineMachine({ ...rules, version: 2, upgrades }))
    await oldRulesAreNeededBy('n1')
    await stage.deploy('n1', withoutUpgrade)
    assert.equal(await goesOn('n1', '1s'), false)
    await stage.shows('n1', 'the cause', ({ diagnosis }) => /lacks upgrade 2/.test(diagnosis))
  })

  it('is not allowed after a snapshot either, while a new member would replay the whole log', async () => {
    await (await stage.deploy('n1', inCents)).read(balance, patiently)
    await stage.client().snapshot(patiently)
    assert.equal((await oldRulesAreNeededBy()).machine?.oldRules?.mayBeDeleted, false)
  })
})
