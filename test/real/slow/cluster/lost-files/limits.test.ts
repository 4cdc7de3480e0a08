// What a real node does not take for an accident, and where it does not put its files back.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { until } from '../../../../../scripts/harness/until.ts'
import { exitCodes } from '../../../../../src/server/base/errors.ts'
import { lockDirectory } from '../../../../../src/server/storage/directory/directory-lock.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { LoopDisk, whyNoLoopDisk } from '../../../../tools/storage/disk/loop-device.ts'
import { soakTest } from '../../../../tools/variants.ts'
import { accidents, call, filesOf, neededFiles, reported, Scene } from './scene.ts'

const compacting = { SNAPSHOT_THRESHOLD: '20', MAX_LOG_ENTRIES: '0' }

/** Each requested snapshot and each orderly stop checks all files. */
async function assertNoAlarm(scene: Scene): Promise<void> {
  const node = scene.cluster.get('n1')
  await scene.snapshot(node)
  await scene.assertKeys()
  assert.equal(await scene.cluster.kill('n1', 'SIGTERM'), 0)
  assert.deepEqual([...reported(node, 'file-put-back'), ...reported(node, 'file-lost')], [])
}

/** Writes until the oldest segment is gone. */
async function compact(scene: Scene): Promise<void> {
  const node = scene.cluster.get('n1')
  const [oldest] = filesOf(node, '.segment')
  await scene.assertCommands()
  await scene.underLoad(() => until('a compaction', () => !existsSync(oldest as string)))
}

test('compaction, hard links, a pause, an erasure and a restore raise no alarm', async (t) => {
  const scene = await Scene.start(t, 1, compacting)
  const { cluster } = scene
  const node = cluster.get('n1')
  await scene.fill()
  const links = join(cluster.directory, 'links')
  cluster.signal('n1', 'SIGSTOP')
  execFileSync('cp', ['-al', node.dataDir, links])
  // Longer than the time between two checks.
  await delay(2500)
  cluster.signal('n1', 'SIGCONT')
  await compact(scene)
  rmSync(links, { recursive: true })
  const erased = await runAt(node.apiUrl, ['snapshot', '--erase'])
  assert.equal(erased.exitCode, 0, erased.stdout + erased.stderr)
  const file = join(cluster.directory, 'backup')
  assert.equal((await command(node, 'snapshot', file)).exitCode, 0)
  await assertNoAlarm(scene)
  assert.equal((await command(node, 'restore', file, '--replace')).exitCode, 0)
  cluster.start('n1')
  await cluster.serve()
  await scene.writeSome(node, 30)
  await assertNoAlarm(scene)
})

/** A directory on FUSE. Null: this machine cannot mount it, and the test is skipped. */
async function mountFuse(t: TestContext): Promise<string | null> {
  const directory = await mkdtemp(join(tmpdir(), 'raft-fuse-'))
  const [real, view] = [join(directory, 'real'), join(directory, 'view')]
  for (const path of [real, view]) mkdirSync(path)
  const isMounted = spawnSync('bindfs', [real, view], { stdio: 'ignore' }).status === 0
  t.after(async () => {
    if (isMounted) execFileSync('umount', ['--lazy', view])
    await rm(directory, { recursive: true, force: true })
  })
  if (isMounted) return view
  t.skip('Needs root, FUSE and bindfs')
  return null
}

soakTest('a directory on FUSE raises no alarm, and its deleted files come back', async (t) => {
  const view = await mountFuse(t)
  if (view === null) return
  const scene = await Scene.start(t, 1, { ...compacting, DATA_DIR: join(view, 'data') })
  const node = scene.cluster.get('n1')
  await scene.writeSome(node, 40)
  await compact(scene)
  await assertNoAlarm(scene)
  scene.cluster.start('n1')
  await scene.writeSome(node, 1)
  accidents.deleted(join(node.dataDir, 'metafile'))
  await scene.problem(node, 'file-put-back')
  await scene.restart([node], 'SIGKILL')
  await scene.assertKeys()
  await scene.cluster.end()
})

