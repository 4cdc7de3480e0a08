// The scenarios of `npm run test:faults -- --only NAME`. scenarios.test.ts has their short forms.

import { bullMqUnderKills, runningBullMqJob } from './bullmq.ts'
import { callUnderKills } from './calls.ts'
import { scale } from './fleet.ts'
import { jobsDuring, jobsUnderKills } from './jobs.ts'
import { keepsJobs } from './kept-jobs.ts'
import { ordersUnderKills } from './orders.ts'
import { scheduleUnderKills } from './schedule.ts'
import { blockOwner, cutOffHolder, heldLock, killOwners, restartAll, runningJob } from './sessions.ts'
import type { Figure, Stage, StageOptions } from './stage.ts'

/** Each scenario has its own defaults. */
export interface Size {
  readonly kills: number | undefined
  readonly minutes: number | undefined
}

export interface Scenario extends StageOptions {
  readonly claim: string
  run(stage: Stage, size: Size): Promise<readonly Figure[]>
}

export const scenarios: ReadonlyMap<string, Scenario> = new Map(
  Object.entries<Scenario>({
    'killed-holder': {
      claim: 'the lock of a killed process is free within a second',
      run: (stage, { kills = 6 }) => killOwners(stage, heldLock, Math.max(kills, 1)),
    },
    'killed-worker': {
      claim: 'the job of a killed worker is back within a second',
      run: (stage, { kills = 6 }) => killOwners(stage, runningJob, Math.max(kills, 1)),
    },
    'cut-off-holder': {
      claim: 'a holder whose machine is cut off hears "lost" before the lock is passed on',
      hasRelays: true,
      async run(stage) {
        const [, follower, other] = await stage.ranked()
        const first = await cutOffHolder(stage, follower, other)
        const [leader, next] = await stage.ranked()
        return [...first, ...(await cutOffHolder(stage, leader, next))]
      },
    },
    'blocked-holder': {
      claim: 'a holder whose event loop is blocked for 30 s keeps its lock',
      run: async (stage) => await blockOwner(await heldLock(stage, stage.nodes[0], stage.nodes[1]), 30_000),
    },
    'blocked-worker': {
      claim: 'a worker whose event loop is blocked for 60 s keeps its job',
      run: async (stage) => await blockOwner(await runningJob(stage, stage.nodes[0], stage.nodes[1]), 60_000),
    },
    'rolling-restart': {
      claim: 'a rolling restart of all sidecars ends no lock and repeats no job',
      run: restartUnderContests,
    },
    'rolling-upgrade': {
      claim: 'a rolling upgrade from the previous release ends no lock and repeats no job, under load',
      beginsWithPrevious: true,
      run: (stage) => keepsJobs(stage, () => jobsDuring(stage, () => restartUnderContests(stage))),
    },
    schedule: {
      claim: 'a command every second enters the log once per due time, while leaders are killed',
      run: (stage, { minutes = 2, kills = Math.ceil(6 * minutes) }) =>
        scheduleUnderKills(stage, 1000, 60 * minutes, kills),
    },
    jobs: {
      claim: '100,000 jobs are finished exactly once, while sidecars and workers are killed',
      run: (stage, { kills = 20 }) => jobsUnderKills(stage, 100_000, kills),
    },
    orders: {
      claim: '1,000 orders with steps, a sleep and children have the right sums, while sidecars and workers are killed',
      run: (stage, { kills = 20 }) => ordersUnderKills(stage, 1000, Math.max(kills, 1)),
    },
    bullmq: {
      claim: '20,000 BullMQ jobs are completed once under kills, and a worker blocked for 60 s keeps its job',
      async run(stage, { kills = 20 }) {
        return [
          ...(await bullMqUnderKills(stage, 20_000, kills)),
          ...(await killOwners(stage, runningBullMqJob, 3)),
          ...(await blockOwner(await runningBullMqJob(stage, stage.nodes[0], stage.nodes[1]), 60_000)),
        ]
      },
    },
    fleet: {
      claim: 'a fleet scales from 3 to 15 machines and back three times, with machines that vanish, and loses nothing',
      spares: 36,
      run: (stage) => scale(stage, 15, 3),
    },
    soak: {
      claim: '256 calls at a time through one client take effect exactly once',
      run: (stage, { minutes = 10, kills = Math.ceil(6 * minutes) }) => callUnderKills(stage, minutes * 60_000, kills),
    },
  }),
)

/** A process on each node has a lock, and another one has a running job. */
async function restartUnderContests(stage: Stage): Promise<Figure[]> {
  const [a, b, c] = stage.nodes
  const contests = [heldLock, runningJob].flatMap((begin) => [
    begin(stage, a, b),
    begin(stage, b, c),
    begin(stage, c, a),
  ])
  return await restartAll(stage, await Promise.all(contests), 12_000)
}
