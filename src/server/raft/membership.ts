// Membership changes, one server at a time (chapter 4 of Ongaro's thesis). Joint consensus is not needed, because every
// change adds or removes at most one voter. Then any majority of the old configuration and any majority of the new one
// share a voter.

import {
  type Configuration,
  encodeConfiguration,
  hasDeparted,
  isManaged,
  isMember,
  type Member,
  nodeName,
  quorum,
  voterIds,
} from './configuration.ts'
import type { EntryId, NodeId } from './entry.ts'
import { Progress } from './progress.ts'
import { appendToLog, ownProposal, replicate } from './replication.ts'
import type { Leading } from './role.ts'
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
  | { readonly kind: 'voters'; readonly maxVoters: number }
  /** `depart` removes a member, and allows it to return. */
  | { readonly kind: 'stand-by' | 'depart'; readonly id: NodeId }
  /** Null: the member has returned. */
  | { readonly kind: 'lose'; readonly id: NodeId; readonly atMs: number | null }

/** Keeps the entries small. A member that departed before these can only join again with an empty data directory. */
const maxDeparted = 100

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
export function changed(before: Configuration, change: MemberChange): Configuration {
  const { members, departed } = before
  switch (change.kind) {
    case 'add': {
      const isOther = ({ id }: Pick<Member, 'id'>) => nodeName(id) !== nodeName(change.member.id)
      const others = departed && { departed: departed.filter(isOther) }
      return { ...before, members: [...members.filter(isOther), change.member], ...others }
    }
    case 'remove': {
      const isOther = ({ id }: Pick<Member, 'id'>) => id !== change.id
      return { ...before, members: members.filter(isOther), ...(departed && { departed: departed.filter(isOther) }) }
    }
    case 'depart': {
      const leaving = members.filter(({ id }) => id === change.id).map(({ id, role }) => ({ id, role }))
      const staying = members.filter(({ id }) => id !== change.id)
      return { ...before, members: staying, departed: [...(departed ?? []), ...leaving].slice(-maxDeparted) }
    }
    case 'promote':
      return edited(before, change.id, ({ id, peerAddress }) => ({ id, peerAddress, role: 'voter' }))
    case 'demote':
      return edited(before, change.id, (member) => ({ ...member, role: 'learner' }))
    case 'stand-by':
      return edited(before, change.id, (member) => ({ ...member, role: 'standby' }))
    case 'move':
      return edited(before, change.id, (member) => ({ ...member, peerAddress: change.peerAddress }))
    case 'lose': {
      const lost = change.atMs !== null && { lostAtMs: change.atMs }
      return edited(before, change.id, ({ id, peerAddress, role }) => ({ id, peerAddress, role, ...lost }))
    }
    case 'voters':
      return { ...before, maxVoters: change.maxVoters }
    default:
      return change satisfies never
  }
}

function edited(before: Configuration, id: NodeId, edit: (member: Member) => Member): Configuration {
  return { ...before, members: before.members.map((member) => (member.id === id ? edit(member) : member)) }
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
  // Only its own answers prove that a member can help to commit.
  if (role.name === 'leader' && change.kind === 'promote') replicateForAWhile(s, role, change.id)
  const refused = role.name === 'leader' ? whyRefused(s, role, change, force) : 'not-leader'
  const isWanted = role.name === 'leader' && refused === null && !dryRun
  return { accepted: isWanted ? changeMembers(s, role, change, unixMs) : null, refused }
}

/** §4.1: the new configuration takes effect when it is appended, on the leader and on every follower. */
function changeMembers(s: RaftState, role: Leading, change: MemberChange, unixMs: number): EntryId {
  const configuration = changed(s.log.configuration.configuration, change)
  appendToLog(s, role, [ownProposal('configuration', encodeConfiguration(configuration))], unixMs)
  trackMembers(s, role)
  replicate(s, role)
  return s.log.lastEntry
}

/**
 * The leader keeps a Progress for every other voter of its latest configuration, and for the other members until the
 * cluster is managed. A former voter keeps its Progress for a while, so that it learns of the change without a pause.
 */
