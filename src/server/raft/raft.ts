// The Raft algorithm as a function of its inputs. `step` takes one input, and `takeWork` returns the resulting work. It
// does no I/O, and has no clock and no randomness of its own. Votes and acknowledgements are returned separately,
// because they may leave only after the state that they report is on disk.

import { handleAppendEntries, handlePatience, refuseStaleLeader } from './append-entries.ts'
import { assert } from './assert.ts'
import { compact, handleSnapshotTaken } from './compaction.ts'
import { type IndexedConfiguration, isOnlyVoter, quorum } from './configuration.ts'
import { confirmIfDue } from './confirmation.ts'
import { commitEarly, maxCommitIndex } from './early-commit.ts'
import {
  askPreVoteAgain,
  handleHardStateSaved,
  handlePeerDown,
  handlePeerUp,
  handleRequestPreVote,
  handleRequestPreVoteResponse,
  handleRequestVote,
  handleRequestVoteResponse,
  handleStandBack,
  handleTimeoutNow,
  hearsLeader,
  tickElection,
} from './election.ts'
import type { Entry, NodeId } from './entry.ts'
import { handleInstallSnapshot } from './install-snapshot.ts'
import {
  closeBatch,
  handleAppendEntriesResponse,
  handlePropose,
  handleSaved,
  leaderDueMs,
  proposalRefusal,
  tickLeader,
} from './leader.ts'
import { boundFromStart, isBound, leaseReadIndex } from './lease.ts'
import { RaftLog } from './log.ts'
import {
  handleChangeMembers,
  type MembershipOutcome,
  type MembershipRequest,
  replicateForAWhile,
} from './membership.ts'
import type { Received } from './messages.ts'
import { announceCommit } from './notices.ts'
import { quietTimeMs } from './quiet-time.ts'
import { handleReadIndex, handleReadIndexRequest, handleReadIndexResponse } from './reads.ts'
import { handleCommittedEntries, handleRelayedSnapshot } from './relayed.ts'
import { giveUpSnapshot, handleLoaded, replicateTo, sentIndex } from './replication.ts'
import { progressToward, type Role } from './role.ts'
import type { SnapshotMetadata } from './snapshot.ts'
import {
  becomeFollower,
  type CommitState,
  emptyOutbox,
  isHardStateDurable,
  knownCommitIndex,
  leaderOf,
  loseLeader,
  preVoteDelayMs,
  type RaftOptions,
  type RaftState,
  voters,
} from './state.ts'
import { storageWaitMs } from './storage.ts'
import { handleTransferLeadership, interruptTransfer } from './transfer.ts'
import { whyImpossible, whyImpossibleTerm } from './validation.ts'
import type { HardState, Input, LostLeader, ProposalRefusal, Save, Work } from './work.ts'

/** The Raft state machine of one node, without I/O. `step` takes inputs, and `takeWork` returns what to do. */
export class Raft {
  readonly #s: RaftState
  #lastSaveId = 0
  #lastSavedId = 0
  /** Terms and votes that are being written to disk, each with the id of its save. */
  #hardStatesInFlight: { readonly id: number; readonly hardState: HardState }[] = []
  #lastIssuedHardState: HardState
  #announcedConfiguration: IndexedConfiguration

