// The planted bugs of src/server/node/applying/. See planted-bugs.ts.

import { bug, type PlantedBug } from '../bug.ts'

export const nodeApplyingBugs: readonly PlantedBug[] = [
  // Skips
  {
    ...bug(
      'commands delivered before it is known what is skipped',
      'server/node/applying/readers.ts',
      'if (this.isCaughtUp) this.#deliverThrough(store.appliedIndex)',
      'this.#deliverThrough(store.appliedIndex)',
    ),
    directed:
      'test/alone/node/whole/applying/catch-up.test.ts: a node does not deliver a command that was skipped while',
  },
  // Delivery
  {
    ...bug(
      'application receives entries beyond the commit index',
      'server/node/applying/readers.ts',
      'delivery?.commit(index)',
      'delivery?.commit(this.#core.raft.log.lastIndex)',
    ),
    directed:
      'test/alone/node/whole/disk/install-snapshot.test.ts: a snapshot of entries that the log holds commits these entries and replaces nothing',
  },
]
