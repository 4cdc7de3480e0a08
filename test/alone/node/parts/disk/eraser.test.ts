// What a node reports about an erasure that has removed its files.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { since } from '../../../../../src/common/cluster-version.ts'
import { Eraser } from '../../../../../src/server/node/disk/eraser.ts'
import { signed } from '../../../../../src/server/store/audit/signature.ts'
import { change, commandOf, newStore } from '../../../../tools/store/store-kit.ts'

test('an erasure is not complete while the audit record keeps an earlier filter', async () => {
  const store = newStore()
  const options = { delivery: null, storage: { erase: async () => [] } }
  const core = { store, options, firstIndex: 100, beginning: { index: 0 }, gate: { erasureDelay: null } }
  const neighbours = { snapshotTaker: { requireThrough() {} }, installation: { dropBefore() {} } }
  const eraser = new Eraser(core as never, neighbours as never)
  const action = { id: 'a', action: 'cancel-jobs', subject: 'q', detail: 'search=ada', by: 'ana', node: 'n1' }
  const search = signed(commandOf({ op: 'note', isAction: true }), { ...action, state: 'done' })
  async function delayAfter(...payloads: readonly Uint8Array[]) {
    change(store, ...payloads)
    eraser.tick(0)
    await new Promise(setImmediate)
    return eraser.report?.delay
  }
  const erase = commandOf({ op: 'erase' })
  const before = await delayAfter(commandOf({ op: 'version', version: since.erasures }), search, erase)
  assert.equal(before?.remedy, 'Upgrade every member, and erase again')
  assert.deepEqual(await delayAfter(commandOf({ op: 'version', version: since.erasedFilters })), before)
  assert.equal(await delayAfter(erase, search), null)
})
