// The planted bugs of src/node/wiring/ and src/node/shared/, and of deadlines. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

export const nodeLoopBugs: readonly PlantedBug[] = [
  // Deadlines
  ...withSessions([
    bug(
      'deadline of the store named too late',
      'node/services/sweeper.ts',
      'if (!store.isDue(then) && !this.#isTimeOld(then))',
      'if (!this.#isTimeOld(then))',
    ),
    bug(
      'deadline of a proposal named too late',
      'node/writes/proposals.ts',
      'Math.min(dueMs, deadlineMs)',
      'Math.min(dueMs, deadlineMs + 100)',
    ),
    bug(
      'deadline of a read named too late',
      'node/reads/reads.ts',
      'repeatMs, this.#asking.dueMs, this.#followers.dueMs, readersMs',
      'repeatMs',
    ),
    bug(
      'deadline of a schedule named too late',
      'node/services/schedules/scheduler.ts',
      'nowMs + this.#idleUntilMs',
      'nowMs + 100 + this.#idleUntilMs',
    ),
    bug(
      'deadline of a session named too late',
      'node/services/sessions/sessions.ts',
      'dueMs, session.dueMs(nowMs), ',
      'dueMs, ',
    ),
  ]),
  // Reads
  {
    ...bug(
      'standing lags behind the promises',
      'node/wiring/peer-events.ts',
      'const { durable } = this.#neighbours.saves',
      'const durable = { term: 0, lastIndex: 0 }',
    ),
    directed:
      'test/whole-node/members/lost-data.test.ts: a standing covers an acknowledgement as soon as that has left',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'application restored from a snapshot that is not installed yet',
      'node/wiring/delivery-source.ts',
      'await storeApplier.loaded()\n',
      'await null\n',
    ),
    directed:
      'test/whole-node/disk/install-snapshot.test.ts: a snapshot is neither acknowledged nor given to the application before it is durable',
  },
  // Members that lost data
  {
    ...bug(
      'cluster version raised while a member of the previous release is away',
      'node/shared/core.ts',
      'return peer?.connected ? peer.version : null',
      'return peer?.connected ? peer.version : version',
    ),
    directed:
      'test/whole-node/writes/leader-duties.test.ts: the cluster version rises only when every member is connected and supports the next version',
  },
]
