// A BullMQ application while processes die. `npm run test:faults -- --only bullmq` is the long form.

import assert from 'node:assert/strict'
import { after, afterEach, before, type TestContext, test } from 'node:test'
import { Queue } from 'bullmq'
import { ClusterProcesses } from '../../../../scripts/harness/processes.ts'
import { until } from '../../../../scripts/harness/until.ts'
import { useSidecar } from '../../../../src/js/bullmq/bullmq.ts'
import { reaches } from '../../../tools/bullmq/scenarios/scene.ts'
import { Actor } from '../../../tools/cluster/scenarios/actor.ts'
import { bullMqUnderKills, runningBullMqJob } from '../../../tools/cluster/scenarios/bullmq.ts'
import { killOwners } from '../../../tools/cluster/scenarios/sessions.ts'
import { Stage } from '../../../tools/cluster/scenarios/stage.ts'
import { orInSoak } from '../../../tools/variants.ts'

let stage: Stage

before(async () => {
  stage = await Stage.start()
})
afterEach(() => stage.assertNoCrash())
after(() => stage.close())

/**
 * Eight jobs are running and more are waiting when `stop` ends a sidecar. Their processors return, and more jobs are
 * added, before `start` brings it back.
 */
async function assertEachRunsOnce(
  t: TestContext,
  url: string,
  stop: () => Promise<unknown>,
  start: () => Promise<unknown>,
) {
  useSidecar({ url })
  const queue = new Queue('steady', { connection: {} })
  const worker = new Actor(url, { type: 'bullmq', queues: [queue.name], concurrency: 8, waits: true })
  t.after(() => Promise.all([worker.kill(), queue.close()]))
  const add = () => Promise.all(Array.from({ length: 20 }, (_, number) => queue.add('job', number)))
  const early = await add()
  await worker.said('started', 7)
  await stop()
  worker.order({ type: 'finish' })
  const [late] = await Promise.all([add(), start()])
  await reaches(queue, { completed: 40, failed: 0, waiting: 0, active: 0 })
  await until(() => worker.all('completed').length >= 40)
  const once = [...early, ...late].map(({ id }) => `steady ${id} 1`).sort()
  for (const type of ['started', 'completed'] as const)
    assert.deepEqual(
      worker
        .all(type)
        .map(({ id, token }) => `${id} ${token}`)
        .sort(),
      once,
    )
  assert.deepEqual(worker.all('trouble'), [])
}

test('a fail-over fails no job, and runs none twice', async (t) => {
  const { cluster } = stage
  const [leader, follower] = await stage.ranked()
  await assertEachRunsOnce(
    t,
    cluster.get(follower.id).apiUrl,
    () => cluster.kill(leader.id),
    () => cluster.leader(),
  )
  cluster.start(leader.id)
  await cluster.caughtUp(leader.id)
})

// The node is alone, because other nodes would end its sessions if a busy machine needed 10 s for the restart.
for (const signal of orInSoak<NodeJS.Signals[]>(['SIGKILL'], ['SIGTERM', 'SIGKILL'])) {
  test(`a restart of the sidecar after ${signal} fails no job, and runs none twice`, async (t) => {
    const cluster = await ClusterProcesses.start({ size: 1 })
    try {
      const { id, apiUrl } = await cluster.leader()
      await assertEachRunsOnce(
        t,
        apiUrl,
        () => cluster.kill(id, signal),
        async () => cluster.start(id),
      )
    } finally {
      t.after(() => cluster.close())
    }
  })
}

test('the job of a killed worker passes to another worker, and counts as stalled once', async () => {
  await killOwners(stage, runningBullMqJob, 1)
})

test('plain jobs, flows and schedulers are completed once when a sidecar and a worker are killed', async () => {
  await bullMqUnderKills(stage, 400, 2)
})
