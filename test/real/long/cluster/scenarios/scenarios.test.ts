// Short forms of the scenarios, on one cluster. Their figures depend on the machine, so they are not checked here.
// The rolling restart has no short form: a lock outlasts a restart only if the machine needs less than 6 s for it.

import { after, afterEach, before, test } from 'node:test'
import { callUnderKills } from '../../../../tools/cluster/scenarios/calls.ts'
import { jobsUnderKills } from '../../../../tools/cluster/scenarios/jobs.ts'
import { ordersUnderKills } from '../../../../tools/cluster/scenarios/orders.ts'
import { scheduleUnderKills } from '../../../../tools/cluster/scenarios/schedule.ts'
import {
  blockOwner,
  cutOffHolder,
  heldLock,
  killOwners,
  runningJob,
} from '../../../../tools/cluster/scenarios/sessions.ts'
import { Stage } from '../../../../tools/cluster/scenarios/stage.ts'

let stage: Stage

before(async () => {
  stage = await Stage.start({ hasRelays: true })
})
afterEach(() => stage.assertNoCrash())
after(() => stage.close())

test('the lock and the job of a killed process pass to another process, with a larger token', async () => {
  await Promise.all([heldLock, runningJob].map((begin) => killOwners(stage, begin, 1)))
})

// Both faults must outlast a session, so they share that time.
test('a holder that is cut off hears "lost" first, while blocked processes keep their lock and job', async () => {
  const [leader, second, third] = await stage.ranked()
  const contests = await Promise.all([heldLock(stage, second, third), runningJob(stage, third, second)])
  await Promise.all([cutOffHolder(stage, leader, second), ...contests.map((contest) => blockOwner(contest, 11_000))])
})

test('each due time of a schedule arrives once when the leader is killed', async () => {
  await scheduleUnderKills(stage, 100, 6, 1)
})

test('each job is finished once when a sidecar and a worker are killed', async () => {
  await jobsUnderKills(stage, 1000, 2)
})

test('orders with steps, a sleep and children have the right sums when a worker and a sidecar are killed', async () => {
  await ordersUnderKills(stage, 60, 2)
})

test('calls that travel together take effect once when their sidecar or the leader is killed', async () => {
  await callUnderKills(stage, 0, 2)
})
