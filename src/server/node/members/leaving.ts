// Leaves the cluster before the node stops (LEAVE_ON_STOP). The node only announces this in its reports. The leader
// then gives its vote to another member, and takes it off the configuration (voter-plan.ts).

import { hasDeparted, isVoter } from '../../raft/configuration.ts'
import type { CoreWith } from '../shared/core.ts'
import { minVoters } from './voter-plan.ts'

type Uses = CoreWith<'advanceLife' | 'isLeavingConfirmed' | 'raft' | 'schedule' | 'state', 'clock'>

/** Resolves with null when this node has left, and otherwise with the reason why it stays a member, as a clause. */
export async function leave(core: Uses, timeoutMs: number): Promise<string | null> {
  const { raft, options } = core
  const { clock } = options
  const startedMs = clock.monotonicMs()
  let leaderSeenMs = startedMs
  core.advanceLife('ask-to-leave')
  core.schedule()
  while (true) {
    const nowMs = clock.monotonicMs()
    if (hasLeft(core)) return null
    const { configuration } = raft.log.configurationAt(raft.commitIndex)
    if (raft.leader !== null) leaderSeenMs = nowMs
    const possible = configuration.members.filter(({ role, lostAtMs }) => role !== 'learner' && lostAtMs === undefined)
    if (isVoter(configuration, raft.id) && possible.length <= minVoters) return 'no other member can take over its vote'
    if (nowMs - leaderSeenMs > 2 * options.raft.electionTimeoutMaxMs) return 'it knows no leader'
    if (nowMs - startedMs >= timeoutMs || core.state !== 'running') return 'the leader has not confirmed it in time'
    await new Promise<void>((resolve) => clock.after(options.raft.heartbeatIntervalMs / 10, resolve))
  }
}

/**
 * Whether this node has left the cluster. A peer's notice that this node is no longer a member counts too, because the
 * peer may disconnect before it sends the new configuration.
 */
function hasLeft({ raft, isLeavingConfirmed }: Uses): boolean {
  return isLeavingConfirmed || hasDeparted(raft.log.configurationAt(raft.commitIndex).configuration, raft.id)
}
