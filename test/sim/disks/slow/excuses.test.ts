// A disk that goes back excuses only what follows from it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { propose } from '../../instances/kit.ts'
import { checkQuietListeners } from '../../listeners/quiet.ts'
import { batches, damage } from '../../world/rot.ts'
import type { World } from '../../world/world.ts'
import { play } from '../kit.ts'

/** The start of every cluster has the exemption `regular tick`, which is not about disks. */
const excusesOf = ({ excuses }: World) => [...excuses].filter((name) => name !== 'regular tick')

test('the first promise applies beside an emptied disk that the others refuse', () =>
  play(3, (steps, [, emptied]) => {
    steps.kill(emptied)
    emptied.forget(null)
    steps.start(emptied)
    steps.write('later')
    assert.equal(steps.scene.disks.limit, null)
    assert.deepEqual(excusesOf(steps.scene.world), ['damaged disk'])
  }))

test('the first promise applies again after the vote of a copy, also to the next disk that goes back', () =>
  play(3, (steps, members) => {
    const [witness, copied, lagging] = members
    const { disks, world } = steps.scene
    copied.forget(steps.copyAndWrite(copied, lagging))
    steps.start(copied, witness)
    steps.assertSafe([copied, witness])
    assert.equal(disks.limit, null)
    steps.boot(witness, steps.copyAndWrite(witness))
    steps.start(...members)
    steps.assertSafe(members)
    assert.deepEqual(excusesOf(world), ['no boot'])
  }))

test('two copies that vote in one election may fork the history', () =>
  play(3, (steps, [one, other, lagging]) => {
    const copy = other.disk.image()
    steps.boot(one, steps.copyAndWrite(one, lagging))
    steps.boot(other, copy)
    steps.start(lagging)
    steps.write('later')
    assert.deepEqual(excusesOf(steps.scene.world), ['second disk', 'fork'])
  }))

for (const [end, keptBytes] of [
  ['torn', 16],
  ['gone without a trace', 0],
] as const) {
  test(`the simulator and the node agree that the end of a log is ${end}`, () =>
    play(3, (steps, [damaged]) => {
      steps.write('precious', 0)
      steps.kill(...steps.scene.members)
      const { disk, id } = damaged
      const batch = batches(disk, `/${id}`).at(-1) ?? assert.fail()
      damage(disk, `/${id}`, { ...batch, from: batch.from + keptBytes }, null)
      assert.equal(disk.damagedEnd, end)
      steps.start(damaged)
      steps.scene.until('the node runs', () => damaged.node !== null)
      assert.equal(damaged.storage?.found.isUnconfirmed, end === 'torn')
    }))
}

test('a witness that the other side of a fork has removed keeps running', () =>
  play(3, (steps, [witness, copied, lagging]) => {
    copied.forget(steps.copyAndWrite(copied, lagging))
    steps.start(copied, lagging)
    steps.write('later')
    steps.scene.result(steps.elect().node?.changeMembers({ kind: 'remove', name: witness.id }, 5000, false))
    steps.start(witness)
    steps.scene.run(5000)
    assert.deepEqual([witness.isRunning, steps.scene.disks.branches.hasRemoved(witness.id)], [true, false])
  }))

test('a node must still find what it has saved after a fork', () =>
  play(3, (steps, [, copied, lagging]) => {
    copied.forget(steps.copyAndWrite(copied, lagging))
    steps.start(copied, lagging)
    lagging.disk.setBack(steps.copyAndWrite(lagging))
    assert.ok(steps.scene.aftermath.hasBegun)
    steps.start(lagging)
    assert.throws(() => steps.scene.run(1000), /durable stays/)
  }))

test('a store that applies an entry of the other side of a fork is caught', () =>
  play(3, (steps, [witness, copied, lagging]) => {
    const { disks, invariants } = steps.scene
    copied.forget(steps.copyAndWrite(copied, lagging))
    const { payload } = disks.branches.entryAt(witness.id, invariants.commitIndex) ?? assert.fail()
    steps.start(copied, lagging)
    steps.write('another')
    const store = lagging.node?.store ?? assert.fail()
    const apply = store.apply.bind(store)
    store.apply = (entry) => apply({ ...entry, key: null, payload })
    assert.throws(() => steps.write('later'), /a node follows its own history/)
  }))

// Seed 55965940: a new member passed the digests of one side on to the other.
test('stores may differ after the index of a fork, but not before it', () =>
  play(3, (steps, [, copied, lagging]) => {
    const { aftermath, invariants, world } = steps.scene
    copied.forget(steps.copyAndWrite(copied, lagging))
    const lostIndex = invariants.commitIndex
    steps.start(copied, lagging)
    steps.write('later')
    const violations = [lostIndex, 1].map((index) => {
      aftermath.checkComparison({ type: 'storesCompared', outcome: 'different', index, sentence: '' })
      return world.violation?.invariant
    })
    assert.deepEqual(violations, [undefined, 'equal stores have equal digests'])
  }))

// Seed 789939186: the history forked after the last fault, so the checks of a quiet cluster still ran.
test('a dump need not be refilled on the side of a fork that has no majority', () =>
  play(
    3,
    (steps, [witness, copied, lagging]) => {
      const { scene } = steps
      for (let count = 0; count < 40; count++) propose(scene, witness)
      copied.forget(steps.copyAndWrite(copied, lagging))
      steps.start(copied, lagging)
      steps.write('later')
      steps.start(witness)
      scene.run(5000)
      const position = witness.listener?.position ?? assert.fail()
      checkQuietListeners(scene, [witness])
      assert.deepEqual([scene.world.violation, (witness.listener?.position ?? position) < position], [null, true])
    },
    { listener: 'stamped', probing: 'probes' },
  ))
