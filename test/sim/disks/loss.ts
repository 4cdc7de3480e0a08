// What one node has forgotten, and whether it has acted on that. A loss alone forks no history: the node must vote
// without its entries, or take part in a term that it had already left. Until then, it is like a node that is slow.

import { type EntryId, isUpToDate } from '../../../src/server/raft/entry.ts'

/** The limits of the first promise. */
export type Limit = 'no boot' | 'timeout' | 'sole voter' | 'two voters become three' | 'frozen leader' | 'second disk'

/** How far a node has come: its term, and the end of its log. */
export interface Reach {
  readonly term: number
  readonly end: EntryId
}

export class Loss {
  readonly id: string
  /** The commit index to which the disk went back. */
  readonly commitIndex: number
  readonly forgotten: Reach
  /** The first limit that the node has passed before it was confirmed. */
  limit: Limit | null = null
  isConfirmed = false
  /** The node started beyond a limit, while a leader of a term that it had left was running. */
  hasMetFormerLeader = false
  /** For each of those leaders that the node may still follow: whether it still leads that term. */
  readonly formerLeaders: (() => boolean)[] = []
  /** The terms in which the node has acted on its loss. */
  readonly terms = new Set<number>()

  constructor(id: string, commitIndex: number, forgotten: Reach) {
    this.id = id
    this.commitIndex = commitIndex
    this.forgotten = forgotten
  }

  /** Whether the node might have refused this without its loss. */
  affects(action: 'vote' | 'append', { term, end }: Reach): boolean {
    const { forgotten } = this
    return action === 'append' ? term < forgotten.term : term <= forgotten.term || !isUpToDate(end, forgotten.end)
  }
}
