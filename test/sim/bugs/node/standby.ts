// The planted bugs of src/server/node/standby/. See planted-bugs.ts.

import { bug, bugs, inFleets, type PlantedBug } from '../bug.ts'

const relaysItsWholeLog = [
  [
    'server/node/standby/relay.ts',
    '!needsSnapshot && index < raft.commitIndex',
    '!needsSnapshot && index < raft.log.durableIndex',
  ],
  [
    'server/node/standby/relay.ts',
    'const { currentTerm: term, commitIndex } = raft',
    'const term = raft.currentTerm, commitIndex = raft.log.durableIndex',
  ],
] as const

export const nodeStandbyBugs: readonly PlantedBug[] = [
  bugs('relay passes on uncommitted entries', relaysItsWholeLog),
  ...inFleets([bug('relay sends no snapshot', 'server/node/standby/relay.ts', 'this.#snapshots.relay(id)', '{}')]),
  {
    ...bug(
      'listener stays with a source whose disk is full',
      'server/node/standby/fetcher.ts',
      'Number(dropsCommands),',
      '',
    ),
    directed: 'test/sim/status/long/truth.test.ts: misses no command when the disk of its source fills up',
  },
]
