// Free space on a file system whose preferred block size is not the unit in which it counts.

import assert from 'node:assert/strict'
import files from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { test } from 'node:test'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'

test('the room of a disk is counted in fragments', async (t) => {
  const stats = { bavail: 10, blocks: 30, bsize: 2 ** 20, frsize: 512 }
  t.mock.method(files, 'statfs', (_path: string, answer: (error: null, stats: object) => void) => answer(null, stats))
  syncBuiltinESMExports()
  // Other test files run in this process.
  t.after(() => {
    t.mock.restoreAll()
    syncBuiltinESMExports()
  })
  assert.deepEqual(await nodeDisk.room(tmpdir()), { freeBytes: 5120, totalBytes: 15_360 })
})
