// Outboxes are freed only when every instance would follow.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { until } from '../../../scripts/harness/until.ts'
import { Outbox } from '../../../src/js/machine/outbox.ts'
import { OutboxSweeper } from '../../../src/js/machine/outbox-sweeper.ts'

const current = { instance: { usage: {} } }

for (const [when, clusterVersion, other, proposals] of [
  ['frees outboxes when all instances can', 12, current, 1],
  ['waits for the cluster version', 11, current, 0],
  ['waits for an earlier library', 12, { instance: {} }, 0],
  ['waits for a member that has not reported', 12, null, 0],
] as const) {
  test(`the sweeper ${when}`, async (t) => {
    const members = [current, other].map((report) => ({ lostSince: null, report }))
    const status = t.mock.fn(async () => ({ clusterVersion, members }))
    const propose = t.mock.fn(() => outboxes.clear())
    const outboxes = new Map(Array.from({ length: 500 }, (_, at) => [`q${at}`, new Outbox()]))
    const client = { status, propose, kv: { list: () => [] } }
    const parts = {
      client,
      replica: { contents: { outboxes } },
      isLeader: () => true,
      catchUp() {},
      report: assert.ifError,
    }
    const sweeper = new OutboxSweeper(parts as never)
    t.after(() => sweeper.stop())
    sweeper.wake()
    await until(() => status.mock.callCount() > 0)
    assert.equal(propose.mock.callCount(), proposals)
  })
}
