// The planted bugs of src/node/status/. See planted-bugs.ts.

import { bug, type PlantedBug } from '../bug.ts'

export const nodeStatusBugs: readonly PlantedBug[] = [
  {
    ...bug(
      'acquired before the application has caught up',
      'node/status/events.ts',
      "this.#acquiredTerm === null && this.#core.appliedIndex('application') >= role.noopIndex",
      'this.#acquiredTerm === null',
    ),
    directed:
      'test/whole-node/status/leadership.test.ts: a leader acquires leadership only when its application holds everything through the first entry of the term',
  },
  {
    ...bug(
      'lost event not sent',
      'node/status/events.ts',
      "this.#acquiredTerm = null\n      tell('lost')",
      'this.#acquiredTerm = null',
    ),
    directed:
      'test/whole-node/status/leadership.test.ts: a node reports the leader, and its own leadership after its application has caught up',
  },
]
