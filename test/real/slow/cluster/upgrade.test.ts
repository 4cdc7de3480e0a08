// A cluster moves from the previous release to this one, node by node and under load. Until the last node is upgraded,
// every node can go back.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { sidecarProgram } from '../../../../scripts/build/compile.ts'
import { whyNoPreviousRelease } from '../../../../scripts/harness/previous-release.ts'
import type { ClusterProcesses, SidecarProcess } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { command } from '../../../tools/cluster/command.ts'
import { finishCalls } from '../../../tools/cluster/scenarios/calls.ts'
import { scheduleUnderKills } from '../../../tools/cluster/scenarios/schedule.ts'
import { heldLock, runningJob } from '../../../tools/cluster/scenarios/sessions.ts'
import { Stage } from '../../../tools/cluster/scenarios/stage.ts'
import { missingOn, Workload } from '../../../tools/cluster/workload.ts'

/** The leader compacts its log often, so a node that returns needs a snapshot. */
const often = { SNAPSHOT_THRESHOLD: '30', MAX_LOG_ENTRIES: '10', SEGMENT_BYTES: '64KiB', MAX_COMMAND_BYTES: '4KiB' }

test('a cluster is upgraded node by node under load, can go back before that, and loses nothing', {
  skip: whyNoPreviousRelease(),
}, async (t) => {
  const stage = await Stage.start({ beginsWithPrevious: true, env: often })
  t.after(() => stage.close())
  const { cluster } = stage
  const previous = stage.previous ?? assert.fail()
  const [here, there] = await stage.ranked()
  // The sidecar of this client changes its release three times.
  const caller = stage.actor(here, { type: 'caller', lanes: 8, pauseMs: 200 })
  await caller.said('ready')
  const workload = new Workload(cluster, 'upgrade').start()

  await t.test('an upgraded node leads nodes of the previous release, and can go back to that release', async () => {
    const first = cluster.get(here.id)
    const second = cluster.get(there.id)
    await restart(cluster, first)
    await until(`${first.id} to lead`, async () => {
      const leader = await cluster.leader()
      return leader.id === first.id || (await command(leader, 'transfer', first.id)).exitCode === 0 ? true : null
    })
    await restart(cluster, second, previous.program)
    await restart(cluster, first, previous.program)
  })

  await t.test('the nodes are upgraded one after another, and one can go back before the last', async () => {
    const leader = await cluster.leader()
    const followers = cluster.sidecars.filter(({ id }) => id !== leader.id)
    for (const sidecar of followers) await restart(cluster, sidecar)
    for (const program of [previous.program, sidecarProgram])
      await restart(cluster, followers[0] ?? assert.fail(), program)
    await restart(cluster, leader)
    await stage.upgraded()
  })

  await workload.acknowledges(50)
  await workload.stop()
  await finishCalls(stage, caller)

  await t.test('locks, transactions, jobs and schedules work after the upgrade', async () => {
    await Promise.all([heldLock, runningJob].map(async (begin) => (await begin(stage, here, there)).assertKept()))
    await scheduleUnderKills(stage, 100, 2, 0)
  })

  for (const { id } of cluster.sidecars) {
    await cluster.caughtUp(id)
    assert.deepEqual(await missingOn(cluster, id, workload.acknowledged, 'local'), [], `on ${id}`)
  }
  stage.assertNoCrash()
})

/** Starts the node again, with this release or the given one, when it needs a snapshot of the leader. */
async function restart(cluster: ClusterProcesses, sidecar: SidecarProcess, program = sidecarProgram): Promise<void> {
  await cluster.kill(sidecar.id, 'SIGTERM')
  const lastIndex = (await cluster.status((await cluster.leader()).id))?.lastIndex ?? 0
  await until('the leader to compact its log', async () => {
    const { id, apiUrl } = await cluster.leader()
    // A large snapshot waits until the log has grown by its size.
    const filler = { method: 'PUT', headers: { 'content-type': 'application/json' }, body: `"${'x'.repeat(3000)}"` }
    await Promise.all(Array.from({ length: 10 }, async () => (await fetch(`${apiUrl}/v1/kv/filler`, filler)).text()))
    return ((await cluster.status(id))?.firstIndex ?? 0) > lastIndex + 1 ? true : null
  })
  sidecar.log = []
  cluster.start(sidecar.id, program)
  await until(`${sidecar.id} to serve`, () => cluster.status(sidecar.id))
  await cluster.caughtUp(sidecar.id)
  assert.match(sidecar.log.join(''), /Installed the snapshot of/)
}
