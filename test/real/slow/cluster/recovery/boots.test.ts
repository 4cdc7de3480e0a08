// Real nodes whose machines boot, or whose log has lost its end.

import assert from 'node:assert/strict'
import { rename, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { pretendBoot } from '../../../../../scripts/harness/boot.ts'
import { buildPreviousRelease, whyNoPreviousRelease } from '../../../../../scripts/harness/previous-release.ts'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { openSurvivor } from '../../../../../src/server/recovery/survivor.ts'
import { nodeDisk } from '../../../../../src/server/storage/disk/node-disk.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { missingOn, Workload } from '../../../../tools/cluster/workload.ts'
import { soakTest } from '../../../../tools/variants.ts'

/** No wait ends by its timeout, and the logs are short, so that nodes also get snapshots. */
const env = () => ({ BOOT_WAIT_MS: '3600000', SNAPSHOT_THRESHOLD: '10', MAX_LOG_ENTRIES: '2' })

async function boot(cluster: ClusterProcesses, ids: readonly string[], programOf?: (id: string) => string | undefined) {
  await Promise.all(ids.map((id) => cluster.kill(id)))
  for (const id of ids) await pretendBoot(cluster.get(id).dataDir)
  for (const id of ids) cluster.start(id, programOf?.(id))
}

test('with one machine dead, the boot of another stops the election until the first returns', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 3, env })
  t.after(() => cluster.close())
  await cluster.serve()
  const { id } = await cluster.leader()
  const [dead = '', other = ''] = ['n1', 'n2', 'n3'].filter((each) => each !== id)
  await cluster.kill(dead)
  await boot(cluster, [id])
  const wait = new RegExp(`No leader: ${dead} cannot be reached.* ${id} may lack .* another 3[0-5]\\d[0-5] s`)
  await until('a wait of several seconds', async () => wait.test((await cluster.status(other))?.diagnosis ?? ''))
  cluster.start(dead)
  await cluster.caughtUp(id)
})

soakTest(
  'a cluster with nodes of the previous release survives boots, and its nodes can return to that release',
  {
    skip: whyNoPreviousRelease(),
  },
  async (t) => {
    const release = await buildPreviousRelease()
    const cluster = await ClusterProcesses.prepare({ size: 3, env })
    t.after(() => cluster.close())
    const ids = ['n1', 'n2', 'n3']
    const workload = new Workload(cluster, 'boots')
    for (const upgraded of [[], ['n2', 'n3'], ['n1'], [], ids]) {
      await boot(cluster, ids, (id) => (upgraded.includes(id) ? undefined : release.program))
      await cluster.serve()
      // A cluster without a version is new, and would not wait for an absent node of the previous release.
      for (const id of ids) await until('a version', async () => Number((await cluster.status(id))?.clusterVersion) > 0)
      if (upgraded.length === 2) workload.start()
      if (upgraded.length > 0) await workload.acknowledges(30)
      // After an orderly stop, the metafile names the end of the log.
      if (upgraded !== ids) await cluster.kill('n3', 'SIGTERM')
    }
    await workload.stop()
    for (const id of ids) {
      await until('the newest version', async () => (await cluster.status(id))?.clusterVersion === newestVersion)
      await cluster.caughtUp(id)
      assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [])
    }
    assert.deepEqual(cluster.surprises, [])
  },
)

test('a cut log is refused by the start and by log verify, and recover names what is missing', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 1 })
  t.after(() => cluster.close())
  const node = await cluster.leader()
  for (let key = 0; key < 100; key++)
    await (await fetch(`${node.apiUrl}/v1/kv/${key}`, { method: 'PUT', body: '1' })).text()
  await cluster.kill('n1', 'SIGTERM')
  // The leader may append entries of its own until it stops.
  const { recovered } = await openSurvivor(nodeDisk, node.dataDir)
  const missing = new RegExp(`entries\\s\\d+\\sto\\s${recovered.lastIndex}`)
  await truncate(join(node.dataDir, '0000000001.segment'), 4096)
  for (const args of [['run'], ['log', 'verify', node.dataDir]]) {
    const { exitCode, out, error } = await command(node, ...args)
    assert.equal(exitCode, 65)
    assert.match(out + error, missing)
  }
  await rename(node.dataDir, `${node.dataDir}.old`)
  assert.match((await command(node, 'recover', `${node.dataDir}.old`, node.dataDir, '--accept-loss')).out, missing)
  cluster.start('n1')
  await cluster.serve()
  assert.equal((await fetch(`${node.apiUrl}/v1/kv/0`)).status, 200)
})
