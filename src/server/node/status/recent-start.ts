// What can be wrong with a node only shortly after its start.

import { nodeName } from '../../raft/configuration.ts'
import type { MemberReports } from '../members/member-reports.ts'
import { freeAfterMs } from '../services/sessions/local-session.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'members' | 'peer' | 'raft' | 'startedMs' | 'store' | 'voters'>

/** Kubernetes caches a name for 30 s. The limit keeps one broken link from taking a working node out of service. */
const meetWithinMs = 120_000
/** An operator may restart a node twice in a row. */
const minRestarts = 3

/**
 * The running voters with which this voter is not connected in both directions. A node may have a new
 * address, which some of them learn late. If a rolling update stopped the next node now, the rest could have no
 * majority.
 */
export function unmetVoters(core: Uses, reports: MemberReports, nowMs: number): readonly string[] {
  const { raft, voters, startedMs } = core
  if (nowMs - startedMs >= meetWithinMs || raft.leader === null || !voters.includes(raft.id)) return []
  const witnesses = reports.current.filter(({ source }) => source === undefined)
  const isRunning = (name: string) => witnesses.some(({ unreached }) => unreached?.every(({ id }) => id !== name))
  return core.members
    .filter(({ id, role, lostAtMs }) => id !== raft.id && role === 'voter' && lostAtMs === undefined)
    .filter(({ id }) => reports.of(id) === null || !core.peer(id)?.connected)
    .map(({ id }) => nodeName(id))
    .filter(isRunning)
}

/**
 * How often this node has restarted since the client of one of its sessions was last there. Null while that is normal.
 * Each process waits for such a client again, so only a leader on another node can end the session.
 */
export function restartsInSession({ store, startedMs, options }: Uses, nowMs: number): number | null {
  if (nowMs - startedMs >= 2 * freeAfterMs) return null
  let restarts = 0
  for (const id of store.sessions.idsOf(options.id)) {
    const session = store.sessions.get(id)
    if (session?.state === 'open') restarts = Math.max(restarts, options.run.number - session.run)
  }
  return restarts >= minRestarts ? restarts : null
}
