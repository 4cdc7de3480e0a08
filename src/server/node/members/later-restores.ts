// An interrupted restore must not lose what the restored node has acknowledged. That node is the only voter of its
// cluster, so the machines that still have the earlier data would outvote it (rivals.ts). They stand for no election
// instead, until an operator finishes the restore or undoes it. A recovery counts as a restore here.
//
// A node waits only if its cluster has not continued since the restore: its log has no later entry, and it has had no
// leader since then. So a restore by mistake never stops a majority with a leader. That leader writes an entry
// (restore-recorder.ts), so that the cluster still knows after a power cut that it has continued.
//
// Silence does not end the wait, because the restored node may only be restarting. A restart of this node ends it.
// A node that waits still votes: a candidate that does not wait may have the later entry that this node lacks.

import { timeOfBeginning } from '../../founding/beginning.ts'
import { nodeName } from '../../raft/configuration.ts'
import type { EntryId } from '../../raft/entry.ts'
import type { Visited } from '../ports.ts'
import type { CoreWith } from '../shared/core.ts'

type Uses = CoreWith<'members' | 'raft' | 'unixMs'>

/**
 * A restore whose start time is further in the future is ignored. No entry could show that this cluster continued after
 * it.
 */
const maxAheadMs = 60_000

export class LaterRestores {
  readonly #core: Uses
  /** The last time at which this cluster had a leader, or the start time of a restore known then, if that is later. */
  #ledAtMs = 0

  constructor(core: Uses) {
    this.#core = core
  }

  /**
   * Whether the answer comes from a member's machine that now runs a cluster that was restored later. `isNamed`:
   * MEMBERS or JOIN has the address. At any other address, a machine may only have the name of a member.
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
   * Records that this node has a leader now. `restores` are the known restores, whose clocks may be ahead of this one.
   */
  noteLeader(restores: readonly EntryId[]): void {
    this.#ledAtMs = restores.reduce((ms, after) => Math.max(ms, timeOfBeginning(after)), this.#core.unixMs())
  }

  /**
   * Whether this node must not stand for election because of the restored cluster whose log begins after this entry.
   */
  mustWaitFor(after: EntryId): boolean {
    const { raft } = this.#core
    return raft.leader === null && timeOfBeginning(after) > Math.max(raft.log.lastTimes.timestampMs, this.#ledAtMs)
  }
}
