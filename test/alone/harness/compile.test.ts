// Test processes share the compiled programs, so one may compile a program while another starts it.

import assert from 'node:assert/strict'
import { open, readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { compileText } from '../../../scripts/build/compile.ts'

test('a process that has opened a program reads it whole, although another compiles it again', async () => {
  const path = await compileText('compiled-twice', "console.log('first')")
  const first = await readFile(path, 'utf8')
  const file = await open(path)
  try {
    await compileText('compiled-twice', "console.log('second')")
    assert.equal(await file.readFile('utf8'), first)
    assert.match(await readFile(path, 'utf8'), /console\.log\("second"\)/)
  } finally {
    await file.close()
  }
})
