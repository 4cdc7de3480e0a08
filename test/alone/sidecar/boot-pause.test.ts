import assert from 'node:assert/strict'
import { test } from 'node:test'
import { bootPauseMs } from '../../../src/server/sidecar/boot-pause.ts'

test('a node waits until its machine has run for two election timeouts', () => {
  assert.deepEqual(
    [0, 1.5, 4, 3600].map((uptimeSeconds) => bootPauseMs(2000, uptimeSeconds)),
    [4000, 2500, 0, 0],
  )
})
