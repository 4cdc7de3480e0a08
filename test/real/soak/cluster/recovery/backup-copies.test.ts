// What three real nodes say about the copies of their backups, and what --log-only does without a majority.

import assert from 'node:assert/strict'
import { mkdtemp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import lockfile from 'proper-lockfile'
import { ClusterProcesses } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { namesIn, ready, run, succeed, unbrokenSpan } from '../../../../tools/cluster/backup-operator.ts'

test('backups of three machines', async (t) => {
  const cluster = await ClusterProcesses.start({ size: 3 })
  t.after(() => cluster.close())
  const [n1, n2, n3] = [cluster.get('n1'), cluster.get('n2'), cluster.get('n3')]
  for (const { id } of cluster.sidecars) await ready(cluster, id)
  const newDirectory = () => mkdtemp(join(cluster.directory, 'backups-'))
  const backups = await newDirectory()
  async function row(name: string) {
    await cluster.caughtUp('n1')
    return new RegExp(`^${name} +(.*)$`, 'm').exec((await run(n1, 'status')).stdout)?.[1] ?? ''
  }

  await t.test('a single failure stays in the status only until a later success', async () => {
    await succeed(n2, 'snapshot', '--failed', 'The disk is full')
    assert.match(await row('Backup'), /^none; one failed/)
    await succeed(n1, 'snapshot', backups, '--keep', '48', '--with-log')
    assert.doesNotMatch(await row('Backup'), /failed/)
  })

  await t.test('a replaced machine does not inherit the copy of its predecessor', async () => {
    for (const node of cluster.sidecars) await succeed(node, 'snapshot', '--copied')
    assert.match(await row('Copies'), /^every machine copies/)
    await cluster.kill('n3')
    await rm(n3.dataDir, { recursive: true })
    cluster.start('n3')
    await ready(cluster, 'n3')
    await until('the new n3 to vote', async () => (await cluster.status('n3'))?.role === 'follower')
    await until(async () => (await row('Copies')) === 'no copy of the backups is reported by n3')
    await succeed(n3, 'snapshot', '--copied')
    assert.match(await row('Copies'), /^every machine copies/)
  })

  await t.test('after a failed copy, the status does not say that every machine copies', async () => {
    await succeed(n3, 'snapshot', '--max-age', '3h', '--copy-failed', 'No such bucket')
    await until(async () => (await row('Copies')) === 'the last copy of n3 has failed')
    await succeed(n3, 'snapshot', '--copied')
    await until(async () => /^every machine copies/.test(await row('Copies')))
  })

  await t.test('--log-only saves what it can without a majority, and leaves a directory in use alone', async () => {
    await succeed(n1, 'set', 'order', 'paid')
    const index = await cluster.caughtUp('n1')
    await Promise.all([cluster.kill('n2'), cluster.kill('n3')])
    const [empty, used] = [await newDirectory(), await newDirectory()]
    const unlock = await lockfile.lock(used, { lockfilePath: join(used, '.lock'), update: 1000 })
    const outputs = await Promise.all([backups, empty, used].map((path) => succeed(n1, 'snapshot', path, '--log-only')))
    await unlock()
    for (const output of outputs.slice(0, 2)) assert.match(output, /No majority has confirmed this node/)
    assert.match(String(outputs[2]), /^Saved nothing, because another run/)
    assert.ok((await unbrokenSpan(backups)).last >= index)
    assert.deepEqual(
      [(await namesIn(backups, '.snapshot')).length, await readdir(empty), await readdir(used)],
      [1, [], []],
    )
  })

  await t.test('after a restore on new machines, none of them has copied its backups', async () => {
    await cluster.kill('n1')
    await rm(n1.dataDir, { recursive: true })
    await succeed(n1, 'restore', backups)
    cluster.start('n1')
    await ready(cluster, 'n1')
    assert.match(await succeed(n1, 'get', 'order'), /paid/)
    assert.match(await row('Copies'), /^no machine reports/)
    await succeed(n1, 'snapshot', '--copied')
    assert.match(await row('Copies'), /^every machine copies/)
  })
})
