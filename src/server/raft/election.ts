// Elections (§5.2, §5.4.1) with pre-vote (§9.6 of Ongaro's thesis): a node raises its term only after a majority has
// said that it would win.

import { assert } from './assert.ts'
import { isVoter, quorum } from './configuration.ts'
import { winsElection } from './confirmation.ts'
import { isUpToDate, type NodeId } from './entry.ts'
import { becomeLeader } from './leader.ts'
import { isBound } from './lease.ts'
import type {
  RequestPreVote,
  RequestPreVoteResponse,
  RequestVote,
  RequestVoteResponse,
  TimeoutNow,
} from './messages.ts'
import type { Candidate, Follower, Precandidate, Vote } from './role.ts'
import {
  becomeFollower,
  becomeRole,
  isSelfVoter,
  leaderOf,
  loseLeader,
  preVoteDelayMs,
  type RaftState,
  randomElectionTimeoutMs,
  spreadMs,
  voters,
} from './state.ts'
import { writesOfElection } from './storage.ts'

/** Tries to start a pre-vote once the election timeout has passed. A follower also reconsiders refused pre-votes. */
export function tickElection(s: RaftState, role: Follower | Precandidate | Candidate): void {
  if (role.name === 'follower') answerAgain(s, role)
  if (s.nowMs < role.electionDeadlineMs) return
  standForElection(
    s,
    role,
    role.name === 'follower' ? 'the election timeout passed without a leader' : 'the last election had no winner',
  )
}

/** Starts a pre-vote, unless this node may not campaign now. In that case it sets the time of the next try. */
function standForElection(s: RaftState, role: Follower | Precandidate | Candidate, reason: string): void {
  if (isBound(s)) {
    role.electionDeadlineMs = s.boundUntilMs + spreadMs(s.options)
    return
  }
  if (!mayCampaign(s)) {
    // A learner, or a node that is not a member, only waits for a leader.
    forgetLeader(s, role)
    role.electionDeadlineMs = s.nowMs + randomElectionTimeoutMs(s.options)
    return
  }
  if (s.standsBack) forgetLeader(s, role)
  // Leave the deadline expired, so that `tickElection` tries again once the disk is idle and this node may lead.
  if (isDiskBusy(s) || s.standsBack) role.electionDeadlineMs = s.nowMs
  else startPreVote(s, reason)
}

/**
 * Forgets a leader that has gone silent. Otherwise this node would still tell clients and other clusters that there is
 * a leader.
 */
function forgetLeader(s: RaftState, role: Follower | Precandidate | Candidate): void {
  if (role.name !== 'follower' || role.leader === null) return
  loseLeader(s, 'silent')
  role.leader = null
}

/**
 * §4.2.2 of Ongaro's thesis: a voter that was removed or demoted campaigns until it knows that this change is
 * committed. It may be the only node with the entry, and then no other node can win. It does not count its own vote.
 */
function mayCampaign(s: RaftState): boolean {
  const { index } = s.log.configuration
  const wasVoter = () => isVoter(s.log.configurationAt(index - 1).configuration, s.options.id)
  return isSelfVoter(s) || (s.commitIndex < index && wasVoter())
}

/**
 * Whether a save is in progress, in which case this node starts no election. With a hung disk, an election would only
 * raise terms and disturb other nodes.
 */
function isDiskBusy(s: RaftState): boolean {
  return s.storage.waitingSinceMs !== null
}

function startPreVote(s: RaftState, reason: string): void {
  loseLeader(s, 'silent')
  const votes = new Map([[s.options.id, ownVote(s)]])
  becomeRole(
    s,
    { name: 'precandidate', votes, electionDeadlineMs: s.nowMs + preVoteDelayMs(s.options, s.currentTerm) },
    reason,
  )
  for (const to of voters(s)) {
    if (to !== s.options.id) askPreVote(s, to)
  }
  countPreVotes(s, votes)
}

function askPreVote(s: RaftState, to: NodeId): void {
  s.outbox.send.push({
    type: 'RequestPreVote',
    from: s.options.id,
    to,
    term: s.currentTerm + 1,
    lastEntry: s.log.lastEntry,
  })
}

