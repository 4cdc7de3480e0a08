import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'
import { failureOf } from '../../../../tools/cluster/refusals.ts'

interface State {
  readonly events: string[]
}

const state = (): State => ({ events: [] })
const upgrade = ({ events }: State, { version }: { version: number }) => void events.push(`upgrade ${version}`)
const add = ({ events }: State, text: string, { version }: { version: number }) => events.push(`${text} in ${version}`)
const count = ({ events }: State) => events.length

const fifth = defineMachine({ version: 5, state, commands: { add }, upgrades: { 5: upgrade } })
const forgetful = defineMachine({ version: 5, state, commands: { add, count }, upgrades: { 5: upgrade } })
const sixth = defineMachine({
  version: 6,
  state: (): State => ({ events: ['only for a new cluster'] }),
  commands: { add, count },
  upgrades: { 5: upgrade, 6: upgrade },
})

/** A broken release passes its rehearsal, as if the data had changed afterwards. */
function seventh(isBroken: boolean) {
  let runs = 0
  return defineMachine({
    version: 7,
    state,
    commands: { add, count },
    upgrades: {
      6: upgrade,
      7(state, context) {
        upgrade(state, context)
        if (isBroken && ++runs > 1) throw new Error('a field is missing')
      },
    },
  })
}

let stage: Stage

before(async () => {
  stage = await Stage.start(3)
})
after(() => stage.close())

const all = ({ events }: State, { version }: { version: number }) => ({ version, events })

describe('a machine with versions', () => {
  it('begins at version 5 without an upgrade, although one instance is missing', async () => {
    const [first, second] = [await stage.deploy('n1', fifth), await stage.deploy('n2', fifth)]
    await Promise.all([first.add('a', patiently), second.add('a', patiently)])
    const third = await stage.deploy('n3', fifth)
    assert.deepEqual(await third.read(all, patiently), { version: 5, events: ['a in 5', 'a in 5'] })
  })

  it('answers a new command with unknown-command on every instance when the version was not raised', async () => {
    const instance = await stage.deploy('n1', forgetful)
    const { code, message, committed } = await failureOf(instance.count(undefined, patiently))
    assert.equal(code, 'unknown-command')
    assert.match(message, /raise `version`/)
    const results = await until('the results of all instances', async () => {
      const { results } = await stage.client().commandResults(committed?.index ?? 0)
      return results.length === 3 && results.every(({ result }) => result !== null) && results
    })
    assert.match(String(results[0]?.result), /^{"error":"unknown-command","hash":-?\d+}$/)
    assert.equal(new Set(results.map(({ result }) => result)).size, 1)
  })

  it('keeps the old rules during a rolling deployment, in which a new command waits for its version', async () => {
    await stage.deploy('n2', sixth)
    const instance = await stage.deploy('n1', sixth)
    await instance.add('b', patiently)
    const held = JSON.stringify([{ id: 'n3', reason: 'older' }])
    await stage.shows('n1', 'that n3 holds it back', ({ machine }) => JSON.stringify(machine?.heldBackBy) === held)
    const waiting = instance.count(undefined, patiently)
    const { code, outcome, message } = await until('upgrade-pending', async () => {
      const error = await failureOf(instance.count(undefined, { timeoutMs: 1000 }))
      // A busy machine may give no answer in that time.
      return error.code !== 'no-answer' && error.code !== 'no-leader' && error
    })
    assert.deepEqual([code, outcome], ['upgrade-pending', 'not_applied'])
    assert.match(message, /waits for n3/)

    const last = await stage.deploy('n3', sixth)
    assert.equal(await waiting, 4)
    await last.add('c', patiently)
    const events = ['a in 5', 'a in 5', 'b in 5', 'upgrade 6', 'c in 6']
    assert.deepEqual(await instance.read(all, patiently), { version: 6, events })
    await stage.agrees()
  })

  it('upgrades without any call, and stops delivery with the reason when the upgrade throws', async () => {
    for (const id of stage.ids) await stage.deploy(id, seventh(true))
    const reason = /The upgrade to version 7 has failed: a field is missing\. Fix it, and deploy it/
    for (const id of stage.ids)
      await stage.shows(id, 'the reason', ({ problems }) => problems.some(({ what }) => reason.test(what)))
    await stage.reported(reason)
    await stage.client().propose({ call: 'add', args: 'd' }, { ...patiently, wait: 'committed' })
  })

  it('continues with a fixed release of the same version', async () => {
    for (const id of stage.ids) {
      const instance = await stage.deploy(id, seventh(false))
      const { version, events } = await instance.read(all, patiently)
      assert.deepEqual([version, events.slice(3)], [7, ['upgrade 6', 'c in 6', 'upgrade 7', 'd in 7']])
    }
    await stage.agrees()
    assert.deepEqual((await stage.client().status(patiently)).machine?.findings, [])
  })
})
