// The members of the cluster. A configuration takes effect when its entry is appended, and rolls back when that entry
// is truncated. It comes only from configuration entries and snapshots.

import type { NodeId } from './entry.ts'

/**
 * Only voters vote and count towards a majority. `joining`: it is catching up after it was added. `standby`: the leader
 * promotes it when the cluster needs a voter. `learner`: only an operator promotes it.
 */
export const memberRoles = ['voter', 'learner', 'joining', 'standby'] as const

/** Values of `maxVoters`. An even number survives no more failures than the odd number below it. */
export const voterLimits = [3, 5, 7, 9] as const

export interface Member {
  readonly id: NodeId
  /** host:port that peers dial. A name is resolved again at each attempt. */
  readonly peerAddress: string
  readonly role: (typeof memberRoles)[number]
  /** When the leader declared it lost, by the wall clock of the quorum. Absent on voters, and after it has returned. */
  readonly lostAtMs?: number
}

export interface Configuration {
  readonly members: readonly Member[]
  /** Absent in a new cluster and in old data, until a leader has set it. */
  readonly maxVoters?: number
  /** Former members that may return with their data, because no operator has removed them. Oldest first. */
  readonly departed?: readonly Pick<Member, 'id' | 'role'>[]
}

/**
 * Whether the leader chooses the voters (node/members/voter-plan.ts), and replicates only to them. The other members
 * then fetch the log from followers (relayed.ts).
 */
export function isManaged({ maxVoters }: Configuration): boolean {
  return maxVoters !== undefined
}

export function hasDeparted({ departed = [] }: Configuration, id: NodeId): boolean {
  return departed.some((member) => member.id === id)
}

/**
 * A configuration and the index of its entry. The index is 0 for the configuration that the cluster was founded with.
 */
export interface IndexedConfiguration {
  readonly index: number
  readonly configuration: Configuration
}

/**
 * The name that users see: NODE_ID. A member that joined later has the id `name~…`, so that no two members of a cluster
 * ever share an id.
 */
export function nodeName(id: NodeId): string {
  const end = id.indexOf('~')
  return end < 0 ? id : id.slice(0, end)
}

/**
 * Id of a member whose name may have belonged to another node. Ids are never used twice, because each data directory
 * has its own incarnation.
 */
export function memberId(name: string, incarnation: string): NodeId {
  return `${name}~${incarnation.slice(0, 8)}`
}

/** The members with names instead of ids, for users. Names are unique in a configuration. */
export function withNames({ members }: Configuration): Configuration {
  return { members: members.map(({ id, peerAddress, role }) => ({ id: nodeName(id), peerAddress, role })) }
}

export function isVoter(configuration: Configuration, id: NodeId): boolean {
  return configuration.members.some((member) => member.id === id && member.role === 'voter')
}

export function isMember(configuration: Configuration, id: NodeId): boolean {
  return configuration.members.some((member) => member.id === id)
}

export function voterIds(configuration: Configuration): NodeId[] {
  return configuration.members.filter((member) => member.role === 'voter').map((member) => member.id)
}

export function isOnlyVoter(configuration: Configuration, id: NodeId): boolean {
  const [only, ...others] = voterIds(configuration)
  return only === id && others.length === 0
}

/** N/2 + 1 of N voters. */
export function quorum(voters: number): number {
  return Math.floor(voters / 2) + 1
}

/** The largest value that a majority of voters has reached, given one value per voter (§5.3, §5.4). */
export function majorityReached(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => b - a)
  return sorted[quorum(sorted.length) - 1] ?? 0
}

export function encodeConfiguration(configuration: Configuration): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(configuration))
}

/** Decodes the payload of a configuration entry. Throws when it is anything else. */
export function decodeConfiguration(payload: Uint8Array): Configuration {
  const value: unknown = JSON.parse(new TextDecoder().decode(payload))
  if (!isConfiguration(value)) throw new Error('A configuration entry does not hold a list of members')
  // Copies only the known fields. Otherwise unknown fields would get into snapshots and API responses.
  const { maxVoters, departed } = value
  const members = value.members.map(({ id, peerAddress, role, lostAtMs }) => {
    return { id, peerAddress, role, ...(lostAtMs !== undefined && { lostAtMs }) }
  })
  return {
    members,
    ...(maxVoters !== undefined && { maxVoters }),
    ...(departed !== undefined && { departed: departed.map(({ id, role }) => ({ id, role })) }),
  }
}

export function isConfiguration(value: unknown): value is Configuration {
  const { members, maxVoters, departed = [] }: Record<string, unknown> = Object(value)
  if (!Array.isArray(members) || !Array.isArray(departed)) return false
  if (maxVoters !== undefined && !voterLimits.some((limit) => limit === maxVoters)) return false
  const hasRole = (member: Partial<Member> | null) =>
    typeof member?.id === 'string' && memberRoles.some((role) => role === member.role)
  const isWhole = ({ peerAddress, lostAtMs = 0 }: Partial<Member>) =>
    typeof peerAddress === 'string' && Number.isInteger(lostAtMs) && lostAtMs >= 0 && lostAtMs < 2 ** 48
  return departed.every(hasRole) && members.every((member) => hasRole(member) && isWhole(member))
}