/**
 * Repeats the pre-vote request to a peer that is connected again. Earlier requests may be lost, and the election should
 * not wait for the next timeout.
 */
export function askPreVoteAgain(s: RaftState, role: Precandidate, id: NodeId): void {
  if (voters(s).includes(id) && !role.votes.has(id)) askPreVote(s, id)
}

/** Starts the election if the pre-vote is won. */
function countPreVotes(s: RaftState, votes: ReadonlyMap<string, Vote>): void {
  const result = tally(s, votes)
  if (result === 'won') startElection(s, false, 'a majority would vote for this node')
  // A node that loses the pre-vote keeps waiting. It has not raised the term, so it has not disturbed the other nodes.
}

/**
 * Raises the term and votes for itself. With `leadershipTransfer`, the leader asked for the election, so voters vote
 * even if they still hear that leader.
 */
function startElection(s: RaftState, leadershipTransfer: boolean, reason: string): void {
  assert(
    leadershipTransfer || !isBound(s),
    () => `The node starts an election, but its promise lasts ${s.boundUntilMs - s.nowMs} ms longer`,
  )
  if (leadershipTransfer) loseLeader(s, 'transferred')
  s.currentTerm += 1
  s.votedFor = s.options.id
  // The candidate's own vote is counted later, in `handleHardStateSaved`, once that vote is on disk.
  becomeRole(
    s,
    { name: 'candidate', votes: new Map(), electionDeadlineMs: s.nowMs + randomElectionTimeoutMs(s.options) },
    reason,
  )
  for (const to of voters(s)) {
    if (to === s.options.id) continue
    // RequestVote waits for the save: the last entry that it names must survive a crash, like the vote for this node
    // itself.
    s.outbox.sendAfterSave.push({
      type: 'RequestVote',
      from: s.options.id,
      to,
      term: s.currentTerm,
      lastEntry: s.log.lastEntry,
      leadershipTransfer,
    })
  }
}

/**
 * Handles the completed save of the term and vote, which took `tookMs`. Restarts the election timer, because messages
 * that depend on the save leave only now. A candidate's vote for itself also counts only now.
 */
export function handleHardStateSaved(s: RaftState, tookMs: number): void {
  const { role, options } = s
  if (role.name === 'leader' || leaderOf(s) !== null) return
  // Allow extra time in case the voters' disks are as slow as this one. Otherwise each candidate would give up before
  // its votes arrive.
  const slowestMs = Math.min(tookMs, options.electionTimeoutMaxMs)
  role.electionDeadlineMs = s.nowMs + randomElectionTimeoutMs(options) + (writesOfElection - 1) * slowestMs
  if (role.name === 'candidate') countVote(s, role, options.id, ownVote(s))
}

/** Records a voter's first answer. The candidate becomes leader if it has won, or follower if it cannot win. */
function countVote(s: RaftState, role: Candidate, from: string, vote: Vote): void {
  if (!role.votes.has(from)) role.votes.set(from, vote)
  const result = tally(s, role.votes)
  if (result === 'won') becomeLeader(s)
  if (result === 'lost') becomeFollower(s, s.currentTerm, null, 'a majority refused to vote for it')
}

/** Returns the outcome of an election or a pre-vote, given the votes so far. */
function tally(s: RaftState, votes: ReadonlyMap<string, Vote>): 'won' | 'lost' | 'undecided' {
  const cast = voters(s).map((id) => votes.get(id))
  if (winsElection(cast)) return 'won'
  const refused = cast.filter((vote) => vote === 'refused').length
  return refused > cast.length - quorum(cast.length) ? 'lost' : 'undecided'
}

/**
 * Whether a majority has granted the pre-vote, counting nodes whose disk may have lost writes. A majority that needs
 * such nodes wins only with one extra vote (confirmation.ts).
 */
function lacksOnlyExtraVote(s: RaftState): boolean {
  const { role } = s
  if (role.name !== 'precandidate') return false
  const ids = voters(s)
  return ids.filter((id) => (role.votes.get(id) ?? 'refused') !== 'refused').length >= quorum(ids.length)
}

