// A position that a client or an application brings from another cluster never counts in this one.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReadError } from '../../../src/server/base/errors.ts'
import { openEvents } from '../../tools/api/event-source.ts'
import { startApi } from '../../tools/api/running-api.ts'
import { FakeLog, FakeSnapshot } from '../../tools/delivery/fixtures.ts'
import { entry } from '../../tools/entries.ts'
import { commands, setUp } from '../delivery/kit.ts'

test('a client that follows the log is told when its position is after the end of the log', async (t) => {
  const { node, send, port } = await startApi(t)
  const page = await send('GET', '/v1/commands?after=42&wait=10s')
  assert.deepEqual([page.status, page.json.code, page.json.firstIndex], [410, 'compacted', 1])
  assert.match(String(page.json.detail), /it ends at 41, so this position is from another cluster/)
  const stream = await openEvents(t, port, '/v1/commands', { 'last-event-id': '42' })
  const [event] = await stream.take(1)
  assert.deepEqual([event?.name, JSON.parse(event?.data ?? '').code], ['error', 'compacted'])

  // Without a quorum, this node may only lag.
  node.onBarrier = () => Promise.reject(new ReadError('no-leader', 'Cannot read: this node knows no leader'))
  assert.deepEqual((await send('GET', '/v1/commands?after=42')).json, { commands: [], through: 42 })
})

/** The cluster began after 5 without data, and has the entries 6 to 9. Command 7 is the last one in the snapshot. */
function foundedLog(snapshot: FakeSnapshot | null): FakeLog {
  const log = new FakeLog()
  log.append(...commands(1, 5), entry({ term: 3, index: 6, kind: 'noop' }), ...commands(7, 9))
  log.compact(5)
  log.beginning = { index: 5, isEmpty: true }
  log.snapshot = snapshot
  return log
}

for (const [name, snapshot, expected] of [
  ['the snapshot with which the log begins', new FakeSnapshot(5, 0, ''), ['0: 7 8 9']],
  ['a later snapshot with the state of the application', new FakeSnapshot(8, 7, 'state'), ['restore 7', '7: 9']],
  ['a later snapshot without the state of the application', new FakeSnapshot(8, null), ['0: 7 8 9']],
] as const) {
  test(`with ${name}, an application keeps the state of another cluster until it is emptied`, async () => {
    const { hooks, clock, delivery, start } = setUp({ log: foundedLog(snapshot) })
    hooks.told = 3
    start()
    delivery.commit(9)
    await clock.settle()
    assert.deepEqual(hooks.calls, ['position'])
    assert.match(delivery.blocked ?? '', /is at 3, .* perhaps as the only copy\. Keep a copy/)
    hooks.told = 0
    await clock.advance(60_000)
    assert.equal(delivery.blocked, null)
    assert.equal(delivery.appliedIndex, 9)
    const delivered = hooks.calls.filter((call) => /^\d/.test(call) || call.startsWith('restore'))
    assert.deepEqual(delivered, expected)
  })
}
