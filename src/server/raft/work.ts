// Inputs and outputs of the algorithm: `step` takes an Input, and `takeWork` returns Work. The algorithm never does
// this work itself.

import type { IndexedConfiguration } from './configuration.ts'
import type { Entry, EntryId, EntryTimes, NodeId, Proposal } from './entry.ts'
import type { Message, Received } from './messages.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import type { TermRun } from './term-runs.ts'

/** Why a node no longer follows a leader that it knew, or no longer leads itself. */
export interface LostLeader {
  readonly id: NodeId
  /**
   * `disconnected`: its connection was lost. `silent`: it was not heard for an election timeout. `no-quorum`: no
   * majority answered it. `transferred`: it gave leadership up. `replaced`: another node has a newer term.
   */
  readonly reason: 'disconnected' | 'silent' | 'no-quorum' | 'transferred' | 'replaced'
}

export type Input =
  /** Time has passed. */
  | {
      readonly type: 'tick'
      /** Whether the disk space that is reserved for emergencies is in use or gone. */
      readonly isFull: boolean
      /** This entry and all later ones must stay in the log, even if a snapshot holds them. */
      readonly neededFrom: number
      /**
       * Entries through this index are not kept for slow followers, because later entries already fill the byte limit.
       */
      readonly excessThrough?: number
      /**
       * Entries through this index contain erased data. Once a snapshot covers them, they are not kept for slow
       * followers.
       */
      readonly erasureIndex?: number
      /** This entry and all later ones should stay in memory, because members are about to fetch them. */
      readonly fetchedFrom?: number
    }
  | { readonly type: 'receive'; readonly message: Received }
  /**
   * Appends all proposals in order. Only for a leader whose `proposalRefusal` is null, or `storage-full` if the
   * proposals free space.
   */
  | {
      readonly type: 'propose'
      readonly proposals: readonly Proposal[]
      readonly unixMs: number
      /** The follower that forwarded the proposals and waits for their commit. Absent for this node's own proposals. */
      readonly forwardedBy?: NodeId
    }
  /** Reports that the disk write (`Save`) with this id and all earlier ones are durable. */
  | { readonly type: 'saved'; readonly id: number }
  /** Answers a `Load` with entries in order from `from`, or with none when they are gone. */
  | { readonly type: 'loaded'; readonly to: NodeId; readonly from: number; readonly entries: readonly Entry[] }
  /**
   * Asks for an index that is safe to read at. `readId` must be unique even across restarts, because an answer to an
   * earlier process may arrive late.
   */
  | { readonly type: 'readIndex'; readonly readId: number }
  /** The connection to this peer was closed or refused. This does not prove that the peer is down. */
  | { readonly type: 'peerDown'; readonly id: NodeId }
  /** Asks the leader to send the commit index to the follower `to` now, and not at the next tick. */
  | { readonly type: 'announceCommit'; readonly to: NodeId }
  | { readonly type: 'peerUp'; readonly id: NodeId }
  /** Says whether this follower can wait for the next heartbeat to learn of a commit. */
  | { readonly type: 'patience'; readonly isPatient: boolean }
  /**
   * Tells the leader that member `id` fetches the log from the follower `source`. So `source` must promptly learn of
   * the commits that `id` waits for.
   */
  | { readonly type: 'fetchesFrom'; readonly id: NodeId; readonly source: NodeId }
  /** The leader should replicate to this member for a while, although the member does not vote. */
  | { readonly type: 'replicateTo'; readonly id: NodeId }
  /**
   * Transfers leadership to this voter. With null, transfers it to the voter with the longest log. `reason` is a clause
   * for log messages.
   */
  | { readonly type: 'transferLeadership'; readonly to: NodeId | null; readonly reason?: string }
  /**
   * Why this node must not lead now, as a clause for log messages (node/members/rivals.ts). It still votes and follows.
   * Null: it may lead again.
   */
  | { readonly type: 'standBack'; readonly reason: string | null }
  /**
   * A snapshot of this node's own state is durable, so earlier entries may leave the log. The snapshot may hold entries
   * that are not durable in the log yet. But the current term must have been durable when the snapshot was taken.
   * Otherwise a crash could leave a term that is older than the snapshot's.
   */
  | { readonly type: 'snapshotTaken'; readonly snapshot: SnapshotMetadata }
  /** Tells the leader that the follower `to` gets an older snapshot than requested, which ends at `index`. */
  | { readonly type: 'olderSnapshotChosen'; readonly to: NodeId; readonly index: number }
  /** The snapshot could not be sent to this follower. The leader probes again what the follower needs. */
  | { readonly type: 'snapshotFailed'; readonly to: NodeId }