/** Returns this node's vote for itself, which is `unconfirmed` while its disk may have lost writes. */
function ownVote(s: RaftState): Vote {
  return s.unconfirmed === null ? 'granted' : 'unconfirmed'
}

function voteFromResponse({ voteGranted, isUnconfirmed }: RequestPreVoteResponse | RequestVoteResponse): Vote {
  if (!voteGranted) return 'refused'
  return isUnconfirmed ? 'unconfirmed' : 'granted'
}

/** Answers a pre-vote request. A grant is not binding, so a node may grant pre-votes to several nodes. */
export function handleRequestPreVote(s: RaftState, message: RequestPreVote): void {
  const isFree = !hearsLeader(s) && !isBound(s)
  const voteGranted = message.term > s.currentTerm && isFree && isUpToDate(message.lastEntry, s.log.lastEntry)
  if (voteGranted && s.role.name === 'precandidate' && isPreferred(s, message)) {
    becomeFollower(s, s.currentTerm, null, `${message.from} stands for election too`)
  }
  if (s.role.name === 'follower') {
    if (!isFree) s.role.refusedPreVotes.set(message.from, message)
    // Postpone this node's own election, to avoid a split vote while the sender saves its vote and requests votes.
    // Postpone it only once. The sender may never reach a majority and ask again and again, while this node may be the
    // only one that can win.
    if (voteGranted && s.role.deferredFor === null) deferFor(s, s.role, message.from)
  }
  // This node's own pre-vote needs only one more voter (confirmation.ts), and the sender has stopped waiting for it.
  // Request the sender's pre-vote again, because granting that request makes the sender postpone its own election.
  // Otherwise both nodes would win their pre-votes when the missing voter returns, and split the vote.
  if (voteGranted && lacksOnlyExtraVote(s)) askPreVote(s, message.from)
  s.outbox.send.push({
    type: 'RequestPreVoteResponse',
    from: s.options.id,
    to: message.from,
    // A grant repeats the term of the request. A refusal has this node's term, which may be newer than the other node
    // knows.
    term: voteGranted ? message.term : s.currentTerm,
    voteGranted,
    ...(s.unconfirmed !== null && { isUnconfirmed: true }),
  })
  // This node has refused the sender's pre-vote, but the request shows that the sender has lost the leader too. The
  // sender may have refused this node's pre-vote while it still heard that leader, so ask again.
  if (!voteGranted && message.term > s.currentTerm && s.role.name === 'precandidate') {
    s.role.votes.delete(message.from)
    askPreVote(s, message.from)
  }
}

/**
 * Whether the sender should win when it and this node ask for pre-votes at the same time. The newer log wins, and among
 * equal logs the lower id. The winner's request arrives before its answer, so the loser gives way in time and the vote
 * is not split.
 */
function isPreferred(s: RaftState, { from, lastEntry }: RequestPreVote): boolean {
  return from < s.options.id || !isUpToDate(s.log.lastEntry, lastEntry)
}

/** Postpones this node's own election by one timeout, so that `other` can win. */
function deferFor(s: RaftState, role: Follower, other: NodeId): void {
  role.deferredFor = other
  role.electionDeadlineMs = s.nowMs + randomElectionTimeoutMs(s.options)
}

/**
 * Reconsiders the pre-vote requests that this follower has refused, once its leader is lost and its lease guarantee has
 * ended. Otherwise their senders would wait for their next election timeout.
 */
function answerAgain(s: RaftState, role: Follower): void {
  if (role.refusedPreVotes.size === 0 || isBound(s) || hearsLeader(s)) return
  const asked = role.refusedPreVotes
  role.refusedPreVotes = new Map()
  for (const message of asked.values()) handleRequestPreVote(s, message)
}

export function handleRequestPreVoteResponse(s: RaftState, message: RequestPreVoteResponse): void {
  if (s.role.name !== 'precandidate') return
  // Ignore a late grant that answers an earlier pre-vote.
  if (message.voteGranted && message.term !== s.currentTerm + 1) return
  // A grant replaces an earlier answer, but a refusal does not, because the refusal may belong to an older request.
  if (message.voteGranted || !s.role.votes.has(message.from)) s.role.votes.set(message.from, voteFromResponse(message))
  countPreVotes(s, s.role.votes)
}

