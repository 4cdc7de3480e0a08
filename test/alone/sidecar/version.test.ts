import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isOlder, neededNode } from '../../../src/common/package.ts'

test('releases are compared by their numbers, not by their digits', () => {
  for (const release of ['8.17.0', '18.20.4', '20.9.0', '20.18.0']) assert.ok(isOlder(release, '20.18.1'), release)
  for (const release of ['20.18.1', '20.18.10', '20.100.0', '22.0.0', '25.0.0-nightly20250501', '100.0.0'])
    assert.ok(!isOlder(release, '20.18.1'), release)
})

test('Node.js 26 and later work, and earlier ones are too old', () => {
  const works = (release: string) => !isOlder(release, neededNode)
  assert.deepEqual(['20.20.2', '25.9.0', '26.0.0', '100.0.0'].map(works), [false, false, true, true])
})