export function trackMembers(s: RaftState, role: Leading): void {
  const { configuration } = s.log.configuration
  for (const id of role.progress.keys()) if (!isMember(configuration, id)) role.progress.delete(id)
  for (const id of role.sources.keys()) if (!isMember(configuration, id)) role.sources.delete(id)
  for (const member of configuration.members) {
    if (member.id === s.options.id) continue
    const progress = role.progress.get(member.id)
    if (member.role === 'voter' || !isManaged(configuration)) track(s, role, member.id).untilMs = null
    else if (progress !== undefined) progress.untilMs ??= aWhileFromNow(s)
  }
}

/** Replicates to a member that usually fetches the log from a follower. */
export function replicateForAWhile(s: RaftState, role: Leading, id: NodeId): void {
  const isAlwaysTracked = role.progress.get(id)?.untilMs === null
  if (id === s.options.id || isAlwaysTracked || !isMember(s.log.configuration.configuration, id)) return
  track(s, role, id).untilMs = aWhileFromNow(s)
}

export function dropExpiredProgress(s: RaftState, role: Leading): void {
  for (const [id, { untilMs }] of role.progress) if (untilMs !== null && s.nowMs >= untilMs) role.progress.delete(id)
}

function track(s: RaftState, role: Leading, id: NodeId): Progress {
  const { maxInFlightMessages, maxMessageBytes, maxInFlightBytes = maxInFlightMessages * maxMessageBytes } = s.options
  const window = { maxMessages: maxInFlightMessages, maxBytes: maxInFlightBytes }
  return role.progress.getOrInsertComputed(id, () => new Progress(s.log.lastIndex, s.nowMs, window))
}

function aWhileFromNow(s: RaftState): number {
  return s.nowMs + 2 * s.options.electionTimeoutMaxMs
}

function whyRefused(s: RaftState, role: Leading, change: MemberChange, force: boolean): MembershipRefusal | null {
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
  if (replaced !== undefined && !force && wasHeard(s, role, replaced)) return 'still-reachable'
  const voters = voterIds(changed(configuration, change))
  if (voters.length === 0) return 'last-voter'
  return voters.filter((id) => isReady(s, role, id)).length < quorum(voters.length) ? 'no-quorum' : null
}

function whyImpossibleChange(configuration: Configuration, change: MemberChange): MembershipRefusal | null {
  if (change.kind === 'voters') return change.maxVoters === configuration.maxVoters ? 'already-member' : null
  const id = change.kind === 'add' ? change.member.id : change.id
  const member = configuration.members.find((one) => one.id === id)
  if (change.kind === 'add') return member === undefined ? null : 'already-member'
  if (change.kind === 'remove' && hasDeparted(configuration, id)) return null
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

function wasHeard(s: RaftState, role: Leading, { id, lostAtMs }: Member): boolean {
  if (lostAtMs !== undefined) return false
  const progress = role.progress.get(id)
  // The leader keeps no progress of itself, or of a member that fetches the log.
  return progress === undefined || s.nowMs - progress.lastContactMs < s.options.replaceAfterMs
}

/** Whether the member can help to commit the next entry. */
function isReady(s: RaftState, role: Leading, id: NodeId): boolean {
  const progress = role.progress.get(id)
  if (progress === undefined) return id === s.options.id
  return progress.hasCaughtUp && !progress.lost && s.nowMs - progress.lastContactMs <= s.options.electionTimeoutMinMs
}

/**
 * §4.2.1: promotes a joining member that has caught up. A new voter that lags could stop commits. Called at every
 * heartbeat. In a managed cluster, the node decides which members are promoted.
 */
export function promoteJoining(s: RaftState, role: Leading): void {
  for (const progress of role.progress.values()) progress.hasCaughtUp = progress.matchIndex >= role.caughtUpIndex
  role.caughtUpIndex = Math.max(s.commitIndex, role.noopIndex)
  if (isManaged(s.log.configuration.configuration)) return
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
export function transferIfNotVoter(s: RaftState, role: Leading): void {
  if (isSelfVoter(s) || s.commitIndex < s.log.configuration.index) return
  handleTransferLeadership(s, role, null, 'it is no longer a voter')
}
