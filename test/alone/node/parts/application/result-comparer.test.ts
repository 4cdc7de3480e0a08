// When a node asks for the hashes of results, and when it answers. sim/instances tests the comparison itself.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OwnResults } from '../../../../../src/server/node/application/own-results.ts'
import { ResultComparer } from '../../../../../src/server/node/application/result-comparer.ts'
import type { Core } from '../../../../../src/server/node/shared/core.ts'
import { instanceOf, noApplication } from '../../../../../src/server/store/application.ts'

/** The node n3. Its store has applied entry 9, and its earlier run knew `knownCommitIndex` to be committed. */
function start(knownCommitIndex: number, applied: Record<string, number> = {}) {
  const sentTo: string[] = []
  const voters = ['n1', 'n2', 'n3']
  const transport = { send: ({ to }: { to: string }) => sentTo.push(to) }
  const store = { appliedIndex: 9, application: noApplication }
  const core = {
    voters,
    knownIds: voters,
    firstIndex: 1,
    gate: { isCompared: true, instance: instanceOf(noApplication, 'n3') },
    raft: { currentTerm: 1, knownCommitIndex },
    store,
    options: { id: 'n3', transport, raft: { heartbeatIntervalMs: 300 }, observer: { event: assert.fail } },
    peer: () => ({ connected: true }),
    appliedIndex: () => 9,
  } as unknown as Core
  const of = (id: string) => ({ instance: { comparison: 'on' }, application: { appliedIndex: applied[id] } })
  const own = new OwnResults(core)
  return { sentTo, store, own, comparer: new ResultComparer(core, own, { of } as never, {} as never) }
}

test('after a skip, a voter is asked only when it has seen the skip too', () => {
  const applied = { n1: 8, n2: 9 }
  const { sentTo, own, comparer } = start(9, applied)

  // Entry 9 skips command 5, and the application then answers command 6.
  own.skipped(5)
  own.hashes.set(6, 1234)
  comparer.tick(0)
  assert.deepEqual(sentTo.splice(0), ['n2'])
  applied.n1 = 9
  comparer.tick(300)
  assert.deepEqual(sentTo, ['n1', 'n2'])
})

test('a restarted node offers no hashes while the rest of its log may say that its instance is a copy', () => {
  const { sentTo, store, own, comparer } = start(11)
  const request = { type: 'HashesRequest', from: 'n1', to: 'n3', term: 1, after: 0, through: 6 } as const
  own.hashes.set(6, 1234)
  comparer.requested(request)
  assert.deepEqual(sentTo, [])
  store.appliedIndex = 11
  comparer.requested(request)
  assert.deepEqual(sentTo, ['n1'])
})
