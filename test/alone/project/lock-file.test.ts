// `npm ci` installs exactly the bytes that were tested, on every platform.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

test('the lock file has a checksum for every package', () => {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'))
  const unchecked = Object.keys(packages).filter((path) => path !== '' && packages[path].integrity === undefined)
  assert.deepEqual(unchecked, [])
})
