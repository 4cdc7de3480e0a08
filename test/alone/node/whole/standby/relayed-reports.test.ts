// A report can reach a node directly and through several relays, and any of those ways may be slow.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { started } from '../../../../tools/node/node-kit.ts'
import { report } from '../../../../tools/statuses.ts'
import { managed, meet } from '../fleet-kit.ts'

/** n4 says that its commands fail. A second later, n3 relays a clean report of n4. Returns what the status shows. */
async function failingAfterRelay(roleMs: number) {
  const kit = await started(managed(['n1', 'n2', 'n3'], ['n4']))
  await meet(kit, { n2: {}, n3: {}, n4: { source: 'n1', roleMs: 60_000, failing: { commands: 'No answer' } } })
  await kit.advance(1000)
  const reports = [{ id: 'n4', ageMs: 100, unixMs: 0, appUrl: null, progress: [], report: report({ roleMs }) }]
  await kit.receive({ type: 'RelayedReports', from: 'n3', to: 'n1', term: 1, reports })
  return kit.node.status().members.find(({ id }) => id === 'n4')?.report?.failing
}

// Seed 564404126: the former source of a member sent its last report over a thin link.
test('an old report from a slow relay does not hide a problem', async () => {
  assert.deepEqual(await failingAfterRelay(56_000), { commands: 'No answer' })
})

test('a newer report from a relay counts, also after a restart of its member', async () => {
  assert.equal(await failingAfterRelay(60_900), undefined)
  assert.equal(await failingAfterRelay(500), undefined)
})