test('a node whose whole directory is deleted exits, and puts nothing back', async (t) => {
  const scene = await Scene.start(t, 1)
  const { cluster } = scene
  const node = cluster.get('n1')
  await scene.writeSome(node, 3)
  const exit = cluster.exit('n1')
  // As `rm -r DIRECTORY/*` does. The directory stays, so a copy would succeed.
  cluster.signal('n1', 'SIGSTOP')
  for (const name of readdirSync(node.dataDir)) rmSync(join(node.dataDir, name), { recursive: true })
  cluster.signal('n1', 'SIGCONT')
  assert.equal(await exit, exitCodes.temporaryFailure)
  assert.deepEqual(neededFiles(node), [])
})

test('a node leaves a directory alone that another process has taken over', async (t) => {
  const scene = await Scene.start(t, 1)
  const { cluster } = scene
  const node = cluster.get('n1')
  await scene.writeSome(node, 3)
  const exit = cluster.exit('n1')
  cluster.signal('n1', 'SIGSTOP')
  rmSync(node.dataDir, { recursive: true })
  const release = await lockDirectory(node.dataDir, () => {})
  cluster.signal('n1', 'SIGCONT')
  // The request checks all files, unless the node has noticed the loss of its lock first.
  await runAt(node.apiUrl, ['snapshot'])
  assert.equal(await exit, exitCodes.temporaryFailure)
  assert.deepEqual([...filesOf(node, '.segment'), ...filesOf(node, 'metafile')], [])
  await release()
})

test('a node frees its reserve for a copy that does not fit on the disk', { skip: whyNoLoopDisk() }, async (t) => {
  const disk = await LoopDisk.make(t, 16)
  const settings = { DATA_DIR: join(disk.path, 'data'), SEGMENT_BYTES: '1MiB', DISK_RESERVE_BYTES: '4MiB' }
  const scene = await Scene.start(t, 1, settings)
  const node = scene.cluster.get('n1')
  await scene.writeSome(node, 3)
  await until('the reserve', () => filesOf(node, 'reserve').length > 0)
  await disk.fill(200_000)
  const [segment] = filesOf(node, '.segment') as [string]
  accidents.deleted(segment)
  await until('the segment to be back', () => filesOf(node, '.segment').includes(segment))
  await disk.empty()
  await scene.restart([node], 'SIGKILL')
  await scene.assertKeys()
  await scene.assertCommands()
  await scene.cluster.end()
})

test('a node without a reserve waits while its copy does not fit on the disk, and then continues', {
  skip: whyNoLoopDisk(),
}, async (t) => {
  const disk = await LoopDisk.make(t, 16)
  const settings = { DATA_DIR: join(disk.path, 'data'), SEGMENT_BYTES: '1MiB', DISK_RESERVE_BYTES: '0' }
  const scene = await Scene.start(t, 1, settings)
  const node = scene.cluster.get('n1')
  await scene.writeSome(node, 3)
  await disk.fill(200_000)
  const [segment] = filesOf(node, '.segment') as [string]
  accidents.deleted(segment)
  const { what, next } = await scene.problem(node, 'file-lost')
  assert.equal(what, `Another program has deleted or replaced ${segment} on n1, and the node cannot copy it back.`)
  assert.match(String(next), /^Do not stop n1, .* free some space/)
  assert.equal(await scene.write(node, 500), false)
  await disk.empty()
  // Otherwise the next attempt would come after 30 s.
  await call('POST', `${node.apiUrl}/v1/snapshot`)
  await scene.writeSome(node, 3)
  assert.ok(statSync(segment).size > 0)
  await scene.restart([node], 'SIGKILL')
  await scene.assertKeys()
  await scene.assertCommands()
  await scene.cluster.end()
})
