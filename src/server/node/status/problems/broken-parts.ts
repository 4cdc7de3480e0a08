// Parts of the status, the metrics or the logging that a bug breaks, here or on another member.

import type { NodeStatus } from '../../contract.ts'
import { type WatchingPart, watchingParts } from '../../shared/broken-parts.ts'
import { type FoundProblem, list, type ReadyCheck, warning } from '../../shared/problem.ts'
import { oneOfEachKind } from './members.ts'

/**
 * The /readyz checks that fail when a bug breaks the part of the status on which they depend. Bugs in other parts fail
 * no check: every node has the same bug, so all nodes would become unready.
 */
const checksOf: { readonly [Part in WatchingPart]?: readonly ReadyCheck[] } = {
  status: ['storage', 'caught-up', 'application'],
  'status.disk': ['storage'],
  'status.log': ['caught-up'],
  'status.application': ['application'],
  'status.listener': ['application'],
}

const next = 'Report the bug, with the lines `part-broken` from the log of that node.'

/** Returns a warning if a bug breaks parts of this node's status, metrics or logging. */
export function ownBrokenParts(status: NodeStatus, parts: readonly WatchingPart[]): readonly FoundProblem[] {
  if (parts.length === 0) return []
  const { id, leader, holdsQuorum } = status
  const isLeaderless = leader === null || (leader.self && !holdsQuorum)
  const fails = parts.flatMap((part) => checksOf[part] ?? [])
  // Despite the broken status, fail the `leader` check only without a working leader: its failure says that writes
  // fail.
  if (isLeaderless && (parts.includes('status') || parts.includes('status.cluster'))) fails.push('leader')
  return [{ ...warning('part-broken', describe(id, parts), next, fails), parts }]
}

/** Returns a warning if other members report that a bug breaks their status, metrics or logging. */
export function brokenPartsOfOthers({ members }: NodeStatus): readonly FoundProblem[] {
  return oneOfEachKind(
    members.flatMap(({ id, self, report }) =>
      self || report?.brokenParts === undefined
        ? []
        : [{ ...warning('part-broken', describe(id, report.brokenParts), next), member: id }],
    ),
  )
}

/**
 * Returns a sentence that names the member's broken parts. Unknown parts, which a later release may report, appear by
 * their id.
 */
function describe(id: string, parts: readonly string[]): string {
  const words = parts.map((part) => (Object.hasOwn(watchingParts, part) ? watchingParts[part as WatchingPart] : part))
  const doubt = parts.some((part) => part.startsWith('status')) ? ' So its status may miss problems.' : ''
  return `On ${id}, a bug in raft-sidecar breaks ${list(words)}.${doubt}`
}
