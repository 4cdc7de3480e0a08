// What other nodes answer decides whether `restore` and `recover` may begin a new cluster, and where its log begins.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClusterState } from '../../../src/server/node/ports.ts'
import { type Asked, considerOthers } from '../../../src/server/recovery/others.ts'

const own = { index: 100, term: 5 }
const noEntry = { index: 0, term: 0 }

function member(state: Partial<ClusterState> | null, after = noEntry): Asked {
  const founding = { digest: 'd', configuration: { members: [] }, founders: {}, after }
  const cluster = state && { voters: 3, configurationIndex: 1, hasQuorum: false, last: own, ...state }
  return { type: 'member', id: 'n2~00112233', founding, cluster, joined: null, refusal: null }
}

const waiting: Asked = {
  type: 'waiting',
  name: 'n2',
  incarnation: 'i',
  membersDigest: null,
  unixMs: 0,
  freeBytes: 0,
}

const cases: readonly [name: string, answer: Asked, objection: RegExp | null][] = [
  ['is silent', { type: 'silent', why: 'ECONNREFUSED' }, null],
  ['has an empty directory', waiting, null],
  ['has the same data and no majority', member({}), null],
  ['has older data and no majority', member({ last: { index: 200, term: 4 } }), null],
  ['has a majority', member({ hasQuorum: true }), /^n2 at a:1 belongs to a cluster that has a majority\. To join it,/],
  ['has a later entry', member({ last: { index: 101, term: 5 } }), /newer data, through entry 101 of term 5/],
  ['has an entry of a later term', member({ last: { index: 1, term: 6 } }), /newer data, through entry 1 of term 6/],
  ['is a member of version 0.4', member(null), /does not say whether it has a majority/],
  [
    'does not answer the question',
    { type: 'unclear', why: 'it refuses this node' },
    /runs at a:1, .*refuses this node/,
  ],
]

for (const [name, answer, objection] of cases) {
  test(`a new cluster ${objection === null ? 'may' : 'does not'} begin when another node ${name}`, () => {
    const { objections } = considerOthers(own, new Map([['a:1', answer]]))
    assert.equal(objections.length, objection === null ? 0 : 1)
    if (objection !== null) assert.match(objections[0] ?? '', objection)
  })
}

test('a new cluster begins after everything that the others know', () => {
  const asked = new Map([
    ['a:1', member({ last: { index: 300, term: 4 } })],
    ['b:1', member({}, { index: 50, term: 9 })],
  ])
  assert.deepEqual(considerOthers(own, asked).last, { index: 300, term: 9 })
})
