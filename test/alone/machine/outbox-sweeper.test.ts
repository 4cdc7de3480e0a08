// Outboxes are freed only when one of them is empty.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { OutboxSweeper } from '../../../src/js/machine/outbox-sweeper.ts'

for (const [what, jobs, proposals] of [
  ['frees empty outboxes', [], 1],
  ['proposes nothing while every outbox has a job', ['{}'], 0],
] as const) {
  test(`the sweeper ${what}`, async (t) => {
    const catchUp = t.mock.fn()
    const propose = t.mock.fn(() => outboxes.clear())
    const outboxes = new Map(Array.from({ length: 500 }, (_, at) => [`q${at}`, { jobs }]))
    const client = { propose, kv: { list: () => [] } }
    const parts = { client, replica: { contents: { outboxes } }, isLeader: () => true, catchUp, report: assert.ifError }
    const sweeper = new OutboxSweeper(parts as never)
    t.after(() => sweeper.stop())
    sweeper.wake()
    await until(() => catchUp.mock.callCount() > 0)
    assert.equal(propose.mock.callCount(), proposals)
  })
}
