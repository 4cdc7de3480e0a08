// Leadership transfer (§3.10 of Ongaro's thesis). The leader accepts no more proposals, and waits until the other
// node's log is as long as its own. Then it tells that node to start an election.

import { isVoter, quorum } from './configuration.ts'
import type { NodeId } from './entry.ts'
import type { Progress } from './progress.ts'
import type { Leading } from './role.ts'
import { type RaftState, voters } from './state.ts'

/** A request for another target replaces a transfer in progress, whose target may never take over. */
export function handleTransferLeadership(s: RaftState, role: Leading, wanted: NodeId | null, reason: string): void {
  const { transfer } = role
  if (transfer !== null && (wanted ?? transfer.to) === transfer.to) return
  const to = wanted ?? mostAdvanced(s, role)
  if (to === null || to === s.options.id || !isVoter(s.log.configuration.configuration, to)) return
  // The first deadline stays. Otherwise repeated requests would block proposals indefinitely.
  const deadlineMs = transfer?.deadlineMs ?? s.nowMs + s.options.electionTimeoutMaxMs
  role.transfer = { to, reason, deadlineMs, timeoutNowSent: false }
  continueTransfer(s, role)
}

export function continueTransfer(s: RaftState, role: Leading): void {
  const transfer = role.transfer
  if (transfer === null || transfer.timeoutNowSent) return
  if (role.progress.get(transfer.to)?.matchIndex !== s.log.lastIndex) return
  transfer.timeoutNowSent = true
  role.isLeaseGivenUp = true
  s.outbox.send.push({ type: 'TimeoutNow', from: s.options.id, to: transfer.to, term: s.currentTerm })
}

/**
 * Call it only when the leader steps down in the same step, which ends its lease. A leader that hears nothing may still
 * be heard, and its followers would then wait for another election timeout. The successor is the voter that was sent
 * the most entries, because the others refuse a shorter log. If it cannot win, the usual election follows.
 */
export function nameSuccessor(s: RaftState, role: Leading): void {
  const { id, electionTimeoutMinMs, electionTimeoutMaxMs } = s.options
  // After a pause of this node, the followers have begun their own election.
  if (s.nowMs - role.heartbeatDueMs >= electionTimeoutMinMs) return
  const ids = voters(s)
  // A voter that fell silent long before the quorum did has probably failed.
  const sinceMs = s.nowMs - electionTimeoutMaxMs - electionTimeoutMinMs
  const listeners = [...role.progress]
    .filter(([to, { lost, lastContactMs }]) => ids.includes(to) && !lost && lastContactMs >= sinceMs)
    .sort(([, a], [, b]) => b.nextIndex - a.nextIndex || b.lastContactMs - a.lastContactMs)
  // Without a majority, the election would only raise the term.
  if (listeners.length < quorum(ids.length)) return
  // A voter that still answers is probably cut off together with this node.
  const [to] =
    listeners.find(
      ([, { state, lastContactMs }]) => state === 'replicate' && s.nowMs - lastContactMs > electionTimeoutMinMs,
    ) ?? []
  if (to !== undefined) s.outbox.send.push({ type: 'TimeoutNow', from: id, to, term: s.currentTerm })
}

/** The other node did not take over within an election timeout, so this node continues to lead. */
export function expireTransfer(s: RaftState, role: Leading): void {
  if (role.transfer !== null && s.nowMs >= role.transfer.deadlineMs) role.transfer = null
}

/** The target has probably died. This node accepts proposals again, and a transfer to another node can begin. */
export function interruptTransfer(role: Leading, lost: NodeId): void {
  if (role.transfer?.to === lost) role.transfer = null
}

/** Suitable and reachable voter with the longest log. Among equal logs, the voter that answered most recently. */
export function mostAdvanced(
  s: RaftState,
  role: Leading,
  isSuitable: (progress: Progress) => boolean = () => true,
): NodeId | null {
  let best: { readonly id: NodeId; readonly matchIndex: number; readonly lastContactMs: number } | null = null
  for (const id of voters(s)) {
    const progress = role.progress.get(id)
    if (progress === undefined || progress.lost || !isSuitable(progress)) continue
    if (s.nowMs - progress.lastContactMs > s.options.electionTimeoutMinMs) continue
    const { matchIndex, lastContactMs } = progress
    const isBetter =
      best === null ||
      matchIndex > best.matchIndex ||
      (matchIndex === best.matchIndex && lastContactMs > best.lastContactMs)
    if (isBetter) best = { id, matchIndex, lastContactMs }
  }
  return best?.id ?? null
}