  constructor(options: RaftOptions, nowMs: number) {
    const { hardState, base, snapshot } = options.recovered
    const log = new RaftLog(options.recovered, options.maxCachedBytes)
    this.#lastIssuedHardState = hardState
    this.#announcedConfiguration = log.configuration
    this.#s = {
      options,
      log,
      nowMs,
      currentTerm: hardState.currentTerm,
      votedFor: hardState.votedFor,
      durable: hardState,
      // Everything in a snapshot is committed.
      commitIndex: snapshot?.lastIncluded.index ?? 0,
      unconfirmed: options.saved?.isUnconfirmed ? { untilMs: nowMs + (options.bootWaitMs ?? 0), goal: null } : null,
      standsBack: false,
      isPatient: false,
      fetchedFrom: Number.POSITIVE_INFINITY,
      boundUntilMs: boundFromStart(options, log.configuration, nowMs),
      snapshot,
      storage: { waitingSinceMs: null, isFull: false },
      // §5.2: every node starts as a follower.
      role: {
        name: 'follower',
        leader: null,
        lastLeaderContactMs: Number.NEGATIVE_INFINITY,
        // The only voter has no other node to wait for.
        electionDeadlineMs:
          nowMs +
          (isOnlyVoter(log.configuration.configuration, options.id)
            ? 0
            : preVoteDelayMs(options, hardState.currentTerm)),
        refusedPreVotes: new Map(),
        deferredFor: null,
        toldIndex: 0,
      },
      roleReason: 'the node started',
      quiet: { term: 0, index: 0, sinceMs: 0, untilMs: 0 },
      lostLeader: null,
      outbox: emptyOutbox(),
    }
    const { currentTerm } = this.#s
    assert(
      log.lastEntry.term <= currentTerm,
      () => `The log holds term ${log.lastEntry.term}, past the current term ${currentTerm}`,
    )
    const { commitIndex } = this.#s
    assert(
      base.index <= commitIndex && (snapshot === null || log.matches(snapshot.lastIncluded)),
      () =>
        `The snapshot ends at entry ${commitIndex}, but the log holds ${base.index} to ${log.lastIndex}, with term ${log.termAt(commitIndex)} there`,
    )
  }

  /** Handles one input, such as a tick, a message or a proposal. `takeWork` returns the resulting work. */
  step(nowMs: number, input: Input): void {
    const s = this.#s
    this.#moveTo(nowMs)
    switch (input.type) {
      case 'tick':
        s.storage.isFull = input.isFull
        s.fetchedFrom = input.fetchedFrom ?? Number.POSITIVE_INFINITY
        if (s.role.name === 'leader') tickLeader(s, s.role)
        else tickElection(s, s.role)
        compact(s, input)
        return
      case 'receive':
        this.#receive(input.message)
        return
      case 'propose':
        handlePropose(s, input)
        return
      case 'saved':
        this.#saved(input.id)
        return
      case 'loaded':
        if (s.role.name === 'leader') handleLoaded(s, s.role, input.to, input.from, input.entries)
        return
      case 'readIndex':
        handleReadIndex(s, input.readId)
        return
      case 'fetchesFrom':
        if (s.role.name === 'leader') s.role.sources.set(input.id, input.source)
        return
      case 'replicateTo':
        if (s.role.name === 'leader') replicateForAWhile(s, s.role, input.id)
        return
      case 'announceCommit': {
        const progress = s.role.name === 'leader' ? progressToward(s.role, input.to) : undefined
        if (progress !== undefined) progress.awaitsCommitOf = Math.max(progress.awaitsCommitOf, s.commitIndex)
        return
      }
      case 'patience':
        handlePatience(s, input.isPatient)
        return
      case 'peerDown':
        this.#handlePeerDown(input.id)
        return
      case 'peerUp':
        this.#handlePeerUp(input.id)
        return
      case 'transferLeadership':
        if (s.role.name === 'leader')
          handleTransferLeadership(s, s.role, input.to, input.reason ?? 'a transfer was requested')
        return
      case 'standBack':
        handleStandBack(s, input.reason)
        return
      case 'snapshotTaken':
        handleSnapshotTaken(s, input.snapshot)
        return
      case 'olderSnapshotChosen': {
        const progress = s.role.name === 'leader' ? s.role.progress.get(input.to) : undefined
        if (progress?.state === 'snapshot' && input.index > progress.matchIndex) progress.becomeSnapshot(input.index)
        return
      }
      case 'snapshotFailed': {
        const progress = s.role.name === 'leader' ? s.role.progress.get(input.to) : undefined
        if (progress !== undefined) giveUpSnapshot(progress)
        return
      }
      default:
        input satisfies never
    }
  }

  /**
   * Appends a configuration with this change, or refuses to. `takeWork` returns the resulting work, as after `step`.
   */
  changeMembers(nowMs: number, request: MembershipRequest): MembershipOutcome {
    this.#moveTo(nowMs)
    return handleChangeMembers(this.#s, request)
  }

  /**
   * Keeps the entries after this index in memory for the application, within limits. With Infinity, it keeps none.
   * Committed entries may leave memory, so take them first.
   */
  delivered(index: number): void {
    this.#s.log.delivered(index, this.#s.commitIndex, this.#sentIndex)
  }

  /** Advances the algorithm's time to `nowMs`, which must never go back. */
  #moveTo(nowMs: number): void {
    assert(nowMs >= this.#s.nowMs, () => `Time went back from ${this.#s.nowMs} to ${nowMs}`)
    this.#s.nowMs = nowMs
    confirmIfDue(this.#s)
  }

  /** Returns all work that results from the inputs since the last call. The caller must do all of it. */
  takeWork(): Work {
    const s = this.#s
    if (s.role.name === 'leader') {
      closeBatch(s, s.role)
      announceCommit(s, s.role, 'waiting')
    }
    confirmIfDue(s)
    const saves = this.#takeSaves()
    const { send, sendAfterSave, reads, loads, snapshots, impossible, compactThrough } = s.outbox
    s.outbox = emptyOutbox()
    const configuration = s.log.configuration
    const isNewConfiguration = configuration !== this.#announcedConfiguration
    this.#announcedConfiguration = configuration
    // List every field instead of spreading: a spread followed by more properties is slow.
    return {
      send,
      saves,
      sendAfterSave,
      // Even if there is nothing to save now, a message may depend on a save in progress.
      requiredSaveId: this.#lastSaveId,
      commitIndex: s.commitIndex,
      reads,
      loads,
      snapshots,
      compactThrough,
      impossible,
      configuration: isNewConfiguration ? configuration : null,
    }
  }

  /** Returns the disk writes for all state that has not been handed out for saving yet, in order. */
  #takeSaves(): readonly Save[] {
    const { storage, nowMs } = this.#s
    const saves: Save[] = []
    for (let save = this.#takeSave(); save !== null; save = this.#takeSave()) saves.push(save)
    if (saves.length > 0) storage.waitingSinceMs ??= nowMs
    return saves
  }

  /** Returns the next disk write: a changed term or vote, a snapshot to install, and entries. Null if there is none. */
  #takeSave(): Save | null {
    const s = this.#s
    const id = this.#lastSaveId + 1
    const entries = s.log.takeUnsaved(id, s.options.maxMessageBytes)
    const hardState = this.#takeHardState(id)
    const snapshot = s.outbox.install
    s.outbox.install = null
    if (entries.length === 0 && hardState === null && snapshot === null) return null
    this.#lastSaveId = id
    return { id, hardState, snapshot, entries }
  }

  /** Returns the term and vote if they changed since the last save began, and records them as being written. */
  #takeHardState(saveId: number): HardState | null {
    const { currentTerm, votedFor } = this.#s
    const issued = this.#lastIssuedHardState
    if (issued.currentTerm === currentTerm && issued.votedFor === votedFor) return null
    const hardState = { currentTerm, votedFor }
    this.#lastIssuedHardState = hardState
    this.#hardStatesInFlight.push({ id: saveId, hardState })
    return hardState
  }

  /** Handles the completion of the save `id` and of all earlier saves. */
  #saved(id: number): void {
    const s = this.#s
    assert(
      id <= this.#lastSaveId && id > this.#lastSavedId,
      () =>
        `Save ${id} completed, but the saves in progress are those after ${this.#lastSavedId} through ${this.#lastSaveId}`,
    )
    this.#lastSavedId = id
    const tookMs = storageWaitMs(s, s.nowMs)
    s.storage.waitingSinceMs = id === this.#lastSaveId ? null : s.nowMs
    const { durable } = s
    let oldest = this.#hardStatesInFlight[0]
    while (oldest !== undefined && oldest.id <= id) {
      s.durable = oldest.hardState
      this.#hardStatesInFlight.shift()
      oldest = this.#hardStatesInFlight[0]
    }
    s.log.saved(id, s.commitIndex, this.#sentIndex)
    if (s.durable !== durable && isHardStateDurable(s)) handleHardStateSaved(s, tookMs)
    if (s.role.name === 'follower') commitEarly(s, s.role)
    if (s.role.name === 'leader') handleSaved(s, s.role)
    // An election may have waited for this save, so check the election timer now. If a leader is known, wait for the
    // next tick instead, because the leader's messages may still be queued.
    else if (this.leader === null) tickElection(s, s.role)
  }

  /** The last entry that no follower or non-voter is about to get. */
  get #sentIndex(): number {
    const s = this.#s
    return Math.min(s.role.name === 'leader' ? sentIndex(s.role) : s.commitIndex, s.fetchedFrom - 1)
  }

  /** Validates a peer's message and checks its term, then passes it to the handler for its type. */
  #receive(message: Received): void {
    const s = this.#s
    assert(message.to === s.options.id, () => `A message to ${message.to} reached ${s.options.id}`)
    const reason = whyImpossible(s, message)
    if (reason !== null) {
      s.outbox.impossible.push({ from: message.from, reason: `${message.type}: ${reason}` })
      return
    }
    if (!this.#acceptsTerm(message)) return
    switch (message.type) {
      case 'RequestPreVote':
        handleRequestPreVote(s, message)
        return
      case 'RequestPreVoteResponse':
        handleRequestPreVoteResponse(s, message)
        return
      case 'RequestVote':
        handleRequestVote(s, message)
        return
      case 'RequestVoteResponse':
        handleRequestVoteResponse(s, message)
        return
      case 'AppendEntries':
        handleAppendEntries(s, message)
        return
      case 'AppendEntriesResponse':
        if (s.role.name === 'leader') handleAppendEntriesResponse(s, s.role, message)
        return
      case 'InstallSnapshot':
        if (message.isRelayed) handleRelayedSnapshot(s, message)
        else handleInstallSnapshot(s, message)
        return
      case 'CommittedEntries':
        handleCommittedEntries(s, message)
        return
      case 'TimeoutNow':
        handleTimeoutNow(s, message)
        return
      case 'ReadIndexRequest':
        handleReadIndexRequest(s, message)
        return
      case 'ReadIndexResponse':
        handleReadIndexResponse(s, message)
        return
      default:
        message satisfies never
    }
  }

  /**
   * Applies the term rule of §5.1, and returns whether to process the message. Pre-votes are exempt, because no node
   * has their term yet.
   */
  #acceptsTerm(message: Received): boolean {
    const s = this.#s
    if (message.type === 'RequestPreVote') return true
    if (message.type === 'RequestPreVoteResponse' && message.voteGranted) return true
    if (message.term > s.currentTerm) {
      // Leader stickiness: while this node hears the leader or is bound by a lease guarantee, a RequestVote does not
      // even change the term.
      const isUnwanted = message.type === 'RequestVote' && !message.leadershipTransfer
      if (isUnwanted && (hearsLeader(s) || isBound(s))) return false
      const isOfLeader = message.type === 'AppendEntries' || (message.type === 'InstallSnapshot' && !message.isRelayed)
      const leader = isOfLeader ? message.from : null
      loseLeader(s, whyReplaced(s, message))
      becomeFollower(s, message.term, leader, describeWhyFollower(s, message.from))
      return true
    }
    if (message.term === s.currentTerm) return true
    if (message.type === 'AppendEntries') refuseStaleLeader(s, message)
    if (message.type === 'RequestVote') handleRequestVote(s, message)
    return false
  }

  #handlePeerDown(id: NodeId): void {
    const { role } = this.#s
    if (role.name === 'follower') handlePeerDown(this.#s, role, id)
    if (role.name !== 'leader') return
    interruptTransfer(role, id)
    const progress = role.progress.get(id)
    if (progress !== undefined) progress.lost = true
  }

  #handlePeerUp(id: NodeId): void {
    const s = this.#s
    if (s.role.name === 'precandidate') askPreVoteAgain(s, s.role, id)
    if (s.role.name === 'follower') handlePeerUp(s, s.role)
    if (s.role.name !== 'leader') return
    const progress = s.role.progress.get(id)
    if (progress === undefined) return
    // Messages on the old connection may be lost, so probe now instead of at the next heartbeat. In state `probe`,
    // repeat the probe at the same index. At a lower index, the logs may match too, and the leader would send entries
    // that the follower holds. In state `replicate`, do not probe before the log begins. The follower may hold entries
    // that it has not acknowledged yet, and then it does not need a snapshot.
    if (progress.state === 'replicate') progress.becomeProbe(Math.max(progress.matchIndex, s.log.base.index) + 1)
    else if (progress.state === 'probe') progress.becomeProbe(progress.nextIndex)
    replicateTo(s, s.role, id, progress)
  }

  get id(): NodeId {
    return this.#s.options.id
  }

  get currentTerm(): number {
    return this.#s.currentTerm
  }

  /** The term that a restart would find after a crash now. */
  get durableTerm(): number {
    return this.#s.durable.currentTerm
  }

  get votedFor(): NodeId | null {
    return this.#s.votedFor
  }

  get commitIndex(): number {
    return this.#s.commitIndex
  }

  /** On a leader, the highest index that any member may have committed. Otherwise the commit index. */
  get maxCommitIndex(): number {
    const s = this.#s
    return s.role.name === 'leader' ? maxCommitIndex(s, s.role) : s.commitIndex
  }

  /** The highest commit index that this node knows, including the one saved before a restart. */
  get knownCommitIndex(): number {
    return knownCommitIndex(this.#s)
  }

  /**
   * The commit state that is safe to write to disk now. Null while the current term or a received snapshot is not on
   * disk.
   */
  get commitState(): CommitState | null {
    const { log, unconfirmed } = this.#s
    const commitIndex = Math.min(this.commitIndex, log.durableIndex)
    const commitTerm = log.termAt(commitIndex)
    if (this.durableTerm < this.currentTerm || commitTerm === null) return null
    return { commitIndex, commitTerm, isUnconfirmed: unconfirmed !== null }
  }

  /**
   * The time at which this node's vote counts fully again, at the latest. After a reboot it counts less, because the
   * disk may have lost writes (confirmation.ts). Null when the vote already counts fully.
   */
  get unconfirmedUntilMs(): number | null {
    return this.#s.unconfirmed?.untilMs ?? null
  }

  /** Whether this follower can wait for the next heartbeat to learn of a commit. */
  get isPatient(): boolean {
    return this.#s.isPatient
  }

  /** The earliest time at which a `tick` may send a message or change the role. */
  get tickDueMs(): number {
    const { role, nowMs } = this.#s
    if (role.name === 'leader') return leaderDueMs(this.#s, role)
    return role.name === 'follower' && role.refusedPreVotes.size > 0 ? nowMs : role.electionDeadlineMs
  }

  get role(): Readonly<Role> {
    return this.#s.role
  }

  /** Why this node has its current role, as a clause for log messages and the status. */
  get roleReason(): string {
    return this.#s.roleReason
  }

  /** The last leader that this node has lost, and why. Null until it has lost a leader. */
  get lostLeader(): LostLeader | null {
    return this.#s.lostLeader
  }

  /** The leader of the current term, as far as this node knows. */
  get leader(): NodeId | null {
    return leaderOf(this.#s)
  }

  /** Whether this node leads, or has lately had a message from the leader itself. */
  get hearsLeader(): boolean {
    return hearsLeader(this.#s)
  }

  get snapshot(): SnapshotMetadata | null {
    return this.#s.snapshot
  }

  get log(): Omit<RaftLog, 'append' | 'takeUnsaved' | 'saved' | 'delivered' | 'compactTo' | 'reset'> {
    return this.#s.log
  }

  /** The timestamp of the last entry, plus the quiet time since. It lacks any time without a leader. */
  get logTimeMs(): number {
    return this.#s.log.lastTimes.timestampMs + quietTimeMs(this.#s)
  }

  /**
   * Whether this node leads, and a quorum has answered messages that it sent less than an election timeout before
   * `nowMs`. Use this for routing only, because another node may already lead. A voter may have voted for that node
   * after a restart, after a lost connection, or after a leadership transfer that this node gave up.
   */
  holdsQuorum(nowMs: number): boolean {
    const { role } = this.#s
    // Voters elect the target of a leadership transfer even if they still hear this leader.
    if (role.name === 'leader' && role.transfer?.timeoutNowSent === true) return false
    return this.reachesQuorum(nowMs)
  }

  /**
   * Like `holdsQuorum`, but also true after this node has sent TimeoutNow. This node continues to lead until the other
   * node is elected.
   */
  reachesQuorum(nowMs: number): boolean {
    const { role, options } = this.#s
    if (role.name !== 'leader' || nowMs - role.quorumConfirmedMs >= options.electionTimeoutMinMs) return false
    const ids = voters(this.#s)
    const connected = ids.filter((id) => id === options.id || role.progress.get(id)?.lost === false)
    return connected.length >= quorum(ids.length)
  }

  /**
   * Index at which a read that began by `nowMs` is linearizable without a round trip. Null when this node does not lead
   * or holds no lease. Take `nowMs` from the clock after the read was requested: a lease at an earlier time proves
   * nothing about the time of the read.
   */
  leaseReadIndex(nowMs: number): number | null {
    return leaseReadIndex(this.#s, nowMs)
  }

  /** Why this node appends no proposals now. Null when it does. */
  get proposalRefusal(): ProposalRefusal | null {
    return proposalRefusal(this.#s)
  }

  /** How long a save has been in progress without the disk completing any. 0 when no save is in progress. */
  storageWaitMs(nowMs: number): number {
    return storageWaitMs(this.#s, nowMs)
  }

  /** Why no correct member can have sent this message (validation.ts). Null when the message is possible. */
  whyImpossible(message: Received): string | null {
    return whyImpossible(this.#s, message)
  }

  /** Why no correct member can be in this term. Null when the term is possible. */
  whyImpossibleTerm(term: number): string | null {
    return whyImpossibleTerm(this.#s, term)
  }

  /** Entries in order from `from`, if they are in memory. Otherwise null. */
  cachedEntries(from: number, through: number, maxBytes: number): readonly Entry[] | null {
    return this.#s.log.slice(from, through, maxBytes)
  }
}

/** Returns why a newer term from this sender makes this node a follower, as a clause for log messages. */
function describeWhyFollower({ role }: RaftState, from: NodeId): string {
  if (role.name !== 'leader' || role.transfer?.to !== from) return `${from} has the newer term`
  return `it transferred leadership to ${from}: ${role.transfer.reason}`
}

/** Returns why this node has lost its leader, given a message with a newer term. */
function whyReplaced(s: RaftState, message: Received): LostLeader['reason'] {
  const isTransfer =
    s.role.name === 'leader'
      ? s.role.transfer?.to === message.from
      : message.type === 'RequestVote' && message.leadershipTransfer
  if (isTransfer) return 'transferred'
  // A member that fetches the log from a follower never hears the leader, so it must not report the leader as silent.
  return hearsLeader(s) || message.type === 'CommittedEntries' ? 'replaced' : 'silent'
}
