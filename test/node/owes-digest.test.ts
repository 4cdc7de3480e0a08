// For which instances a comparison waits.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { owesDigest } from '../../src/node/application/source-choice.ts'

/** n3 takes no commands, as its last report says. The log has the state of its repair, and the report has the step. */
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
