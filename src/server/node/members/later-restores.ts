// An interrupted restore must not lose what the restored node has acknowledged. That node is the only voter of its
// cluster, so the machines that still have the earlier data would outvote it (rivals.ts). So those machines start no
// election until an operator finishes the restore or undoes it. A recovery counts as a restore here.
//
// A node waits only if its cluster has not continued since the restore: its log has no later entry, and it has had no
// leader since then. So a restore by mistake never stops a majority with a leader. That leader writes an entry
// (restore-recorder.ts), so that the cluster still knows after a power cut that it has continued.
//
// The wait continues when the restored node stops answering, because it may only be restarting. A restart of this node
// ends the wait. A node that waits still votes: a candidate that does not wait may have the later entry that this node
// lacks.

import { timeOfBeginning } from '../../raft/beginning.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { Visited } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'members' | 'raft' | 'unixMs'>

/**
 * A restored cluster is ignored if its start time is more than this far in the future. Until that time, no log entry
 * could show that this cluster has continued after the restore.
 */
const maxAheadMs = 60_000

/** Decides whether this node must stay out of elections because a member's machine now runs a restored cluster. */
export class LaterRestores {
  readonly #core: Uses
  /**
   * The last time at which this cluster had a leader. It is at least the start time of each restored cluster that was
   * known then, because such a cluster's clock may be ahead.
   */
  #ledAtMs = 0

  constructor(core: Uses) {
    this.#core = core
  }

  /**
   * Whether a probe's answer comes from a member's machine that now runs another cluster, restored after this one
   * began. `isNamed` says that MEMBERS or JOIN lists the address. Otherwise the address must be the member's own,
   * because an unrelated machine may use the same name.
   */
  isRestore({ id, founding }: Visited & { type: 'member' }, peerAddress: string, isNamed: boolean): boolean {
    const { members, options } = this.#core
    const { after, founders } = founding
    const isLater = after.index > options.discovery.founding.after.index
    const isDated = timeOfBeginning(after) <= this.#core.unixMs() + maxAheadMs
    const isMember = members.some(
      (member) => nodeName(member.id) === nodeName(id) && (isNamed || member.peerAddress === peerAddress),
    )
    return isLater && isDated && isMember && Object.keys(founders).length === 0
  }

  /**
   * Records that this node has a leader now, so that no known restored cluster blocks later elections. `restores` holds
   * the entry after which each such cluster's log begins, which encodes its start time.
   */
  noteLeader(restores: readonly EntryId[]): void {
    this.#ledAtMs = restores.reduce((ms, after) => Math.max(ms, timeOfBeginning(after)), this.#core.unixMs())
  }

  /**
   * Whether this node must stay out of elections because of the restored cluster whose log begins after `after`. That
   * is so if this cluster has had no leader and no entry since the restore.
   */
  mustWaitFor(after: EntryId): boolean {
    const { raft } = this.#core
    return raft.leader === null && timeOfBeginning(after) > Math.max(raft.log.lastTimes.timestampMs, this.#ledAtMs)
  }
}
