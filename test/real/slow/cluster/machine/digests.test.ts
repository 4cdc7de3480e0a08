// The digest of a machine over HTTP, while commands arrive.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { Exports } from '../../../../../src/js/machine/snapshots/exports.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'

const counter = defineMachine({
  state: () => ({ count: 0 }),
  commands: { add: (state) => ++state.count },
})

it('commands continue during a digest, which still describes its own position', async (t) => {
  const stage = await Stage.start()
  t.after(() => stage.close())
  const instance = await stage.deploy('n1', counter)
  const compare = async () => (await stage.client().compareInstances({ timeoutMs: 60_000 })).instances[0]
  await instance.add(undefined, patiently)
  const before = await until('a digest', async () => (await compare())?.digest)
  const { beginDigest } = Exports.prototype
  let failures = 0
  t.mock.method(Exports.prototype, 'beginDigest', async function (this: Exports, timing) {
    assert.equal(timing.place, 0)
    const compute = await beginDigest.call(this, timing)
    return async () => {
      await instance.add(undefined, patiently)
      if (failures-- > 0) throw new Error('out of order')
      return await compute()
    }
  })
  assert.equal((await compare())?.digest, before)
  failures = 1
  assert.equal((await compare())?.problem, null, 'the comparison is repeated after a digest has failed')
  await stage.reported(/out of order/)
  assert.equal(await instance.add(undefined, patiently), 5)
})
