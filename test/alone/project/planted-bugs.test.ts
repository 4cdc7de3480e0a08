// `npm run sim:bugs` hunts the planted bugs, which takes minutes. `npm run check` checks their anchors.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import test from 'node:test'
import { allBugs } from '../../sim/bugs/lists.ts'
import { plantedBugs } from '../../sim/bugs/planted-bugs.ts'
import { parseDirected } from '../../sim/driver/directed-test.ts'

test('no two planted bugs have the same name', () => {
  const names = allBugs.map(({ name }) => name)
  assert.deepEqual(
    names.filter((name, at) => names.indexOf(name) !== at),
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
