// The planted bugs of the rules by which a backlog drains from a full store. See planted-bugs.ts.

import { bug, inStoreTest, type PlantedBug, withSessions } from './bug.ts'

const room = 'server/store/jobs/room.ts'
const starts = 'server/store/jobs/room-starts.ts'
const attempts = 'server/store/jobs/attempts.ts'

export const roomBugs: readonly PlantedBug[] = withSessions([
  ...[
    bug(
      'backlog: snooze leaves history on a full store',
      attempts,
      "(outcome === 'lost' ? isTight : isFull)",
      "(outcome !== 'snoozed' && (outcome === 'lost' ? isTight : isFull))",
    ),
    bug('backlog: waits are not counted', 'server/store/jobs/job.ts', 'bytes += waitsBytes(waits)', 'void 0'),
    bug(
      'backlog: every attempt may use the whole reserve',
      room,
      "lastingBytes), 'tight')",
      "lastingBytes), 'reserve')",
    ),
    bug(
      'backlog: attempt that gives way is spent',
      attempts,
      "this.#withinRoom(job, this.#stopUnspent(job, 'released'))",
      "this.#withinRoom(job, this.stop(job, 'released'))",
    ),
    bug(
      'backlog: begun jobs start first below the limit',
      'server/store/tables.ts',
      'this.sizeBytes > this.maxBytes * roomLevels.short',
      'this.sizeBytes > 0',
    ),
  ].map((planted) => ({
    ...planted,
    directed: 'test/sim/coordination/slow/backlog.test.ts: random backlogs of families',
  })),
  ...inStoreTest('slow/room', 'above 17/16 of the limit, a queue with a sleeping job', [
    bug('backlog: new jobs are not held', room, 'jobs.begun.holding > 0 && this.#store.isShort', 'false'),
  ]),
  ...inStoreTest('slow/room', 'children start before the new jobs that are held', [
    bug(
      'backlog: held job blocks its group',
      'server/store/jobs/begun.ts',
      'this.#stopping.get(job.id) === undefined) this.#line.add(job)',
      'false) this.#line.add(job)',
    ),
  ]),
  ...inStoreTest('slow/room', 'above 18/16 of the limit only the lead may grow', [
    bug('backlog: lead grows without a bound', room, 'isAdmitted = !this.#store.isBeyondReserve && ', 'isAdmitted = '),
  ]),
  ...inStoreTest('slow/room', 'the lead stays while it sleeps', [
    bug(
      'backlog: lead changes while it sleeps',
      room,
      '!hasEnded(job) && job.details.awaiting === undefined',
      '!hasEnded(job) && !job.details.isAway',
    ),
  ]),
  ...inStoreTest('slow/room', 'the lead takes the slot of the youngest refused attempt', [
    bug('backlog: lead takes no slot', starts, 'if (evicted !== undefined) return { evicted }', ''),
  ]),
  ...inStoreTest('slow/chosen-retention', 'a queue keeps 10,000 failed jobs before the upgrade', [
    bug(
      'retention: upgrade keeps the limit of failed jobs',
      'server/store/tables.ts',
      'queue.upgradeFrom(before)',
      'void queue',
    ),
  ]),
  ...inStoreTest('slow/chosen-retention', 'an outage of a full store loses no job', [
    bug('retention: errors outgrow the reserve', attempts, '(hasManyFailures || isBeyondReserve)', 'false'),
  ]),
  ...inStoreTest('slow/chosen-retention', 'kept results stay within the reserve', [
    bug('retention: kept results outgrow the reserve', 'server/store/reserve.ts', '!finish.deletes && ', 'false && '),
  ]),
  bug(
    'retention: crowded store ignores keepResults',
    'server/store/jobs/retention.ts',
    'keepsResultsLonger(settings) ? undefined : oldest',
    'oldest',
  ),
  bug(
    'retention: no limit of failed jobs keeps none',
    'server/store/jobs/retention.ts',
    'settings.maxFailed ?? Number.POSITIVE_INFINITY',
    'settings.maxFailed ?? 0',
  ),
  ...inStoreTest('slow/room', 'the lead passes its group', [
    bug(
      'backlog: lead does not pass its group',
      starts,
      'job === undefined || jobs.stopping.get(job.id)',
      'job === undefined || job.group !== null || jobs.stopping.get(job.id)',
    ),
  ]),
])
