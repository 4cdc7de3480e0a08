// What outlasts its job counts from cluster version 10 on, without a new count at the upgrade.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../src/common/cluster-version.ts'
import { DrivenStore } from '../../../tools/store/driven-store.ts'
import { storeFrom, textOf } from '../../../tools/store/store-kit.ts'

interface Remains {
  readonly bytes: number
  leave(kit: DrivenStore): void
}

function erase(kit: DrivenStore, id: string): void {
  kit.transact([{ op: 'delete-job', queue: 'q', id }])
}

const cases: Readonly<Record<string, Remains>> = {
  'the starts of a group': {
    bytes: 352 + 'group'.length + 2 * 16,
    leave(kit) {
      kit.configure({ groupRate: { jobs: 5, perMs: 10_000 } })
      for (const id of ['a', 'b']) kit.finish(kit.add(id, { group: 'group' }), 'done', { deletes: true })
    },
  },
  'a stopping attempt': {
    bytes: 256 + 'id'.length + 'group'.length,
    leave: (kit) => erase(kit, kit.add('id', { group: 'group' })),
  },
  'the link of a deleted child': {
    bytes: 192 + 'step'.length,
    leave(kit) {
      const parent = { queue: 'q', id: kit.add('parent'), token: kit.index, step: 'step' }
      const [child = ''] = [0, 1].map((position) => kit.add(undefined, { parent: { ...parent, position } }))
      erase(kit, child)
    },
  },
}

for (const [what, { bytes, leave }] of Object.entries(cases)) {
  test(`the store counts ${what} after the upgrade, also from a snapshot, and frees the room again`, async () => {
    const kit = new DrivenStore('s')
    kit.run({ op: 'version', version: since.countedRemains - 1 })
    kit.work('s', 1)
    leave(kit)
    const before = kit.store.sizeBytes
    kit.run({ op: 'version', version: since.countedRemains })
    const loaded = await storeFrom(await textOf(kit.store), kit.index)
    assert.deepEqual([kit.store.sizeBytes, loaded.sizeBytes], [before + bytes, before + bytes])
    if (before > 0) kit.run({ op: 'delete-queue', queue: 'q' })
    kit.pass(10_000)
    assert.equal(kit.store.sizeBytes, 0)
  })
}
