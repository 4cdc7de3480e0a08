// A bit of the leader's snapshot flips on the disk, and a follower needs this snapshot.

import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { createClient } from '../../../../../src/js/client/client.ts'
import { exitCodes } from '../../../../../src/server/base/errors.ts'

test('a leader whose snapshot is damaged names the file and stops, and the next leader serves the follower', async (t) => {
  const env = () => ({ MAX_LOG_ENTRIES: '0', SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' })
  const cluster = await ClusterProcesses.start({ size: 3, env })
  t.after(() => cluster.close())
  await cluster.serve()
  await cluster.kill('n3')
  const leader = await cluster.leader()
  const client = createClient({ url: leader.apiUrl })
  t.after(() => client.close())
  const missed = await client.kv.set('missed', true)
  for (let key = 0; key < 50; key++) await client.kv.set(`k${key}`, 'x'.repeat(3000))
  await client.snapshot()
  await until('the leader to compact its log', async () => (await client.status()).firstIndex > missed.modifiedIndex)

  const name = (await readdir(leader.dataDir, { recursive: true }))
    .filter((file) => file.endsWith('.snapshot'))
    .sort()
    .at(-1)
  const path = join(leader.dataDir, name ?? assert.fail('The leader has no snapshot'))
  const bytes = await readFile(path)
  bytes.writeUInt8(bytes.readUInt8(100_000) ^ 1, 100_000)
  await writeFile(path, bytes)
  const exit = cluster.exit(leader.id)
  cluster.start('n3')
  await until('the leader to name the file', () => leader.log.join('').includes(`${path}: damaged at offset`))
  assert.equal(await exit, exitCodes.dataError)
  await cluster.caughtUp('n3')
  assert.deepEqual(cluster.surprises, [])
})
