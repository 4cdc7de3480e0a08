// The term of a leader: the no-op, proposals, heartbeats, and stepping down when the quorum is gone.

import { assert } from './assert.ts'
import { majorityReached } from './configuration.ts'
import { tellDurable } from './early-commit.ts'
import { countGuarantee } from './lease.ts'
import { dropExpiredProgress, promoteJoining, trackMembers, transferIfNotVoter } from './membership.ts'
import type { AppendEntriesResponse } from './messages.ts'
import { announceCommit } from './notices.ts'
import { extendQuietTime, quietTimeMs } from './quiet-time.ts'
import { confirmRounds, continueReads, startRound } from './reads.ts'
import {
  advanceCommit,
  appendToLog,
  giveUpSnapshot,
  isSilent,
  ownProposal,
  recordAnswer,
  replicate,
  replicateTo,
  sendEntries,
} from './replication.ts'
import { type Leading, progressToward } from './role.ts'
import { becomeFollower, becomeRole, isSelfVoter, loseLeader, type RaftState, voters } from './state.ts'
import { transferIfDiskIsWorse } from './storage.ts'
import { continueTransfer, expireTransfer, nameSuccessor } from './transfer.ts'
import type { Input, ProposalRefusal } from './work.ts'

export function becomeLeader(s: RaftState): void {
  const noopIndex = s.log.lastIndex + 1
  const quietMs = quietTimeMs(s)
  const role: Leading = {
    name: 'leader',
    progress: new Map(),
    sources: new Map(),
    caughtUpIndex: noopIndex,
    noopIndex,
    clusterTimeOffsetMs: s.log.lastTimes.clusterTimeMs - Math.floor(s.nowMs),
    heartbeatDueMs: s.nowMs,
    round: 0,
    rounds: [],
    quorumConfirmedMs: Number.NEGATIVE_INFINITY,
    isLeaseGivenUp: false,
    reads: [],
    transfer: null,
    uncommitted: [],
    uncommittedBytes: 0,
    isBatchOpen: false,
    toldIndex: 0,
  }
  becomeRole(s, role, `a majority of ${voters(s).length} voters voted for it`)
  // If a disk is rolled back, two leaders can get the same term. A random id tells their entries apart (fork.ts).
  const termId = 1 + Math.floor(s.options.random() * (2 ** 48 - 1))
  const noop = { ...ownProposal('noop', new Uint8Array(0)), sequence: termId }
  // §8: append a no-op, because entries of earlier terms commit only together with an entry of the current term.
  const entries = appendToLog(s, role, [noop], s.log.lastTimes.timestampMs)
  // Add the idle time since the last entry to the cluster time only after appending the no-op. The no-op must repeat
  // both times of the last entry, because readers of the log convert between timestamps and cluster time.
  role.clusterTimeOffsetMs += quietMs
  trackMembers(s, role)
  tickLeader(s, role)
  for (const [to, follower] of role.progress) {
    // Most followers hold the same log, so the no-op does not wait for their first answer.
    sendEntries(s, role, to, follower, entries)
    // Tell the follower promptly when the no-op commits. Its proposals to earlier leaders that are uncommitted then can
    // never commit, so it can forward them again.
    follower.awaitsCommitOf = noopIndex
  }
}

/**
 * Returns when the leader next needs a tick (see Raft.tickDueMs). A follower's pending commit notice makes a tick due
 * only if some members fetch the log from followers.
 */
export function leaderDueMs(s: RaftState, role: Leading): number {
  const { nowMs, storage, options } = s
  if (role.transfer !== null || storage.isFull || !isSelfVoter(s)) return nowMs
  if (role.sources.size > 0) {
    for (const { state, idle, isPatient, sentCommitIndex, sentToldIndex } of role.progress.values()) {
      const lacksCommit = Math.max(sentCommitIndex, sentToldIndex) < s.commitIndex
      if (state === 'replicate' && idle && isPatient && lacksCommit) return nowMs
    }
  }
  const slowDiskMs = (storage.waitingSinceMs ?? Number.POSITIVE_INFINITY) + options.electionTimeoutMinMs / 2
  return Math.min(role.heartbeatDueMs, role.quorumConfirmedMs + options.electionTimeoutMinMs, slowDiskMs)
}

