import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isOlder, neededNode } from '../../../src/common/package.ts'

test('releases are compared by their numbers, not by their digits', () => {
  for (const release of ['8.17.0', '18.20.4', '20.9.0', '20.18.0']) assert.ok(isOlder(release, '20.18.1'), release)
  for (const release of ['20.18.1', '20.18.10', '20.100.0', '22.0.0', '25.0.0-nightly20250501', '100.0.0'])
    assert.ok(!isOlder(release, '20.18.1'), release)
})

test('Node.js 21 to 22.5 are too old, although Node.js 20.18.1 is not', () => {
  const works = (release: string) => !isOlder(release, neededNode(release))
  for (const release of ['18.20.4', '20.18.0', '21.0.0', '21.7.3', '22.5.1']) assert.ok(!works(release), release)
  for (const release of ['20.18.1', '20.20.2', '22.6.0', '22.10.0', '23.0.0', '100.0.0'])
    assert.ok(works(release), release)
})
