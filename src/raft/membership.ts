// Membership changes, one server at a time (chapter 4 of Ongaro's thesis). Joint consensus is not needed, because every
// change adds or removes at most one voter. Then any majority of the old configuration and any majority of the new one
// share a voter.

import { type Configuration, encodeConfiguration, type Member, nodeName, quorum, voterIds } from './configuration.ts'
import type { EntryId, NodeId } from './entry.ts'
import { Progress } from './progress.ts'
import { appendToLog, ownProposal, replicate } from './replication.ts'
import type { Leader } from './role.ts'
import { isSelfVoter, type RaftState } from './state.ts'
import { handleTransferLeadership } from './transfer.ts'

export type MemberChange =
  /**
   * A member with the same name is removed in the same entry: the new member replaces it. The new member never starts
   * as a voter.
   */
  | { readonly kind: 'add'; readonly member: Member & { readonly role: 'learner' | 'joining' } }
  | { readonly kind: 'remove' | 'promote' | 'demote'; readonly id: NodeId }
  | { readonly kind: 'move'; readonly id: NodeId; readonly peerAddress: string }

export type MembershipRefusal =
  | 'not-leader'
  /** Leadership is being transferred to another node. */
  | 'transferring'
  /** The leader has not committed an entry of its term yet, or the member to promote has not caught up. Try again. */
  | 'not-ready'
  /** An earlier change is not committed yet. Try again. */
  | 'change-in-progress'
  /** The leader does not hear a majority of the voters that would remain. */
  | 'no-quorum'
  | 'last-voter'
  | 'unknown-member'
  /** The members are already as the change would make them. */
  | 'already-member'
  /** The leader heard the member that would be replaced less than `replaceAfterMs` ago. */
  | 'still-reachable'
  | 'storage-full'

/** The configuration after the change. */
export function changed({ members }: Configuration, change: MemberChange): Configuration {
  switch (change.kind) {
    case 'add': {
      const name = nodeName(change.member.id)
      return { members: [...members.filter(({ id }) => nodeName(id) !== name), change.member] }
    }
    case 'remove':
      return { members: members.filter(({ id }) => id !== change.id) }
    case 'promote':
      return edited(members, change.id, { role: 'voter' })
    case 'demote':
      return edited(members, change.id, { role: 'learner' })
    case 'move':
      return edited(members, change.id, { peerAddress: change.peerAddress })
    default:
      return change satisfies never
  }
}

function edited(members: readonly Member[], id: NodeId, edit: Partial<Member>): Configuration {
  return { members: members.map((member) => (member.id === id ? { ...member, ...edit } : member)) }
}

export interface MembershipRequest {
  readonly change: MemberChange
  readonly unixMs: number
  /** Only finds out whether the change would be refused. */
  readonly dryRun?: boolean
  /** Replaces a member even if it was heard recently. */
  readonly force?: boolean
}

export interface MembershipOutcome {
  /** The entry with the new configuration. Null when the change was refused or is a dry run. */
  readonly accepted: EntryId | null
  readonly refused: MembershipRefusal | null
}

export function handleChangeMembers(
  s: RaftState,
  { change, unixMs, dryRun = false, force = false }: MembershipRequest,
): MembershipOutcome {
  const { role } = s
  const refused = role.name === 'leader' ? whyRefused(s, role, change, force) : 'not-leader'
  const isWanted = role.name === 'leader' && refused === null && !dryRun
  return { accepted: isWanted ? changeMembers(s, role, change, unixMs) : null, refused }
}

/** §4.1: the new configuration takes effect when it is appended, on the leader and on every follower. */
function changeMembers(s: RaftState, role: Leader, change: MemberChange, unixMs: number): EntryId {
  const configuration = changed(s.log.configuration.configuration, change)
  appendToLog(s, role, [ownProposal('configuration', encodeConfiguration(configuration))], unixMs)
  trackMembers(s, role)
  replicate(s, role)
  return s.log.lastEntry
}

