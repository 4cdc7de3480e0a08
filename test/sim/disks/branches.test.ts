// The checker of forks itself.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Entry } from '../../../src/server/raft/entry.ts'
import type { Recovered } from '../../../src/server/raft/work.ts'
import { World } from '../world/world.ts'
import { Branches } from './branches.ts'

const empty = { base: { term: 0, index: 0 }, termRuns: [], lastIndex: 0, snapshot: null } as unknown as Recovered

// Seed 421448945, a false alarm of the checker.
test('two leaders of one term may make the same entry, but a follower may not take an entry of the other', () => {
  const world = new World(1, null)
  const branches = new Branches(world, () => {})
  const startAndSave = (id: string, ...records: string[]) => {
    const entries = records.map((text, at) => {
      return { term: 1, index: at + 1, kind: at === 0 ? 'noop' : 'store', origin: 0, record: Buffer.from(text) }
    })
    branches.started(id, empty, 0)
    branches.saves(id, { id: 1, hardState: null, snapshot: null, entries: entries as unknown as Entry[] })
    return world.violation?.invariant
  }
  startAndSave('n1', 'first no-op', 'same', 'only in the first')
  assert.equal(startAndSave('n1', 'second no-op', 'same'), undefined)
  assert.equal(startAndSave('n2', 'first no-op', 'same', 'only in the first'), undefined)
  assert.equal(startAndSave('n3', 'second no-op', 'same', 'only in the first'), 'histories never mix')
})
