// The planted bugs of src/node/time/. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

export const nodeTimeBugs: readonly PlantedBug[] = [
  {
    ...bug(
      'own clock taken for that of the quorum',
      'node/time/clocks.ts',
      'const median = offsets[Math.floor((offsets.length - 1) / 2)] ?? this.#ownOffset',
      'const median = this.#ownOffset',
    ),
    directed:
      'test/node/time/clocks.test.ts: a leader with a wrong clock gives its entries the timestamps of the quorum',
  },
  ...withSessions([
    // Sessions
    bug(
      'session ended by a new leader that does not wait',
      'node/time/timekeeper.ts',
      'this.#heardMs.clear()',
      'this.#heardMs = new Map([...this.#core.store.sessions.members].map((member) => [member, 0]))',
    ),
    bug(
      'session confirmed while its end is uncommitted',
      'node/time/timekeeper.ts',
      'this.#endIndexes.set(member, index)',
      '',
    ),
    bug('session of a silent member never ends', 'node/time/timekeeper.ts', 'this.#endSilentMembers(nowMs)', ''),
    // Schedules
    bug(
      'due time appended again before it is applied',
      'node/time/scheduler.ts',
      'store.appliedIndex < this.#appended.index',
      'false',
    ),
    bug('due times dropped after a short outage', 'node/time/scheduler.ts', 'maxLateMs = 60_000', 'maxLateMs = 1000'),
    bug(
      'due times of a new schedule never found',
      'node/time/scheduler.ts',
      ' && idle.changeCount === schedules.changeCount',
      '',
    ),
  ]),
]
