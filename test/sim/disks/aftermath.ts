// Most invariants compare the nodes with one committed log. Beyond the first promise, a loss can end that single
// history. From then on, the run continues with the invariants of the second promise, and those of listeners.

import type { World } from '../world/world.ts'
import type { DiskPromises } from './promises.ts'

/** A loss can break these before any log shows the fork. */
const firstSigns: ReadonlySet<string> = new Set([
  'election safety',
  'leader completeness',
  'log matching',
  'reads are not stale',
  'a lease excludes other leaders',
])

const lasting: ReadonlySet<string> = new Set([
  'a known commit is kept',
  'histories never mix',
  'a fork is reported',
  'a listener gets its commands in order',
  'a listener is told of each gap',
  'a delivered command has arrived',
  'nodes exit only for a reason',
  'the script continues',
  'nothing throws',
  'no process spins',
  'a history ends',
  'nothing real is reached',
])

export class Aftermath {
  readonly #disks: DiskPromises
  #hasSign = false

  constructor(world: World, disks: DiskPromises) {
    this.#disks = disks
    world.applies = (invariant) => {
      this.#hasSign ||= firstSigns.has(invariant) && disks.limit !== null
      return !this.hasBegun || (lasting.has(invariant) && disks.limit !== 'earlier release')
    }
  }

  get hasBegun(): boolean {
    return this.#hasSign || (this.#disks.isForked && this.#disks.limit !== null)
  }
}
