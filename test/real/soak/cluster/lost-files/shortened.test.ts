// Another program shortens the files of real nodes. The tests follow the advice of the status word for word.

import assert from 'node:assert/strict'
import { copyFileSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { command } from '../../../../tools/cluster/command.ts'
import { call, filesOf, neededFiles, otherFiles, Scene } from '../../../slow/cluster/lost-files/scene.ts'

/** As `copytruncate` of logrotate does. */
function copyAndTruncate(path: string): void {
  copyFileSync(path, `${path}.1`)
  truncateSync(path)
}

async function succeeds(node: SidecarProcess, ...args: string[]): Promise<string> {
  const { exitCode, out, error } = await command(node, ...args)
  assert.equal(exitCode, 0, `${args.join(' ')}: ${out}${error}`)
  return out
}

/** Waits until the node gives this advice, and checks that it does not want to be stopped. */
async function advises(scene: Scene, node: SidecarProcess, advice: string): Promise<string> {
  const { severity, what } = await until(`${node.id} to advise: ${advice}`, async () => {
    const problem = await scene.problem(node, 'file-lost')
    return problem.next?.includes(advice) && problem
  })
  assert.equal(severity, 'critical')
  const { exitCode, stdout } = await runAt(node.apiUrl, ['status', '--safe-to-stop', '--json'])
  assert.deepEqual([exitCode, JSON.parse(stdout).reason], [1, 'file-lost'])
  return what
}

/** Stops all nodes, and begins a new cluster from this backup. */
async function restore({ cluster }: Scene, file: string): Promise<void> {
  const codes = await Promise.all(cluster.sidecars.map(({ id }) => cluster.kill(id, 'SIGTERM')))
  assert.ok(
    codes.every((code) => code === 0 || code === null),
    codes.join(),
  )
  const [first, ...others] = cluster.sidecars as [SidecarProcess]
  await succeeds(first, 'restore', file, '--replace')
  for (const node of others) await succeeds(node, 'reset')
  for (const { id } of cluster.sidecars) cluster.start(id)
  await cluster.serve()
}

const backUpEverywhere =
  'Stop no node, because its memory may be the last copy. Run `raft-sidecar snapshot FILE` on every member, and restore the backup with the highest entry.'

test('one member is reset after a truncation, and all members are restored from their memory', async (t) => {
  // A node that was reset gets the vote of its predecessor after 30 election timeouts.
  const scene = await Scene.start(t, 3, { ELECTION_TIMEOUT_MIN_MS: '600', ELECTION_TIMEOUT_MAX_MS: '800' })
  const { cluster } = scene
  await scene.fill()
  const hit = await cluster.leader()
  const [healthy, other] = cluster.sidecars.filter((node) => node !== hit) as [SidecarProcess, SidecarProcess]
  await scene.underLoad(async () => {
    for (const path of filesOf(hit, '.segment')) copyAndTruncate(path)
    const advice = `Wait a minute, because the other members may not have noticed the same accident yet. If this advice then still stands, stop ${hit.id}, run \`raft-sidecar reset\` there, and start it.`
    assert.match(await advises(scene, hit, advice), /destroyed \S+\.segment /)
  })
  await scene.writeSome(healthy, 3)
  cluster.signal(other.id, 'SIGSTOP')
  assert.equal(await scene.write(healthy, 1000), false, 'the member with the lost file counts for the majority')
  cluster.signal(other.id, 'SIGCONT')
  await scene.writeSome(healthy, 1)
  assert.equal(await cluster.kill(hit.id, 'SIGTERM'), 0)
  await succeeds(hit, 'reset')
  cluster.start(hit.id)
  await until('three voters', async () => {
    const { members = [] } = (await cluster.status(hit.id)) ?? {}
    return members.filter(({ role, reachable }) => role === 'voter' && reachable).length === 3
  })
  await scene.assertKeys()

  await scene.underLoad(async () => {
    await scene.writeSome(healthy, 3)
    for (const node of cluster.sidecars)
      for (const path of [...otherFiles(node), ...neededFiles(node)]) copyAndTruncate(path)
    for (const node of cluster.sidecars) await advises(scene, node, backUpEverywhere)
  })
  const backups = await Promise.all(
    cluster.sidecars.map(async (node) => {
      assert.equal(await scene.write(node, 1000), false)
      const file = join(cluster.directory, `backup-${node.id}`)
      // If the leader has saved an entry that no follower can save, reads wait too (raft/early-commit.ts). No majority
      // then confirms the backup, which must say so, and must still hold every acknowledged key.
      const { exitCode, out, error } = await command(node, 'snapshot', file, '--json')
      assert.equal(exitCode, /No majority has confirmed .* Do not stop this node/.test(out) ? 3 : 0, out + error)
      return { file, index: JSON.parse(out).index }
    }),
  )
  for (const { id } of [healthy, other]) assert.equal(await cluster.kill(id, 'SIGTERM'), 0)
  const { out, error } = await command(hit, 'snapshot', join(cluster.directory, 'unconfirmed'))
  assert.match((out + error).replace(/\s+/g, ' '), /No majority has confirmed .* Do not stop this node/)
  assert.doesNotMatch(out + error, /copy\s+its\s+data/)
  await restore(scene, backups.reduce((best, each) => (each.index > best.index ? each : best)).file)
  await scene.assertKeys()
})

test('a shortened snapshot is written again for a backup, although no entry follows it', async (t) => {
  const scene = await Scene.start(t, 1)
  const node = scene.cluster.get('n1')
  await scene.fill()
  const file = join(scene.cluster.directory, 'backup')
  const newest = () => filesOf(node, '.snapshot').at(-1) as string
  const first = newest()
  truncateSync(first, 100)
  await call('POST', `${node.apiUrl}/v1/snapshot`)
  assert.equal(await advises(scene, node, backUpEverywhere), `Another program has destroyed ${first} on n1.`)
  // The node completes no writes, so no entry can follow this snapshot.
  const second = newest()
  truncateSync(second, 100)
  await succeeds(node, 'snapshot', file)
  assert.equal(newest(), second)
  await restore(scene, file)
  await scene.assertKeys()
})

test('a node that was killed before its next check names its snapshot, and a copy of that can be restored', async (t) => {
  const scene = await Scene.start(t, 1)
  const node = scene.cluster.get('n1')
  await scene.fill()
  await scene.cluster.kill('n1')
  for (const path of filesOf(node, '.segment')) rmSync(path)
  const { exitCode, out, error } = await command(node, 'run')
  const [, snapshot] = /newest intact snapshot is (\S+), .*`raft-sidecar restore`.*reset/.exec(out + error) ?? []
  assert.deepEqual([exitCode, snapshot], [65, filesOf(node, '.snapshot').at(-1)], out + error)
  const copy = join(scene.cluster.directory, 'copy')
  copyFileSync(snapshot as string, copy)
  await restore(scene, copy)
  await scene.assertKeys()
})
