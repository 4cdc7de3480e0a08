// The leader's half of AppendEntries (§5.3): how entries are appended, what each follower is sent, and when an entry is
// committed.

import { assert } from './assert.ts'
import { majorityReached } from './configuration.ts'
import type { Entry, EntryId, NodeId, Proposal } from './entry.ts'
import type { AppendEntriesResponse } from './messages.ts'
import type { Progress } from './progress.ts'
import type { Leading } from './role.ts'
import { type RaftState, voters } from './state.ts'

/** Raft's own entries belong to no request. */
export function ownProposal(kind: 'noop' | 'configuration', payload: Uint8Array): Proposal {
  return { kind, origin: 0, sequence: 0, key: null, traceparent: null, payload }
}

/** The leader appends new entries. They leave with the next message to each follower. */
export function appendToLog(
  s: RaftState,
  role: Leading,
  proposals: readonly Proposal[],
  unixMs: number,
): readonly Entry[] {
  const timestampMs = Math.max(unixMs, s.log.lastTimes.timestampMs)
  // A record has 48 bits for the cluster time. Only a faulty member could bring it near that limit.
  const clusterTimeMs = Math.min(Math.floor(s.nowMs) + role.clusterTimeOffsetMs, 2 ** 48 - 1)
  const first = s.log.lastIndex + 1
  let bytes = 0
  const entries = proposals.map(({ kind, origin, sequence, key, traceparent, payload }, i) => {
    const entry = s.options.encodeEntry({
      term: s.currentTerm,
      index: first + i,
      kind,
      timestampMs,
      clusterTimeMs,
      origin,
      sequence,
      key,
      traceparent,
      payload,
    })
    bytes += entry.record.length
    return entry
  })
  s.log.append(entries)
  const joined = role.isBatchOpen ? role.uncommitted.pop() : undefined
  role.uncommitted.push({ lastIndex: s.log.lastIndex, bytes: bytes + (joined?.bytes ?? 0) })
  role.uncommittedBytes += bytes
  return entries
}

/** Sends every follower as much as its window allows. */
export function replicate(s: RaftState, role: Leading): void {
  for (const [id, progress] of role.progress) replicateTo(s, role, id, progress)
}

export function replicateTo(s: RaftState, role: Leading, to: NodeId, progress: Progress): void {
  if (needsSnapshot(s, progress)) sendSnapshot(s, to, progress)
  if (progress.state === 'probe') {
    if (progress.paused) return
    progress.probeSent()
    sendEntries(s, role, to, progress, [])
    return
  }
  while (!progress.paused && progress.nextIndex <= s.log.lastIndex) {
    const entries = s.log.slice(progress.nextIndex, s.log.lastIndex, s.options.maxMessageBytes)
    if (entries === null) {
      requestLoad(s, to, progress)
      return
    }
    sendLogged(s, role, to, progress, entries)
  }
}

/** Index through which all entries have been sent to every follower that keeps up. */
export function sentIndex(role: Leading): number {
  let least = Number.POSITIVE_INFINITY
  for (const { state, lost, nextIndex } of role.progress.values()) {
    if (state === 'replicate' && !lost) least = Math.min(least, nextIndex - 1)
  }
  return least
}

/** Storage has answered a request for entries that this follower needs. */
export function handleLoaded(s: RaftState, role: Leading, to: NodeId, from: number, entries: readonly Entry[]): void {
  const progress = role.progress.get(to)
  if (progress === undefined) return
  progress.loading = false
  const last = entries.at(-1)
  if (last === undefined && progress.state === 'replicate' && !needsSnapshot(s, progress)) {
    // Storage no longer holds the entries either. Another load now would start an endless loop, so wait for the answer
    // to the next heartbeat.
    progress.becomeProbe(progress.nextIndex)
    progress.probeSent()
    return
  }
  // During the load, the follower may have returned to probing, the log may have been compacted, or another leader's
  // term may have replaced the entries.
  const isCurrent = progress.state === 'replicate' && progress.nextIndex === from && !needsSnapshot(s, progress)
  const stillWanted = isCurrent && last !== undefined && s.log.matches(last)
  if (stillWanted && !progress.paused) sendLogged(s, role, to, progress, entries)
  replicateTo(s, role, to, progress)
}

/** Whether the next entry for the follower, or the entry before it, is no longer in the log. */
export function needsSnapshot(s: RaftState, progress: Progress): boolean {
  return progress.nextIndex <= s.log.base.index
}

function sendSnapshot(s: RaftState, to: NodeId, progress: Progress): void {
  const { snapshot, log } = s
  if (isSilent(s, progress)) {
    // A silent follower cannot receive the snapshot, and must not hold back compaction. Heartbeats find out whether the
    // follower is back.
    progress.becomeProbe(log.base.index + 1)
    return
  }
  if (progress.mayHoldIndex >= log.base.index) {
    // Ask first. A needless snapshot would replace entries that the follower's listener still lacks.
    progress.becomeProbe(log.base.index + 1)
    return
  }
  assert(
    snapshot !== null && snapshot.lastIncluded.index >= log.base.index,
    () => `The log begins after ${log.base.index}, but no snapshot holds the entries before that`,
  )
  progress.becomeSnapshot(snapshot.lastIncluded.index)
  s.outbox.snapshots.push({ to, lastIncluded: snapshot.lastIncluded })
}

