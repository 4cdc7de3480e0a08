// Which instances `compare` waits for.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { owesDigest } from '../../../../src/server/node/application/source-choice.ts'

/** The last report of n3 says that it is blocked. `state` comes from the log, and `step` from that report. */
function owes(state: string, step: string): boolean {
  const application = { digestIndex: 9, instances: [{ member: 'n3', repair: { index: 5, state } }] }
  const report = { machine: { digest: true }, digest: null, repair: { index: 5, step } }
  return owesDigest({ store: { application } } as never, { id: 'n3', report, isRunning: false } as never)
}

test('a comparison waits for a repaired instance whose last report is from the time of its restore', () => {
  assert.equal(owes('done', 'waiting'), true)
})

test('a comparison does not wait for an instance that is blocked during or after a repair', () => {
  assert.deepEqual([owes('running', 'waiting'), owes('failed', 'waiting'), owes('done', 'done')], [false, false, false])
})
