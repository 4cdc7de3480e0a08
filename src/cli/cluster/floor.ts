// Which clusters can be upgraded one node at a time. The planner and the installer both ask before they stop a node.

import { floorVersion, olderRelease } from '../../common/cluster-version.ts'
import { isOlder } from '../../common/package.ts'

/** The previous release. The nodes and the agents of earlier ones do not work with this one. */
export const floorRelease = '0.12.0'

export function isTooOld(release: string): boolean {
  return isOlder(release, floorRelease)
}

export interface RunningCluster {
  /** The release of each running node, by its name. */
  readonly releases: Readonly<Record<string, string>>
  /** Null if it is unknown. */
  readonly clusterVersion: number | null
}

/** Returns the refusal, or null. `lastStep` says how to upgrade and start the stopped nodes. */
export function whyNoRollingUpgrade(
  { releases, clusterVersion }: RunningCluster,
  service: string,
  lastStep: string,
): string | null {
  const refusal = (cause: string) =>
    `Cannot upgrade one node at a time: ${cause}. Take a backup, and run \`systemctl stop raft-sidecar@${service}\` on every machine. Then ${lastStep}. See docs/operate/upgrading.md.`
  const [older] = Object.entries(releases).find(([, release]) => isTooOld(release)) ?? []
  if (older !== undefined) return refusal(olderRelease(older))
  if (clusterVersion === null || clusterVersion >= floorVersion) return null
  return refusal(
    `the cluster version ${clusterVersion} is below ${floorVersion}, so stop all nodes, upgrade them, and start them`,
  )
}
