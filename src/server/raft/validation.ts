// Finds messages that no correct member can have sent, given what this node knows. They never reach the algorithm,
// whose asserts are for our own bugs. The form of a message was validated when it was decoded.

import { type Configuration, decodeConfiguration, nodeName } from './configuration.ts'
import type { AppendEntries, AppendEntriesResponse, CommittedEntries, InstallSnapshot, Received } from './messages.ts'
import { knownCommitIndex, leaderOf, type RaftState } from './state.ts'

/**
 * Number of elections that a node may have missed since it started. At one election per millisecond, this takes 49
 * days.
 */
const maxMissedTerms = 2 ** 32
/**
 * Terms up to this far ahead are always accepted, so that no earlier message can keep this node out of later elections.
 */
const maxTermStep = 1000

/** Null when the message is possible. */
export function whyImpossible(s: RaftState, message: Received): string | null {
  const wrongTerm = whyImpossibleTerm(s, message.term)
  if (wrongTerm !== null) return wrongTerm
  switch (message.type) {
    case 'AppendEntries':
      return whyInvalidLeader(s, message) ?? whyInvalidEntries(s, message)
    case 'InstallSnapshot':
      return (message.isRelayed ? null : whyInvalidLeader(s, message)) ?? whyInvalidSnapshot(s, message)
    case 'CommittedEntries': {
      const { term, leader } = message
      return (leader === null ? null : whyInvalidLeader(s, { from: leader, term })) ?? whyInvalidEntries(s, message)
    }
    case 'AppendEntriesResponse':
      return whyInvalidAnswer(s, message)
    case 'TimeoutNow':
      return whyInvalidLeader(s, message)
    default:
      return null
  }
}

/**
 * Each election raises the term by one. If a node accepted any term, one message could set the highest possible term,
 * and no later election could succeed.
 */
export function whyImpossibleTerm({ currentTerm, options }: RaftState, term: number): string | null {
  const startTerm = options.recovered.hardState.currentTerm
  const isPossible = term <= Math.max(startTerm + maxMissedTerms, currentTerm + maxTermStep)
  return isPossible ? null : `its term ${term} cannot follow ${currentTerm}`
}

/** §5.2: one leader per term. */
function whyInvalidLeader(s: RaftState, { from, term }: Pick<Received, 'from' | 'term'>): string | null {
  if (term === 0) return 'no node leads the term 0'
  if (term !== s.currentTerm) return null
  const leader = leaderOf(s)
  return leader === null || leader === from ? null : `${leader} leads the term ${term}`
}

/** §5.4.3: the log of every later leader holds all committed entries. */
function whyInvalidEntries(s: RaftState, { term, prev, entries }: AppendEntries | CommittedEntries): string | null {
  if (term < s.currentTerm) return null
  const { log } = s
  const commitIndex = knownCommitIndex(s)
  const committedTerm = log.termAt(commitIndex) ?? 0
  if (prev.index >= commitIndex && prev.term < committedTerm)
    return `entry ${prev.index} has the term ${prev.term}, but entry ${commitIndex} of term ${committedTerm} is committed`
  for (const entry of entries) {
    if (entry.index <= commitIndex && entry.index > log.base.index && !log.matches(entry))
      return `it would replace entry ${entry.index}, which is committed`
    if (entry.kind === 'configuration' && !isUsablePayload(entry.payload))
      return `entry ${entry.index} holds no valid configuration`
  }
  return null
}

function whyInvalidSnapshot(s: RaftState, { term, snapshot }: InstallSnapshot): string | null {
  const { lastIncluded, configuration } = snapshot
  const commitIndex = knownCommitIndex(s)
  const committedTerm = s.log.termAt(commitIndex) ?? 0
  if (lastIncluded.term > term) return `its snapshot is of the later term ${lastIncluded.term}`
  if (lastIncluded.index > s.commitIndex && lastIncluded.index <= commitIndex && !s.log.matches(lastIncluded))
    return `its snapshot would replace entry ${lastIncluded.index}, which is committed`
  if (lastIncluded.index > commitIndex && lastIncluded.term < committedTerm)
    return `its snapshot is of the term ${lastIncluded.term}, but an entry of term ${committedTerm} is committed`
  const isPossible = configuration.index <= lastIncluded.index && isUsable(configuration.configuration)
  return isPossible ? null : 'its snapshot holds no valid configuration'
}

function whyInvalidAnswer({ role, currentTerm, log }: RaftState, message: AppendEntriesResponse): string | null {
  if (role.name !== 'leader' || message.term !== currentTerm) return null
  if (message.round > role.round) return `it answers round ${message.round}, but the last round is ${role.round}`
  if (message.success && message.matchIndex > log.lastIndex)
    return `it acknowledges entry ${message.matchIndex}, but the last entry is ${log.lastIndex}`
  return null
}

function isUsablePayload(payload: Uint8Array): boolean {
  try {
    return isUsable(decodeConfiguration(payload))
  } catch {
    return false
  }
}

/** A cluster always has a voter. A name that occurs twice would count twice. */
function isUsable({ members }: Configuration): boolean {
  const names = new Set(members.map(({ id }) => nodeName(id)))
  return names.size === members.length && members.some(({ role }) => role === 'voter')
}
