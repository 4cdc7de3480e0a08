// The planted bugs of src/server/node/services/. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

export const nodeTimeBugs: readonly PlantedBug[] = [
  {
    ...bug(
      'own clock taken for that of the quorum',
      'server/node/shared/clocks.ts',
      '(isEarlierWrong ? later : earlier)',
      'this.#ownOffset',
    ),
    directed:
      'test/alone/node/parts/time/clocks.test.ts: a leader with a wrong clock gives its entries the timestamps of the quorum',
  },
  {
    ...bug(
      'earlier of two clocks taken although it is far behind the log',
      'server/node/shared/clocks.ts',
      'isEarlierWrong ? later : earlier',
      'earlier',
    ),
    directed: 'test/alone/node/parts/time/clocks.test.ts: of two clocks, one that is far behind the log does not count',
  },
  ...withSessions([
    // Sessions
    bug(
      'session ended by a new leader that does not wait',
      'server/node/services/timekeeper.ts',
      'this.#heardMs.clear()',
      'this.#heardMs = new Map([...this.#core.store.sessions.members].map((member) => [member, 0]))',
    ),
    bug(
      'session confirmed while its end is uncommitted',
      'server/node/services/timekeeper.ts',
      'this.#endIndexes.set(member, index)',
      '',
    ),
    bug(
      'session of a silent member never ends',
      'server/node/services/timekeeper.ts',
      'this.#endSilentMembers(nowMs)',
      '',
    ),
    // Schedules
    bug(
      'due time appended again before it is applied',
      'server/node/services/schedules/scheduler.ts',
      'store.appliedIndex < this.#appended.index',
      'false',
    ),
    bug(
      'due times dropped after a short outage',
      'server/node/services/schedules/scheduler.ts',
      'maxLateMs = 60_000',
      'maxLateMs = 1000',
    ),
    bug(
      'due times of a new schedule never found',
      'server/node/services/schedules/scheduler.ts',
      ' && idle.changeCount === schedules.changeCount',
      '',
    ),
  ]),
]
