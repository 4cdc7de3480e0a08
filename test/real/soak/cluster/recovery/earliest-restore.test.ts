// The time that `status` names follows the backups that `snapshot --keep` leaves, and a restore reaches it.

import assert from 'node:assert/strict'
import { mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { noRoomName } from '../../../../../src/server/storage/log/past-segments.ts'
import { command } from '../../../../tools/cluster/command.ts'

test('a restore reaches the time that the status names, and the new cluster names none', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1 })
  t.after(() => cluster.close())
  const node = await cluster.leader()
  await until('the newest version', async () => (await cluster.status('n1'))?.clusterVersion === newestVersion)
  const earliest = async () => (await until('a status', () => cluster.status('n1'))).store?.backups?.earliestRestore
  const backups = join(cluster.directory, 'backups')
  await mkdir(backups)
  const backUp = async () => JSON.parse((await command(node, 'snapshot', backups, '--keep', '2', '--json')).out).index
  const [first, second] = [await backUp(), await backUp()]
  assert.equal((await earliest())?.index, first)
  await backUp()
  assert.equal((await earliest())?.index, second)
  const [, time = ''] = /^Restore +to any time since (\S+)$/m.exec((await command(node, 'status')).out) ?? []

  assert.match((await command(node, 'status')).out, /^Copies +no machine reports/m)
  assert.equal((await command(node, 'snapshot', '--copied')).exitCode, 0)
  assert.match((await command(node, 'status')).out, /^Copies +every machine copies/m)

  await cluster.kill('n1', 'SIGTERM')
  node.env = { ...node.env, DATA_DIR: join(cluster.directory, 'restored') }
  const refusal = async (given: string) =>
    (await command(node, 'restore', given, '--log', node.dataDir, '--until', '1')).error
  const empty = await mkdtemp(join(cluster.directory, 'empty'))
  assert.match(await refusal(empty), /The backups are damaged/)
  await writeFile(join(node.dataDir, noRoomName), '')
  for (const given of [empty, backups]) assert.match(await refusal(given), /A lack of room on the disk has removed/)
  const restored = await command(node, 'restore', backups, '--log', node.dataDir, '--until', time)
  assert.equal(restored.exitCode, 0, restored.error)
  cluster.start('n1')
  await cluster.caughtUp('n1')
  assert.equal(await earliest(), null)
})
