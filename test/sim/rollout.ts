// An operator who installs a new release node by node, or returns to the previous one before every node has the new
// one. The production code must not raise the cluster version too early: a node of the previous release would then
// exit.

import { floorVersion, newestVersion } from '../../src/common/cluster-version.ts'
import type { NodeId } from '../../src/server/raft/entry.ts'
import type { Random } from './world/random.ts'

const previous = floorVersion
const next = newestVersion

export interface RolloutOptions {
  /** The nodes begin with the previous release. */
  readonly isActive: boolean
  /**
   * False while the members change, because the operator would have to know whether the last member of the previous
   * release is gone.
   */
  readonly mayReturn: boolean
  /** Every restart upgrades its node, so that time is left to use the new version. */
  readonly isBrisk: boolean
}

export class Rollout {
  readonly #random: Random
  readonly #isActive: boolean
  readonly #mayReturn: boolean
  readonly #isBrisk: boolean
  readonly #versions = new Map<NodeId, number>()
  #isReturning = false

  constructor(random: Random, { isActive, mayReturn, isBrisk }: RolloutOptions) {
    this.#random = random
    this.#isActive = isActive
    this.#mayReturn = mayReturn
    this.#isBrisk = isBrisk
  }

  /**
   * The newest cluster version that the node supports in the process that starts now. The rollout begins when the
   * cluster has a version, because a new cluster does not wait for an absent member of the previous release.
   */
  versionOf(id: NodeId, clusterVersion: number): number {
    if (!this.#isActive) return next
    if (clusterVersion === 0) return this.#install(id, previous)
    const installed = this.#versions.get(id)
    const others = [...this.#versions].filter(([other]) => other !== id).map(([, version]) => version)
    const isFirst = !others.includes(next)
    const isLast = !others.includes(previous)
    // A machine that joins gets the newest release in use.
    if (installed === undefined) return this.#install(id, isFirst ? previous : next)
    if (this.#isBrisk) return this.#install(id, next)
    const isComplete = installed === next && isLast
    if (!isComplete && !isFirst && this.#mayReturn && this.#random.chance(0.1)) this.#isReturning = true
    if (this.#isReturning) return this.#install(id, this.#random.chance(0.5) ? previous : installed)
    return this.#install(id, this.#random.chance(0.5) ? next : installed)
  }

  #install(id: NodeId, version: number): number {
    this.#versions.set(id, version)
    return version
  }
}
