// Bugs in the step from old data, or from an empty store, to the floor of the cluster versions.

import { bug, type PlantedBug } from './bug.ts'

const routing = 'server/node/writes/routing.ts'
const scenes = 'test/sim/floor/slow/scenes.test.ts'
const tooEarly = /entries wait for the floor/
const notReached = /it is not true that the stores have the floor/

export const floorBugs: readonly PlantedBug[] = [
  {
    ...bug(
      'floor: duties do not wait',
      'server/node/wiring/ticks.ts',
      'this.#core.isReadyLeader',
      'this.#core.store.appliedIndex >= raft.role.noopIndex',
    ),
    directed: `${scenes}: the leader's duties wait`,
    failsWith: tooEarly,
  },
  {
    ...bug(
      'floor: writes do not wait',
      routing,
      'if (!this.#core.isReadyLeader) return',
      'if (this.#core.store.appliedIndex < role.noopIndex) return',
    ),
    directed: `${scenes}: writes that arrive before the floor`,
    failsWith: tooEarly,
  },
  {
    ...bug(
      'floor: not appended again in a later term',
      routing,
      'this.#floorTerm !== raft.currentTerm',
      '!this.#floorTerm',
    ),
    directed: `${scenes}: a node that leads again`,
    failsWith: notReached,
  },
  {
    ...bug(
      'floor: a refused entry is not tried again',
      routing,
      'if (index !== null) this.#floorTerm',
      'this.#floorTerm',
    ),
    directed: `${scenes}: a leader appends the floor after a transfer`,
    failsWith: notReached,
  },
  {
    ...bug(
      'floor: waits for an absent member',
      routing,
      'if (!this.#isFloorDue) return',
      'if (!this.#isFloorDue || this.#core.options.transport.peers().some((peer) => !peer.connected)) return',
    ),
    directed: `${scenes}: the floor does not wait for the absent member`,
    failsWith: notReached,
  },
  {
    ...bug(
      'floor: waits for room on the disk',
      routing,
      'if (!this.#isFloorDue) return',
      'if (!this.#isFloorDue || this.#core.raft.proposalRefusal !== null) return',
    ),
    directed: `${scenes}: the floor is reached while every disk is full`,
    failsWith: notReached,
  },
]
