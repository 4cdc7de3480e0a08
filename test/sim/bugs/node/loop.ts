// The planted bugs of src/server/node/wiring/ and src/server/node/shared/, and of deadlines. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

function inScene(title: string, ...planted: PlantedBug[]): readonly PlantedBug[] {
  return planted.map((each) => ({ ...each, directed: `test/sim/slow/progress.test.ts: ${title}` }))
}

export const nodeLoopBugs: readonly PlantedBug[] = [
  // Progress during a fault
  ...inScene(
    'a majority replaces a leader',
    bug(
      'deaf leader stays for long',
      'server/raft/leader.ts',
      'silenceMs > electionTimeoutMaxMs',
      'silenceMs > 9 * electionTimeoutMaxMs',
    ),
  ),
  ...inScene(
    'a majority takes writes',
    bug('leader with a full disk stays', 'server/raft/storage.ts', 'if (roomier !== null)', 'if (false)'),
  ),
  // Deadlines
  ...inScene(
    'the ticks of a quiet cluster',
    bug('regular tick comes late', 'server/node/wiring/ticks.ts', 'nowMs + 1.5 * (', 'nowMs + 3 * ('),
    bug(
      'tick comes after its deadline',
      'server/node/wiring/ticks.ts',
      ': dueMs + 1',
      ": dueMs + (this.#core.raft.role.name === 'leader' ? 140 : 1)",
    ),
    bug(
      'algorithm names no deadline',
      'server/node/wiring/duties.ts',
      'dueMs: (nowMs) => (options.storage.isFull ? nowMs : raft.tickDueMs),',
      '',
    ),
  ),
  ...withSessions([
    bug(
      'deadline of the store named too late',
      'server/node/services/sweeper.ts',
      'if (!store.isDue(then) && !this.#isTimeOld(then))',
      'if (!this.#isTimeOld(then))',
    ),
    bug(
      'deadline of a proposal named too late',
      'server/node/writes/proposals.ts',
      'Math.min(dueMs, deadlineMs)',
      'Math.min(dueMs, deadlineMs + 100)',
    ),
    bug(
      'deadline of a read named too late',
      'server/node/reads/reads.ts',
      'repeatMs, this.#asking.dueMs, this.#followers.dueMs, readersMs',
      'repeatMs',
    ),
    bug(
      'deadline of a schedule named too late',
      'server/node/services/schedules/scheduler.ts',
      'nowMs + this.#idleUntilMs',
      'nowMs + 100 + this.#idleUntilMs',
    ),
    bug(
      'deadline of a session named too late',
      'server/node/services/sessions/sessions.ts',
      'dueMs, session.dueMs(nowMs), ',
      'dueMs, ',
    ),
  ]),
  // Reads
  {
    ...bug(
      'standing lags behind the promises',
      'server/node/wiring/peer-events.ts',
      'const { durable } = this.#neighbours.saves',
      'const durable = { term: 0, lastIndex: 0 }',
    ),
    directed:
      'test/alone/node/whole/members/lost-data.test.ts: a standing covers an acknowledgement as soon as that has left',
  },
  // Snapshots and what leaves the log (§7)
  {
    ...bug(
      'application restored from a snapshot that is not installed yet',
      'server/node/wiring/delivery-source.ts',
      'await storeApplier.loaded()\n',
      'await null\n',
    ),
    directed:
      'test/alone/node/whole/disk/install-snapshot.test.ts: a snapshot is neither acknowledged nor given to the application before it is durable',
  },
  // Members that lost data
  {
    ...bug(
      'cluster version raised while a member of the previous release is away',
      'server/node/shared/core.ts',
      'return peer?.connected ? peer.version : null',
      'return peer?.connected ? peer.version : version',
    ),
    directed:
      'test/alone/node/whole/writes/leader-duties.test.ts: the cluster version rises only when every member is connected and supports the next version',
  },
]