/** §5.2: what must survive a crash besides the log. */
export interface HardState {
  readonly currentTerm: number
  readonly votedFor: NodeId | null
}

/**
 * One write to disk. Saves must become durable in the order of their ids. Within a save, the order is hard state,
 * snapshot, entries.
 */
export interface Save {
  /** Number of this save. Ids count up from 1, without gaps. */
  readonly id: number
  readonly hardState: HardState | null
  /** A received snapshot to install. It replaces the whole log, which begins again after the snapshot's last entry. */
  readonly snapshot: SnapshotMetadata | null
  /**
   * Contiguous entries. If the first index is not after the end of the log, they replace everything from that index on.
   */
  readonly entries: readonly Entry[]
}

/** Why a node appends no proposals. `tail-full`: too many bytes are appended but not committed. */
export type ProposalRefusal = 'not-leader' | 'transferring' | 'tail-full' | 'storage-full'

export interface ReadOutcome {
  readonly readId: number
  /** A local read is linearizable once this index is applied. Null when no answer is possible now: ask again. */
  readonly index: number | null
}

/** Entries that have left memory and that a follower needs. Read them from storage, and answer with `loaded`. */
export interface Load {
  readonly to: NodeId
  readonly from: number
  readonly through: number
  readonly maxBytes: number
}

/**
 * A follower needs entries that the log no longer holds. Send it this durable snapshot, as the leader of the current
 * term. Repeat lost parts until the follower's progress has left the state `snapshot`.
 */
export interface SnapshotToSend {
  readonly to: NodeId
  readonly lastIncluded: EntryId
}

/** A message that no correct member can have sent (validation.ts). It had no effect. */
export interface Impossible {
  readonly from: NodeId
  readonly reason: string
}

export interface Work {
  /** Messages that may be sent immediately, because they depend only on durable state. */
  readonly send: readonly Message[]
  /**
   * A large save is split into several saves, in order. So the first part need not wait for the rest, and a slow disk
   * shows progress.
   */
  readonly saves: readonly Save[]
  /**
   * Votes, vote requests and acknowledgements. They may leave only after the save numbered `requiredSaveId` is durable.
   */
  readonly sendAfterSave: readonly Message[]
  readonly requiredSaveId: number
  /** The commit index: all entries through this index are committed. */
  readonly commitIndex: number
  readonly reads: readonly ReadOutcome[]
  readonly loads: readonly Load[]
  readonly snapshots: readonly SnapshotToSend[]
  /**
   * Entries through this one have left the log permanently, so storage may remove them. Null when none have left since
   * the last call.
   */
  readonly compactThrough: EntryId | null
  readonly impossible: readonly Impossible[]
  /** Set when the configuration in force changed. */
  readonly configuration: IndexedConfiguration | null
}

export type RoleName = 'follower' | 'precandidate' | 'candidate' | 'leader'

/** What the log and metafile held when the node started. */
export interface Recovered {
  readonly hardState: HardState
  /** The newest snapshot, or null. */
  readonly snapshot: SnapshotMetadata | null
  /**
   * The entry just before the log's first entry. It is never after the snapshot. Term and index 0 for a complete log.
   */
  readonly base: EntryId
  /** Terms of the log after `base`, in ascending order. */
  readonly termRuns: readonly TermRun[]
  readonly lastIndex: number
  /** Times of the last entry, or 0 without one. */
  readonly lastTimes: EntryTimes
  /** The founding (or the snapshot's) configuration first, then those that follow it in the log, in order. */
  readonly configurations: readonly IndexedConfiguration[]
}