/** The leader keeps a Progress for every other member of its latest configuration, and for no other node. */
export function trackMembers(s: RaftState, role: Leader): void {
  const { id: self, maxInFlightMessages, maxMessageBytes } = s.options
  const window = { maxMessages: maxInFlightMessages, maxBytes: maxInFlightMessages * maxMessageBytes }
  const others = s.log.configuration.configuration.members.map(({ id }) => id).filter((id) => id !== self)
  for (const id of role.progress.keys()) if (!others.includes(id)) role.progress.delete(id)
  for (const id of others) {
    if (!role.progress.has(id)) role.progress.set(id, new Progress(s.log.lastIndex, s.nowMs, window))
  }
}

function whyRefused(s: RaftState, role: Leader, change: MemberChange, force: boolean): MembershipRefusal | null {
  const { log, commitIndex } = s
  if (role.transfer !== null) return 'transferring'
  // Two leaders could otherwise append different changes to the same configuration, and these could have majorities
  // that share no voter (https://groups.google.com/g/raft-dev/c/t4xj6dJTP6E).
  if (commitIndex < role.noopIndex) return 'not-ready'
  if (commitIndex < log.configuration.index) return 'change-in-progress'
  const { configuration } = log.configuration
  const impossible = whyImpossibleChange(configuration, change)
  if (impossible !== null) return impossible
  if (s.storage.isFull) return 'storage-full'
  if (change.kind === 'promote' && !(isReady(s, role, change.id) && role.progress.get(change.id)?.hasRoom))
    return 'not-ready'
  const replaced = change.kind === 'add' ? holderOfName(configuration, change.member.id) : undefined
  if (replaced !== undefined && !force && wasHeard(s, role, replaced.id)) return 'still-reachable'
  const voters = voterIds(changed(configuration, change))
  if (voters.length === 0) return 'last-voter'
  return voters.filter((id) => isReady(s, role, id)).length < quorum(voters.length) ? 'no-quorum' : null
}

function whyImpossibleChange(configuration: Configuration, change: MemberChange): MembershipRefusal | null {
  const id = change.kind === 'add' ? change.member.id : change.id
  const member = configuration.members.find((one) => one.id === id)
  if (change.kind === 'add') return member === undefined ? null : 'already-member'
  if (member === undefined) return 'unknown-member'
  const isDone =
    (change.kind === 'promote' && member.role === 'voter') ||
    (change.kind === 'demote' && member.role === 'learner') ||
    (change.kind === 'move' && member.peerAddress === change.peerAddress)
  return isDone ? 'already-member' : null
}

function holderOfName({ members }: Configuration, id: NodeId): Member | undefined {
  return members.find((member) => nodeName(member.id) === nodeName(id))
}

function wasHeard(s: RaftState, role: Leader, id: NodeId): boolean {
  const progress = role.progress.get(id)
  // The leader keeps no progress of itself.
  return progress === undefined || s.nowMs - progress.lastContactMs < s.options.replaceAfterMs
}

/** Whether the member can help to commit the next entry. */
function isReady(s: RaftState, role: Leader, id: NodeId): boolean {
  const progress = role.progress.get(id)
  if (progress === undefined) return id === s.options.id
  return progress.hasCaughtUp && !progress.lost && s.nowMs - progress.lastContactMs <= s.options.electionTimeoutMinMs
}

/**
 * §4.2.1: promotes a joining member that has caught up. A new voter that lags could stop commits. Called at every
 * heartbeat.
 */
export function promoteJoining(s: RaftState, role: Leader): void {
  for (const progress of role.progress.values()) progress.hasCaughtUp = progress.matchIndex >= role.caughtUpIndex
  role.caughtUpIndex = Math.max(s.commitIndex, role.noopIndex)
  for (const { id, role: memberRole } of s.log.configuration.configuration.members) {
    const change = { kind: 'promote', id } as const
    if (memberRole !== 'joining' || whyRefused(s, role, change, false) !== null) continue
    changeMembers(s, role, change, s.log.lastTimes.timestampMs)
    return
  }
}

/**
 * §4.2.2: a leader that is no longer a voter leads until that change is committed, without counting itself. Then it
 * transfers leadership.
 */
export function transferIfNotVoter(s: RaftState, role: Leader): void {
  if (isSelfVoter(s) || s.commitIndex < s.log.configuration.index) return
  handleTransferLeadership(s, role, null, 'it is no longer a voter')
}
