// A short form of `npm run fuzz`, with new inputs each time.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { main } from './cli.ts'
import { targets } from './targets.ts'

const inputs = 150

for (const { name } of targets) {
  test(`hostile input does no harm: ${name}`, async (t) => {
    const seed = Math.floor(Math.random() * 1_000_000_000)
    t.diagnostic(`seed ${seed}`)
    assert.equal(await main(['--target', name, '--inputs', String(inputs), '--seed', String(seed)]), 0)
  })
}
