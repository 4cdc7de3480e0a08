import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { Network } from '../../../scripts/harness/network.ts'

test('the network of the tests can cut off a node whose process has ended', () => {
  const { pid } = spawnSync('true')
  assert.doesNotThrow(() => new Network().cut({ pid, port: 1, kind: 'isolated' }))
})
