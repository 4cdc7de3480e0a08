// Faults that production code must never have, each as a change of its source text. `npm run check` says which bugs
// to edit after the code has changed. A directed test is better than a seed, which catches a bug only until then.
// A bug is listed under the folder of the first file that it changes. Jobs, workflows, room, instances, disks,
// the floor, hops, sagas and the whole stack have their own lists.

import type { PlantedBug } from './bug.ts'
import { deliveryBugs } from './delivery.ts'
import { diskBugs } from './disks.ts'
import { erasureBugs } from './erasure.ts'
import { floorBugs } from './floor.ts'
import { foundingBugs } from './founding.ts'
import { hopBugs } from './hops.ts'
import { instanceBugs } from './instances.ts'
import { jobBugs } from './jobs.ts'
import { largeCommandBugs } from './large-commands.ts'
import { largeFileBugs } from './large-files.ts'
import { listenerBugs } from './listeners.ts'
import { lostFileBugs } from './lost-files.ts'
import { nodeApplyingBugs } from './node/applying.ts'
import { nodeDiskBugs } from './node/disk.ts'
import { nodeLoopBugs } from './node/loop.ts'
import { nodeMembersBugs } from './node/members.ts'
import { nodeReadsBugs } from './node/reads.ts'
import { nodeSessionsBugs } from './node/sessions.ts'
import { nodeStandbyBugs } from './node/standby.ts'
import { nodeStatusBugs } from './node/status.ts'
import { nodeTimeBugs } from './node/time.ts'
import { nodeWritesBugs } from './node/writes.ts'
import { raftBugs } from './raft.ts'
import { recoveryBugs } from './recovery.ts'
import { roomBugs } from './room.ts'
import { sagaBugs } from './sagas.ts'
import { storageBugs } from './storage.ts'
import { storeBugs } from './store.ts'
import { wholeStackBugs } from './whole-stack.ts'
import { workflowBugs } from './workflows.ts'
import { yearBugs } from './year.ts'

export const plantedBugs: readonly PlantedBug[] = [
  ...deliveryBugs,
  ...listenerBugs,
  ...foundingBugs,
  ...recoveryBugs,
  ...nodeApplyingBugs,
  ...nodeDiskBugs,
  ...nodeLoopBugs,
  ...nodeMembersBugs,
  ...nodeReadsBugs,
  ...nodeSessionsBugs,
  ...nodeStandbyBugs,
  ...nodeStatusBugs,
  ...nodeTimeBugs,
  ...nodeWritesBugs,
  ...raftBugs,
  ...storageBugs,
  ...largeCommandBugs,
  ...largeFileBugs,
  ...lostFileBugs,
  ...storeBugs,
  ...jobBugs,
  ...workflowBugs,
  ...roomBugs,
  ...yearBugs,
  ...instanceBugs,
  ...diskBugs,
  ...floorBugs,
  ...erasureBugs,
  ...hopBugs,
  ...wholeStackBugs,
  ...sagaBugs,
]

export function plantedBug(name: string): PlantedBug {
  const found = plantedBugs.find((each) => each.name === name)
  if (found === undefined) throw new Error(`Cannot plant the bug "${name}": test/sim/bugs/ no longer has it`)
  return found
}
