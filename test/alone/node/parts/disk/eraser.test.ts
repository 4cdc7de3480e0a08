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
  assert.equal(before?.remedy, 'Erase again')
  assert.deepEqual(await delayAfter(commandOf({ op: 'version', version: since.erasedFilters })), before)
  assert.equal(await delayAfter(erase, search), null)
})

// Seed 960813364: the application returned to an older state, and the node saved that state after it had reported.
test('a node holds data again when its application goes back, and then names the file with that state', async () => {
  const store = newStore()
  const delivery = { appliedIndex: 100, blocked: null, rejected: null }
  const copies: string[] = []
  const options = { delivery, storage: { erase: async () => [...copies] } }
  const core = { store, options, firstIndex: 100, beginning: { index: 0 }, gate: { erasureDelay: null } }
  const neighbours = { snapshotTaker: { requireThrough() {} }, installation: { dropBefore() {} } }
  const eraser = new Eraser(core as never, neighbours as never)
  async function reasonAt(appliedIndex: number) {
    delivery.appliedIndex = appliedIndex
    eraser.tick(0)
    await new Promise(setImmediate)
    return eraser.report?.delay?.reason
  }
  change(store, commandOf({ op: 'version', version: since.erasedFilters }), commandOf({ op: 'erase' }))
  assert.equal(await reasonAt(100), undefined)
  assert.equal(await reasonAt(1), 'Its application still has a state from before the erasure')
  copies.push('/data/replaced-state-90')
  assert.equal(await reasonAt(100), 'It keeps earlier data in /data/replaced-state-90')
})
