// Which digests a node compares with a replay. The simulator tests the replay itself: sim/instances.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OwnDigest } from '../../../../../src/server/node/application/own-digest.ts'
import type { PastDigest } from '../../../../../src/server/node/ports.ts'
import { instanceOf, noApplication } from '../../../../../src/server/store/application.ts'
import { some } from '../../some.ts'

for (const [state, differsAt] of [
  ['running', null],
  ['failed', 9],
] as const)
  test(`with a ${state} repair, another digest on a replay is ${differsAt ? 'a' : 'no'} difference`, () => {
    const past = {
      digest: null as PastDigest | null,
      async saveDigest(digest: PastDigest) {
        past.digest = digest
      },
    }
    const repair = { index: 5, clusterTimeMs: 0, from: 'n2', state, detail: null }
    const instance = { ...instanceOf(noApplication, 'n1'), repair }
    const own = new OwnDigest(some({ gate: { instance }, options: { past, observer: { event: () => {} } } }))
    for (const digest of [1, 2]) own.digested({ index: 9, position: 8, version: 0, digest })
    assert.equal(own.differsAt, differsAt)
  })
