// Fleets of real processes. `npm run test:faults -- --only fleet` is the long form, with the default timeouts.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { scale } from '../../../../tools/cluster/scenarios/fleet.ts'
import { Stage } from '../../../../tools/cluster/scenarios/stage.ts'
import { soakTest } from '../../../../tools/variants.ts'

soakTest('a fleet grows to seven, loses four machines two at a time, and needs no operator', async (t) => {
  // A voter is replaced after 30 of the longest timeouts.
  const env = { ELECTION_TIMEOUT_MIN_MS: '300', ELECTION_TIMEOUT_MAX_MS: '400', HEARTBEAT_INTERVAL_MS: '100' }
  const stage = await Stage.start({ spares: 4, env })
  t.after(() => stage.close())
  await scale(stage, 7, 1)
  stage.assertNoCrash()
})

test('a voter with LEAVE_ON_STOP passes its vote on when it stops, and returns with its data', async (t) => {
  const env = () => ({ LEAVE_ON_STOP: 'true', SNAPSHOT_THRESHOLD: '5', MAX_LOG_ENTRIES: '0' })
  const cluster = await ClusterProcesses.start({ size: 4, founders: 3, env })
  t.after(() => cluster.close())
  const roles = (wanted: string) =>
    until(`the members ${wanted}`, async () => {
      const members = (await cluster.status('n2'))?.members.map(({ id, role }) => `${id} ${role}`)
      return members?.join(', ') === wanted
    })
  const write = async (id: string, value: number) => {
    const response = await fetch(`${cluster.get(id).apiUrl}/v1/kv/a?timeout=50s`, { method: 'PUT', body: `${value}` })
    assert.equal(response.status, 200, await response.text())
  }
  await cluster.serve()
  for (let value = 0; value < 10; value++) await write('n2', value)
  cluster.start('n4')
  await roles('n1 voter, n2 voter, n3 voter, n4 standby')
  assert.equal(await cluster.kill('n1', 'SIGTERM'), 0)
  await roles('n2 voter, n3 voter, n4 voter')
  cluster.start('n1')
  await roles('n2 voter, n3 voter, n4 voter, n1 standby')
  await cluster.caughtUp('n1')
  await write('n1', 10)
  assert.deepEqual(cluster.surprises, [])
})
