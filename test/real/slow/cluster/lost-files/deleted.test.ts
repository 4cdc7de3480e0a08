// Another program deletes or replaces the files of real nodes under load. The listeners are behind, so the logs have
// the only copies of the commands.

import assert from 'node:assert/strict'
import { statSync } from 'node:fs'
import { test } from 'node:test'
import type { SidecarProcess } from '../../../../../scripts/harness/processes.ts'
import { until } from '../../../../../scripts/harness/until.ts'
import { exitCodes } from '../../../../../src/server/base/errors.ts'
import { runAt } from '../../../../tools/cli/command-line.ts'
import { SlowSync, whyNoSlowSync } from '../../../../tools/cluster/slow-sync.ts'
import { accidents, filesOf, neededFiles, otherFiles, reported, Scene } from './scene.ts'

/** Hits all files, and returns those that must come back. */
function strike(node: SidecarProcess, accident: keyof typeof accidents): string[] {
  const paths = neededFiles(node)
  assert.ok(filesOf(node, '.segment').length >= 3 && filesOf(node, '.snapshot').length >= 1, paths.join())
  node.log.length = 0
  for (const path of [...otherFiles(node), ...paths]) accidents[accident](path)
  return paths
}

test('a restart finds every write and command after all kinds of file were taken, on one member and on all', async (t) => {
  const scene = await Scene.start(t, 3)
  const { cluster } = scene
  await scene.fill()
  for (const [count, accident, signal] of [
    [1, 'deleted', 'SIGKILL'],
    [1, 'replaced', 'SIGTERM'],
    [3, 'replaced', 'SIGKILL'],
    [3, 'deleted', 'SIGTERM'],
  ] as const) {
    const nodes = count === 1 ? [await cluster.leader()] : cluster.sidecars
    await scene.underLoad(async () => {
      const hit = nodes.map((node) => ({ node, paths: strike(node, accident) }))
      const goal = scene.keys.length + 5
      await until('more writes', () => scene.keys.length >= goal)
      // An orderly stop does not depend on an earlier check.
      if (signal === 'SIGKILL')
        for (const { node, paths } of hit) {
          await until(`the files of ${node.id}`, () =>
            paths.every((path) => reported(node, 'file-put-back').includes(path)),
          )
          assert.equal((await scene.problem(node, 'file-put-back')).severity, 'warning')
          await until('`status` to name a file', async () => {
            const { stdout } = await runAt(node.apiUrl, ['status'])
            return reported(node, 'file-put-back').some((path) => stdout.includes(path))
          })
        }
      await Promise.all(nodes.map(({ id }) => cluster.kill(id, signal)))
      for (const { paths } of hit) for (const path of paths) assert.ok(statSync(path).size > 0, path)
    })
    for (const { id } of nodes) cluster.start(id)
    await cluster.serve()
    await scene.assertKeys()
  }
  await scene.assertCommands()
})

test('a node that exits for an error of its disk first puts its deleted files back', {
  skip: whyNoSlowSync(),
}, async (t) => {
  const scene = await Scene.start(t, 1)
  const { cluster } = scene
  const node = cluster.get('n1')
  await scene.fill()
  const exit = cluster.exit('n1')
  // The regular copies need fdatasync too, so only the copy before the exit can succeed.
  const failing = await SlowSync.failing(node.child?.pid as number)
  t.after(() => failing.end())
  cluster.signal('n1', 'SIGSTOP')
  const paths = strike(node, 'deleted')
  const writing = scene.write(node)
  cluster.signal('n1', 'SIGCONT')
  assert.equal(await exit, exitCodes.ioError)
  assert.equal(await writing, false)
  assert.deepEqual(neededFiles(node), paths)
  cluster.start('n1')
  await cluster.serve()
  await scene.assertKeys()
  await scene.assertCommands()
})
