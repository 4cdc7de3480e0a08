// Meta with thousands of entries: what a patch costs, and that its layers behave like one map.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Meta, patched } from '../../../../src/server/store/jobs/meta.ts'
import { differ } from '../../../../src/server/store/jobs/meta-entries.ts'
import { Random } from '../../../tools/random.ts'

/** The number of entries that `work` writes into maps, including all copies. */
function writesOf(work: () => void): number {
  const { set } = Map.prototype
  let writes = 0
  Map.prototype.set = function (key, value) {
    writes++
    return set.call(this, key, value)
  }
  try {
    work()
  } finally {
    Map.prototype.set = set
  }
  return writes
}

test('a patch copies few entries on average, whether it adds, replaces or deletes one of thousands', () => {
  const count = 8000
  let meta: Meta | null = null
  for (const json of [`"${'x'.repeat(500)}"`, '2', null]) {
    const writes = writesOf(() => {
      for (let step = 0; step < count; step++) meta = patched(meta, [[`step:${step}`, json]])
    })
    assert.ok(writes < 50 * count, `${writes / count} writes for each patch with ${json?.length} characters`)
  }
  assert.equal(meta, null)
})

test('several layers have the entries and the order of a map, and know what differs', () => {
  const random = new Random(1)
  const expected = new Map(Array.from({ length: 2000 }, (_, at) => [`${at}`, `"${'x'.repeat(100)}"`]))
  let meta = patched(null, [...expected]) as Meta
  for (let round = 1; round <= 3000; round++) {
    const before = meta
    const [name, json] = [`${1900 + random.integer(400)}`, random.pick(['1', '2', null])]
    const isChange = (expected.get(name) ?? null) !== json
    if (json === null) expected.delete(name)
    else expected.set(name, json)
    meta = patched(meta, [[name, json]]) as Meta
    assert.equal(differ(before.entries, meta.entries, ''), isChange)
    assert.equal(meta.entries.size, expected.size)
    if (round % 97 === 0) assert.equal([...meta.entries].join(), [...expected].join())
  }
})
