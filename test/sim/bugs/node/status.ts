// The planted bugs of src/server/node/status/. See planted-bugs.ts.

import { bug, type PlantedBug } from '../bug.ts'

/** Each takes a problem out of the status, or keeps one for too long. */
export const untrueStatuses: readonly PlantedBug[] = [
  bug('failing calls not reported', 'server/node/status/diagnosis.ts', 'failingCalls(status, known)', '[]'),
  bug(
    'stuck queues not reported',
    'server/node/status/diagnosis.ts',
    'queueProblems(status.store.queues, status.store.pausedByRestore.queues > 0)',
    '[]',
  ),
  bug('other members not reported', 'server/node/status/diagnosis.ts', '...memberProblems(status),', ''),
  bug(
    'failing calls reported indefinitely',
    'server/node/shared/failure-tally.ts',
    ' || this.#isOver(this.#verdict, nowMs)',
    '',
  ),
].map((each) => ({ ...each, directed: 'test/sim/status/long/truth.test.ts: the status shows' }))

export const nodeStatusBugs: readonly PlantedBug[] = [
  ...untrueStatuses,
  {
    ...bug(
      'failing calls forgotten at a restart',
      'server/node/wiring/duties.ts',
      'new SymptomKeeper(options, parts.symptoms)',
      '{ tick(_nowMs: number) {} }',
    ),
    directed: 'test/sim/status/long/truth.test.ts: failing commands on a node that also keeps crashing',
  },
  {
    ...bug(
      'calls count as failing only above three quarters',
      'server/node/shared/failure-tally.ts',
      '> now.successes - first.successes',
      '> 3 * (now.successes - first.successes)',
    ),
    directed: 'test/sim/status/slow/most-calls.test.ts: the status shows a problem',
  },
  {
    ...bug(
      'acquired before the application has caught up',
      'server/node/members/events.ts',
      "this.#acquiredTerm === null && this.#core.appliedIndex('application') >= role.noopIndex",
      'this.#acquiredTerm === null',
    ),
    directed:
      'test/alone/node/whole/status/leadership.test.ts: a leader acquires leadership only when its application holds everything through the first entry of the term',
  },
  {
    ...bug(
      'lost event not sent',
      'server/node/members/events.ts',
      "this.#acquiredTerm = null\n      tell('lost')",
      'this.#acquiredTerm = null',
    ),
    directed:
      'test/alone/node/whole/status/leadership.test.ts: a node reports the leader, and its own leadership after its application has caught up',
  },
  {
    ...bug('old report replaces a newer one', 'server/node/members/member-reports.ts', 'known.via !== via', 'false'),
    directed: 'test/alone/node/whole/standby/relayed-reports.test.ts: an old report from a slow relay',
  },
]
