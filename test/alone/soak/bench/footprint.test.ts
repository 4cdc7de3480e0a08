import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { collectionPausesMs } from '../../../../scripts/bench/footprint.ts'

test('the benchmark finds the pause of each collection that Node.js logs', () => {
  const args = ['--trace-gc', '--expose-gc', '-e', "gc(); gc({ type: 'minor' })"]
  const log = execFileSync(process.execPath, args, { encoding: 'utf8' })
  const pausesMs = collectionPausesMs(log)
  assert.equal(pausesMs.length, log.trim().split('\n').length, log)
  assert.ok(pausesMs.length >= 2 && pausesMs.every((ms) => ms > 0), log)
})
