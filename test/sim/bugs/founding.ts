// The planted bugs of src/server/founding/. See planted-bugs.ts.

import { bug, type PlantedBug } from './bug.ts'

export const foundingBugs: readonly PlantedBug[] = [
  {
    ...bug(
      'position of another cluster counts',
      'server/founding/judge.ts',
      'after: beginningAfter(noEntry, agreedUnixMs(clocks))',
      'after: noEntry',
    ),
    directed: 'test/alone/founding/judge.test.ts: the founder lists the directories of all nodes',
  },
]
