// The follower's half of AppendEntries (§5.3): check the log, truncate conflicting entries, append, and follow the
// leader's commit index.

import { assert } from './assert.ts'
import { noteLeaderCommit } from './confirmation.ts'
import { commitEarly } from './early-commit.ts'
import type { EntryId, NodeId } from './entry.ts'
import { guaranteeLease } from './lease.ts'
import type { AppendEntries, InstallSnapshot } from './messages.ts'
import { extendQuietTime } from './quiet-time.ts'
import { becomeFollower, isHardStateDurable, leaderTimeoutMs, type RaftState } from './state.ts'

/** Handles AppendEntries on a follower. The caller has already checked that the message has the current term. */
export function handleAppendEntries(s: RaftState, message: AppendEntries): void {
  followSender(s, message)
  const { toldIndex = 0 } = message
  noteLeaderCommit(s, Math.max(message.leaderCommit, toldIndex))
  const leaseMs = guaranteeLease(s)
  // Committed entries are in every later leader's log (§5.4.3). So entries up to the commit index need no check.
  // `validation.ts` has refused a message that would replace them.
  const { commitIndex } = s
  if (message.prev.index >= commitIndex && !s.log.matches(message.prev)) {
    refuse(s, message, conflictHint(s, message.prev), leaseMs)
    return
  }
  const firstNew = message.entries.findIndex((entry) => entry.index > commitIndex && !s.log.matches(entry))
  if (firstNew >= 0) s.log.append(message.entries.slice(firstNew))
  extendQuietTime(s)
  const lastNew = message.prev.index + message.entries.length
  // Commits only entries that this message covers, because later entries of this log may conflict with the leader's.
  s.commitIndex = Math.max(commitIndex, Math.min(message.leaderCommit, lastNew))
  if (s.role.name === 'follower') {
    s.role.toldIndex = Math.max(s.role.toldIndex, toldIndex)
    commitEarly(s, s.role)
  }
  if (!message.isNotice) acknowledge(s, message, Math.max(lastNew, commitIndex), leaseMs)
}

/** Makes this node a follower of the message's sender, and restarts its election timer. */
export function followSender(s: RaftState, message: AppendEntries | InstallSnapshot): void {
  const { role } = s
  assert(role.name !== 'leader', () => `${message.from} leads term ${message.term}, and so does this node`)
  if (role.name === 'follower' && role.leader === message.from) {
    role.lastLeaderContactMs = s.nowMs
    role.electionDeadlineMs = s.nowMs + leaderTimeoutMs(s.options)
    // The leader is alive, so forget the refused pre-vote requests instead of answering them again later.
    if (role.refusedPreVotes.size > 0) role.refusedPreVotes = new Map()
    role.deferredFor = null
    return
  }
  becomeFollower(s, message.term, message.from, `${message.from} leads the term`)
}

/** Acknowledges durable entries immediately, and other entries once they are durable. */
function acknowledge(s: RaftState, message: AppendEntries, matchIndex: number, leaseMs: number): void {
  if (message.entries.length > 0) {
    s.outbox.sendAfterSave.push(success(s, message.from, message.round, matchIndex, leaseMs))
    return
  }
  // A heartbeat is answered without waiting for the entries to be durable. Otherwise this node would look dead while
  // its disk is slow.
  const durable = success(s, message.from, message.round, Math.min(matchIndex, s.log.durableIndex), leaseMs)
  if (isHardStateDurable(s)) s.outbox.send.push(durable)
  else s.outbox.sendAfterSave.push(durable)
}

/**
 * Builds the response that this log is durable and equal to the leader's through `matchIndex`. If that depends on
 * pending saves, send the response after them.
 */
export function success(s: RaftState, to: NodeId, round: number, matchIndex: number, leaseMs: number) {
  // Keep the spread last. With a leading spread, V8 gives each response its own object layout, which slows down every
  // reader.
  if (s.isPatient) return { success: true, matchIndex, isPatient: true, ...answerTo(s, to, round, leaseMs) } as const
  return { success: true, matchIndex, ...answerTo(s, to, round, leaseMs) } as const
}

/**
 * Records whether this follower is patient: it can wait for the next heartbeat to learn of commits. When it stops being
 * patient, it tells the leader with an extra response, which names only committed entries and confirms no round. The
 * response waits in `sendAfterSave`, so it overtakes no earlier response.
 */
export function handlePatience(s: RaftState, isPatient: boolean): void {
  const { role, commitIndex } = s
  s.isPatient = isPatient
  if (isPatient || role.name !== 'follower' || role.leader === null) return
  s.outbox.sendAfterSave.push(success(s, role.leader, 0, commitIndex, 0))
}

/** Rejects an AppendEntries. The response waits until the current term is on disk. */
function refuse(s: RaftState, message: AppendEntries, hint: EntryId, leaseMs: number): void {
  const answer = answerTo(s, message.from, message.round, leaseMs)
  const response = { ...answer, success: false, rejectedIndex: message.prev.index, hint } as const
  if (isHardStateDurable(s)) s.outbox.send.push(response)
  else s.outbox.sendAfterSave.push(response)
}

/** Builds the fields that successful and failed AppendEntries responses share. */
function answerTo(s: RaftState, to: NodeId, round: number, leaseMs: number) {
  const { currentTerm: term, options, storage } = s
  return {
    type: 'AppendEntriesResponse',
    from: options.id,
    to,
    term,
    round,
    leaseMs,
    isStorageFull: storage.isFull,
  } as const
}

/**
 * Returns the last entry of this log that may match the leader's log: its index and term are at most those of `prev`.
 */
function conflictHint(s: RaftState, prev: EntryId): EntryId {
  const hint = s.log.lastAtMost(prev.index, prev.term)
  // A hint always exists. The entry before this log's first one is committed, so the leader's log contains it, and
  // `prev` is not older.
  assert(
    hint !== null,
    () => `Entry ${prev.term}/${prev.index} is refused, the log begins after ${s.log.base.term}/${s.log.base.index}`,
  )
  return hint
}

/**
 * Answers an AppendEntries of an older term with the current term, so that its sender steps down. Until then, that old
 * leader ignores vote requests. The answer gives no lease guarantee and confirms no heartbeat round. The sender may
 * meanwhile lead the current term, and would mistake the answer for one to its new heartbeats.
 */
export function refuseStaleLeader(s: RaftState, message: AppendEntries): void {
  const nowhere: EntryId = { term: 0, index: 0 }
  refuse(s, { ...message, round: 0, prev: nowhere }, nowhere, 0)
}
