// The floor follows the releases, and takes the gates below it along.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkVersionGates } from '../../../scripts/check-imports/version-gates.ts'
import { releases } from '../../../scripts/release/list.ts'
import { floorVersion, since } from '../../../src/common/cluster-version.ts'

const gate = '\nconst hasLulls = store.version >= since.lulls'

function refusedLines(file: string, source: string, floor?: number): readonly number[] {
  return checkVersionGates(file, source, floor).map(({ line }) => line)
}

test('the floor is the newest cluster version of the previous release', () => {
  const newest = releases.at(-1)?.clusterVersion
  assert.equal(floorVersion, newest, `Set floorVersion to ${newest}, and delete the gates that "npm run check" names.`)
})

test('a gate up to the floor is refused, and a later one is not', () => {
  for (const file of ['src/server/node/a.ts', 'src/server/storage/a.ts', 'src/common/a.ts', 'src/cli/a.ts']) {
    assert.deepEqual(refusedLines(file, gate), [2])
    assert.deepEqual(refusedLines(file, gate, since.lulls), [2])
    assert.deepEqual(refusedLines(file, gate, since.lulls - 1), [])
  }
})

test('the code that reads stored data may have any gate, and so may a test', () => {
  for (const file of [
    'src/server/store/jobs/a.ts',
    'src/server/recovery/a.ts',
    'src/common/job-options.ts',
    'test/a.ts',
  ])
    assert.deepEqual(refusedLines(file, gate), [])
})

test('a comment, a text and another value named since are not gates', () => {
  for (const source of ['// since.lulls', "say('since.lulls')", 'since.getTime()', 'counts.since.jobs'])
    assert.deepEqual(refusedLines('src/cli/a.ts', source), [], source)
})
