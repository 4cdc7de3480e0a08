// The cluster version, and the members that hold it back.

import { floorVersion } from '../../../../common/cluster-version.ts'
import type { NodeStatus } from '../../contract.ts'
import { critical, type FoundProblem, list, some, warning } from '../../shared/problem.ts'

type Holders = NodeStatus['upgradeWaitsFor']

/** Call it only while the store is current. When no member holds the version back, the leader raises it in a moment. */
export function clusterVersionProblems(status: NodeStatus): readonly FoundProblem[] {
  const { clusterVersion, upgradeWaitsFor: holders } = status
  if (clusterVersion < floorVersion) return [belowFloor(status)]
  if (holders.length === 0) return []
  const what = `The cluster stays at version ${clusterVersion}, because ${causesOf(holders)}.`
  return [warning('upgrade-pending', what, `Start this release on ${some(holders.map(({ id }) => id))}.`)]
}

/** Only a leader of the previous release stays below the floor, because only that leader waits for every member. */
function belowFloor({ id, leader, clusterVersion, upgradeWaitsFor: holders }: NodeStatus): FoundProblem {
  const need = `${id} accepts no writes until the cluster has version ${floorVersion}.`
  const cause = holders.length === 0 ? '' : `, because ${causesOf(holders)}`
  const step = 'If this lasts, the leader runs an older release, so stop all nodes, upgrade them, and start them.'
  const what = `${need} The cluster has version ${clusterVersion}${cause}.`
  return critical('upgrade-pending', what, leader?.self ? null : step, ['leader'])
}

function causesOf(holders: Holders): string {
  const cause = (wanted: Holders[number]['reason'], one: string, many: string) => {
    const ids = holders.flatMap(({ id, reason }) => (reason === wanted ? [id] : []))
    return ids.length === 0 ? [] : [`${some(ids)} ${ids.length === 1 ? one : many}`]
  }
  return list([
    ...cause('older-release', 'runs an older release', 'run an older release'),
    ...cause('unreachable', 'is not reachable', 'are not reachable'),
  ])
}
