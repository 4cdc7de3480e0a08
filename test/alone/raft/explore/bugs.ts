// The planted bugs that only the exhaustive search uses. Its scenarios take all others from test/sim/bugs/.

import { bug, type PlantedBug } from '../../../sim/bugs/bug.ts'

export const exploredBugs: readonly PlantedBug[] = [
  bug('received snapshot not saved', 'server/raft/install-snapshot.ts', 's.outbox.install = snapshot', ''),
]
