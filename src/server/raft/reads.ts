// Linearizable reads without a log entry (ReadIndex, §6.4 of Ongaro's thesis). The leader notes the highest index that
// may be committed. It answers when a quorum has confirmed that it still leads, in a round that began after the
// request.
//
// The request of a follower is such a confirmation: it shows that the follower was still in this term after the read
// began. If that follower and the leader are a majority, the read needs no round.

import { majorityReached } from './configuration.ts'
import { maxCommitIndex } from './early-commit.ts'
import type { NodeId } from './entry.ts'
import type { ReadIndexRequest, ReadIndexResponse } from './messages.ts'
import { sendHeartbeats } from './replication.ts'
import { type Leading, type PendingRead, progressToward } from './role.ts'
import { answerRead, isMajorityWith, leaderOf, type RaftState, voters } from './state.ts'

export function handleReadIndex(s: RaftState, readId: number): void {
  if (s.role.name === 'leader') {
    askQuorum(s, s.role, readId, s.options.id)
    return
  }
  const { id } = s.options
  const leader = leaderOf(s)
  if (leader === null) answerRead(s, { readId, from: id }, null)
  else s.outbox.send.push({ type: 'ReadIndexRequest', from: id, to: leader, term: s.currentTerm, readId })
}

export function handleReadIndexRequest(s: RaftState, message: ReadIndexRequest): void {
  if (s.role.name === 'leader') askQuorum(s, s.role, message.readId, message.from)
  else answerRead(s, message, null)
}

export function handleReadIndexResponse(s: RaftState, message: ReadIndexResponse): void {
  s.outbox.reads.push({ readId: message.readId, index: message.index })
}

/** While commits are stuck, a member repeats its question at each heartbeat. The newest one serves all its reads. */
const maxPendingReads = 1000

function askQuorum(s: RaftState, role: Leading, readId: number, from: NodeId): void {
  if (role.reads.length >= maxPendingReads) role.reads.shift()
  // Before the no-op of this term is committed, the commit index may lag behind what an earlier leader acknowledged.
  if (s.commitIndex < role.noopIndex) {
    role.reads.push({ readId, from, ready: null })
    return
  }
  const index = maxCommitIndex(s, role)
  const needsRound = !isMajorityWith(s, from)
  if (needsRound) startRound(s, role)
  // Otherwise a patient follower might learn of that commit only at the next heartbeat.
  const progress = progressToward(role, from)
  if (progress !== undefined) progress.awaitsCommitOf = Math.max(progress.awaitsCommitOf, index)
  role.reads.push({ readId, from, ready: { index, round: needsRound ? role.round : 0 } })
  confirmRounds(s, role)
}

/**
 * Number of rounds that are remembered. With a read in every turn of the event loop, an election timeout has many
 * thousands of rounds.
 */
const roundsRemembered = 100

/** Starts a confirmation round: a heartbeat to every member with the number of the round. */
export function startRound(s: RaftState, role: Leading): void {
  const { rounds } = role
  const { electionTimeoutMinMs } = s.options
  role.round += 1
  while (rounds[0] !== undefined && s.nowMs - rounds[0].startedMs >= electionTimeoutMinMs) rounds.shift()
  const last = rounds.at(-1)
  if (last === undefined || s.nowMs - last.startedMs >= electionTimeoutMinMs / roundsRemembered)
    rounds.push({ round: role.round, startedMs: s.nowMs })
  sendHeartbeats(s, role)
}

/** Call it when the commit index has moved. Reads wait for the first commit of the term, and for what was told. */
export function continueReads(s: RaftState, role: Leading): void {
  if (s.commitIndex < role.noopIndex || role.reads.length === 0) return
  if (role.reads.some((read) => read.ready === null)) startRound(s, role)
  for (const read of role.reads) read.ready ??= { index: s.commitIndex, round: role.round }
  confirmRounds(s, role)
}

/** Answers the reads of every round that a quorum has answered, once their index is committed. */
export function confirmRounds(s: RaftState, role: Leading): void {
  const answered = voters(s).map((id) =>
    id === s.options.id ? role.round : (role.progress.get(id)?.answeredRound ?? 0),
  )
  const confirmed = majorityReached(answered)
  const sent = role.rounds.findLast(({ round }) => round <= confirmed)
  if (sent !== undefined) role.quorumConfirmedMs = sent.startedMs
  if (role.reads.length === 0) return
  const waiting: PendingRead[] = []
  for (const read of role.reads) {
    if (read.ready === null || read.ready.round > confirmed || read.ready.index > s.commitIndex) waiting.push(read)
    else answerRead(s, read, read.ready.index)
  }
  role.reads = waiting
}
