// A short form of `npm run fuzz`. TEST_SEED chooses the inputs.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { testSeed } from '../../../../scripts/harness/test-seed.ts'
import { main } from '../cli.ts'
import { targets } from '../targets.ts'

const inputs = 150

// limits.test.ts chooses the cases of that target by their cost.
for (const { name } of targets.filter((target) => target.name !== 'limits')) {
  test(`hostile input does no harm: ${name}`, async () => {
    assert.equal(await main(['--target', name, '--inputs', String(inputs), '--seed', String(testSeed)]), 0)
  })
}