/** Grants or refuses a vote. The request has the current term, or an older term, in which case it is refused. */
export function handleRequestVote(s: RaftState, message: RequestVote): void {
  // This node votes even if it is a learner in its own configuration. The candidate's configuration may already contain
  // its promotion to voter.
  const mayVote = s.votedFor === message.from || (s.votedFor === null && leaderOf(s) === null)
  // Check the lease guarantee (not to vote for a time) here too. It still applies if another message has already raised
  // this node's term to the candidate's.
  const isFree = message.leadershipTransfer || !isBound(s)
  const isWanted = message.term === s.currentTerm && mayVote && isFree
  const voteGranted = isWanted && isUpToDate(message.lastEntry, s.log.lastEntry)
  const response: RequestVoteResponse = {
    type: 'RequestVoteResponse',
    from: s.options.id,
    to: message.from,
    term: s.currentTerm,
    voteGranted,
    ...(s.unconfirmed !== null && { isUnconfirmed: true }),
  }
  if (!voteGranted) {
    s.outbox.send.push(response)
    return
  }
  s.votedFor = message.from
  if (s.role.name === 'precandidate') becomeFollower(s, s.currentTerm, null, `it voted for ${message.from}`)
  if (s.role.name === 'follower') deferFor(s, s.role, message.from)
  s.outbox.sendAfterSave.push(response)
}

export function handleRequestVoteResponse(s: RaftState, message: RequestVoteResponse): void {
  if (s.role.name === 'candidate') countVote(s, s.role, message.from, voteFromResponse(message))
}

/**
 * Starts an election because the leader is transferring leadership to this node. Lease guarantees do not forbid this
 * election: the current leader has given up its lease, and has replaced all earlier leaders.
 */
export function handleTimeoutNow(s: RaftState, message: TimeoutNow): void {
  if (s.role.name !== 'follower' || !isSelfVoter(s) || isDiskBusy(s) || s.standsBack) return
  startElection(s, true, `${message.from} handed leadership over`)
}

/** Leader stickiness: while a node hears a leader, it does not help to replace it. */
export function hearsLeader(s: RaftState): boolean {
  if (s.role.name === 'leader') return true
  if (s.role.name !== 'follower' || s.role.leader === null) return false
  return s.nowMs - s.role.lastLeaderContactMs < s.options.electionTimeoutMinMs
}

/**
 * A connection was closed or refused. This usually means that the other process has died, but does not prove it. So a
 * node that has lost the leader only asks for pre-votes, and voters grant them only if they have lost the leader too.
 * Lease guarantees to the leader remain valid.
 */
export function handlePeerDown(s: RaftState, role: Follower, id: NodeId): void {
  if (role.leader !== id && role.deferredFor !== id) return
  if (role.leader === id) {
    loseLeader(s, 'disconnected')
    role.leader = null
    role.lastLeaderContactMs = Number.NEGATIVE_INFINITY
  }
  if (role.deferredFor === id) role.deferredFor = null
  answerAgain(s, role)
  if (role.deferredFor === null) standForElection(s, role, `the connection to ${id} was lost`)
}

/**
 * Starts an election as soon as a peer connects, if this follower knows no leader. If a leader exists, the pre-vote is
 * refused.
 */
export function handlePeerUp(s: RaftState, role: Follower): void {
  if (role.leader === null && role.deferredFor === null) standForElection(s, role, 'no leader is known')
}

/**
 * Forbids this node to lead, or allows it again when `reason` is null. A leader or candidate steps down. A follower
 * still follows and votes.
 */
export function handleStandBack(s: RaftState, reason: string | null): void {
  s.standsBack = reason !== null
  if (reason === null || s.role.name === 'follower') return
  if (s.role.name === 'leader') loseLeader(s, 'transferred')
  becomeFollower(s, s.currentTerm, null, reason)
}
