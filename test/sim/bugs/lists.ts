// Every list of planted bugs. `npm run check` finds the bugs in them that no longer fit the source.
// Add a new list here.

import { exploredBugs } from '../../alone/raft/explore/bugs.ts'
import { hunts } from '../../real/faults/bugs.ts'
import type { PlantedBug } from './bug.ts'
import { plantedBugs } from './planted-bugs.ts'
import { testBugs } from './single-tests.ts'

/** By the folder in which the bugs are written. A list may repeat the bugs of another one. */
const lists: Readonly<Record<string, readonly PlantedBug[]>> = {
  'test/sim/bugs': [...plantedBugs, ...Object.values(testBugs).flat()],
  'test/real/faults': hunts.map(({ bug }) => bug),
  'test/alone/raft/explore': exploredBugs,
}

export const bugFolders = Object.keys(lists)

export const allBugs: readonly PlantedBug[] = [...new Set(Object.values(lists).flat())]
