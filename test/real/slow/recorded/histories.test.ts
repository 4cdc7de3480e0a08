// Which history a restore takes from the backups that earlier releases have written.

import assert from 'node:assert/strict'
import { cp, mkdtemp, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { nodeDisk } from '../../../../src/server/storage/disk/node-disk.ts'
import { readSnapshotHead } from '../../../../src/server/storage/snapshots/stored-snapshot.ts'
import { movedClock, run, succeed } from '../../../tools/cluster/backup-operator.ts'
import { unpack } from '../../../tools/recorded/archive.ts'
import { factsOf, prepareCase } from '../../../tools/recorded/cases.ts'

interface Stage {
  readonly directory: string
  /** The index that the release itself has restored from that directory. */
  readonly index: number
}

/** The release has saved into one directory through a restore, a `reset --undo` and a recovery. */
interface Restores {
  /** A copy of that directory at first, and after each of those commands. */
  readonly stages: readonly [first: Stage, restored: Stage, undone: Stage, recovered: Stage]
  /** The index of a last write, which only the node's log has. */
  readonly unsaved: number
}

/** With `--replace`, it restores on a copy of the node's files, and otherwise on an empty machine. */
async function restore(cluster: ClusterProcesses, backups: string, ...words: string[]) {
  const node = cluster.get('n1')
  const DATA_DIR = await mkdtemp(join(cluster.directory, 'restored-'))
  if (words.includes('--replace')) await cp(node.dataDir, DATA_DIR, { recursive: true })
  const machine = { ...node, env: { ...node.env, DATA_DIR } }
  return await run(machine, 'restore', join(cluster.directory, backups), ...words, '--json')
}

async function entryOf(...given: Parameters<typeof restore>): Promise<number> {
  const { exitCode, stdout, stderr } = await restore(...given)
  assert.equal(exitCode, 0, stdout + stderr)
  return JSON.parse(stdout).index
}

/** The last entry of the oldest backup. */
async function firstBackupIn(directory: string) {
  const [name] = (await readdir(directory)).filter((each) => each.endsWith('.snapshot')).sort()
  const { metadata } = (await readSnapshotHead(nodeDisk, `${directory}/${name}`)) ?? assert.fail()
  return { index: metadata.lastIncluded.index, time: new Date(metadata.timestampMs).toISOString() }
}

for (const release of ['0.8', '0.9', '0.10']) {
  test(`the backups of release ${release} need no flag after a restore or a recovery`, async (t) => {
    const cluster = await prepareCase(t, `${release}-restores`)
    const { stages, unsaved } = await factsOf<Restores>(cluster)
    const [first, restored, , recovered] = stages
    for (const { directory, index } of [first, restored, recovered])
      assert.equal(await entryOf(cluster, directory), index, directory)
    assert.equal(await entryOf(cluster, recovered.directory, '--replace', '--until', String(unsaved)), unsaved)
    const { index, time } = await firstBackupIn(join(cluster.directory, first.directory))
    for (const { directory } of stages) assert.equal(await entryOf(cluster, directory, '--until', time), index)
  })

  // These files are also those of a drill, and those of an old cluster that was only cut off.
  test(`the backups of release ${release} need an index if a cluster wrote on after a later one began`, async (t) => {
    const cluster = await prepareCase(t, `${release}-restores`)
    const [, restored, undone] = (await factsOf<Restores>(cluster)).stages
    const { exitCode, stdout, stderr } = await restore(cluster, undone.directory)
    assert.equal(exitCode, 65)
    for (const { index } of [restored, undone]) {
      assert.match(stdout + stderr, RegExp(`--until ${index}`))
      assert.equal(await entryOf(cluster, undone.directory, '--until', String(index)), index)
    }
  })
}

test('the backups of release 0.12 need no flag beside one from the first moment of their restore', async (t) => {
  const cluster = await ClusterProcesses.prepare({ size: 1 })
  t.after(() => cluster.close())
  await unpack(new URL('../../../tools/recorded/clusters/0.12.0.tar.br', import.meta.url), `${cluster.directory}/old`)
  const backups = join(cluster.directory, 'old/backups')
  const { index, time } = await firstBackupIn(backups)
  const atThatTime = await entryOf(cluster, 'old/backups', '--until', time)
  const node = cluster.get('n1')
  await succeed(node, 'restore', backups, '--until', String(index))
  // The first entry repeats the time of the restored point. With a clock that is behind, so do the next ones.
  node.env = { ...node.env, APP_URL: 'none', ...movedClock(Date.parse(time) - Date.now() - 3_600_000) }
  cluster.start('n1')
  await cluster.leader()
  const saved = JSON.parse(await succeed(node, 'snapshot', backups, '--keep', '48', '--json'))
  await cluster.kill('n1', 'SIGTERM')
  assert.equal(await entryOf(cluster, 'old/backups'), saved.index)
  assert.equal(await entryOf(cluster, 'old/backups', '--until', time), atThatTime)
})
