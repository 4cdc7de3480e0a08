// `npm test` gives the same result every time, so a random test takes its seed from scripts/harness/test-seed.ts.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { test } from 'node:test'

/** Random secrets and names are left out, because they do not choose what a test does. */
const unseeded = /Math\.random\(|\brandomInt\(|from 'fast-check'|seed\w* = .*\b(Date|performance)\.now\(/i

const allowed = [
  // These define the rule, and give fast-check its seed.
  'test/alone/project/seeds.test.ts',
  'test/tools/fast-check.ts',
  // These commands search for new failures, and print the seed that they draw.
  'test/alone/fuzz/cli.ts',
  'test/real/faults/main.ts',
  'test/sim/driver/bugs-cli.ts',
  'test/sim/driver/cli.ts',
  // These check that a use of Math.random() is noticed.
  'test/alone/machine/test-machine.test.ts',
  'test/alone/project/architecture.test.ts',
  'test/real/long/cluster/instances/replay.test.ts',
  'test/real/slow/cluster/machine/instances.test.ts',
  'test/sim/trap.test.ts',
]

test('no test draws random numbers without the seed of the tests', () => {
  const found = readdirSync('test', { recursive: true, encoding: 'utf8' })
    .map((name) => `test/${name}`)
    .filter((file) => file.endsWith('.ts') && !allowed.includes(file))
    .filter((file) => unseeded.test(readFileSync(file, 'utf8')))
  assert.ok(
    found.length === 0,
    `Unseeded randomness in ${found.join(', ')}. Use new Random(testSeed), or fc from test/tools/fast-check.ts.`,
  )
})

test('every property of fast-check is awaited, so that its test fails with it', () => {
  const found = readdirSync('test', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .filter((name) => /(?<!await |return )\bfc\.assert\(/.test(readFileSync(`test/${name}`, 'utf8')))
  assert.deepEqual(found, [])
})
