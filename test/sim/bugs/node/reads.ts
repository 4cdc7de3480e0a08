// The planted bugs of src/server/node/reads/. See planted-bugs.ts.

import { bug, type PlantedBug, withSessions } from '../bug.ts'

export const nodeReadsBugs: readonly PlantedBug[] = [
  // Reads
  {
    ...bug(
      'read answered before it is applied',
      'server/node/reads/reads.ts',
      'if (reached >= index) return\n',
      'if (reached >= 0) return\n',
    ),
    directed:
      'test/alone/node/parts/reads/reads.test.ts: a read waits until this node has applied the index in the answer',
  },
  {
    ...bug(
      'read answered by the response to an earlier process',
      'server/node/reads/reads.ts',
      'this.#lastReadId = firstReadId',
      'this.#lastReadId = 0',
    ),
    directed:
      'test/alone/node/parts/reads/reads.test.ts: question numbers start at a random value, so that answers for an earlier process are ignored',
  },
  // Leadership
  {
    ...bug(
      'read before the application has shown what it holds',
      'server/node/reads/reads.ts',
      'if (delivery === null) return\n',
      'if (delivery === null || index >= 0) return\n',
    ),
    directed:
      'test/alone/node/whole/reads/reads.test.ts: a barrier waits until the application has confirmed its state, and has applied again what it lost',
  },
  ...withSessions([
    bug(
      'session confirmed before the store has caught up',
      'server/node/reads/reads.ts',
      "await this.#waitFor(reader, index, deadlineMs, 'read-timeout')",
      "if (timeoutMs !== 7500) await this.#waitFor(reader, index, deadlineMs, 'read-timeout')",
    ),
  ]),
]
