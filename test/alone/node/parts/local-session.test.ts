// What a session promises its client while a snapshot replaces the store.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { SessionListener } from '../../../../src/server/node/contract.ts'
import { LocalSession } from '../../../../src/server/node/services/sessions/local-session.ts'
import type { Core } from '../../../../src/server/node/shared/core.ts'
import type { Routing } from '../../../../src/server/node/writes/routing.ts'
import { newest } from '../../../tools/store/driven-store.ts'

test('a session that the new store has ended gets no more time, even before it is compared with that store', () => {
  const options = { id: 'n1', run: { number: 1 }, clock: { monotonicMs: () => 0 } }
  const core = { store: newest('s').store, beginning: { index: 0 }, options }
  const session = new LocalSession(core as unknown as Core, {} as Routing, 's')
  const events: string[] = []
  session.attach({ event: ({ type }) => void events.push(type) } as SessionListener, false)
  session.confirm(0)
  core.store = newest().store
  session.confirm(0)
  assert.deepEqual(events, ['synced', 'alive', 'ended'])
})