/** Does the leader's timed work: steps down without a quorum, manages leadership transfers, and sends heartbeats. */
export function tickLeader(s: RaftState, role: Leading): void {
  const { electionTimeoutMaxMs, heartbeatIntervalMs } = s.options
  const silenceMs = quorumSilenceMs(s, role)
  // Check-quorum (§6.2 of Ongaro's thesis): step down when no majority has answered for the longest election timeout.
  // With a shorter limit, lost packets would depose a leader that its followers still hear.
  if (silenceMs > electionTimeoutMaxMs) {
    nameSuccessor(s, role)
    loseLeader(s, 'no-quorum')
    becomeFollower(s, s.currentTerm, null, 'no quorum answered for an election timeout')
    return
  }
  extendQuietTime(s)
  expireTransfer(s, role)
  transferIfDiskIsWorse(s, role)
  transferIfNotVoter(s, role)
  // A silent follower that was receiving a snapshot no longer holds back compaction.
  for (const progress of role.progress.values()) if (isSilent(s, progress)) giveUpSnapshot(progress)
  if (s.nowMs < role.heartbeatDueMs) {
    announceCommit(s, role, 'all')
    return
  }
  // Send heartbeats three times as often while no quorum answers, so that a few lost heartbeats do not start an
  // election.
  const isUnanswered = silenceMs > 1.5 * heartbeatIntervalMs
  role.heartbeatDueMs = s.nowMs + heartbeatIntervalMs / (isUnanswered ? 3 : 1)
  dropExpiredProgress(s, role)
  promoteJoining(s, role)
  startRound(s, role)
  confirmRounds(s, role)
}

/** For how long no majority has answered. */
function quorumSilenceMs(s: RaftState, role: Leading): number {
  const contacts = voters(s).map((id) =>
    id === s.options.id ? s.nowMs : (role.progress.get(id)?.lastContactMs ?? Number.NEGATIVE_INFINITY),
  )
  return s.nowMs - majorityReached(contacts)
}

export function handlePropose(
  s: RaftState,
  { proposals, unixMs, forwardedBy }: Extract<Input, { type: 'propose' }>,
): void {
  const { role } = s
  const refusal = proposalRefusal(s)
  // On a full disk, the node proposes only what frees space.
  assert(
    role.name === 'leader' && (refusal === null || refusal === 'storage-full'),
    () => `Proposals reached a ${role.name} that refuses them: ${refusal}`,
  )
  appendToLog(s, role, proposals, unixMs)
  const forwarder = forwardedBy === undefined ? undefined : progressToward(role, forwardedBy)
  if (forwarder !== undefined) forwarder.awaitsCommitOf = s.log.lastIndex
  role.isBatchOpen = true
}

/** Replicates all proposals that were appended since the last call as one batch, whichever nodes proposed them. */
export function closeBatch(s: RaftState, role: Leading): void {
  if (!role.isBatchOpen) return
  role.isBatchOpen = false
  replicate(s, role)
}

/** Returns why this node appends no proposals now. Null when it accepts them. */
export function proposalRefusal({ role, storage, options }: RaftState): ProposalRefusal | null {
  if (role.name !== 'leader') return 'not-leader'
  // Report a leadership transfer before a full disk, because a voter with free space may be about to take over.
  if (role.transfer !== null) return 'transferring'
  if (storage.isFull) return 'storage-full'
  return role.uncommittedBytes >= options.maxUncommittedBytes ? 'tail-full' : null
}

export function handleAppendEntriesResponse(s: RaftState, role: Leading, message: AppendEntriesResponse): void {
  const progress = role.progress.get(message.from)
  if (progress === undefined) return
  if (recordAnswer(s, progress, message)) handleDurableEntries(s, role)
  if (message.round > progress.answeredRound) {
    progress.answeredRound = message.round
    countGuarantee(s, role, progress, message)
    confirmRounds(s, role)
  }
  replicateTo(s, role, message.from, progress)
  continueTransfer(s, role)
}

/** Handles entries that have become durable on the leader: tells the followers, and advances the commit index. */
export function handleSaved(s: RaftState, role: Leading): void {
  tellDurable(s, role)
  handleDurableEntries(s, role)
}

/** Advances the commit index after more entries have become durable, on the leader or on a follower. */
function handleDurableEntries(s: RaftState, role: Leading): void {
  if (!advanceCommit(s, role)) return
  continueReads(s, role)
  transferIfNotVoter(s, role)
}
