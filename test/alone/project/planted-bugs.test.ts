// `npm run sim:bugs` hunts the planted bugs, which takes minutes. This file only checks that each bug can still be
// planted.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import test from 'node:test'
import { plantedBugs } from '../../sim/bugs/planted-bugs.ts'
import { parseDirected } from '../../sim/driver/directed-test.ts'

test('the anchor of every planted bug occurs exactly once in the source', () => {
  const lost = plantedBugs.filter(({ patches }) =>
    patches.some(({ file, find }) => readFileSync(file, 'utf8').split(find).length !== 2),
  )
  assert.deepEqual(
    lost.map(({ name }) => name),
    [],
  )
})

test('every test that a planted bug names exists', () => {
  for (const { name, directed } of plantedBugs) {
    if (directed === undefined) continue
    const { file, title } = parseDirected(directed)
    assert(readFileSync(file, 'utf8').includes(title), `${name}: ${file} has no test "${title} …"`)
  }
})
