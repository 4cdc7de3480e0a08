// Old data reaches the floor on a real disk that is full. Deletes wait for the floor, and only they can free space.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { newestVersion } from '../../../../../src/common/cluster-version.ts'
import { unpack } from '../../../../tools/recorded/archive.ts'
import { LoopDisk, whyNoLoopDisk } from '../../../../tools/storage/disk/loop-device.ts'

const archive = new URL('../../../../tools/recorded/cases/0.8-workflows.tar.br', import.meta.url)
/** A node needs a little room to start, but this is far less than its reserve. */
const leftBytes = 64 * 1024

test('data of version 12 reaches the floor on a full disk, and accepts deletes', {
  skip: whyNoLoopDisk(),
}, async (t) => {
  // The node must end before its disk is removed.
  t.after(() => cluster.close())
  const disk = await LoopDisk.make(t, 16)
  const cluster = await ClusterProcesses.prepare({ size: 1, parentDir: disk.path })
  await unpack(archive, cluster.directory)
  await disk.fill(leftBytes)
  const { apiUrl } = cluster.start('n1')
  const put = async () => (await fetch(`${apiUrl}/v1/kv/key`, { method: 'PUT', body: '1' })).status

  await until('the newest version on a full disk', async () => {
    const status = await cluster.status('n1')
    return status?.clusterVersion === newestVersion && status.disk.isFull
  })
  assert.equal(await put(), 507)
  const deleted = await fetch(`${apiUrl}/v1/jobs/orders?state=delayed`, { method: 'DELETE' })
  assert.match(`${deleted.status} ${await deleted.text()}`, /^200 .*"count":[1-9]/)

  await disk.empty()
  await until('a write', async () => (await put()) === 200)
  assert.deepEqual(cluster.surprises, [])
})