/**
 * Whether the follower has been silent for too long to keep the log for it. The limit is shorter for a follower without
 * a connection.
 */
export function isSilent(s: RaftState, progress: Progress): boolean {
  const limitMs = (progress.lost ? 1 : 10) * s.options.electionTimeoutMaxMs
  return s.nowMs - progress.lastContactMs > limitMs
}

/**
 * Stops waiting for a snapshot that cannot be sent or whose follower is silent. It no longer holds back compaction, and
 * the next heartbeat finds out what the follower needs.
 */
export function giveUpSnapshot(progress: Progress): void {
  if (progress.state !== 'snapshot') return
  progress.becomeProbe(progress.nextIndex)
  progress.probeSent()
}

function requestLoad(s: RaftState, to: NodeId, progress: Progress): void {
  progress.loading = true
  s.outbox.loads.push({
    to,
    from: progress.nextIndex,
    through: s.log.lastIndex,
    maxBytes: s.options.maxMessageBytes,
  })
}

function sendLogged(s: RaftState, role: Leading, to: NodeId, progress: Progress, entries: readonly Entry[]): void {
  sendEntries(s, role, to, progress, entries)
  const last = entries.at(-1)
  if (last === undefined) return
  let bytes = 0
  for (const entry of entries) bytes += entry.record.length
  progress.entriesSent(last.index, bytes, s.nowMs)
}

export function sendEntries(
  s: RaftState,
  { round, toldIndex }: Leading,
  to: NodeId,
  progress: Progress,
  content: readonly Entry[] | 'notice',
): void {
  const { currentTerm: term, commitIndex: leaderCommit } = s
  const from = s.options.id
  const prev = entryBefore(s, progress.nextIndex)
  const isNotice = content === 'notice'
  const entries = isNotice ? [] : content
  progress.sentCommitIndex = leaderCommit
  progress.sentToldIndex = toldIndex
  s.outbox.send.push({ type: 'AppendEntries', from, to, term, prev, entries, leaderCommit, round, toldIndex, isNotice })
}

function entryBefore(s: RaftState, index: number): EntryId {
  const term = s.log.termAt(index - 1)
  assert(
    term !== null,
    () => `Cannot send entry ${index}: the log begins after ${s.log.base.index} and ends at ${s.log.lastIndex}`,
  )
  return { index: index - 1, term }
}

/**
 * Sends an empty AppendEntries to all followers, even if other messages are in flight. It carries the round and the
 * commit index, and detects lost messages.
 */
export function sendHeartbeats(s: RaftState, role: Leading): void {
  for (const [to, progress] of role.progress) {
    if (needsSnapshot(s, progress)) sendSnapshot(s, to, progress)
    if (progress.state === 'probe') progress.probeSent()
    sendEntries(s, role, to, progress, [])
  }
}

/** Records what an answer says about the follower. Returns whether more of its log is durable than was known. */
export function recordAnswer(s: RaftState, progress: Progress, message: AppendEntriesResponse): boolean {
  progress.lastContactMs = s.nowMs
  progress.lost = false
  progress.hasRoom = !message.isStorageFull
  progress.isPatient = message.success && message.isPatient === true
  if (message.success) return handleMatch(s, progress, message.matchIndex)
  handleRejection(s, progress, message.rejectedIndex, message.hint)
  return false
}

function handleMatch(s: RaftState, progress: Progress, matchIndex: number): boolean {
  const isNew = progress.matched(matchIndex, s.nowMs)
  if (progress.matchIndex >= s.commitIndex) progress.isRecovering = false
  // The follower answered a probe, or it received the snapshot or did not need it. Its durable log may still end before
  // this log begins, because later entries are not on its disk yet. Then do not send a snapshot, but ask again at the
  // next heartbeat.
  if (progress.state !== 'replicate' && progress.matchIndex >= s.log.base.index) progress.becomeReplicate()
  return isNew
}

function handleRejection(s: RaftState, progress: Progress, rejectedIndex: number, hint: EntryId): void {
  if (!progress.isCurrentRejection(rejectedIndex)) return
  // The last entry of this log that can agree with the hint. This needs one round trip per term instead of one per
  // entry.
  const agreed = s.log.lastAtMost(Math.min(hint.index, rejectedIndex - 1), hint.term)
  // If the logs agree only before the base, `nextIndex` is not after the base. The next send then sends a snapshot.
  progress.becomeProbe(Math.max(progress.matchIndex, agreed?.index ?? 0) + 1)
  progress.mayHoldIndex = progress.nextIndex - 1
}

/**
 * §5.3, §5.4: an entry of the current term that a majority has on disk is committed, with everything before it. Returns
 * whether the commit index moved.
 */
export function advanceCommit(s: RaftState, role: Leading): boolean {
  const matched = voters(s).map((id) =>
    id === s.options.id ? s.log.durableIndex : (role.progress.get(id)?.matchIndex ?? 0),
  )
  const index = majorityReached(matched)
  if (index <= s.commitIndex) return false
  // §5.4.2: a leader does not commit entries of older terms by counting replicas.
  if (s.log.termAt(index) !== s.currentTerm) return false
  s.commitIndex = index
  let oldest = role.uncommitted[0]
  while (oldest !== undefined && oldest.lastIndex <= index) {
    role.uncommittedBytes -= oldest.bytes
    role.uncommitted.shift()
    oldest = role.uncommitted[0]
  }
  return true
}
