// LEADER_PRIORITY with real processes, beside a member of release 0.10. sim/slow/priorities.test.ts has the faults.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { buildPreviousRelease, commitOfRelease } from '../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses, patientElections } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'

const commit = commitOfRelease('0.10.0')

test('a member of release 0.10 counts as 1, and an operator overrides the priorities until the leader changes', {
  skip: commit === '' && 'needs the commit of release 0.10 in the history',
}, async (t) => {
  const release = await buildPreviousRelease(commit)
  const cluster = await ClusterProcesses.prepare({
    size: 3,
    env: () => ({ ...patientElections, LEADER_PRIORITY: '0' }),
  })
  t.after(() => cluster.close())
  const [n1, old] = [cluster.start('n1'), cluster.start('n2', release.program)]
  cluster.start('n3')
  const leads = (id: string) => until(`${id} to lead`, async () => (await cluster.leader()).id === id)
  const says = (line: RegExp) => until(`${line}`, async () => line.test((await command(n1, 'status')).out))
  await cluster.serve()
  if ((await cluster.leader()) === old) {
    await cluster.kill('n2', 'SIGTERM')
    cluster.start('n2', release.program)
  }
  await says(/^Preferred +n2 does not lead: it must wait [1-3]?\ds$/m)
  await leads('n2')

  await cluster.kill('n1', 'SIGTERM')
  n1.env = { ...n1.env, LEADER_PRIORITY: '2' }
  cluster.start('n1')
  await says(/^Preferred +n1 does not lead: the leader's release is too old$/m)

  assert.equal((await command(old, 'transfer', 'n3')).exitCode, 0)
  await says(/^Preferred +n1 does not lead: an operator has chosen the leader$/m)
  assert.match((await command(n1, 'why')).out, /^Preferred +n2 does not lead: an operator has chosen the leader$/m)

  await cluster.kill('n3', 'SIGTERM')
  await leads('n1')
  await says(/^Leader +n1 .*\n(?!Preferred)/m)
  assert.deepEqual(cluster.surprises, [])
})
