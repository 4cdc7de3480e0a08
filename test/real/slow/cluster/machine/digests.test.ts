// The digest of a machine over HTTP, while commands arrive.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { until } from '../../../../../scripts/harness/until.ts'
import { defineMachine } from '../../../../../src/js/machine/machine.ts'
import { Exports } from '../../../../../src/js/machine/snapshots/exports.ts'
import { patiently, Stage } from '../../../../tools/cluster/machine/stage.ts'

const counter = defineMachine({
  atomic: true,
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
  let failure: Error | null = null
  t.mock.method(Exports.prototype, 'beginDigest', async function (this: Exports, timing) {
    assert.equal(timing.place, 0)
    const compute = await beginDigest.call(this, timing)
    return async () => {
      await instance.add(undefined, patiently)
      if (failure !== null) throw failure
      return await compute()
    }
  })
  assert.equal((await compare())?.digest, before)
  failure = new Error('out of order')
  assert.match((await compare())?.problem ?? '', /digest got no answer/)
  await stage.reported(/out of order/)
  assert.equal(await instance.add(undefined, patiently), 4)
})
