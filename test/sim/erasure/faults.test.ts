// Erasures among the clients and the faults of ordinary seeds, with all their invariants. ERASURE_SEEDS sets how many.

import { test } from 'node:test'
import { since } from '../../../src/common/cluster-version.ts'
import { nodeName } from '../../../src/server/raft/configuration.ts'
import { Clients } from '../clients.ts'
import { followAdvice } from '../listeners/advice.ts'
import { Nemesis } from '../nemesis.ts'
import { drawProfile } from '../profile.ts'
import { Scene } from '../scene.ts'
import { Customers } from './customers.ts'

const seeds = Number(process.env.ERASURE_SEEDS ?? 20)
/** A disk that goes back brings erased data back, and a damaged one keeps its node from starting. */
const without = ['amnesia', 'bit-rot']
const longHistories = ['sessions', 'fleets']

function run(scene: Scene): void {
  const { world, profile, members, invariants } = scene
  const nemesis = new Nemesis(scene)
  const clients = new Clients(world, profile, members, invariants)
  const customers = new Customers(scene)
  nemesis.start()
  clients.start()
  let begun = 0
  for (; world.nowMs < profile.safetyMs; begun++) {
    void customers.add().then((mark) => customers.forget(mark))
    scene.run(profile.safetyMs / 4)
    customers.check()
  }
  nemesis.healAll()
  clients.stop()
  // An upgrade may stay incomplete. No erasure can begin then.
  if (profile.faults.has('mixed-versions') && invariants.model.version < since.erasures) return
  scene.await('an erasure ends without faults', 50_000, () => {
    for (const member of members) followAdvice(member, members)
    // The operator may have added a machine, missed the answer, and never started it.
    const gone = invariants.configuration.members.find(({ id }) => scene.memberOf(id) === undefined)
    if (gone && scene.operator.isIdle)
      scene.leader?.node?.changeMembers({ kind: 'remove', name: nodeName(gone.id) }, 1000, false).catch(() => {})
    return customers.erased.length === begun ? null : JSON.stringify(customers.holders)
  })
  scene.run(0)
}

for (let seed = 1; seed <= seeds; seed++) {
  test(`no member holds a deleted value after an erasure under the faults of seed ${seed}`, () => {
    const drawn = drawProfile(seed, [...without, ...longHistories])
    return Scene.play({ ...drawn, app: drawn.app && { ...drawn.app, offersSnapshots: true } }, run)
  })
}
