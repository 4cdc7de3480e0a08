// A cluster moves from the previous release to this one, node by node and under load. Until the last node is upgraded,
// every node can go back.

import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { test } from 'node:test'
import { sidecarProgram } from '../../scripts/build/compile.ts'
import { spokenVersions } from '../../src/peers/protocol-version.ts'
import { until } from '../until.ts'
import { command } from './command.ts'
import { buildPreviousRelease, whyNoPreviousRelease } from './previous-release.ts'
import { ClusterProcesses, type SidecarProcess } from './processes.ts'
import { missingOn, Workload } from './workload.ts'

/** The leader compacts its log often, so a node that returns needs a snapshot. */
const often = { SNAPSHOT_THRESHOLD: '30', MAX_LOG_ENTRIES: '10', SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }

test('a cluster is upgraded node by node under load, can go back before that, and loses nothing', {
  skip: whyNoPreviousRelease(),
}, async (t) => {
  const previous = await buildPreviousRelease()
  t.after(() => rm(previous.directory, { recursive: true }))
  const cluster = await ClusterProcesses.start({ size: 3, program: previous.program, env: () => often })
  t.after(() => cluster.close())
  await cluster.serve()
  const workload = new Workload(cluster, 'upgrade').start()

  await t.test('an upgraded node leads nodes of the previous release, and can go back to that release', async () => {
    const first = await cluster.leader()
    const second = cluster.sidecars.find(({ id }) => id !== first.id) as SidecarProcess
    await restart(cluster, first)
    await until(`${first.id} to lead`, async () => {
      const leader = await cluster.leader()
      return leader.id === first.id || (await command(leader, 'transfer', first.id)).exitCode === 0 ? true : null
    })
    await restart(cluster, second, previous.program)
    await restart(cluster, first, previous.program)
  })

  await t.test('the nodes are upgraded one after another, the leader last', async () => {
    const leader = await cluster.leader()
    const followers = cluster.sidecars.filter(({ id }) => id !== leader.id)
    for (const sidecar of [...followers, leader]) await restart(cluster, sidecar)
    for (const { id } of cluster.sidecars) {
      await until(`${id} to know the new cluster version`, async () =>
        (await cluster.status(id))?.clusterVersion === spokenVersions.newest ? true : null,
      )
    }
  })

  await workload.stop()
  for (const { id } of cluster.sidecars) {
    await cluster.caughtUp(id)
    assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
  }
  assert.deepEqual(cluster.surprises, [])
})

/** Starts the node again, with this release or the given one, when it needs a snapshot of the leader. */
async function restart(cluster: ClusterProcesses, sidecar: SidecarProcess, program = sidecarProgram): Promise<void> {
  await cluster.kill(sidecar.id, 'SIGTERM')
  const committed = (await cluster.status((await cluster.leader()).id))?.commitIndex ?? 0
  await until('the leader to compact its log', async () => {
    const { id } = await cluster.leader()
    return ((await cluster.status(id))?.firstIndex ?? 0) > committed + 1 ? true : null
  })
  sidecar.log = []
  cluster.start(sidecar.id, program)
  await until(`${sidecar.id} to serve`, () => cluster.status(sidecar.id))
  await cluster.caughtUp(sidecar.id)
  assert.match(sidecar.log.join(''), /Installed the snapshot of/)
}
