// LEADER_PRIORITY with real processes. sim/slow/priorities.test.ts has the faults.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'

test('a preferred member takes the lead, and an operator overrides the priorities until the leader changes', async (t) => {
  const cluster = await ClusterProcesses.start({
    size: 3,
    env: (id) => ({ ...patientElections, ...(id !== 'n2' && { LEADER_PRIORITY: '0' }) }),
  })
  t.after(() => cluster.close())
  const [n1, n2] = [cluster.get('n1'), cluster.get('n2')]
  const leads = (id: string) => until(`${id} to lead`, async () => (await cluster.leader()).id === id)
  const says = (line: RegExp) => until(`${line}`, async () => line.test((await command(n1, 'status')).out))
  await cluster.serve()
  if ((await cluster.leader()) === n2) {
    await cluster.kill('n2', 'SIGTERM')
    cluster.start('n2')
  }
  await says(/^Preferred +n2 does not lead: it must wait [1-3]?\ds$/m)
  await leads('n2')

  await cluster.kill('n1', 'SIGTERM')
  n1.env = { ...n1.env, LEADER_PRIORITY: '2' }
  cluster.start('n1')
  await says(/^Preferred +n1 does not lead: it must wait \d+s$/m)

  assert.equal((await command(n2, 'transfer', 'n3')).exitCode, 0)
  await says(/^Preferred +n1 does not lead: an operator has chosen the leader$/m)
  assert.match((await command(n1, 'why')).out, /^Preferred +n2 does not lead: an operator has chosen the leader$/m)

  await cluster.kill('n3', 'SIGTERM')
  await leads('n1')
  await says(/^Leader +n1 .*\n(?!Preferred)/m)
  assert.deepEqual(cluster.surprises, [])
})
