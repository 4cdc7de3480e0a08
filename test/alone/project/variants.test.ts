// Without its twin, the variants that a test leaves to the soak would never run.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'

test('exactly the tests that leave variants to the soak have a twin there', () => {
  const files = readdirSync('test', { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.test.ts'))
  const textOf = (file: string) => readFileSync(join('test', file), 'utf8')
  const twinned = files.flatMap((file) => {
    const [, path] = /^import '.*\/all-variants\.ts'\nimport '(.*)'$/m.exec(textOf(file)) ?? []
    return path !== undefined && file.includes('/soak/') ? [join(dirname(file), path)] : []
  })
  assert.ok(twinned.length > 0)
  assert.deepEqual(twinned.sort(), files.filter((file) => /^import \{ orInSoak \}/m.test(textOf(file))).sort())
})
